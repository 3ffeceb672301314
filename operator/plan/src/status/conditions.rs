//! Derives the conditions in a cluster's status from the observation and the planned step. The
//! operator calls [`conditions`] at the end of each reconcile pass. Each condition has a function
//! that is named after it, and its message says what a user can do.

mod fault_tolerance;
mod maintenance;
mod volume_protection;

use metastore_crd::ConditionType;

use crate::cause::{append_cause, first_cause};
use crate::members::commands::delete_command;
use crate::members::damage::damage_message;
use crate::members::recovery::{
    is_quorum_lost, is_quorum_possibly_lost, lost_members, members_with_unknown_volume,
    most_up_to_date, no_survivor_advice, uncertain_survivor_reason, with_data,
};
use crate::members::serving::{
    are_voters_starting, serving_members, stalled_newcomers, stalled_voters,
};
use crate::members::stranded::ineffective_delay_message;
use crate::members::unreachable_node::append_unreachable_node;
use crate::members::zones;
use crate::quorum::quorum_size;
use crate::rollout::rejected_change;
use crate::status::details::{deferred_change_message, failed_rollout_message};
use crate::status::operation::is_in_progress;
use crate::task::waiting_rescue_message;
use crate::{
    ConditionUpdate, Health, ObservedCluster, Ordinal, Plan, PlanInput, Pod, Reason, Step,
    low_limit_message, reason_details, volumes,
};

/// Returns all conditions of a cluster, in a fixed order.
pub fn conditions<'a>(input: impl Into<PlanInput<'a>>, plan: &Plan) -> Vec<ConditionUpdate> {
    let input @ PlanInput { observed, .. } = input.into();
    let mut conditions = vec![
        available(observed, plan),
        progressing(input, plan),
        degraded(observed, plan),
        quorum_lost(observed),
        up_to_date(input, plan),
        fault_tolerance::fault_tolerant(observed),
    ];
    conditions.extend(volume_protection::volumes_protected(observed));
    conditions
}

/// Returns the condition which says that the cluster is degraded.
fn degraded_condition(reason: Reason, message: String) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Degraded, true, reason, message)
}

fn quorum_condition(status: Option<bool>, reason: Reason, message: String) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::QuorumLost, status, reason, message)
}

fn responding_voters(observed: &ObservedCluster) -> usize {
    observed
        .voters()
        .filter(|voter| voter.health != Health::Unreachable)
        .count()
}

fn available(observed: &ObservedCluster, plan: &Plan) -> ConditionUpdate {
    let condition = |status: bool, reason, message: String| {
        ConditionUpdate::new(ConditionType::Available, status, reason, message)
    };

    let voters = observed.voters().count();
    let has_quorum = responding_voters(observed) >= quorum_size(voters);
    let serving = serving_members(observed);
    if has_quorum && serving > 0 {
        let advice = replica_advice(observed.desired_members());
        let message = format!("{serving} of {voters} voting members serve{advice}");
        return condition(true, Reason::AsWanted, message);
    }

    let no_quorum = || append_cause(observed, "no quorum of members is reachable".into());
    let (reason, message) = if observed.cluster.spec.hibernated {
        let message = "no member runs because the cluster is hibernated";
        (Reason::Hibernated, message.into())
    } else if has_quorum {
        return no_endpoint(observed);
    } else if !observed.record.is_bootstrapped() || is_first_start(observed, plan) {
        let message = "the members have not started yet";
        (plan.reason, append_cause(observed, message.into()))
    } else {
        (Reason::NoQuorum, no_quorum())
    };
    condition(false, reason, message)
}

/// Returns the condition `Available` of a cluster that has a quorum, and no ready pod.
fn no_endpoint(observed: &ObservedCluster) -> ConditionUpdate {
    let reason = if are_voters_starting(observed) {
        Reason::Starting
    } else {
        Reason::PodNotReady
    };
    let message = format!(
        "the members have a quorum, but no pod is ready, so clients cannot connect through the Service {}",
        observed.cluster.name
    );
    ConditionUpdate::new(
        ConditionType::Available,
        false,
        reason,
        append_cause(observed, message),
    )
}

/// Returns whether the members of a new cluster are about to have their first quorum.
fn is_first_start(observed: &ObservedCluster, plan: &Plan) -> bool {
    let is_starting = matches!(plan.reason, Reason::Beginning | Reason::Starting);
    is_starting && observed.record.cluster_id.is_none()
}

/// Returns advice about this number of members.
fn replica_advice(members: i32) -> &'static str {
    match members {
        1 => "; the cluster is unavailable while its node is drained",
        2 => "; writes fail while one of them is unavailable",
        even if even % 2 == 0 => "; one member less would tolerate as many failures",
        _ => "",
    }
}

