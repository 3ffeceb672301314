//! Renews leases on the leader, which is the primary lessor. Other members forward their requests
//! to it.
//!
//! Guarantees: a quorum confirms the leader after it has renewed a lease and before the client gets
//! the response. The next leader restarts the TTL of all leases, so no lease expires before the TTL
//! that its client received. A leader reports that a lease does not exist only if its state
//! includes everything that was granted before the request. A newly elected leader is not the
//! primary lessor immediately, so the request is retried.
//!
//! The clocks of the members need not be synchronized.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_peer::{FrameClient, Kind};
use metastore_proto::peerpb::{
    LeaseRemainingRequest, LeaseRemainingResponse, LeaseRenewRequest, LeaseRenewResponse,
};
use tokio::runtime::Handle;

use crate::error::ReadError;
use crate::read::batcher::ReadIndexBatcher;
use crate::read::read_index::read_index;
use crate::read::slow_entry::wait_readable;
use crate::replica::Replica;

/// Time after which a request to the leader is retried (etcd: LeaseRenew of
/// server/etcdserver/v3_server.go).
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    /// In seconds.
    pub ttl: i64,
    /// Whether the log contains a remaining TTL of the lease. It is outdated now, but a new leader
    /// would use it.
    pub checkpointed: bool,
}

/// This member is not the primary lessor: it does not lead or has not been promoted yet, or the
/// lease has expired and is being revoked. The request is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not the primary lessor")]
pub struct NotPrimaryLessor;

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
    /// Lets many renewals share one confirmation.
    confirmations: ReadIndexBatcher,
    runtime: Handle,
}

impl Leases {
    /// Confirmations run on the current runtime.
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
        // Another member can have been elected only if there were other voters.
        is_sole_voter().then_some(renewal)
    }

    /// Renews a lease on this member. The outer option is none if it is not the primary lessor.
    pub(crate) async fn renew_locally(
        &self,
        replica: &Arc<Replica>,
        id: i64,
    ) -> Option<Option<Renewal>> {
        self.query_lessor(replica, |lessor| lessor.renew(id)).await
    }

    /// Returns the remaining seconds of a lease on this member. The outer option is none if it is
    /// not the primary lessor.
    pub(crate) async fn remaining_locally(
        &self,
        replica: &Arc<Replica>,
        id: i64,
    ) -> Option<Option<i64>> {
        let remaining = self
            .query_lessor(replica, |lessor| lessor.remaining(id))
            .await?;
        Some(remaining.map(seconds_rounded_down))
    }

    /// Returns what the local lessor reports, if this member still leads afterwards.
    async fn query_lessor<T>(
        &self,
        replica: &Arc<Replica>,
        query: impl Fn(&dyn PrimaryLessor) -> Result<Option<T>, NotPrimaryLessor>,
    ) -> Option<Option<T>> {
        if !replica.is_leader() {
            return None;
        }
        wait_for_committed(replica).await?;
        let result = query(&*self.lessor).ok()?;
        if result.is_some() && replica.is_sole_voter() {
            // Without other voters no other member can have been elected.
            return Some(result);
        }
        self.confirm(replica).await?;
        if result.is_none() && query(&*self.lessor).ok()?.is_some() {
            // The lease was granted meanwhile, so its remaining time would have to be confirmed as
            // well.
            return None;
        }
        Some(result)
    }

    /// Resolves when a quorum has confirmed that this member leads, and its state includes
    /// everything that was acknowledged before.
    async fn confirm(&self, replica: &Arc<Replica>) -> Option<()> {
        let voters = replica.shared.voters();
        let replica = replica.clone();
        let round = move || {
            let replica = replica.clone();
            async move { confirm_leadership(&replica).await.ok_or(ReadError::Timeout) }
        };
        let confirmed = self
            .confirmations
            .wait_for_round(&self.runtime, voters > 1, round);
        confirmed.await.ok()
    }
}

/// Waits for grants and revocations that another member may have applied and acknowledged before
/// this one (etcd: waitAppliedIndex of server/etcdserver/v3_server.go).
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
    // Each stream of renewals has memory for this future, and moves it.
    Box::pin(with_retries(replica, || renew_once(replica, leases, id))).await
}

async fn renew_once(replica: &Arc<Replica>, leases: &Leases, id: i64) -> Option<Option<Renewal>> {
    let Some(leader) = leader(replica)? else {
        return leases.renew_locally(replica, id).await;
    };
    let request = LeaseRenewRequest { id };
    let response = leader.call(Kind::LeaseRenew, &request).await;
    let response: LeaseRenewResponse = response.ok()?;
    let renewal = Renewal {
        ttl: response.ttl,
        checkpointed: response.checkpointed,
    };
    response.leader.then(|| response.found.then_some(renewal))
}

/// Returns the remaining whole seconds of a lease from the leader; none if it does not exist.
pub(crate) async fn remaining(
    replica: &Arc<Replica>,
    leases: &Leases,
    id: i64,
) -> Result<Option<i64>, ReadError> {
    with_retries(replica, || remaining_once(replica, leases, id)).await
}

async fn remaining_once(replica: &Arc<Replica>, leases: &Leases, id: i64) -> Option<Option<i64>> {
    let Some(leader) = leader(replica)? else {
        return leases.remaining_locally(replica, id).await;
    };
    let request = LeaseRemainingRequest { id };
    let response = leader.call(Kind::LeaseRemaining, &request).await;
    let response: LeaseRemainingResponse = response.ok()?;
    let remaining = response.found.then_some(response.remaining);
    response.leader.then_some(remaining)
}

/// Returns the connection to the leader, or `Some(None)` if this member leads.
fn leader(replica: &Replica) -> Option<Option<FrameClient>> {
    let leader = replica.shared.leadership().leader;
    if leader == replica.shared.member_id {
        return Some(None);
    }
    Some(Some(replica.links(leader)?.control))
}

/// Repeats a request to the leader until it has a result, or the request timeout has passed.
async fn with_retries<T, F>(replica: &Replica, request: impl Fn() -> F) -> Result<T, ReadError>
where
    F: Future<Output = Option<T>>,
{
    let deadline = Instant::now() + replica.timeouts.request_timeout;
    loop {
        let leader = replica.shared.leadership().leader;
        if let Some(result) = replica.ask_leader(leader, deadline, request()).await {
            return Ok(result);
        }
        if replica.shared.is_stopped() {
            return Err(ReadError::Stopped);
        }
        if Instant::now() >= deadline {
            return Err(match replica.shared.leadership().leader {
                0 => ReadError::NoLeader,
                _ => ReadError::Timeout,
            });
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn seconds_rounded_down(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}
