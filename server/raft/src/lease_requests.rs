//! Renews leases and reads their remaining time. Only the leader keeps the time of leases, which
//! makes it the primary lessor. So other members forward these requests to it.
//!
//! Guarantees: a quorum confirms the leader after it has renewed a lease and before the client gets
//! the response. The next leader restarts the TTL of all leases, so no lease expires before the TTL
//! that its client received. A leader reports that a lease does not exist only if its state
//! includes everything that was granted before the request. A newly elected leader does not become
//! the primary lessor immediately, so a request is retried.
//!
//! The clocks of the members need not be synchronized.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use metastore_peer::Kind;
use metastore_proto::peerpb::{
    LeaseRemainingRequest, LeaseRemainingResponse, LeaseRenewRequest, LeaseRenewResponse,
};
use tokio::runtime::Handle;

use crate::error::ReadError;
use crate::read::batcher::{ReadIndexBatcher, RoundCost};
use crate::read::read_index::read_index;
use crate::read::slow_entry::wait_readable;
use crate::replica::Replica;

/// Time after which a request to the leader is retried (etcd: LeaseRenew of
/// server/etcdserver/v3_server.go).
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The result of renewing a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    /// The TTL in seconds.
    pub ttl: i64,
    /// Whether the log contains a checkpoint with the remaining TTL of the lease. The renewal has
    /// made that checkpoint outdated, but a new leader would still use it. So the caller must clear
    /// it.
    pub checkpointed: bool,
}

/// This member cannot answer as the primary lessor: it does not lead or has not been promoted yet,
/// or the lease has expired and is being revoked. The request is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not the primary lessor")]
pub struct NotPrimaryLessor;

/// No primary lessor has given an answer that a quorum has confirmed. The request is retried.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NoAnswer;

/// Keeps the remaining TTL of all leases on the leader.
pub trait PrimaryLessor: Send + Sync + 'static {
    /// Restarts the TTL of a lease; returns none if it does not exist.
    fn renew(&self, id: i64) -> Result<Option<Renewal>, NotPrimaryLessor>;
    /// Returns the remaining time of a lease; none if it does not exist.
    fn remaining(&self, id: i64) -> Result<Option<Duration>, NotPrimaryLessor>;
}

/// Answers lease requests if this member is the leader.
pub(crate) struct Leases {
    pub(crate) lessor: Arc<dyn PrimaryLessor>,
    /// Lets many renewals share one confirmation of the leader by a quorum.
    confirmations: ReadIndexBatcher,
    runtime: Handle,
}

impl Leases {
    /// Must be called on the runtime on which the confirmations should run.
    pub(crate) fn new(lessor: Arc<dyn PrimaryLessor>) -> Self {
        Self {
            lessor,
            confirmations: ReadIndexBatcher::default(),
            runtime: Handle::current(),
        }
    }

    /// Renews a lease if nothing has to be waited for: this member leads without other voters, and
    /// has applied everything that is committed.
    fn renew_immediately(&self, replica: &Replica, id: i64) -> Option<Renewal> {
        let is_sole_voter = || replica.is_leader() && replica.is_sole_voter();
        let committed = replica.committed();
        let has_applied = committed.is_none_or(|index| replica.shared.applied() > index);
        if !(is_sole_voter() && has_applied) {
            return None;
        }

        let renewal = self.lessor.renew(id).ok()??;
        // Another member can have been elected meanwhile only if there are other voters now.
        if !is_sole_voter() {
            return None;
        }
        Some(renewal)
    }

    /// Renews a lease on this member; returns none if the lease does not exist.
    pub(crate) async fn renew_locally(
        &self,
        replica: &Arc<Replica>,
        id: i64,
    ) -> Result<Option<Renewal>, NoAnswer> {
        self.query_lessor(replica, |lessor| lessor.renew(id)).await
    }

    /// Returns the remaining seconds of a lease on this member; none if the lease does not exist.
    pub(crate) async fn remaining_locally(
        &self,
        replica: &Arc<Replica>,
        id: i64,
    ) -> Result<Option<i64>, NoAnswer> {
        let remaining = self
            .query_lessor(replica, |lessor| lessor.remaining(id))
            .await?;
        Ok(remaining.map(seconds_rounded_down))
    }

    /// Returns what the local lessor reports, if this member still leads afterwards.
    async fn query_lessor<T>(
        &self,
        replica: &Arc<Replica>,
        query: impl Fn(&dyn PrimaryLessor) -> Result<Option<T>, NotPrimaryLessor>,
    ) -> Result<Option<T>, NoAnswer> {
        if !replica.is_leader() {
            return Err(NoAnswer);
        }
        wait_for_committed(replica).await.ok_or(NoAnswer)?;

        let result = query(&*self.lessor).map_err(|_| NoAnswer)?;
        // A sole voter usually skips the confirmation. But it needs it if the lease is not found,
        // because the confirmation also waits until all grants that were acknowledged before are
        // applied.
        if result.is_some() && replica.is_sole_voter() {
            // Without other voters no other member can have been elected.
            return Ok(result);
        }

        self.confirm(replica).await.ok_or(NoAnswer)?;
        if result.is_none() && query(&*self.lessor).map_err(|_| NoAnswer)?.is_some() {
            // The lease was granted meanwhile, so its remaining time would have to be confirmed as
            // well.
            return Err(NoAnswer);
        }
        Ok(result)
    }

