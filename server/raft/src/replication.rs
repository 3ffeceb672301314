//! A background task that detects a blockage: entries do not get through although heartbeats do, as
//! with a wrong MTU (docs/decisions/0090-blocked-replication.md). Every second it runs three
//! checks: whether the leader's entries reach this follower, whether the proposals that this
//! follower forwards reach the leader, and whether the entries of this leader reach its followers.
//!
//! Guarantees: a leader hands over only to a quorum whose members can exchange pings of several
//! packets. A network or a disk that is only slow causes no handover. As long as entries are
//! acknowledged, the task sends no message.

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
        // A round can last longer than the sleep, because the leader's check calls other members.
        let longest_round = POLL_INTERVAL + replica.timeouts.call_timeout;
        let elapsed = last_check.elapsed().min(longest_round);
        last_check = Instant::now();

        follower.check(&replica, elapsed);
        follower::check_proposals(&replica);
        leader.check(&replica, elapsed).await;
    }
}
