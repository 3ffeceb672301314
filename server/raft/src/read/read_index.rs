//! Runs one ReadIndex round, on which linearizable reads rely: it gets the commit index from a
//! leader that a quorum confirms, and waits until this member has applied the log up to that index.
//! The wait can end before a slow entry is applied, if no client of any member can have seen that
//! entry.

use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_peer::Kind;
use metastore_proto::peerpb::{ReadIndexRequest, ReadIndexResponse};
use openraft::raft::ReadPolicy;

use crate::error::ReadError;
use crate::read::slow_entry::wait_readable;
use crate::replica::Replica;

/// A read index request that takes longer is logged (etcd: readIndexRetryTime).
const SLOW_READ_INDEX_TIME: Duration = Duration::from_millis(500);
/// Pause after a read index request has failed.
const READ_INDEX_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Runs one ReadIndex round: resolves when the state of this member includes everything that a
/// client of any member has seen before the round.
pub(crate) async fn run_read_index(replica: &Replica) -> Result<(), ReadError> {
    let deadline = Instant::now() + replica.timeouts.request_timeout;
    let index = find_read_index(replica, deadline).await?;
    wait_until(deadline, wait_readable(replica, index)).await?;
    // If the wait has included all entries, this member has everything that its clients saw before
    // its last start. That is recorded, because only then may it skip the wait for a slow entry.
    if replica.shared.applied() > index {
        replica.visible.set_caught_up();
    }
    Ok(())
}

/// Resolves when this member has applied everything that was committed before the call.
pub(crate) async fn wait_all_applied(replica: &Replica) -> Result<(), ReadError> {
    let deadline = Instant::now() + replica.timeouts.request_timeout;
    let index = find_read_index(replica, deadline).await?;
    wait_until(deadline, replica.shared.wait_applied(index)).await
}

/// Returns the index of the last entry that was committed before the call, from a leader that a
/// quorum has confirmed since the call. Retries until `deadline`.
async fn find_read_index(replica: &Replica, deadline: Instant) -> Result<u64, ReadError> {
    let group_metrics = &replica.shared.group_metrics;
    let mut has_failed = false;
    loop {
        let leader = replica.shared.leadership().leader;
        let since = Instant::now();
        let index = match leader {
            None => None,
            Some(id) if id == replica.shared.member_id => read_index_until(replica, deadline).await,
            Some(id) => {
                let request = read_index_from_leader(replica, id);
                replica.ask_leader(leader, deadline, request).await
            }
        };

        if since.elapsed() > SLOW_READ_INDEX_TIME {
            group_metrics.report_slow_read_index(since.elapsed(), SLOW_READ_INDEX_TIME);
        }
        if let Some(index) = index {
            return Ok(index);
        }

        if replica.shared.is_stopped() {
            return Err(ReadError::Stopped);
        }
        if Instant::now() >= deadline {
            group_metrics.report_read_index_timeout(replica.timeouts.request_timeout);
            return Err(match replica.shared.leadership().leader {
                None => ReadError::NoLeader,
                Some(_) => ReadError::Timeout,
            });
        }

        // As in etcd, a round counts as failed only once.
        if leader.is_some() && !has_failed {
            has_failed = true;
            group_metrics.failed_read_indexes.inc();
        }
        tokio::time::sleep(READ_INDEX_RETRY_INTERVAL).await;
    }
}

/// Returns the log index that a read must wait for, after a quorum has confirmed this member as the
/// leader; none if it does not lead.
pub(crate) async fn read_index(replica: &Replica) -> Option<u64> {
    let deadline = Instant::now() + replica.timeouts.request_timeout;
    read_index_until(replica, deadline).await
}

async fn read_index_until(replica: &Replica, deadline: Instant) -> Option<u64> {
    let request = replica.raft.get_read_log_id(ReadPolicy::ReadIndex);
    let request = async { Some(request.await.ok()?.0.log_id().index) };
    replica
        .ask_leader(Some(replica.shared.member_id), deadline, request)
        .await
}

async fn read_index_from_leader(replica: &Replica, leader: MemberId) -> Option<u64> {
    let control = replica.links(leader)?.control;
    let request = ReadIndexRequest::default();
    let response: ReadIndexResponse = control.call(Kind::ReadIndex, &request).await.ok()?;
    if !response.leader {
        return None;
    }
    Some(response.id?.index)
}

/// Waits for an event, but not after `deadline`.
async fn wait_until(deadline: Instant, event: impl Future<Output = ()>) -> Result<(), ReadError> {
    let remaining = deadline.saturating_duration_since(Instant::now());
    let result = tokio::time::timeout(remaining, event).await;
    result.map_err(|_| ReadError::Timeout)
}
