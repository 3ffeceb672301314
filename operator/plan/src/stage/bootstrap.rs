//! The stages that bootstrap a new cluster, and those that keep a cluster from starting while it is
//! paused, hibernated or blocked.
//!
//! The bootstrap has three steps. The StatefulSet is created, and its pods report their empty
//! volumes and wait. The status records these volumes as those of the initial members. Then each
//! pod is assigned its volume, and starts its member. The pods of members that join later are
//! assigned their volumes in the same way.

use super::change_issuer::replace_certificates_while_stopped;
use super::rolling_update::restart_pod;
use crate::proposals::{scale, wait_for_termination};
use crate::{
    Health, ObservedCluster, Ordinal, Plan, PlanInput, Pod, Reason, StartMode, Step, VolumeContent,
    object_conflict,
};

/// Waits while another object has a name that the cluster needs, or a deleted cluster of the same
/// name still has objects.
pub(super) fn wait_for_conflicts(input: PlanInput<'_>) -> Option<Plan> {
    object_conflict::blocking_reason(input).map(|reason| match reason {
        Reason::FormerEnding => wait_for_termination(input.observed, reason),
        reason => Plan::wait(reason),
    })
}

/// Keeps the later stages from acting while the cluster is paused or hibernated. A hibernated
/// cluster is first scaled to no pods.
pub(super) fn respect_pause(observed: &ObservedCluster) -> Vec<Plan> {
    let spec = &observed.cluster.spec;
    if spec.paused {
        let mut plans = Vec::new();
        // If the operator has deleted the StatefulSet in order to recreate it, that is finished
        // despite the pause: without a StatefulSet a failed pod would not restart.
        if observed.record.has_orphaned_pods {
            plans.extend(create_stateful_set(observed));
        }
        plans.push(Plan::wait(Reason::Paused));
        return plans;
    }

    match &observed.set {
        Some(set) if spec.hibernated && set.replicas > 0 => {
            vec![Plan::new(scale(set, 0), Reason::Hibernated)]
        }
        Some(_) if spec.hibernated => {
            let mut plans = replace_certificates_while_stopped(observed);
            plans.push(Plan::wait(Reason::Hibernated));
            plans
        }
        // A hibernated cluster without a StatefulSet is not held up here. `create_stateful_set`
        // gives it one without pods.
        _ => Vec::new(),
    }
}

/// Keeps a new cluster from starting in a domain that does not exist. Its members would store names
/// that never resolve. `actual_domain` is set only if the spec's `clusterDomain` cannot be
/// resolved.
pub(super) fn wait_for_domain(observed: &ObservedCluster) -> Vec<Plan> {
    if !observed.record.is_bootstrapped() && observed.actual_domain.is_some() {
        return vec![Plan::wait(Reason::DomainUnknown)];
    }
    Vec::new()
}

/// Creates the StatefulSet if it is missing. It gets a pod for each existing member, or the
/// requested number of pods if the cluster is new.
pub(super) fn create_stateful_set(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.set.is_some() {
        return Vec::new();
    }

    // Pods without a StatefulSet are adopted. Terminating pods are not counted, because they may
    // belong to a deleted cluster.
    let mut orphaned = observed.pods.iter().filter(|(_, pod)| !pod.is_terminating);
    let orphaned = orphaned.next_back().map_or(0, |(last, _)| last + 1);
    let existing = observed.record.required_pods().max(orphaned);

    let spec = &observed.cluster.spec;
    // A pause goes before hibernation, so a paused cluster keeps its pods.
    let replicas = if spec.hibernated && !spec.paused {
        0
    } else if existing == 0 {
        observed.desired_members()
    } else {
        existing
    };
    vec![Plan::new(
        Step::CreateStatefulSet { replicas },
        Reason::Beginning,
    )]
}

