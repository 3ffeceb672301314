//! Finds out why members do not run: the first cause that Kubernetes or a member reports, and what
//! the user can do about it. The cause appears in the cluster's conditions. It also replaces the
//! reason of a plan that waits for members, but it never changes a step.

use crate::members::commands::{delete_command, replace_command};
use crate::members::departure;
use crate::members::needed::held_restart;
use crate::members::recovery::{is_quorum_lost, is_quorum_possibly_lost};
use crate::members::serving::{are_voters_starting, is_starting, serving_members};
use crate::members::stranded::stranded_members;
use crate::rollout::was_removed;
use crate::volumes::terminating::terminating_volume_message;
use crate::{ObservedCluster, Ordinal, Plan, Pod, PodProblem, Reason, Step};

/// Seconds after the creation of a pod in which an error of the kubelet is not reported. Some
/// errors pass by themselves, for example while the kubelet fills its cache of Secrets.
const KUBELET_RETRY_SECONDS: i64 = 60;

/// The scheduler's words for nodes that would fit, but have no free volume of the claim's class.
const NO_FREE_VOLUME: &str = "didn't find available persistent volumes to bind";

impl PodProblem {
    /// Returns the reason and the message for this problem of the pod with the name `pod`.
    fn describe(&self, pod: &str) -> (Reason, String) {
        match self {
            Self::Unschedulable(text) if text.contains(NO_FREE_VOLUME) => (
                Reason::Unschedulable,
                format!(
                    "no node that can run {pod} has a free volume ({text}): create a PersistentVolume of the claim's class and size, or correct `storage`"
                ),
            ),
            Self::Unschedulable(text) => (
                Reason::Unschedulable,
                format!(
                    "no node can run {pod} ({text}): correct `scheduling`, `resources` or `replicas`, or add a node"
                ),
            ),
            Self::NoVolume(text) => (
                Reason::VolumeUnavailable,
                format!(
                    "the claim data-{pod} gets no volume ({text}): correct `storage`, or check the storage class"
                ),
            ),
            Self::ImageUnavailable(text) => (
                Reason::ImageUnavailable,
                format!(
                    "an image of {pod} cannot be pulled ({text}): correct `version`, `image` or `pod.imagePullSecrets`"
                ),
            ),
            Self::NotStarted(text) => (
                Reason::PodNotStarted,
                format!(
                    "the kubelet cannot start {pod} ({text}) and keeps trying: if the error names something that is missing, provide it or correct the spec"
                ),
            ),
            Self::OutOfMemory(container) => (
                Reason::OutOfMemory,
                format!(
                    "the container {container} of {pod} was killed for lack of memory: raise `resources.limits.memory`"
                ),
            ),
            Self::Diverged(text) => (
                Reason::HistoryDiverged,
                format!(
                    "{pod} may have writes that the other members lack, so it is not replaced ({text}): see `kubectl logs {pod}`, \
                     save its data, and replace it by a MetaStoreTask with `replaceMember`"
                ),
            ),
            Self::Crashing(text) => (
                Reason::MemberCrashing,
                format!(
                    "{pod} does not run ({text}): see `kubectl logs {pod} --all-containers`, and correct the spec"
                ),
            ),
        }
    }
}

/// Returns the first known reason why members do not run or respond, with its message.
pub(crate) fn first_cause(observed: &ObservedCluster) -> Option<(Reason, String)> {
    // Three kinds of pods are left out. A terminating pod is being deleted already. The operator
    // replaces a pod with corrupt data and that of a removed member, and has other messages for
    // them. A removal counts only if a quorum has reported it, because `was_removed` can only
    // estimate it otherwise.
    let is_needed = |(ordinal, pod): &(&Ordinal, &Pod)| {
        let is_removed = observed.members.is_some() && was_removed(observed, **ordinal, pod);
        !pod.is_terminating && !pod.has_corrupt_data && !is_removed
    };
    let mut pods = observed.pods.iter().filter(is_needed);

    let describe = |(ordinal, pod): (&Ordinal, &Pod)| {
        let problem = pod.problem.as_ref()?;
        let is_new = observed.maintenance.now - pod.created < KUBELET_RETRY_SECONDS;
        if is_new && matches!(problem, PodProblem::NotStarted(_)) {
            return None;
        }
        possibly_stranded(observed, *ordinal, problem)
            .or_else(|| Some(problem.describe(&observed.name_of(*ordinal))))
    };

    // A misplaced member still serves, so it is no cause. The causes are tried in this order: names
    // that cannot be resolved, a restart that is held back because the pod could not return to its
    // node, a stranded member, and a problem of a pod.
    let mut stranded = stranded_members(observed).filter(|stranded| !stranded.is_misplaced());
    let (reason, message) = wrong_domain(observed)
        .or_else(|| held_restart(observed))
        .or_else(|| stranded.next().map(departure::describe))
        .or_else(|| pods.find_map(describe))?;
    Some((reason, format!("{}{message}", quorum_advice(observed))))
}

/// Returns the text that precedes the message of a cause if the quorum is or may be lost. The
/// remedy for the cause alone may then not bring the cluster back. The text is empty while a task
/// of any kind is active. A loss that is only possible is mentioned only if a node is down.
fn quorum_advice(observed: &ObservedCluster) -> &'static str {
    if observed.task.is_some() {
        ""
    } else if is_quorum_lost(observed) {
        "the quorum is lost, so first follow the condition QuorumLost; "
    } else if is_quorum_possibly_lost(observed)
        && observed.pods.values().any(|pod| pod.is_node_down)
    {
        "the cluster has no quorum, so also read the condition QuorumLost; "
    } else {
        ""
    }
}

