//! Bootstraps a new cluster.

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

/// Waits while the cluster is paused or hibernated.
pub(super) fn respect_pause(observed: &ObservedCluster) -> Vec<Plan> {
    let spec = &observed.cluster.spec;
    if spec.paused {
        // A recreation that has started must be finished: without a StatefulSet a failed pod would
        // not restart.
        let recreation = observed
            .record
            .has_orphaned_pods
            .then(|| create_stateful_set(observed));
        let wait = Plan::wait(Reason::Paused);
        return recreation.into_iter().flatten().chain([wait]).collect();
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
        _ => Vec::new(),
    }
}

/// Does not start a new cluster in a domain that does not exist: its members would store names that
/// never resolve.
pub(super) fn wait_for_domain(observed: &ObservedCluster) -> Vec<Plan> {
    let waits = !observed.record.is_bootstrapped() && observed.actual_domain.is_some();
    let wait = waits.then(|| Plan::wait(Reason::DomainUnknown));
    wait.into_iter().collect()
}

/// Creates a missing StatefulSet: with the members' pods if the cluster is bootstrapped.
pub(super) fn create_stateful_set(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.set.is_some() {
        return Vec::new();
    }
    // Pods without a StatefulSet are adopted. Terminating ones may belong to a deleted cluster.
    let mut orphaned = observed.pods.iter().filter(|(_, pod)| !pod.is_terminating);
    let orphaned = orphaned.next_back().map_or(0, |(last, _)| last + 1);
    let spec = &observed.cluster.spec;
    let replicas = match observed.record.required_pods().max(orphaned) {
        _ if spec.hibernated && !spec.paused => 0,
        0 => observed.desired_members(),
        size => size,
    };
    vec![Plan::new(
        Step::CreateStatefulSet { replicas },
        Reason::Beginning,
    )]
}

/// Bootstraps a new cluster when all its pods have an empty volume.
pub(super) fn bootstrap_cluster(observed: &ObservedCluster) -> Vec<Plan> {
    let (Some(set), None) = (&observed.set, &observed.members) else {
        return Vec::new();
    };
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
    let is_complete =
        i32::try_from(blank.len()) == Ok(replicas) && !are_volumes_recorded(observed, &blank);
    let bootstrap = is_complete.then(|| {
        Plan::new(
            Step::RecordInitialVolumes { volumes: blank },
            Reason::Beginning,
        )
    });
    bootstrap
        .into_iter()
        .chain(replace_terminating_volumes(observed))
        .collect()
}

/// Before the bootstrap, deletes pods on empty volumes that are terminating, so that the next pods
/// get new volumes.
fn replace_terminating_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let terminating = observed.pods.iter().filter(|(ordinal, pod)| {
        let is_terminating = !pod.is_terminating && observed.is_volume_terminating(**ordinal);
        is_terminating
            && matches!(pod.volume, VolumeContent::Blank(_))
            && !observed.record.is_bootstrapped()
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
    let blank = observed
        .pods
        .iter()
        .filter_map(|(ordinal, pod)| match &pod.volume {
            VolumeContent::Blank(volume) if !pod.is_terminating => Some((*ordinal, pod, volume)),
            _ => None,
        });
    blank
        .filter_map(|(ordinal, pod, volume)| {
            let mode = start_mode(observed, ordinal)?;
            if pod.assigned_volume.as_ref() == Some(volume)
                && !has_outdated_peers(observed, ordinal, pod, &mode)
            {
                return None;
            }
            let step = Step::AssignVolume {
                ordinal,
                pod: pod.uid.clone(),
                volume: volume.clone(),
                mode,
            };
            Some(Plan::new(step, Reason::Beginning))
        })
        .collect()
}

/// Returns the recorded way to start the member of an ordinal; `None` if it cannot start yet.
fn start_mode(observed: &ObservedCluster, ordinal: Ordinal) -> Option<StartMode> {
    match observed.record.volumes.get(&ordinal)?.initial_members {
        Some(initial_members) => Some(StartMode::NewCluster(initial_members)),
        None => observed.member(ordinal).map(|_| {
            let members = observed.known_members();
            StartMode::ExistingCluster(members.map(|member| member.ordinal).collect())
        }),
    }
}

/// Returns whether the members have changed after a pod received the list of them and before its
/// member joined.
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
