//! The safety rules that are a second line of defence. Most of them repeat what the stage of their
//! step checks anyway, so that no other stage can take the step without that check. Unlike the
//! rules in `safety.rs`, the simulation does not remove them one by one. `cost.rs` says to which
//! step each rule applies.

use crate::certificates::{issuer_change, tls_rollout};
use crate::members::alarm::{CorruptionVerdict, resolve_corruption};
use crate::members::departure::is_abandoned;
use crate::members::halted_member;
use crate::members::revision_retention::max_compact_revision;
use crate::observed::is_data_being_replaced;
use crate::rules::Rule;
use crate::volumes::copied::is_copy;
use crate::{AlarmKind, ObservedCluster, Reason, Step};

pub(super) const HALT_KEEPS_QUORUM: Rule = Rule {
    name: "a member is halted only if the others have a quorum without it",
    reason: Reason::QuorumAtRisk,
    allows: halted_member::halt_keeps_quorum,
};
pub(super) const PEERS_ACCEPT_TLS: Rule = Rule {
    name: "a peer URL changes to `https` only if all members accept TLS",
    reason: Reason::IntroducingTls,
    allows: tls_rollout::all_peers_accept_tls,
};
pub(super) const COMPLETE_PHASE: Rule = Rule {
    name: "members move to another issuer of certificates together",
    reason: Reason::ChangingIssuer,
    allows: issuer_change::all_members_run_phase,
};
pub(super) const HARMLESS_POD: Rule = Rule {
    name: "a pod is force-deleted only if its node is fenced, or its member and volume are given up",
    reason: Reason::NodeUnreachable,
    allows: |observed, step| match step {
        Step::ForceDeletePod { ordinal, pod } => {
            // `fenced` is the pod whose node a user has declared as shut down. `is_abandoned` means
            // that the member is removed, and only this pod on a dead node keeps its claim from
            // being deleted.
            observed.fenced.as_ref() == Some(pod) || is_abandoned(observed, *ordinal)
        }
        _ => false,
    },
};
pub(super) const ADOPTS_PODS: Rule = Rule {
    name: "a new StatefulSet has a pod for each member, unless all are to stop",
    reason: Reason::QuorumAtRisk,
    allows: adopts_pods,
};
pub(super) const ISOLATED_SURVIVOR: Rule = Rule {
    name: "a recovery is recorded only when the survivor serves alone",
    reason: Reason::Recovering,
    allows: |observed, _| {
        observed
            .isolation_pod
            .as_ref()
            .is_some_and(|pod| pod.is_ready)
    },
};
pub(super) const ONLY_SURVIVOR: Rule = Rule {
    name: "the StatefulSet is limited to one pod only if that has the only member",
    reason: Reason::Recovering,
    allows: |observed, step| match step {
        Step::StartSurvivor { survivor } => observed.record.members.iter().eq([survivor]),
        _ => false,
    },
};
pub(super) const STOPPED_CLIENTS: Rule = Rule {
    name: "a migration ends only after a user has stopped the clients of its source",
    reason: Reason::Migrating,
    // `switch_over` is true once the user has declared in an annotation that they are stopped.
    allows: |observed, _| observed.cluster.switch_over,
};
pub(super) const REQUESTED_REPLACEMENT: Rule = Rule {
    name: "data is replaced only by a task, and while no member runs",
    reason: Reason::Restoring,
    allows: |observed, _| {
        let mut tasks = observed.task.iter().map(|task| &task.spec);
        tasks.any(|task| task.restore.is_some() || task.detach_copy.is_some())
            && observed.pods.is_empty()
    },
};
pub(super) const REPLACED_DATA: Rule = Rule {
    name: "copied volumes are taken over only after their data is replaced",
    reason: Reason::VolumeCopied,
    // This is true from when the status records new data until the StatefulSet uses that data.
    allows: |observed, _| observed.is_on_replaced_data(),
};
pub(super) const STABLE_MEMBERS: Rule = Rule {
    name: "a member is defragmented only while all are stable",
    reason: Reason::OneAtATime,
    allows: |observed, _| observed.is_stable(),
};
pub(super) const EXPIRED_HISTORY: Rule = Rule {
    name: "history is compacted only as far as a task or the spec allows",
    reason: Reason::AlarmRaised,
    allows: compacts_expired_history,
};
pub(super) const CONSISTENT_DATA: Rule = Rule {
    name: "no alarm is disarmed while members may have inconsistent data",
    reason: Reason::Corrupt,
    allows: |observed, _| {
        !observed.has_alarm(AlarmKind::Corrupt)
            || resolve_corruption(observed) == CorruptionVerdict::Consistent
    },
};

/// Returns whether a new StatefulSet has a pod for each member, or all members are meant to stop:
/// for hibernation, a recovery or an in-place restore, or because the cluster is a copy. The
/// StatefulSet deletes the existing pods for which it has no replica.
fn adopts_pods(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::CreateStatefulSet { replicas } = step else {
        return false;
    };
    *replicas >= observed.record.required_pods()
        || observed.cluster.spec.hibernated
        || observed.record.pending_survivor().is_some()
        || is_data_being_replaced(observed)
        || is_copy(observed)
}

/// Returns whether a compaction stays within the target of the active task, or removes only
/// revisions that `autoCompaction` does not retain.
fn compacts_expired_history(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::Compact { revision } = step else {
        return false;
    };
    let is_within = |limit: Option<i64>| limit.is_some_and(|limit| *revision <= limit);
    let requested = observed.task.as_ref().and_then(|task| task.revision);
    is_within(requested) || is_within(max_compact_revision(observed))
}
