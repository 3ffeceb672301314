//! Decides about the rollout of a pod template: which pods are outdated, whether a member has
//! failed with the new template, and when the template may change. `stage/rolling_update.rs`
//! proposes the steps, and three of the safety rules are defined here. Templates are identified by
//! their hashes.
//!
//! When all members run a template, the cluster's status records it. If a member fails with a later
//! template, the StatefulSet returns to the recorded one
//! (docs/decisions/0033-last-stable-template.md). So there are three templates:
//!
//! - `observed.template` is the desired one, which follows from the spec.
//! - `set.template` is the current one, from which the StatefulSet creates pods.
//! - `observed.record.rollout.template` is the recorded one, which all members ran last.

pub mod approval;
pub(crate) mod blockers;
pub mod restart;

use metastore_crd::{FailedTemplate, IssuerPhase, RolloutStatus};

use crate::build::template_hash;
use crate::object_conflict::{MAX_MESSAGE_CHARS, refused_pods};
use crate::observed::{is_stable_member, starts_with_new_certificates};
use crate::rollout::approval::approval;
use crate::rollout::restart::needs_restart;
use crate::{
    ClusterObject, ObservedCluster, Ordinal, Pod, StatefulSetState, Step, TemplateRevision,
    VolumeContent,
};

/// Returns the pods that have to restart: those that were created from another template than the
/// StatefulSet has now, and those that a user has asked to restart. Terminating pods are left out.
pub(crate) fn outdated_pods(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &Pod)> {
    let is_outdated = move |pod: &Pod| {
        let set = observed.set.as_ref();
        set.is_some_and(|set| pod.template != set.template || needs_restart(observed, pod))
    };
    let pods = observed.pods.iter().map(|(ordinal, pod)| (*ordinal, pod));
    pods.filter(move |(_, pod)| is_outdated(pod) && !pod.is_terminating)
}

/// Returns whether all pods run the template for the spec, and no failure can revert them to an
/// earlier one.
pub(crate) fn is_rolled_out(observed: &ObservedCluster) -> bool {
    observed.set.as_ref().is_some_and(|set| {
        set.template == observed.template
            && observed.record.rollout.template.as_ref() == Some(&set.template)
            && outdated_pods(observed).next().is_none()
    })
}

/// Returns the template to revert to, and the failure that requires it. The result is `None` if no
/// member has failed, or no other template is recorded.
pub(crate) fn revert_target(observed: &ObservedCluster) -> Option<(String, FailedTemplate)> {
    let set = observed.set.as_ref()?;
    let rollout = &observed.record.rollout;
    let former = rollout.template.clone()?;
    if former == set.template {
        return None;
    }

    let failed = match &rollout.failed {
        // The failure is recorded already, but the template was not reverted yet.
        Some(recorded) if recorded.template == set.template => recorded.clone(),
        _ => first_failure(observed, set)?,
    };
    Some((former, failed))
}

/// Returns the failure of the first member that does not run because of the StatefulSet's template.
fn first_failure(observed: &ObservedCluster, set: &StatefulSetState) -> Option<FailedTemplate> {
    let failing = observed
        .pods
        .iter()
        .filter(|(ordinal, pod)| depends_on_template(observed, set, **ordinal, pod))
        .filter(|(ordinal, pod)| !is_held_up_by_node(observed, **ordinal, pod))
        .filter_map(|(ordinal, pod)| Some((*ordinal, pod.failure.as_deref()?)));
    let (ordinal, message) = failing.chain(refused_members(observed)).next()?;
    Some(FailedTemplate {
        template: set.template.clone(),
        member: observed.name_of(ordinal),
        message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
    })
}

/// Returns whether the state of its node explains why a pod does not run. It would not run with any
/// other template either.
fn is_held_up_by_node(observed: &ObservedCluster, ordinal: Ordinal, pod: &Pod) -> bool {
    let claim = observed.claims.get(&ordinal);
    let lacks_path = claim.is_some_and(|claim| claim.has_missing_path);
    if pod.is_node_down || lacks_path || observed.is_volume_gone(ordinal) {
        return true;
    }

    let Some(node) = observed
        .node_of(ordinal)
        .and_then(|name| observed.node(name))
    else {
        return false;
    };

    // The deadline of a pod starts again when its node returns.
    let deadline = observed.cluster.spec.rollout.progress_deadline_seconds;
    let has_just_returned = node
        .ready_since
        .is_some_and(|since| since > pod.created && observed.seconds_since(since) < deadline);
    // The pod is pending, and the node of its local volume is cordoned.
    let is_drained = pod.node.is_none() && node.is_cordoned;
    node.not_ready_since.is_some() || has_just_returned || is_drained
}

