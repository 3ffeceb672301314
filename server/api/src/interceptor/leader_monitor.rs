//! Tells the interceptor when to reject or cancel the streams that require a leader (`hasleader`).
//! One background task counts the election timeouts that pass without a leader; each of them is
//! called a check.
//!
//! New streams are rejected after there was no leader for one election timeout. Existing streams
//! are cancelled only after three, because reconnecting them costs more (`monitorLeader` in etcd's
//! `v3rpc/interceptor.go`).

use std::time::Duration;

use metastore_node::Status;
use tokio::sync::watch;

/// Number of consecutive checks without a leader after which streams are cancelled.
const MAX_LEADERLESS_CHECKS: u64 = 3;

/// Spawns the task that monitors the member's status. Returns a receiver of the number of
/// consecutive checks without a leader. The task stops when all receivers are dropped.
pub(crate) fn monitor_leader(
    mut status: watch::Receiver<Status>,
    election_timeout: Duration,
) -> watch::Receiver<u64> {
    let (sender, receiver) = watch::channel(0);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                () = wait_next_check(&mut status, election_timeout) => {}
                () = sender.closed() => return,
            }

            if status.borrow().has_leader() {
                // The count is reset. The receivers are woken only if it was not zero already.
                sender.send_if_modified(|checks| std::mem::take(checks) > 0);
            } else {
                sender.send_modify(|checks| *checks += 1);
            }
        }
    });
    receiver
}

/// Waits until the member has no leader, and then for one election timeout. While there is a
/// leader, nothing has to be checked.
async fn wait_next_check(status: &mut watch::Receiver<Status>, election_timeout: Duration) {
    // If the member has stopped, its last status is final.
    let _ = status.wait_for(|status| !status.has_leader()).await;
    tokio::time::sleep(election_timeout).await;
}

/// Returns whether there is a leader. If the leader was just lost, this function first waits until
/// another one is elected, or until the first check has found none.
///
/// The reason for the wait: when a leader exits, its clients reconnect to the other members during
/// the election, and would end their watches if they were rejected. etcd accepts these clients,
/// because its followers notice the exit only after an election timeout.
pub(crate) async fn wait_for_election(
    mut status: watch::Receiver<Status>,
    mut checks: watch::Receiver<u64>,
) -> bool {
    tokio::select! {
        biased;
        elected = status.wait_for(Status::has_leader) => elected.is_ok(),
        _ = checks.wait_for(|checks| *checks > 0) => false,
    }
}

/// Resolves at the next check after which streams must be cancelled.
pub(crate) async fn wait_leader_lost(mut checks: watch::Receiver<u64>) {
    checks.mark_unchanged();
    while checks.changed().await.is_ok() {
        if *checks.borrow() >= MAX_LEADERLESS_CHECKS {
            return;
        }
    }

    // The monitor has stopped because the API was dropped, which cancels the streams in another
    // way.
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use metastore_member_id::MemberId;
    use tokio::time::{Instant, sleep};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn cancels_streams_only_after_consecutive_checks_without_a_leader() {
        let (sender, status) = watch::channel(Status::new(MemberId::new(2), 1));
        let lost = tokio::spawn(wait_leader_lost(monitor_leader(status, TIMEOUT)));
        sleep(TIMEOUT * 5 / 2).await;
        sender.send_modify(|status| status.leader = Some(MemberId::new(1)));
        sleep(TIMEOUT).await;
        sender.send_modify(|status| status.leader = None);
        let since = Instant::now();
        lost.await.expect("no panic");
        assert_eq!(since.elapsed(), TIMEOUT * 3);
    }

    #[tokio::test(start_paused = true)]
    async fn new_streams_wait_only_during_the_first_election_timeout() {
        let (sender, status) = watch::channel(Status::new(MemberId::new(2), 1));
        let checks = monitor_leader(status.clone(), TIMEOUT);
        let wait = || wait_for_election(status.clone(), checks.clone());
        let early = tokio::spawn(wait());
        sleep(TIMEOUT / 2).await;
        sender.send_modify(|status| status.leader = Some(MemberId::new(1)));
        assert!(early.await.expect("no panic"));

        sleep(TIMEOUT).await;
        sender.send_modify(|status| status.leader = None);
        let since = Instant::now();
        for _ in 0..2 {
            assert!(!wait().await);
            assert_eq!(since.elapsed(), TIMEOUT);
        }
    }
}