/// Returns advice about an even number of members, if `replicas` has changed since the last status.
/// `ready` is that field of the last status, a text such as `3/3`.
pub fn even_members(observed: &ObservedCluster, ready: Option<&str>) -> Option<String> {
    let members = observed.desired_members();
    let last = ready.and_then(|ready| ready.split_once('/'));
    let is_new = last.is_none_or(|(_, last)| last != members.to_string());
    let is_even = members % 2 == 0;
    if !is_new || !is_even {
        return None;
    }
    Some(format!(
        "{members} members are requested{}",
        replica_advice(members)
    ))
}

fn progressing(input: PlanInput<'_>, plan: &Plan) -> ConditionUpdate {
    let message = match &plan.step {
        // The details cannot come from the status yet, because only this step writes the failure
        // there.
        Step::RevertTemplate { failed, .. } => Some(failed_rollout_message(failed)),
        _ => reason_details(input, plan.reason),
    };
    let mut message = message.unwrap_or_else(|| plan.reason.sentence().to_owned());
    if let Some(warning) = waiting_rescue_message(input.observed) {
        message = format!("{}; {warning}", message.trim_end_matches('.'));
    }

    ConditionUpdate::new(
        ConditionType::Progressing,
        is_in_progress(input.observed, plan),
        plan.reason,
        message,
    )
}

/// Returns the condition `Degraded` with the most important fault of the cluster.
fn degraded(observed: &ObservedCluster, plan: &Plan) -> ConditionUpdate {
    if let Some(condition) = maintenance::alarm_condition(observed) {
        return condition;
    }

    let unreachable_message = unreachable_members_message(observed);
    // The requested template has made a member fail, and was reverted.
    if rejected_change(observed).is_some() {
        let failed = reason_details(observed, Reason::RolloutFailed);
        let all: Vec<_> = failed.into_iter().chain(unreachable_message).collect();
        return degraded_condition(Reason::RolloutFailed, all.join("; "));
    }
    if let Some(message) = unreachable_message {
        return degraded_condition(plan.reason, message);
    }

    // `lost` means here only that no quorum responds although one should. The members may still
    // have their data.
    let is_unreachable = observed.members.is_none() && observed.record.is_bootstrapped();
    let lost =
        is_unreachable && !observed.cluster.spec.hibernated && !is_first_start(observed, plan);
    // The lack of a quorum is more important than these faults.
    if !lost {
        if let Some(message) = damage_message(observed) {
            return degraded_condition(Reason::DataUnreadable, message);
        }
        if let Some(message) = reason_details(observed, Reason::VolumeLeaving) {
            return degraded_condition(Reason::VolumeLeaving, message);
        }
        if let Some(condition) = maintenance::full_store_condition(observed) {
            return condition;
        }
    }
    if let Some(message) = unready_pods_message(observed) {
        return degraded_condition(Reason::PodNotReady, message);
    }
    if let Some(condition) = missing_members_condition(observed) {
        return condition;
    }

    if lost {
        let message = append_cause(observed, Reason::NoQuorum.sentence().into());
        let message = append_unreachable_node(observed, message);
        let message = append_corrupt_members(observed, message);
        return degraded_condition(Reason::NoQuorum, message);
    }

    let message = Reason::AsWanted.sentence().to_owned();
    ConditionUpdate::new(ConditionType::Degraded, false, Reason::AsWanted, message)
}

/// Returns which members are unreachable, with the known causes; `None` if no member is.
fn unreachable_members_message(observed: &ObservedCluster) -> Option<String> {
    let members = observed.known_members();
    let unreachable = members.filter(|member| member.health == Health::Unreachable);
    let names = observed.names_of(unreachable.map(|member| member.ordinal));
    if names.is_empty() {
        return None;
    }

    let message = format!("unreachable: {}", names.join(", "));
    let message = append_cause(observed, message);
    let message = append_unreachable_node(observed, message);
    Some(append_corrupt_members(observed, message))
}

/// Returns which members respond, and get no clients although they have had the time to start.
fn unready_pods_message(observed: &ObservedCluster) -> Option<String> {
    let names = observed.names_of(stalled_voters(observed));
    if names.is_empty() {
        return None;
    }
    let message = format!(
        "responding, but not ready, and so left out of the Service: {}",
        names.join(", ")
    );
    Some(append_cause(observed, message))
}

/// Reports the pods that cannot run, and so cannot replace a member or add one.
fn missing_members_condition(observed: &ObservedCluster) -> Option<ConditionUpdate> {
    let names = observed.names_of(stalled_newcomers(observed));
    if names.is_empty() {
        return None;
    }
    let (reason, cause) = first_cause(observed)?;
    let message = format!("without a member: {}; {cause}", names.join(", "));
    Some(degraded_condition(reason, message))
}

fn members_with_corrupt_data(observed: &ObservedCluster) -> impl Iterator<Item = String> {
    let pods = observed.pods.iter().filter(|(_, pod)| pod.has_corrupt_data);
    pods.map(move |(ordinal, _)| observed.name_of(*ordinal))
}

fn append_damage(observed: &ObservedCluster, message: String) -> String {
    match damage_message(observed) {
        Some(damage) => format!("{}; {damage}", message.trim_end_matches('.')),
        None => message,
    }
}

