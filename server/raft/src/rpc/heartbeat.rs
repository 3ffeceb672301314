//! Sends the heartbeats of a leader, and responds to them on a follower.
//!
//! openraft sends a heartbeat only after the response to the previous one, and waits for that
//! without a limit. So the sender repeats a heartbeat while it waits, and both sides have a
//! timeout.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use metastore_member_id::MemberId;
use metastore_peer::{CallError, FrameClient, Kind};
use metastore_proto::peerpb::{AppendRequest, AppendResponse, append_response};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::time::timeout;

use crate::leadership::Event;
use crate::leadership::heartbeat::{Acceptance, FollowerLog, accept_heartbeat};
use crate::metrics::HeartbeatTimeoutDetector;
use crate::replica::Replica;
use crate::shared_state::SharedState;
use crate::timeouts::Timeouts;
use crate::types::TypeConfig;

/// Sends the heartbeats of one leader to one member.
pub(crate) struct HeartbeatSender {
    link: Arc<HeartbeatLink>,
    detector: HeartbeatTimeoutDetector,
}

struct HeartbeatLink {
    target: MemberId,
    control: FrameClient,
    shared: Arc<SharedState>,
    timeouts: Timeouts,
}

impl HeartbeatSender {
    pub(crate) fn new(
        target: MemberId,
        control: FrameClient,
        shared: Arc<SharedState>,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            link: Arc::new(HeartbeatLink {
                target,
                control,
                shared,
                timeouts,
            }),
            detector: HeartbeatTimeoutDetector::new(timeouts.heartbeat),
        }
    }

    /// Sends a heartbeat and returns its response. Until that arrives, a copy of the heartbeat is
    /// sent in each heartbeat interval.
    pub(crate) async fn send(
        &mut self,
        request: AppendRequest,
    ) -> Result<AppendResponse, CallError> {
        let Self { link, detector } = self;
        let term = request.vote.map_or(0, |vote| vote.term);
        let first_sent = Instant::now();
        let mut response = pin!(link.exchange(request.clone()));

        let result = loop {
            if let Some(exceeded) = detector.observe_heartbeat(Instant::now()) {
                link.report_late(exceeded);
            }
            if let Ok(result) = timeout(link.timeouts.heartbeat, &mut response).await {
                break result;
            }

            // This member gives up when it no longer leads, because the heartbeats of a former
            // leader would keep its followers from voting.
            let is_leading = link.shared.leadership_machine().is_sending_heartbeats(term);
            if !is_leading
                || link.shared.is_stopped()
                || first_sent.elapsed() >= link.timeouts.call_timeout
            {
                break Err(CallError::Lost);
            }

            let link = link.clone();
            let request = request.clone();
            tokio::spawn(async move {
                let _ = timeout(link.timeouts.call_timeout, link.exchange(request)).await;
            });
        };

        // A gap between the heartbeats to an unreachable member is not caused by the disk, so it
        // must not be reported as late.
        if result.is_err() {
            *detector = HeartbeatTimeoutDetector::new(link.timeouts.heartbeat);
        }
        result
    }
}

impl HeartbeatLink {
    /// Sends one heartbeat, and records the contact unless the member has a higher vote.
    async fn exchange(&self, mut request: AppendRequest) -> Result<AppendResponse, CallError> {
        // A leader counts as being without a leader when no quorum responds to it. It tells its
        // followers, so that they can leave it.
        request.lacks_quorum = self.shared.leadership_machine().is_without_leader();
        let sent = Instant::now();
        let response: AppendResponse = self.control.call(Kind::Heartbeat, &request).await?;

        let is_replaced = matches!(
            response.result,
            Some(append_response::Result::HigherVote(_))
        );
        if !is_replaced && let Some(vote) = request.vote {
            self.shared.record(Event::FollowerContact {
                term: vote.term,
                id: self.target,
                sent,
            });
        }
        Ok(response)
    }

    #[cold]
    fn report_late(&self, exceeded: Duration) {
        self.shared.group_metrics.late_heartbeats.inc();
        tracing::warn!(
            to = format_args!("{:x}", self.target),
            heartbeat_interval = ?self.timeouts.heartbeat,
            expected_duration = ?(self.timeouts.heartbeat * 2),
            exceeded_duration = ?exceeded,
            "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
        );
    }
}

/// Returns this member's response to a heartbeat, or why there is none.
pub(crate) async fn respond(
    replica: &Replica,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendResult<TypeConfig>, String> {
    let previous = request.prev_log_id;
    // A stopped member must acknowledge no heartbeat. So its vote is left out here, which sends the
    // heartbeat to openraft, where it fails.
    let vote = replica.log.vote();
    let log = FollowerLog {
        vote: if replica.shared.is_stopped() {
            None
        } else {
            vote
        },
        has_previous: previous.is_none_or(|id| replica.log.covers(id)),
        committed: replica.log.committed(),
    };

    match accept_heartbeat(&request, log) {
        Acceptance::Accepted => {}
        // The heartbeat has a higher commit index. Polling the future once passes that to openraft,
        // and the response is not awaited. If that poll cannot pass it on, the next heartbeat does.
        Acceptance::AcceptedWithCommit => drop(replica.raft.append_entries(request).now_or_never()),
        Acceptance::Undecided => {
            // Without a limit, the heartbeats would pile up while a sync hangs.
            let response = replica.raft.append_entries(request);
            let response = Box::pin(timeout(replica.timeouts.request_timeout, response)).await;
            let response = response.map_err(|_| "the member waits for its disk")?;
            return response.map_err(|fatal| fatal.to_string());
        }
    }

    replica.shared.record(Event::HeartbeatAccepted);
    Ok(Ok(previous))
}
