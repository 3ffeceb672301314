//! Combines the lease renewals of all clients of the proxy. The Lease service calls
//! [`Renewals::renew`] for each request of a client, and the proxy renews its own lease with it.
//!
//! Guarantees: concurrent renewals of a lease with the same token become one request to a member,
//! and renewals that follow soon reuse its response. A client gets no response that a member has
//! given for another token. The TTL in a reused response is the remaining TTL of the lease, rounded
//! up to whole seconds.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::caller::Caller;
use crate::member_channel::MemberChannel;
use crate::status::{is_permanent, plain};

/// A response is reused until the TTL divided by this number has passed. Clients renew after a
/// third of the TTL, so each renewal of a single client still reaches a member.
const REUSED_PART: u32 = 4;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The entries of expired leases are not removed while there are fewer entries than this.
const MIN_CLEANUP: usize = 1024;

/// The last renewal of each lease.
pub(crate) struct Renewals {
    members: LeaseClient<MemberChannel>,
    leases: Mutex<Leases>,
}

struct Leases {
    /// The last renewal of each lease. A renewal in progress locks the entry of its lease, so that
    /// other renewals wait for its result.
    last: HashMap<i64, Arc<AsyncMutex<Option<Renewal>>>>,
    /// The number of entries at which those of expired leases are next removed.
    next_cleanup: usize,
}

struct Renewal {
    /// The client that has renewed. The member has checked the permission of this caller only.
    caller: Caller,
    response: LeaseKeepAliveResponse,
    /// The time at which the request was sent.
    at: Instant,
}

impl Renewals {
    pub(crate) fn new(members: LeaseClient<MemberChannel>) -> Self {
        Self {
            members,
            leases: Mutex::new(Leases {
                last: HashMap::new(),
                next_cleanup: MIN_CLEANUP,
            }),
        }
    }

    /// Renews a lease. While no member is available, the renewal is tried again.
    ///
    /// # Errors
    /// The member has rejected the request.
    pub(crate) async fn renew(
        &self,
        id: i64,
        caller: &Caller,
    ) -> Result<LeaseKeepAliveResponse, Status> {
        let lease = self.leases.lock().entry(id);
        let mut last = lease.lock().await;
        if let Some(response) = last.as_ref().and_then(|renewal| renewal.reuse(caller)) {
            return Ok(response);
        }

        loop {
            // The lease exists at least for its TTL after the request was sent.
            let at = Instant::now();
            match self.request(id, caller).await {
                Ok(response) => {
                    // A TTL of 0 means that the lease is gone. Such a response is not reused.
                    *last = (response.ttl > 0).then(|| Renewal {
                        caller: caller.clone(),
                        response,
                        at,
                    });
                    return Ok(response);
                }
                // An error is permanent if every other member would respond in the same way.
                Err(status) if !is_permanent(status.code()) => {
                    tracing::debug!(%status, "failed to renew a lease; trying again");
                    sleep(RETRY_INTERVAL).await;
                }
                Err(status) => return Err(plain(status)),
            }
        }
    }

    /// Forgets the last renewal of a lease that was revoked.
    pub(crate) fn forget(&self, id: i64) {
        self.leases.lock().last.remove(&id);
    }

    /// Sends one renewal to a member, on a stream of its own.
    async fn request(&self, id: i64, caller: &Caller) -> Result<LeaseKeepAliveResponse, Status> {
        let requests = tokio_stream::once(LeaseKeepAliveRequest { id });
        let mut members = self.members.clone();
        let response = members.lease_keep_alive(caller.request(requests)).await?;
        let mut responses = response.into_inner();
        let response = responses.message().await?;
        // The stream is read to its end. Otherwise it would be reset, and the member would count it
        // as cancelled.
        let _ = responses.message().await;
        response.ok_or_else(|| Status::unavailable("the member has closed the stream"))
    }
}

impl Leases {
    fn entry(&mut self, id: i64) -> Arc<AsyncMutex<Option<Renewal>>> {
        if self.last.len() >= self.next_cleanup {
            self.last.retain(|_, lease| is_in_use(lease));
            self.next_cleanup = MIN_CLEANUP.max(2 * self.last.len());
        }
        self.last.entry(id).or_default().clone()
    }
}

/// Returns whether an entry is still needed: a renewal is in progress, or the lease can still
/// exist.
fn is_in_use(lease: &Arc<AsyncMutex<Option<Renewal>>>) -> bool {
    let is_alive = |last: &Option<Renewal>| {
        last.as_ref()
            .is_some_and(|renewal| renewal.at.elapsed() < renewal.ttl())
    };
    Arc::strong_count(lease) > 1 || lease.try_lock().is_ok_and(|last| is_alive(&last))
}

impl Renewal {
    fn ttl(&self) -> Duration {
        Duration::from_secs(u64::try_from(self.response.ttl).unwrap_or_default())
    }

    /// Returns the response with the remaining TTL, if the same caller has renewed recently.
    fn reuse(&self, caller: &Caller) -> Option<LeaseKeepAliveResponse> {
        if self.caller != *caller {
            return None;
        }

        let age = self.at.elapsed();
        (age < self.ttl() / REUSED_PART).then(|| {
            // Rounding down would cost each of several concurrent renewals a whole second, and
            // would turn a TTL of 1 into 0, which means that the lease is gone. In return, the
            // lease can expire up to a second earlier than the response says.
            let remaining = (self.ttl() - age).as_secs_f64().ceil();
            LeaseKeepAliveResponse {
                ttl: remaining as i64,
                ..self.response
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renewal(ttl: i64) -> Renewal {
        let response = LeaseKeepAliveResponse {
            ttl,
            ..LeaseKeepAliveResponse::default()
        };
        Renewal {
            caller: Caller::with_token("owner"),
            response,
            at: Instant::now(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reuses_a_recent_renewal_with_the_remaining_ttl() {
        let renewal = renewal(60);
        let owner = Caller::with_token("owner");
        let ttl = || renewal.reuse(&owner).map(|response| response.ttl);
        assert_eq!(ttl(), Some(60));
        tokio::time::advance(Duration::from_millis(10_500)).await;
        assert_eq!(ttl(), Some(50));
        tokio::time::advance(Duration::from_millis(4_500)).await;
        assert_eq!(ttl(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_is_not_reused_for_other_callers() {
        for other in [Caller::default(), Caller::with_token("other")] {
            assert_eq!(renewal(60).reuse(&other), None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn expired_leases_are_removed() {
        let mut leases = Leases {
            last: HashMap::new(),
            next_cleanup: 3,
        };
        for (id, ttl) in [(1, 10), (2, 60)] {
            *leases.entry(id).lock().await = Some(renewal(ttl));
        }
        let _in_progress = leases.entry(3);
        tokio::time::advance(Duration::from_secs(10)).await;
        leases.entry(4);
        let mut remaining: Vec<_> = leases.last.into_keys().collect();
        remaining.sort_unstable();
        assert_eq!(remaining, [2, 3, 4]);
    }
}