/// Adds to a message which members have damaged files or corrupt data.
fn append_corrupt_members(observed: &ObservedCluster, message: String) -> String {
    let message = append_damage(observed, message);
    let names: Vec<_> = members_with_corrupt_data(observed).collect();
    if names.is_empty() {
        return message;
    }
    format!(
        "{}; the data of {} is corrupt: such members are replaced if the others have a quorum",
        message.trim_end_matches('.'),
        names.join(", "),
    )
}

/// Returns the condition `QuorumLost`. The quorum is lost if the volumes of most members are
/// deleted or corrupt, not if the members are merely unreachable. If no pod can mount the volumes,
/// the condition is unknown.
fn quorum_lost(observed: &ObservedCluster) -> ConditionUpdate {
    if let Some(survivor) = observed.record.pending_survivor() {
        let survivor = observed.name_of(survivor);
        let message = format!(
            "the cluster is being recovered from {survivor}, which becomes its only member"
        );
        return quorum_condition(Some(true), Reason::Recovering, message);
    }
    if !is_quorum_lost(observed) {
        if is_quorum_possibly_lost(observed) {
            return possible_quorum_loss(observed);
        }
        let message = "enough members have data for a quorum";
        return quorum_condition(Some(false), Reason::AsWanted, message.into());
    }

    let lost_names = observed.names_of(lost_members(observed));
    let solution = match most_up_to_date(observed, with_data(observed)) {
        None => no_survivor_advice(observed),
        Some(survivor) => format!(
            "{}unless it has restarted since, {name} can still provide a snapshot (`etcdctl snapshot save`); `kubectl metastore \
             recover {} {name} -n {}` shows what a recovery from it would lose; to recover, add `--yes`, or create a MetaStoreTask with \
             `recoverQuorum: {{survivor: {survivor}, confirm: {}}}`",
            uncertain_survivor_reason(observed)
                .map_or_else(String::new, |uncertainty| format!("{uncertainty}; ")),
            observed.cluster.name,
            observed.cluster.namespace,
            observed.cluster.uid,
            name = observed.name_of(survivor),
        ),
    };

    let state = match members_with_corrupt_data(observed).next() {
        Some(_) => "are lost or corrupt",
        None => "are lost",
    };
    let message = format!(
        "the volumes of {} {state}: the cluster rejects writes, and no member is replaced; {solution}",
        lost_names.join(", ")
    );
    quorum_condition(
        Some(true),
        Reason::VolumeLost,
        append_damage(observed, message),
    )
}

/// Returns the condition `QuorumLost` while the operator cannot know whether some volumes will
/// return. Deleting a claim deletes its data, which may exist nowhere else. So the message suggests
/// that only if another member is known to have data.
fn possible_quorum_loss(observed: &ObservedCluster) -> ConditionUpdate {
    let unknown: Vec<_> = members_with_unknown_volume(observed).collect();
    let names = observed.names_of(unknown.iter().copied());
    let known = with_data(observed).filter(|ordinal| !unknown.contains(ordinal));
    let survivor = most_up_to_date(observed, known);

    let solution = match survivor {
        None => no_survivor_advice(observed),
        Some(survivor) => {
            let delete = |ordinal: &Ordinal| format!("`{}`", delete_command(observed, *ordinal));
            let commands: Vec<_> = unknown.iter().map(delete).collect();
            format!(
                "If one is permanently lost, delete its claim and its pod, so that the next pod gets an empty volume: {}. When most \
                 volumes are lost, this condition describes how to recover the cluster from {}",
                commands.join(", "),
                observed.name_of(survivor),
            )
        }
    };

    let message = format!(
        "it is unknown whether the volumes of {} still exist, because no pod can mount them. They may return, for example with \
         their nodes. {solution}",
        names.join(", "),
    );
    let message = append_unreachable_node(observed, message);
    quorum_condition(None, Reason::WaitingForPods, message)
}

fn up_to_date(input: PlanInput<'_>, plan: &Plan) -> ConditionUpdate {
    let observed = input.observed;
    if let Some(condition) = maintenance::unsatisfied_spec_condition(input) {
        return condition;
    }

    let current = |pod: &Pod| pod.template == observed.template;
    let updated = observed.pods.values().filter(|pod| current(pod)).count();
    let pods = observed.pods.len();
    let is_complete = updated == pods && i32::try_from(pods) == Ok(observed.desired_members());
    let reason = if is_complete {
        Reason::AsWanted
    } else {
        plan.reason
    };

    let message = format!("{updated} of {pods} members run the current spec");
    let notes = deferred_change_message(observed)
        .into_iter()
        .chain(volumes::changed_class_message(observed))
        .chain(zones::unknown_zones_message(observed))
        .chain(ineffective_delay_message(observed))
        .chain(low_limit_message(observed));
    let all: Vec<_> = [message].into_iter().chain(notes).collect();
    ConditionUpdate::new(ConditionType::UpToDate, is_complete, reason, all.join("; "))
}
