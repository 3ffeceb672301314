//! The background task of the proxy that checks the current member, which receives all new
//! requests, and replaces it when another member is better. To replace a member means here only to
//! send the requests to another one. The task also finds out whether the cluster has lost its
//! leader.
//!
//! Guarantees: a member is replaced only by one that responds, so a slow member stays in use if no
//! other is faster. The checks also run while no client sends requests.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{select_all, unfold};
use futures::{Stream, StreamExt};
use metastore_throttle::Throttle;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::member::{CHECK_INTERVAL, Health, Member};
use super::members::Members;
use crate::leader::LeaderState;
use crate::status::no_response;

/// If the current member has not responded after this time, the others are checked, too.
const SLOW_RESPONSE_TIME: Duration = Duration::from_secs(1);
/// Minimum time between two checks of a member.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The leader counts as lost if no member has reported one for this time. By default this equals
/// the three election timeouts after which a member ends its own streams that require a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum time between two warnings about an endpoint.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Monitor {
    members: Arc<Members>,
    leader: LeaderState,
    /// The time of the first response without a leader since the last one with a leader.
    leaderless_since: Option<Instant>,
    /// The endpoints that were warned about recently.
    warnings: Throttle<String>,
}

impl Monitor {
    pub(super) fn new(members: Arc<Members>, leader: LeaderState) -> Self {
        Self {
            members,
            leader,
            leaderless_since: None,
            warnings: Throttle::new(WARNING_INTERVAL),
        }
    }

    /// Checks the current member again and again. This function never returns.
    pub(super) async fn run(mut self) {
        loop {
            let current = self.members.current();
            current.close_spare_connections();
            match timeout(SLOW_RESPONSE_TIME, current.check_health()).await {
                Ok(Health::Serving) => {
                    self.record(&current, &Health::Serving);
                    // The pause until the next check ends early if a request fails at the member.
                    // `Ok` means such a failure.
                    let failure = timeout(CHECK_INTERVAL, current.wait_failure()).await;
                    if failure.is_ok() {
                        self.prefer_other_member(&current).await;
                    }
                }
                checked => {
                    let health = checked.unwrap_or_else(|_| Health::Unreachable(no_response()));
                    self.record(&current, &health);
                    self.search(&current, &health).await;
                }
            }
        }
    }

    /// Switches to another member that serves, if one responds soon. This is done after a request
    /// has failed at a member that passes its health checks, as a member with a hanging disk does.
    async fn prefer_other_member(&self, current: &Member) {
        let mut checks = check_all(self.members.others(current));
        let found = timeout(SLOW_RESPONSE_TIME, async {
            while let Some((member, health)) = checks.next().await {
                if matches!(health, Health::Serving) {
                    return self.members.switch_to(member);
                }
            }
        });

        let _ = found.await;
        sleep(RETRY_INTERVAL).await;
    }

    /// Checks all members after the `current` one has failed a check with the result `health`.
    ///
    /// The search ends when a member serves, or when another member responds without a leader
    /// although the current one no longer responds. If the member that ends the search is not the
    /// current one, the proxy switches to it.
    async fn search(&mut self, current: &Arc<Member>, health: &Health) {
        let has_responded = !matches!(health, Health::Unreachable(_));
        let mut last_response = has_responded.then(Instant::now);

        let mut members = vec![current.clone()];
        members.extend(self.members.others(current));
        let mut checks = check_all(members);

        while let Some((member, health)) = checks.next().await {
            self.record(&member, &health);
            let is_current = Arc::ptr_eq(&member, current);
            let is_current_silent = last_response
                .is_none_or(|time| time.elapsed() > RETRY_INTERVAL + SLOW_RESPONSE_TIME);
            match health {
                Health::Serving if is_current => break,
                Health::NoLeader if is_current => last_response = Some(Instant::now()),
                // Another member without a leader is no better, as long as the current one
                // responds.
                Health::NoLeader if !is_current_silent => {}
                // Another member serves, or it at least responds while the current one is silent.
                // The watches and renewals at the current member are ended, so that the proxy
                // repeats them at the new one.
                Health::Serving | Health::NoLeader => {
                    self.members.switch_to(member);
                    current.close_repeatable_calls();
                    break;
                }
                // The member refuses requests, for example as a learner, or does not respond.
                Health::Rejecting(_) | Health::Unreachable(_) => {}
            }
        }

        drop(checks);
        sleep(RETRY_INTERVAL).await;
    }

    /// Records the result of a check: updates whether the leader is lost, or logs the failure.
    fn record(&mut self, member: &Member, health: &Health) {
        match health {
            Health::Serving => {
                self.leaderless_since = None;
                self.leader.set_lost(false);
            }
            Health::NoLeader => {
                let since = self.leaderless_since.get_or_insert_with(Instant::now);
                self.leader.set_lost(since.elapsed() >= LEADER_TIMEOUT);
            }
            Health::Rejecting(status) | Health::Unreachable(status) => {
                self.warn(member.url(), status);
            }
        }
    }

    fn warn(&mut self, endpoint: &str, status: &Status) {
        let now = Instant::now().into_std();
        if self.warnings.try_pass_key(endpoint.to_owned(), now) {
            let error = status.message();
            tracing::warn!(endpoint, error, "failed to connect to a member");
        }
    }
}

/// Checks each member repeatedly and independently of the others, and returns the results as they
/// arrive.
fn check_all(members: Vec<Arc<Member>>) -> impl Stream<Item = (Arc<Member>, Health)> + Unpin {
    select_all(members.into_iter().map(|member| {
        let checks = unfold((member, Duration::ZERO), |(member, pause)| async move {
            sleep(pause).await;
            let health = member.check_health().await;
            Some(((member.clone(), health), (member, RETRY_INTERVAL)))
        });
        checks.boxed()
    }))
}