    /// Waits until a quorum has confirmed that this member leads, and its state includes everything
    /// that was acknowledged before. Returns none if that fails.
    async fn confirm(&self, replica: &Arc<Replica>) -> Option<()> {
        let cost = RoundCost::with_voters(replica.shared.voters());
        let replica = replica.clone();
        let round = move || {
            let replica = replica.clone();
            async move { confirm_leadership(&replica).await.ok_or(ReadError::Timeout) }
        };
        let confirmed = self
            .confirmations
            .wait_for_round(&self.runtime, cost, round);
        confirmed.await.ok()
    }
}

/// Waits for grants and revocations that another member may have applied and acknowledged before
/// this member (etcd: waitAppliedIndex of server/etcdserver/v3_server.go). Returns none after a
/// timeout.
async fn wait_for_committed(replica: &Replica) -> Option<()> {
    match replica.committed() {
        Some(index) => readable(replica, index).await,
        None => Some(()),
    }
}

async fn confirm_leadership(replica: &Replica) -> Option<()> {
    let index = read_index(replica).await?;
    readable(replica, index).await
}

/// Waits until this member's state has everything up to `index` that a client may have seen.
/// Returns none after a timeout.
async fn readable(replica: &Replica, index: u64) -> Option<()> {
    let readable = wait_readable(replica, index);
    let limit = replica.timeouts.request_timeout;
    tokio::time::timeout(limit, readable).await.ok()
}

/// Renews a lease on the leader; returns none if it does not exist.
pub(crate) async fn renew(
    replica: &Arc<Replica>,
    leases: &Leases,
    id: i64,
) -> Result<Option<Renewal>, ReadError> {
    if let Some(renewal) = leases.renew_immediately(replica, id) {
        return Ok(Some(renewal));
    }
    // The future is boxed, because it would otherwise enlarge the future of each client's
    // keep-alive stream, and would be moved with it.
    Box::pin(with_retries(replica, || renew_once(replica, leases, id))).await
}

/// Makes one attempt to renew a lease, on this member or on the leader.
async fn renew_once(
    replica: &Arc<Replica>,
    leases: &Leases,
    id: i64,
) -> Result<Option<Renewal>, NoAnswer> {
    let leader = replica.shared.leadership().leader;
    if leader == Some(replica.shared.member_id) {
        return leases.renew_locally(replica, id).await;
    }

    let control = replica.leader_links(leader).ok_or(NoAnswer)?.control;
    let request = LeaseRenewRequest { id };
    let response = control.call(Kind::LeaseRenew, &request).await;
    let response: LeaseRenewResponse = response.map_err(|_| NoAnswer)?;

    // `leader` is false whenever that member could not answer as the primary lessor.
    if !response.leader {
        return Err(NoAnswer);
    }
    if !response.found {
        return Ok(None);
    }
    Ok(Some(Renewal {
        ttl: response.ttl,
        checkpointed: response.checkpointed,
    }))
}

/// Returns the remaining whole seconds of a lease from the leader; none if it does not exist.
pub(crate) async fn remaining(
    replica: &Arc<Replica>,
    leases: &Leases,
    id: i64,
) -> Result<Option<i64>, ReadError> {
    with_retries(replica, || remaining_once(replica, leases, id)).await
}

/// Makes one attempt to read the remaining seconds of a lease, on this member or on the leader.
async fn remaining_once(
    replica: &Arc<Replica>,
    leases: &Leases,
    id: i64,
) -> Result<Option<i64>, NoAnswer> {
    let leader = replica.shared.leadership().leader;
    if leader == Some(replica.shared.member_id) {
        return leases.remaining_locally(replica, id).await;
    }

    let control = replica.leader_links(leader).ok_or(NoAnswer)?.control;
    let request = LeaseRemainingRequest { id };
    let response = control.call(Kind::LeaseRemaining, &request).await;
    let response: LeaseRemainingResponse = response.map_err(|_| NoAnswer)?;

    if !response.leader {
        return Err(NoAnswer);
    }
    if !response.found {
        return Ok(None);
    }
    Ok(Some(response.remaining))
}

/// Repeats a request to the leader until it has a result, or the request timeout has passed.
async fn with_retries<T, F>(replica: &Replica, request: impl Fn() -> F) -> Result<T, ReadError>
where
    F: Future<Output = Result<T, NoAnswer>>,
{
    let deadline = Instant::now() + replica.timeouts.request_timeout;
    loop {
        let leader = replica.shared.leadership().leader;
        let attempt = request().map(|answer| answer.ok());
        if let Some(result) = replica.ask_leader(leader, deadline, attempt).await {
            return Ok(result);
        }

        if replica.shared.is_stopped() {
            return Err(ReadError::Stopped);
        }
        if Instant::now() >= deadline {
            return Err(match replica.shared.leadership().leader {
                None => ReadError::NoLeader,
                Some(_) => ReadError::Timeout,
            });
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn seconds_rounded_down(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}
