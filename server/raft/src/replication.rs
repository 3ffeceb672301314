//! A background task that detects that entries do not get through although heartbeats do, as with a
//! wrong MTU (docs/decisions/0090-blocked-replication.md). It runs the checks of a follower and of
//! a leader every second.
//!
//! Guarantees: a leader hands over only to a quorum whose members exchange large messages. Slow
//! networks and slow disks change nothing. As long as entries are acknowledged, the task sends no
//! message.

mod follower;
mod handover;
mod leader;
mod progress;
pub(crate) mod report;

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::replica::Replica;
use follower::FollowerCheck;
use leader::LeaderCheck;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until raft is stopped.
pub(crate) async fn watch_replication(replica: Arc<Replica>) {
    let mut follower = FollowerCheck::default();
    let mut leader = LeaderCheck::new(&replica);
    let mut last_check = Instant::now();
    while !replica.shared.is_stopped() {
        tokio::time::sleep(POLL_INTERVAL).await;
        // A process that was suspended has observed nothing meanwhile, so that time does not count.
        let longest_round = POLL_INTERVAL + replica.timeouts.call_timeout;
        let elapsed = last_check.elapsed().min(longest_round);
        last_check = Instant::now();

        follower.check(&replica, elapsed);
        follower::check_proposals(&replica);
        leader.check(&replica, elapsed).await;
    }
}
