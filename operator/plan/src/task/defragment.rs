//! The task `defragment`. It defragments the requested members one at a time, or all members if it
//! names none. The task is finished when each of them has been defragmented since the task started.

use metastore_crd::DefragmentMembers;

use super::State;
use crate::proposals::defragment_one;
use crate::{Member, ObservedCluster, Reason, Task};

pub(super) fn state(observed: &ObservedCluster, task: &Task, request: &DefragmentMembers) -> State {
    let Some(members) = &observed.members else {
        return State::waiting(observed);
    };
    let is_unknown = |ordinal: &&i32| observed.member(**ordinal).is_none();
    if let Some(unknown) = request.ordinals.iter().find(is_unknown) {
        let name = observed.name_of(*unknown);
        let cluster = &observed.cluster.name;
        return State::rejected(format!("{name} is no member of {cluster}"));
    }

    let is_pending = |member: &Member| {
        let is_requested =
            request.ordinals.is_empty() || request.ordinals.contains(&member.ordinal);
        let last = observed.maintenance.defragmented.get(&member.ordinal);
        is_requested
            && last.is_none_or(|last| task.started_at.is_none_or(|started_at| *last < started_at))
    };
    let pending = members.iter().filter(|member| is_pending(member));
    let remaining = observed.names_of(pending.map(|member| member.ordinal));
    if remaining.is_empty() {
        return State::succeeded("all requested members are defragmented");
    }

    let steps = defragment_one(observed, is_pending, Reason::Requested);
    // `defragment_one` proposes nothing until all members are stable.
    if steps.is_empty() {
        return State::waiting(observed);
    }
    State::running(format!("remaining: {}", remaining.join(", ")), steps)
}
