//! Cancels streams that require a leader (`hasleader`) when the cluster has none.
//!
//! New requests are rejected immediately. Existing streams are cancelled only after there was no leader for three
//! election timeouts, because reconnecting them costs more (`monitorLeader` in `v3rpc/interceptor.go`).

use std::time::Duration;

use metastore_node::Status;
use tokio::sync::watch;

/// Number of consecutive checks without a leader after which streams are cancelled.
const MAX_LEADERLESS_CHECKS: u32 = 3;

#[derive(Debug, Default)]
struct LeaderlessChecks(u32);

impl LeaderlessChecks {
    /// Records a check. Returns true when streams must be cancelled.
    fn check(&mut self, has_leader: bool) -> bool {
        self.0 = if has_leader {
            0
        } else {
            self.0.saturating_add(1)
        };
        self.0 >= MAX_LEADERLESS_CHECKS
    }
}

/// Monitors the member's status and increases the number each time streams must be cancelled. Stops when there are no
/// receivers.
pub(crate) fn monitor_leader(
    mut status: watch::Receiver<Status>,
    election_timeout: Duration,
) -> watch::Receiver<u64> {
    let (sender, receiver) = watch::channel(0);
    tokio::spawn(async move {
        let mut checks = LeaderlessChecks::default();
        loop {
            tokio::select! {
                () = wait_next_check(&mut status, election_timeout) => {}
                () = sender.closed() => return,
            }
            let has_leader = status.borrow().has_leader();
            if checks.check(has_leader) {
                sender.send_modify(|count| *count += 1);
            }
        }
    });
    receiver
}

/// Resolves one election timeout after there is no leader. While there is one, nothing has to be checked.
async fn wait_next_check(status: &mut watch::Receiver<Status>, election_timeout: Duration) {
    // If the member has stopped, its last status is final.
    let _ = status.wait_for(|status| !status.has_leader()).await;
    tokio::time::sleep(election_timeout).await;
}

pub(crate) async fn wait_leader_lost(mut receiver: watch::Receiver<u64>) {
    receiver.mark_unchanged();
    if receiver.changed().await.is_err() {
        // The monitor has stopped because the API was dropped. That cancels its streams in another way.
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_loss_only_after_several_checks() {
        let mut checks = LeaderlessChecks::default();
        let samples = [false, false, true, false, false, false, false, true];
        let results = samples.map(|has_leader| checks.check(has_leader));
        assert_eq!(
            results,
            [false, false, false, false, false, true, true, false]
        );
    }

    #[tokio::test]
    async fn notifies_streams_of_a_lost_leader() {
        let (_status, status) = watch::channel(Status::default());
        wait_leader_lost(monitor_leader(status, Duration::from_millis(1))).await;
    }
}
