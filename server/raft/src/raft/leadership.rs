//! The task that publishes changes of leadership on this member.

use std::sync::Arc;
use std::time::Duration;

use metastore_peer::CHECK_INTERVAL;
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;
use crate::sole_member;

/// Interval between two checks of the leadership of a member without other members. Only changes of openraft's metrics
/// matter then, but openraft publishes them one after another, so the first check after a change may read an old number of
/// voters.
const SOLE_LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes changes of leadership, including its loss, which openraft does not report.
pub(super) async fn follow_leadership(group: Arc<Group>) {
    let mut metrics = group.raft.server_metrics();
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !group.shared.is_stopped() {
        // This is read first, so that the refreshed leadership is that of the sole leader, too.
        let is_sole_leader = group.is_sole_leader();
        group.refresh_leadership();
        sole_member::refresh(&group, &group.log, is_sole_leader);
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { break },
            () = group.shared.follower_contacts.first_response.notified() => {}
            _ = tick.tick(), if !is_sole_leader => group.check_connections(),
            () = tokio::time::sleep(SOLE_LEADER_CHECK_INTERVAL), if is_sole_leader => {}
        }
    }
    group.shared.sole_member.clear();
    group.shared.set_leadership(0, 0);
}
