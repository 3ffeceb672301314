//! Hands leadership over when the leader's entries reach no quorum, and keeps leadership from
//! returning to this member while the fault persists.
//!
//! A former leader whose large outgoing packets are dropped is still a good follower, so nothing
//! else would keep an administrator or the operator from making it the leader again. The flag
//! `cannot_replicate` does that: with it, the member is not ready, goes last in elections, and is
//! avoided as the target of a transfer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use tokio::task::JoinSet;

use super::progress::Answer;
use super::report::{self, Ping};
use crate::leadership::Event;
use crate::replica::Replica;
use crate::shared_state::replication::Path;

/// The hold time is the time for which a former leader avoids leadership even if its large pings
/// arrive. It doubles with each handover, because the pings may pass where entries do not.
const MIN_HOLD_TIME: Duration = Duration::from_secs(15);
const MAX_HOLD_TIME: Duration = Duration::from_secs(960);
/// After this time without a handover, the next one counts as the first.
const RESET_TIME: Duration = Duration::from_secs(3_600);
/// The pause between two rounds of pings. It is long, because a lost large ping costs its
/// connection, which is closed after the idle timeout.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Handovers {
    /// The time of the last handover, and its hold time.
    last: Option<(Instant, Duration)>,
    /// Contains the task [`wait_until_fit`] of the last handover. A new set aborts that task.
    tasks: JoinSet<()>,
}

impl Handovers {
    /// Gives up the leadership because of the blocked `paths`, each of which is a sender and a
    /// receiver. If `successor` lacks entries, the transfer ends in an election among the others,
    /// in which this member goes last.
    pub(super) fn begin(
        &mut self,
        replica: &Arc<Replica>,
        successor: MemberId,
        paths: BTreeSet<Path>,
    ) {
        tracing::warn!(
            member = format_args!("{successor:x}"),
            "this leader exchanges entries with no quorum; transferring leadership; it is not ready \
             until large messages pass again; check the MTU"
        );

        let state = &replica.shared.replication;
        *state.handover_paths.lock() = paths;
        state.set_cannot_replicate(true);
        replica.shared.record(Event::TransferRequested(successor));

        let hold_time = self.next_hold_time(Instant::now());
        self.tasks = JoinSet::new();
        self.tasks.spawn(wait_until_fit(replica.clone(), hold_time));
    }

    fn next_hold_time(&mut self, now: Instant) -> Duration {
        let hold_time = match self.last {
            Some((at, previous)) if now - at < RESET_TIME => (previous * 2).min(MAX_HOLD_TIME),
            _ => MIN_HOLD_TIME,
        };
        self.last = Some((now, hold_time));
        hold_time
    }
}

/// Lets this member avoid leadership for `hold_time`, and then until it exchanges large pings with
/// a quorum.
async fn wait_until_fit(replica: Arc<Replica>, hold_time: Duration) {
    let state = &replica.shared.replication;
    let hold_end = Instant::now() + hold_time;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The member avoids leadership only as long as the others are a quorum without it.
        // Otherwise it is ready, and may lead after all.
        state.set_cannot_replicate(has_quorum_of_others(&replica).await);

        if Instant::now() >= hold_end && can_reach_quorum(&replica).await {
            break;
        }
    }

    state.set_cannot_replicate(false);
    state.handover_paths.lock().clear();
    tracing::info!("large messages pass again; this member can lead");
}

/// Returns whether the other voters that lead or respond to a small ping are a quorum.
async fn has_quorum_of_others(replica: &Replica) -> bool {
    let view = replica.view();
    let responding = report::ping(replica, &other_followers(replica), Ping::Small).await;
    let other_leader = view.leader.filter(|id| *id != view.member_id);
    view.is_quorum(|id| Some(id) == other_leader || responding.contains(&id))
}

/// Returns whether large pings pass in both directions between this member and a quorum.
async fn can_reach_quorum(replica: &Replica) -> bool {
    // With two voters, there may never be another follower to ping.
    if replica.other_voters().len() < 2 {
        return true;
    }

    let view = replica.view();
    let mut connected = BTreeSet::from([view.member_id]);
    for id in report::ping(replica, &other_followers(replica), Ping::Large).await {
        let is_reached_back = match report::ask(replica, id, &[view.member_id]).await {
            Answer::Report(report) => report.reached.contains(&view.member_id.get()),
            // A member of an earlier version cannot ping back, so one direction has to suffice.
            Answer::Unsupported => true,
            Answer::Missing => false,
        };
        if is_reached_back {
            connected.insert(id);
        }
    }

    view.is_quorum(|id| connected.contains(&id))
}

/// Returns the voters to ping, which are all others except the leader. On the way to the leader, a
/// lost ping would hold up the acknowledgements of entries, and a lost proposal would hold up the
/// ping.
fn other_followers(replica: &Replica) -> Vec<MemberId> {
    let leader = replica.view().leader;
    let mut voters = replica.other_voters();
    voters.retain(|id| Some(*id) != leader);
    voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hold_time_doubles_until_an_hour_passes_without_a_handover() {
        let mut handovers = Handovers::default();
        let start = Instant::now();
        let seconds = [0, 1, 2, 3, 4, 5, 6, 7, 67].map(|minutes| {
            let now = start + Duration::from_secs(minutes * 60);
            handovers.next_hold_time(now).as_secs()
        });
        assert_eq!(seconds, [15, 30, 60, 120, 240, 480, 960, 960, 15]);
    }
}
