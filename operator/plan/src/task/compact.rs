//! The task `compact`. It compacts the old revisions, up to a revision that is computed once, when
//! the task starts.

use metastore_crd::Compact;

use super::State;
use crate::{AlarmKind, ObservedCluster, Plan, Reason, Step, Task};

/// Returns the revision to compact to now; 0 if the cluster has too few revisions. It is `None`
/// while no quorum responds, or the current revision is unknown.
pub(super) fn target_revision(observed: &ObservedCluster, request: &Compact) -> Option<i64> {
    let newest = observed.maintenance.revision;
    if newest <= 0 || observed.members.is_none() {
        return None;
    }
    Some(newest.saturating_sub(request.keep_revisions).max(0))
}

pub(super) fn state(observed: &ObservedCluster, task: &Task, request: &Compact) -> State {
    // `task.revision` is the recorded result of `target_revision`.
    let Some(revision) = task.revision else {
        return State::waiting(observed);
    };
    if observed.members.is_none() {
        return State::waiting(observed);
    }

    if revision == 0 {
        let retained = request.keep_revisions;
        return State::succeeded(format!(
            "nothing to compact: there are no more than {retained} revisions"
        ));
    }
    let last = observed.maintenance.compacted;
    if last.is_some_and(|last| last.revision >= revision) {
        return State::succeeded(format!(
            "the history before revision {revision} is compacted"
        ));
    }

    // Members reject compactions during this alarm.
    if observed.has_alarm(AlarmKind::Corrupt) {
        return State::running("waiting: members have inconsistent data", Vec::new());
    }
    let step = Plan::new(Step::Compact { revision }, Reason::Requested);
    State::running(format!("compacting to revision {revision}"), vec![step])
}