/// Returns the members whose missing pods the API server refuses, each with its response. The pod
/// of an additional member does not count, because a quota may refuse it with any template.
fn refused_members(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &str)> {
    let last_members = &observed.record.members;
    refused_pods(observed).filter(move |(ordinal, _)| match &observed.members {
        Some(_) => observed.member(*ordinal).is_some(),
        // Without a quorum the recorded members count. If none is recorded yet, as in a new
        // cluster, every pod counts as that of a member.
        None => last_members.is_empty() || last_members.contains(ordinal),
    })
}

/// Returns whether the state of a pod is evidence about the StatefulSet's current template.
fn depends_on_template(
    observed: &ObservedCluster,
    set: &StatefulSetState,
    ordinal: Ordinal,
    pod: &Pod,
) -> bool {
    let is_current = !pod.is_terminating && pod.template == set.template;
    is_current && !was_removed(observed, ordinal, pod)
}

/// Returns whether a pod has the data of a removed member, as far as is known. Such a pod exits
/// with any template.
pub(crate) fn was_removed(observed: &ObservedCluster, ordinal: Ordinal, pod: &Pod) -> bool {
    let last_members = &observed.record.members;
    let is_member = match (&observed.members, &pod.volume) {
        (Some(members), VolumeContent::Member(id)) => members.iter().any(|member| member.id == *id),
        (Some(_), _) => observed.member(ordinal).is_some(),
        // Without a quorum, the recorded members decide. If none is recorded yet, every pod counts
        // as a member. If the operator is merely cut off from the members, a pod with data is not
        // assumed to be a member, so that its failure is no evidence against a template.
        (None, _) => {
            !is_operator_partitioned(observed)
                && (last_members.is_empty() || last_members.contains(&ordinal))
        }
    };
    pod.has_data() && !is_member
}

/// Returns whether the members serve although the operator cannot reach a quorum of them. A ready
/// pod shows that, because a member is ready only while it has a quorum.
pub(crate) fn is_operator_partitioned(observed: &ObservedCluster) -> bool {
    observed.members.is_none() && observed.pods.values().any(|pod| pod.is_ready)
}

/// Where the content of a template can be found if the StatefulSet has only its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateSource {
    /// The template follows from the spec.
    Spec,
    /// The template is the recorded one, which all members ran last.
    Record,
}

/// Returns where to find the content of the StatefulSet's current template. The result is `None` if
/// that content is unknown; such a template is about to change. `observed` must be the result of
/// [`defer_operator_change`].
pub fn template_source(observed: &ObservedCluster) -> Option<TemplateSource> {
    let current = Some(&observed.set.as_ref()?.template);
    let rollout = &observed.record.rollout;
    // `wanted` is the hash of the template that follows from the spec.
    if rollout.wanted.as_ref() == current {
        Some(TemplateSource::Spec)
    } else if rollout.template.as_ref() == current {
        Some(TemplateSource::Record)
    } else {
        None
    }
}

/// Returns the record of rollouts to keep when the spec requests the template `desired`. A recorded
/// failure of any other template is removed.
pub fn retained_status(rollout: &RolloutStatus, desired: &str) -> RolloutStatus {
    let failed = rollout.failed.clone();
    RolloutStatus {
        failed: failed.filter(|failed| failed.template == desired),
        ..rollout.clone()
    }
}

