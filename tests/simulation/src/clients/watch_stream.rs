//! A watch that resumes after each lost connection at the next revision, through another member.

use std::time::Duration;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    RangeRequest, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use super::Context;
use super::endpoints::{Endpoints, REQUEST_TIMEOUT, RETRY_INTERVAL};
use crate::checks::watches::{Received, Watch};

/// The client closes its connection after at most this time, even without faults.
const MAX_SECONDS: u64 = 20;
/// The id of the second watch that some streams have. It begins up to so many revisions earlier, and is cancelled soon.
const SECOND_ID: i64 = 1_000;
const SECOND_MAX_REVISIONS: i64 = 100;

/// Why a watch has ended.
pub(super) enum End {
    /// The clients had to end, and all events until then were received.
    Stopped,
    /// The next events are compacted at this revision.
    Compacted(i64),
}

/// Receives the events from revision `watch.next` on, or from now on if it is 0.
pub(super) async fn follow(context: &Context, endpoints: &Endpoints, watch: &mut Watch) -> End {
    // The newest revision when the clients had to end.
    let mut last = None;
    loop {
        match receive(context, endpoints, watch, &mut last).await {
            Ok(end) => return end,
            Err(status) => tracing::debug!(%status, "a client resumes its watch"),
        }
        // After a short pause, there are few new events or none, and the next member may not have the last ones.
        sleep(rand::random_range(Duration::ZERO..RETRY_INTERVAL)).await;
    }
}

/// Receives events over one connection.
async fn receive(
    context: &Context,
    endpoints: &Endpoints,
    watch: &mut Watch,
    last: &mut Option<i64>,
) -> Result<End, Status> {
    let create = WatchCreateRequest {
        start_revision: watch.next,
        ..watch.request.clone()
    };
    let (requests, mut responses) = open(endpoints, create).await?;
    let seconds = rand::random_range(1..=MAX_SECONDS);
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut has_second_ended = false;
    loop {
        let response = tokio::select! {
            response = responses.message() => response?,
            () = sleep_until(end), if !context.is_stopped() => {
                return Err(Status::cancelled("the client closes the connection"));
            }
            () = wait_stopped(context) => {
                if last.is_none() {
                    *last = Some(read_revision(endpoints).await?);
                }
                if last.is_some_and(|last| watch.next > last) {
                    return Ok(End::Stopped);
                }
                // While a request is still queued, another one is not needed.
                let _ = requests.try_send(request(progress_request()));
                continue;
            }
        };
        let response = response.ok_or_else(|| Status::unavailable("the stream has ended"))?;
        if response.watch_id == SECOND_ID {
            watch.has_events_after_cancel |= has_second_ended && !response.events.is_empty();
            has_second_ended |= response.canceled;
            if !has_second_ended && rand::random() {
                let cancel = WatchCancelRequest {
                    watch_id: SECOND_ID,
                };
                // If other requests are still queued, the watch is cancelled later.
                let _ = requests.try_send(request(RequestUnion::CancelRequest(cancel)));
            }
            continue;
        }
        let revision = response.header.map_or(0, |header| header.revision);
        if response.canceled {
            return match response.compact_revision {
                0 => Err(Status::unavailable(response.cancel_reason)),
                compacted => {
                    watch.compacted = compacted;
                    Ok(End::Compacted(compacted))
                }
            };
        }
        if !response.created {
            let events = response.events;
            watch.receive(Received { revision, events });
        } else if watch.next == 0 {
            (watch.first, watch.next) = (revision + 1, revision + 1);
        }
    }
}

/// Creates a watch on the next member. Requests a progress notification at the same time, which must not arrive before the older
/// events.
async fn open(
    endpoints: &Endpoints,
    create: WatchCreateRequest,
) -> Result<(mpsc::Sender<WatchRequest>, Streaming<WatchResponse>), Status> {
    let (requests, outgoing) = mpsc::channel(3);
    // The new channel has space for all requests.
    if create.start_revision > SECOND_MAX_REVISIONS && rand::random() {
        let second = WatchCreateRequest {
            watch_id: SECOND_ID,
            start_revision: create.start_revision - rand::random_range(0..SECOND_MAX_REVISIONS),
            ..create.clone()
        };
        let _ = requests.try_send(request(RequestUnion::CreateRequest(second)));
    }
    let _ = requests.try_send(request(RequestUnion::CreateRequest(create)));
    let _ = requests.try_send(request(progress_request()));
    let mut stream = Request::new(ReceiverStream::new(outgoing));
    // As kube-apiserver, the client does not stay at a member that has lost the leader.
    let required = MetadataValue::from_static("true");
    stream.metadata_mut().insert("hasleader", required);
    let mut client = WatchClient::new(endpoints.channel());
    let opening = client.watch(stream);
    let opened = timeout(REQUEST_TIMEOUT, opening).await;
    let opened = opened.map_err(|_| Status::deadline_exceeded("a member does not respond"))?;
    Ok((requests, opened?.into_inner()))
}

fn progress_request() -> RequestUnion {
    RequestUnion::ProgressRequest(WatchProgressRequest {})
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(union),
    }
}

/// Waits until the clients have to end, and then for the next progress request.
async fn wait_stopped(context: &Context) {
    context.wait_stopped().await;
    sleep(RETRY_INTERVAL).await;
}

/// Returns the newest revision of the cluster.
async fn read_revision(endpoints: &Endpoints) -> Result<i64, Status> {
    let response = endpoints.send_until_executed(|channel| async move {
        let request = RangeRequest {
            key: "revision".into(),
            ..RangeRequest::default()
        };
        KvClient::new(channel).range(request).await
    });
    let header = response.await?.header;
    Ok(header.map_or(0, |header| header.revision))
}