/// Describes an unschedulable pod that already has a volume. If that volume is bound to a node or a
/// zone, adding another node does not help, so the message offers to rebuild the member.
fn possibly_stranded(
    observed: &ObservedCluster,
    ordinal: Ordinal,
    problem: &PodProblem,
) -> Option<(Reason, String)> {
    let PodProblem::Unschedulable(text) = problem else {
        return None;
    };
    // A claim has a capacity of 0 until it is bound to a volume.
    let has_volume = observed.claims.get(&ordinal)?.capacity > 0;
    if !has_volume {
        return None;
    }

    // `replace_command` is `None` if the ordinal has no member, or the cluster has at most one
    // voter. After a restore or a recovery, the volume of a former member remains. If a quorum
    // confirms that the ordinal has no member, the user can delete its claim and its pod
    // (`delete_command`), and a new member joins on an empty volume. In the other cases no command
    // is offered.
    let has_no_member = observed.members.is_some() && observed.member(ordinal).is_none();
    let command = match replace_command(observed, ordinal) {
        Some(command) => command,
        None if has_no_member => delete_command(observed, ordinal),
        None => return None,
    };
    let message = format!(
        "no node can run {} with its volume ({text}): if the volume is bound to a node or zone that will not run it again, \
         `{command}` rebuilds the member elsewhere; otherwise correct `scheduling` or `resources`, or provide a node",
        observed.name_of(ordinal),
    );
    Some((Reason::Unschedulable, message))
}

/// Returns the cause if the members' names cannot be resolved, because `clusterDomain` in the spec
/// is not the domain of this Kubernetes. `actual_domain` is set only in that case.
fn wrong_domain(observed: &ObservedCluster) -> Option<(Reason, String)> {
    let actual = observed.actual_domain.as_ref()?;
    let record = &observed.record;

    // A cluster that is not bootstrapped can still take another domain. One that has never
    // responded, and so has no ID in its record, can be created again. Any other has to keep its
    // names, so the DNS server of this Kubernetes must resolve them again.
    let solution = if !record.is_bootstrapped() {
        format!("set `clusterDomain` to {actual}")
    } else if record.cluster_id.is_none() {
        format!(
            "the members have stored these names, so delete the cluster and its claims, and create it with `clusterDomain: {actual}`"
        )
    } else {
        "the members know each other by these names, so let its DNS server resolve them again"
            .into()
    };

    let message = format!(
        "names in the domain {} cannot be resolved, and this Kubernetes uses {actual}: {solution}",
        observed.cluster.spec.cluster_domain,
    );
    Some((Reason::DomainUnknown, message))
}

/// Adds the first cause to a message about members that do not serve.
pub(crate) fn append_cause(observed: &ObservedCluster, message: String) -> String {
    match first_cause(observed) {
        Some((_, cause)) => format!("{}; {cause}", message.trim_end_matches('.')),
        None => message,
    }
}

/// If a plan only waits for members, or has nothing to do, replaces its reason with the reason why
/// members do not run.
pub(crate) fn with_cause(observed: &ObservedCluster, plan: Plan) -> Plan {
    if plan == Plan::idle() {
        let reason = idle_reason(observed);
        return Plan { reason, ..plan };
    }

    let waits_for_members = matches!(
        plan.reason,
        Reason::WaitingForPods
            | Reason::Starting
            | Reason::NoQuorum
            | Reason::MemberAway
            | Reason::OneAtATime
            | Reason::QuorumAtRisk
            | Reason::CatchingUp
            | Reason::ReplacingVolumes
            | Reason::VolumeInUse
            | Reason::VolumeStranded
    );
    if plan.step != Step::NoOp || !waits_for_members {
        return plan;
    }

    // Without a known cause, `Starting` is reported only if all pods are in fact starting or
    // serving. A cluster that has never responded has no ID in its record, and its lack of a quorum
    // counts as starting, too. A plan has the reason `Starting` if it waits until all members are
    // stable. If more than time is missing for that, it gets `OneAtATime`, whose sentence also
    // allows for an unreachable member.
    let is_first_start = plan.reason == Reason::NoQuorum && observed.record.cluster_id.is_none();
    let may_be_starting = is_first_start || plan.reason == Reason::Starting;
    let reason = match first_cause(observed) {
        Some((reason, _)) => reason,
        None if may_be_starting && are_members_starting(observed) => Reason::Starting,
        None if plan.reason == Reason::Starting => Reason::OneAtATime,
        None => plan.reason,
    };
    Plan { reason, ..plan }
}

/// Returns the reason to report if no step is due. That is not always `AsWanted`, because a fault
/// may exist that no step can mend.
fn idle_reason(observed: &ObservedCluster) -> Reason {
    // `VolumeLeaving` is the reason for a terminating claim.
    if terminating_volume_message(observed).is_some() {
        return Reason::VolumeLeaving;
    }
    if serving_members(observed) == observed.voters().count() {
        return Reason::AsWanted;
    }
    // All voters respond here, or the plan would not be idle, but some have no ready pod.
    // `are_voters_starting` tells whether all those pods were created only recently.
    match first_cause(observed) {
        Some((reason, _)) => reason,
        None if are_voters_starting(observed) => Reason::Starting,
        None => Reason::PodNotReady,
    }
}

/// Returns whether time alone explains why not all members are stable: each pod has just been
/// created, or serves. Unlike `are_voters_starting`, this also judges pods whose members do not
/// respond, so it works without a quorum.
fn are_members_starting(observed: &ObservedCluster) -> bool {
    let serves = |pod: &Pod| pod.failure.is_none() && pod.is_ready && observed.members.is_some();
    let mut pods = observed.pods.values();
    pods.all(|pod| is_starting(observed, pod) || serves(pod))
}