/// Returns the revision of the code with which a cluster's template is built. `current` is the hash
/// of the StatefulSet's template.
///
/// The result is an earlier revision if an operator has created the template for the current spec
/// with that revision. Such a cluster keeps its template until its spec requests another one.
/// [`defer_operator_change`] alone would not keep it that long: it applies a deferred change as
/// soon as any member fails, and also when a user changes the spec and takes that change back.
pub fn template_revision(
    cluster: &ClusterObject,
    current: Option<&str>,
    rollout: &RolloutStatus,
) -> TemplateRevision {
    let failed = rollout
        .failed
        .as_ref()
        .map(|failed| failed.template.as_str());
    let known = [current, rollout.template.as_deref(), failed];

    let is_known = |revision: &TemplateRevision| {
        let former = template_hash(&ClusterObject {
            template_revision: *revision,
            ..cluster.clone()
        });
        known.contains(&Some(&former))
    };

    let earlier = [
        TemplateRevision::FixedInitResources,
        TemplateRevision::OpenPasswordPort,
    ];
    earlier
        .into_iter()
        .find(is_known)
        .unwrap_or(TemplateRevision::Current)
}

/// Whether a cluster's spec has changed since the last reconcile pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecState {
    Unchanged,
    Changed,
}

/// Defers a template change that has no other cause than a new operator version. Otherwise an
/// upgrade of the operator would restart the members of all clusters at once. The members take the
/// new template together with their next change. `version` is the operator's version.
pub fn defer_operator_change(
    mut observed: ObservedCluster,
    version: &str,
    spec: SpecState,
) -> ObservedCluster {
    let image = &observed.cluster.default_image;
    let operator = format!("{version}+{} {image}", TemplateRevision::Current as u32);

    // Nothing is deferred while the issuer of certificates changes, because each phase relies on
    // its own template. These two phases are the exception: they have the template of the previous
    // phase, and they last until the user approves the next one.
    let awaits_clients = [
        IssuerPhase::ReplaceClientCertificates,
        IssuerPhase::RestoreClientCertificates,
    ];
    let phase = observed.cluster.issuer_change.phase;
    let is_changing_issuer = phase.is_some_and(|phase| !awaits_clients.contains(&phase));
    let deferred = if is_changing_issuer {
        None
    } else {
        deferred_template(&observed, &operator, spec)
    };

    let desired = observed.template.clone();
    observed.record.rollout = RolloutStatus {
        operator: Some(operator),
        wanted: Some(desired),
        held: deferred.clone(),
        ..observed.record.rollout
    };
    if let Some(deferred) = deferred {
        observed.template = deferred;
    }
    observed
}

/// Returns the template that the members keep instead of the desired one; `None` if no change is
/// deferred. `operator` identifies the running operator.
fn deferred_template(
    observed: &ObservedCluster,
    operator: &str,
    spec: SpecState,
) -> Option<String> {
    let previous = &observed.record.rollout;
    let desired = &observed.template;
    // A StatefulSet that is being recreated keeps its template.
    let set = observed.set.as_ref().map(|set| &set.template);
    let current = set.or(previous.held.as_ref())?;

    // In the record, `wanted` is the template that followed from the spec in the last pass, and
    // `held` is the one that the members have kept instead. If the desired template is the same as
    // then, a deferral continues. If it has changed, a deferral starts only if the operator is new
    // and the spec is unchanged.
    let was_deferred = previous.held.as_ref() == Some(current);
    let is_deferred = if previous.wanted.as_ref() == Some(desired) {
        was_deferred
    } else {
        // A change of the spec that has not reached the members yet is not deferred.
        let was_applied = was_deferred || previous.wanted.as_ref() == Some(current);
        let is_new = previous
            .operator
            .as_deref()
            .is_some_and(|last| last != operator);
        is_new && spec == SpecState::Unchanged && was_applied
    };

    // A failure ends the deferral, because the failing member may run with the new template. That
    // does not apply to a member whose data is corrupt.
    let mut pods = observed.pods.values();
    let all_run = pods.all(|pod| pod.failure.is_none() || pod.has_corrupt_data);
    if !is_deferred || !all_run || current == desired {
        return None;
    }
    Some(current.clone())
}

/// Returns the failure of the requested template, if it has failed before.
pub(crate) fn rejected_change(observed: &ObservedCluster) -> Option<&FailedTemplate> {
    let failed = observed.record.rollout.failed.as_ref();
    failed.filter(|failed| failed.template == observed.template)
}

