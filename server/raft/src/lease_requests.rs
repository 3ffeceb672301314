//! Renews leases on the leader, which is the primary lessor. Other members forward their requests to it.
//!
//! Guarantees: a quorum confirms the leader after it has renewed a lease and before the client gets the response. The
//! next leader restarts the TTL of all leases, so no lease expires before the TTL that its client received. A leader
//! reports that a lease does not exist only if its state includes everything that was granted before the request. A
//! newly elected leader is not the primary lessor immediately, so the request is retried.
//!
//! Does not depend on how the remaining time is measured, nor on synchronized clocks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_peer::{FrameClient, Kind};
use metastore_proto::peerpb::{
    LeaseRemainingRequest, LeaseRemainingResponse, LeaseRenewRequest, LeaseRenewResponse,
};

use tokio::runtime::Handle;

use crate::error::ReadError;
use crate::group::Group;
use crate::read_index::ReadIndexBatcher;

/// Time after which a request to the leader is retried (etcd: LeaseRenew of server/etcdserver/v3_server.go).
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A renewed lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    /// Its TTL in seconds.
    pub ttl: i64,
    /// Whether the log contains a remaining TTL of the lease. It is outdated now, but a new leader would use it.
    pub checkpointed: bool,
}

/// This member is not the primary lessor: it does not lead or has not been promoted yet, or the lease has expired and
/// is being revoked. The request is retried.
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
    /// Creates the handler. Confirmations run on the current runtime.
    pub(crate) fn new(lessor: Arc<dyn PrimaryLessor>) -> Self {
        Self {
            lessor,
            confirmations: ReadIndexBatcher::default(),
            runtime: Handle::current(),
        }
    }

    /// Renews a lease if nothing has to be waited for: this member leads without other voters, and has applied everything
    /// that is committed.
    fn renew_immediately(&self, group: &Group, id: i64) -> Option<Renewal> {
        let is_sole_voter = || group.is_leader() && group.is_sole_voter();
        let committed = group.committed();
        let has_applied = committed.is_none_or(|index| group.shared.applied() > index);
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
        group: &Arc<Group>,
        id: i64,
    ) -> Option<Option<Renewal>> {
        self.query_lessor(group, |lessor| lessor.renew(id)).await
    }

    /// Returns the remaining seconds of a lease on this member. The outer option is none if it is not the primary
    /// lessor.
    pub(crate) async fn remaining_locally(
        &self,
        group: &Arc<Group>,
        id: i64,
    ) -> Option<Option<i64>> {
        let remaining = self
            .query_lessor(group, |lessor| lessor.remaining(id))
            .await?;
        Some(remaining.map(seconds_rounded_down))
    }

    /// Returns what the local lessor reports, if this member still leads afterwards.
    async fn query_lessor<T>(
        &self,
        group: &Arc<Group>,
        query: impl Fn(&dyn PrimaryLessor) -> Result<Option<T>, NotPrimaryLessor>,
    ) -> Option<Option<T>> {
        if !group.is_leader() {
            return None;
        }
        wait_for_committed(group).await?;
        let result = query(&*self.lessor).ok()?;
        if result.is_some() && group.is_sole_voter() {
            // Without other voters no other member can have been elected.
            return Some(result);
        }
        self.confirm(group).await?;
        if result.is_none() && query(&*self.lessor).ok()?.is_some() {
            // The lease was granted meanwhile, so its remaining time would have to be confirmed as well.
            return None;
        }
        Some(result)
    }

    /// Resolves when a quorum has confirmed that this member leads, and its state includes everything that was
    /// acknowledged before.
    async fn confirm(&self, group: &Arc<Group>) -> Option<()> {
        let voters = group.shared.voters();
        let group = group.clone();
        let round = move || {
            let group = group.clone();
            async move { confirm_leadership(&group).await.ok_or(ReadError::Timeout) }
        };
        let confirmed = self
            .confirmations
            .wait_for_round(&self.runtime, voters > 1, round);
        confirmed.await.ok()
    }
}

/// Waits for grants and revocations that another member may have applied and acknowledged before this one (etcd:
/// waitAppliedIndex of server/etcdserver/v3_server.go).
async fn wait_for_committed(group: &Group) -> Option<()> {
    match group.committed() {
        Some(index) => readable(group, index).await,
        None => Some(()),
    }
}

async fn confirm_leadership(group: &Group) -> Option<()> {
    let index = group.read_index().await?;
    readable(group, index).await
}

async fn readable(group: &Group, index: u64) -> Option<()> {
    let readable = group.wait_readable(index);
    let limit = group.options.request_timeout;
    tokio::time::timeout(limit, readable).await.ok()
}

/// Renews a lease on the leader; returns none if it does not exist.
pub(crate) async fn renew(
    group: &Arc<Group>,
    leases: &Leases,
    id: i64,
) -> Result<Option<Renewal>, ReadError> {
    if let Some(renewal) = leases.renew_immediately(group, id) {
        return Ok(Some(renewal));
    }
    // Each stream of renewals has memory for this future, and moves it.
    Box::pin(with_retries(group, || renew_once(group, leases, id))).await
}

async fn renew_once(group: &Arc<Group>, leases: &Leases, id: i64) -> Option<Option<Renewal>> {
    let Some(leader) = leader(group)? else {
        return leases.renew_locally(group, id).await;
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
    group: &Arc<Group>,
    leases: &Leases,
    id: i64,
) -> Result<Option<i64>, ReadError> {
    with_retries(group, || remaining_once(group, leases, id)).await
}

async fn remaining_once(group: &Arc<Group>, leases: &Leases, id: i64) -> Option<Option<i64>> {
    let Some(leader) = leader(group)? else {
        return leases.remaining_locally(group, id).await;
    };
    let request = LeaseRemainingRequest { id };
    let response = leader.call(Kind::LeaseRemaining, &request).await;
    let response: LeaseRemainingResponse = response.ok()?;
    let remaining = response.found.then_some(response.remaining);
    response.leader.then_some(remaining)
}

/// Returns the connection to the leader, or `Some(None)` if this member leads.
fn leader(group: &Group) -> Option<Option<FrameClient>> {
    let leader = group.shared.leadership().leader;
    if leader == group.shared.member_id {
        return Some(None);
    }
    Some(Some(group.links(leader)?.control))
}

/// Repeats a request to the leader until it has a result, or the request timeout has passed.
async fn with_retries<T, F>(group: &Group, request: impl Fn() -> F) -> Result<T, ReadError>
where
    F: Future<Output = Option<T>>,
{
    let deadline = Instant::now() + group.options.request_timeout;
    loop {
        let leader = group.shared.leadership().leader;
        if let Some(result) = group.ask_leader(leader, deadline, request()).await {
            return Ok(result);
        }
        if group.shared.is_stopped() {
            return Err(ReadError::Stopped);
        }
        if Instant::now() >= deadline {
            return Err(match group.shared.leadership().leader {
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
