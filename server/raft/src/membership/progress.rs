//! Asks the leader how much of the log a member has, for example before a learner is promoted. Only
//! the leader knows that.

use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_proto::peerpb::LogProgressRequest;
use tokio::time::Instant;

use crate::error::ReadError;
use crate::read::read_index::read_index;
use crate::replica::{LogProgress, Replica};

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Returns a member's progress like [`Replica::local_progress`], but only after a quorum has
/// confirmed that this member still leads. A replaced leader may have entries that no other member
/// has.
pub(crate) async fn confirmed_progress(replica: &Replica, member: MemberId) -> Option<LogProgress> {
    let progress = replica.local_progress(member)?;
    // Only the confirmation by a quorum is needed, and not the index.
    read_index(replica).await?;
    Some(progress)
}

/// Returns a member's progress from the leader, which may be this member. Retries until the request
/// timeout.
pub(crate) async fn progress_from_leader(
    replica: &Replica,
    member: MemberId,
) -> Result<LogProgress, ReadError> {
    let deadline = Instant::now() + replica.timeouts.request_timeout;
    while Instant::now() < deadline {
        if replica.shared.is_stopped() {
            return Err(ReadError::Stopped);
        }
        if let Some(progress) = confirmed_progress(replica, member).await {
            return Ok(progress);
        }
        if let Some(progress) = request_progress(replica, member).await {
            return Ok(progress);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Err(ReadError::Timeout)
}

async fn request_progress(replica: &Replica, member_id: MemberId) -> Option<LogProgress> {
    let mut links = replica.leader_links(replica.shared.leadership().leader)?;
    let request = links.calls.log_progress(LogProgressRequest {
        member_id: member_id.get(),
    });
    let limit = replica.timeouts.request_timeout;
    let response = tokio::time::timeout(limit, request).await.ok()?.ok()?;
    let response = response.into_inner();
    response.leader.then_some(LogProgress {
        replicated: response.has,
        total: response.all,
    })
}