/// Returns whether the pod of this ordinal is the last one to be updated in a supervised rollout,
/// and waits for the user's approval. The leader is always the last. Reverting a change needs no
/// approval, and neither does the restart of a pod that is not ready.
pub(crate) fn awaits_approval(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let Some(set) = &observed.set else {
        return false;
    };
    let Some(pod) = observed.pods.get(&ordinal) else {
        return false;
    };

    let cluster = &observed.cluster;
    let is_new_template = observed.record.rollout.template.as_ref() != Some(&set.template);
    let approval = approval(&observed.record.rollout, &set.template);
    let is_approved = cluster.rollout_approval.as_ref() == Some(&approval);

    let is_leader = observed
        .member(ordinal)
        .is_some_and(|member| member.is_leader);
    let is_last = is_leader || outdated_pods(observed).count() == 1;
    cluster.spec.rollout.supervised && is_new_template && !is_approved && pod.is_ready && is_last
}

/// Returns whether a pod must not be deleted: it serves, the cluster has no spare member, and the
/// spec forbids interruptions.
pub(crate) fn forbids_interruption(observed: &ObservedCluster, pod: &Pod) -> bool {
    let forbids = observed.cluster.spec.scheduling.forbid_interruption;
    forbids && !observed.tolerates_failure() && pod.is_ready
}

/// Rule: a template is recorded only after all members have run it for a while.
pub(crate) fn records_stable_template(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::RecordTemplate { template } = step else {
        return false;
    };
    let Some(members) = &observed.members else {
        return false;
    };

    let are_stable = members
        .iter()
        .all(|member| is_stable_member(observed, member));
    are_stable && observed.pods.values().all(|pod| pod.template == *template)
}

/// Returns whether another template may repair a pod that is not stable. That is so if the pod has
/// a failure or a problem with the StatefulSet's current template, or if no pod has shown yet that
/// this template works, so that it is just as untested as the next one.
fn may_need_other_template(
    observed: &ObservedCluster,
    set: &StatefulSetState,
    ordinal: Ordinal,
    pod: &Pod,
) -> bool {
    let runs_it = |pod: &Pod| pod.template == set.template && pod.is_ready && pod.is_available;
    let is_tested = observed.record.rollout.template.as_ref() == Some(&set.template)
        || observed.pods.values().any(runs_it);
    let is_stuck = pod.problem.is_some() || (!is_tested && !pod.is_halted);
    (pod.failure.is_some() || is_stuck) && depends_on_template(observed, set, ordinal, pod)
}

/// Rule: the template changes only while all members are stable, because a pod that fails restarts
/// from the new template. Members that do not run with the current template, or whose pods the API
/// server refuses, do not count: the change may repair them. A return to the template that all
/// members ran last is always allowed.
pub(crate) fn changes_when_members_healthy(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::SetTemplate { template } = step else {
        return false;
    };
    let Some(set) = &observed.set else {
        return false;
    };
    if observed.record.rollout.template.as_ref() == Some(template) {
        return true;
    }

    let fails = |ordinal: &Ordinal| {
        let pod = observed.pods.get(ordinal);
        pod.is_some_and(|pod| may_need_other_template(observed, set, *ordinal, pod))
    };
    let is_refused =
        |ordinal: Ordinal| refused_members(observed).any(|(refused, _)| refused == ordinal);

    match &observed.members {
        Some(members) => members.iter().all(|member| {
            let ordinal = member.ordinal;
            is_stable_member(observed, member) || fails(&ordinal) || is_refused(ordinal)
        }),
        // Without a quorum, the template may change in three cases: the cluster is not bootstrapped
        // yet; the change is needed, and no ready pod shows that the members serve after all; or
        // the members need the template in order to replace expired certificates.
        //
        // The change is needed if a pod fails with the current template. But it waits while pods
        // still run a former template: they may restore the quorum when they restart from the
        // current one. It does not wait if the API server refuses the pods of the current template.
        None => {
            let all_run_current = outdated_pods(observed).next().is_none();
            let is_needed = (all_run_current && observed.pods.keys().any(fails))
                || refused_members(observed).next().is_some();
            !observed.record.is_bootstrapped()
                || (is_needed && !is_operator_partitioned(observed))
                || starts_with_new_certificates(observed)
        }
    }
}

/// Rule: a template that has failed is not tried again.
pub(crate) fn rejects_failed_template(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::SetTemplate { template } = step else {
        return false;
    };
    let failed = observed.record.rollout.failed.as_ref();
    failed.is_none_or(|failed| failed.template != *template)
}