/// Bootstraps a new cluster when all its pods have an empty volume.
pub(super) fn bootstrap_cluster(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };
    if observed.members.is_some() {
        return Vec::new();
    }

    let replicas = observed.desired_members();
    if !observed.record.is_bootstrapped() && set.replicas != replicas {
        return vec![Plan::new(scale(set, replicas), Reason::Beginning)];
    }

    let blank: Vec<_> = observed
        .pods
        .values()
        .filter_map(|pod| match &pod.volume {
            VolumeContent::Blank(volume) if !pod.is_terminating => Some(volume.clone()),
            _ => None,
        })
        .collect();
    // The volumes are proposed even if others are recorded already. A safety rule then rejects the
    // step, because a cluster is bootstrapped only once.
    let is_complete =
        i32::try_from(blank.len()) == Ok(replicas) && !are_volumes_recorded(observed, &blank);

    let mut plans = Vec::new();
    if is_complete {
        let step = Step::RecordInitialVolumes { volumes: blank };
        plans.push(Plan::new(step, Reason::Beginning));
    }
    plans.extend(replace_terminating_volumes(observed));
    plans
}

/// Before the bootstrap, deletes the pods whose empty volumes are terminating, so that the next
/// pods get new volumes.
fn replace_terminating_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.record.is_bootstrapped() {
        return Vec::new();
    }

    let terminating = observed.pods.iter().filter(|(ordinal, pod)| {
        !pod.is_terminating
            && observed.is_volume_terminating(**ordinal)
            && matches!(pod.volume, VolumeContent::Blank(_))
    });
    terminating
        .flat_map(|(ordinal, pod)| restart_pod(observed, *ordinal, pod, Reason::VolumeLeaving))
        .collect()
}

/// Reports that the API server refuses missing pods, or why a new cluster is not bootstrapped yet.
pub(super) fn explain_bootstrap_wait(observed: &ObservedCluster) -> Vec<Plan> {
    if object_conflict::has_refused_pods(observed) {
        return vec![Plan::wait(Reason::ObjectRefused)];
    }
    if observed.record.is_bootstrapped() || observed.members.is_some() {
        return Vec::new();
    }

    let mut pods = observed.pods.values();
    let used =
        pods.any(|pod| !pod.is_terminating && matches!(pod.volume, VolumeContent::Member(_)));
    vec![Plan::wait(if used {
        Reason::VolumeInUse
    } else {
        Reason::WaitingForPods
    })]
}

fn are_volumes_recorded(observed: &ObservedCluster, volumes: &[String]) -> bool {
    let recorded = observed
        .record
        .volumes
        .values()
        .map(|identity| &identity.volume);
    recorded.eq(volumes)
}

/// Assigns the recorded volumes, so that waiting pods can start their members.
pub(super) fn assign_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let mut plans = Vec::new();
    for (&ordinal, pod) in &observed.pods {
        let VolumeContent::Blank(volume) = &pod.volume else {
            continue;
        };
        if pod.is_terminating {
            continue;
        }
        let Some(mode) = start_mode(observed, ordinal) else {
            continue;
        };
        let is_assigned = pod.assigned_volume.as_ref() == Some(volume);
        if is_assigned && !has_outdated_peers(observed, ordinal, pod, &mode) {
            continue;
        }

        let step = Step::AssignVolume {
            ordinal,
            pod: pod.uid.clone(),
            volume: volume.clone(),
            mode,
        };
        plans.push(Plan::new(step, Reason::Beginning));
    }
    plans
}

/// Returns how the member of an ordinal starts on its recorded volume; `None` if it cannot start
/// yet.
fn start_mode(observed: &ObservedCluster, ordinal: Ordinal) -> Option<StartMode> {
    // `initial_members` is the number of founders, and is set only for a founder's volume.
    match observed.record.volumes.get(&ordinal)?.initial_members {
        Some(initial_members) => Some(StartMode::NewCluster(initial_members)),
        None if observed.member(ordinal).is_some() => {
            let members = observed.known_members();
            Some(StartMode::ExistingCluster(
                members.map(|member| member.ordinal).collect(),
            ))
        }
        // A later member starts only after it has been added to the cluster.
        None => None,
    }
}

/// Returns whether the list of members has changed after the pod was given that list, and before
/// its member has joined. The others would reject the new member, so its pod needs the current
/// list.
fn has_outdated_peers(
    observed: &ObservedCluster,
    ordinal: Ordinal,
    pod: &Pod,
    mode: &StartMode,
) -> bool {
    let has_not_joined = observed
        .member(ordinal)
        .is_some_and(|member| member.is_learner && member.health == Health::Unreachable);
    has_not_joined && matches!(mode, StartMode::ExistingCluster(members) if *members != pod.peers)
}
