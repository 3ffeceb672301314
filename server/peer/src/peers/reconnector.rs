//! The task that keeps all links to one other member open, including those that only a future
//! leader needs.
//!
//! A new connection needs a name server, valid certificates and a file descriptor, and the fault
//! that makes a leader fail may take these away, too. So the links are opened before an election
//! needs them. The task sleeps while all links are open, and also while the other member does not
//! respond.

use std::sync::Arc;
use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_proto::peerpb::HelloRequest;
use metastore_proto::peerpb::peer_client::PeerClient;
use tokio::time::sleep;

use super::call_channel::CallChannel;
use crate::connection::FrameClient;
use crate::identity::PeerHeaders;
use crate::peer_metrics::PeerMetrics;

/// The first pause after an attempt. The pause doubles until all links are open.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// Two members share their frame connections. So the member with the larger ID waits this long,
/// plus four round trips, for the other one to open them.
const SECOND_MEMBER_DELAY: Duration = Duration::from_millis(250);
/// The number of the attempt whose failure is logged. Earlier failures are usual when a member
/// exits or gets a new address.
const LOGGED_ATTEMPT: u32 = 4;

pub(super) struct Reconnector {
    pub(super) peer_id: MemberId,
    /// The request with which this member introduces itself. It contains this member's IDs.
    pub(super) hello: HelloRequest,
    pub(super) control: FrameClient,
    pub(super) log: FrameClient,
    pub(super) calls: CallChannel,
    pub(super) bulk: CallChannel,
    /// Besides the metrics, this tells whether the other member is active, and notifies this task
    /// when it becomes active.
    pub(super) metrics: Arc<PeerMetrics>,
}

impl Reconnector {
    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        let mut attempts = 0_u32;
        loop {
            if self.is_complete() {
                attempts = 0;
            } else if self.metrics.active_for().is_some() {
                let pause = MIN_RETRY_INTERVAL.saturating_mul(2_u32.saturating_pow(attempts));
                attempts = attempts.saturating_add(1);
                if let Err(error) = self.open_links().await
                    && attempts == LOGGED_ATTEMPT
                {
                    tracing::warn!(
                        remote_peer_id = format_args!("{:x}", self.peer_id),
                        error,
                        "failed to open a connection to an active peer; a change of the leader may need it"
                    );
                }
                sleep(pause.min(MAX_RETRY_INTERVAL)).await;
                continue;
            }

            tokio::select! {
                // The end of a frame connection wakes this task indirectly: the other member then
                // counts as inactive, and its next response makes it active again.
                () = self.metrics.on_active.notified() => {}
                () = self.calls.wait_closed() => {}
                () = self.bulk.wait_closed() => {}
            }
        }
    }

    fn is_complete(&self) -> bool {
        self.control.is_open() && self.log.is_open() && self.calls.is_open() && self.bulk.is_open()
    }

    async fn open_links(&self) -> Result<(), String> {
        let (control, log, calls, bulk) = tokio::join!(
            self.open_frame_connection(&self.control),
            self.open_frame_connection(&self.log),
            self.open_channel(&self.calls),
            self.open_channel(&self.bulk),
        );
        control.and(log).and(calls).and(bulk)
    }

    async fn open_frame_connection(&self, client: &FrameClient) -> Result<(), String> {
        if !client.is_open() && self.hello.member_id > self.peer_id.get() {
            sleep(SECOND_MEMBER_DELAY + self.metrics.last_round_trip() * 4).await;
        }
        client
            .connection()
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Opens a gRPC channel by sending a Hello request. A call is needed, because the peer port
    /// closes a connection on which no member has identified itself.
    async fn open_channel(&self, channel: &CallChannel) -> Result<(), String> {
        if channel.is_open() {
            return Ok(());
        }
        let identity = PeerHeaders::new(
            self.hello.cluster_id,
            MemberId::new(self.hello.member_id),
            self.peer_id,
        );
        let mut client = PeerClient::with_interceptor(channel.clone(), identity);
        let response = client.hello(self.hello.clone()).await;
        response
            .map(drop)
            .map_err(|status| status.message().to_owned())
    }
}
