//! Decides what follows from conflicts. A conflict is an object that the operator could not create
//! or update, because its name is taken or the API server has rejected it. The stages, the safety
//! rules and the conditions ask this module.
//!
//! A running cluster is managed despite most conflicts. A new cluster waits: its data must not be
//! mixed with that of other clusters, nor be deleted together with a former cluster of the same
//! name.

use crate::names::{CLUSTER_LABEL, peer_service};
use crate::{ConflictCause, ObjectConflict, ObservedCluster, Ordinal, PlanInput, Reason, Step};

/// Maximum number of characters of all messages together. Conditions have a limit of 32,768, and a
/// policy can reject every object of a cluster with a long message.
pub(crate) const MAX_MESSAGE_CHARS: usize = 30_000;

impl ObjectConflict {
    fn message(&self) -> String {
        let kind = &self.kind;
        let name = &self.name;
        match &self.cause {
            ConflictCause::NameTaken => format!("the {kind} {name} does not belong to the cluster"),
            ConflictCause::Terminating => {
                format!("the {kind} {name} of a deleted cluster is terminating")
            }
            ConflictCause::Rejected(error) => {
                format!("the {kind} {name} could not be applied: {error}")
            }
        }
    }
}

pub(crate) fn messages<'a>(conflicts: impl IntoIterator<Item = &'a ObjectConflict>) -> String {
    let all: Vec<_> = conflicts.into_iter().map(ObjectConflict::message).collect();
    all.join("; ").chars().take(MAX_MESSAGE_CHARS).collect()
}

/// Returns the ordinals of the missing pods that the API server refuses to create from the
/// StatefulSet's current template, each with the API server's response.
pub(crate) fn refused_pods(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &str)> {
    let cluster = observed.cluster.name.as_str();
    let conflicts = observed.conflicts.iter();
    let pods = conflicts.filter(|conflict| conflict.kind == "Pod");
    pods.filter_map(move |conflict| {
        let ConflictCause::Rejected(error) = &conflict.cause else {
            return None;
        };
        let ordinal = conflict.name.strip_prefix(cluster)?.strip_prefix('-')?;
        let ordinal: Ordinal = ordinal.parse().ok()?;
        Some((ordinal, error.as_str()))
    })
}

/// Returns whether the API server refuses a missing pod, or the claim that it needs.
pub(crate) fn has_refused_pods(observed: &ObservedCluster) -> bool {
    refused_pods(observed).next().is_some() || has_refused_claims(observed)
}

/// Returns whether the API server refuses a claim that the StatefulSet has to create.
pub(crate) fn has_refused_claims(observed: &ObservedCluster) -> bool {
    let replicas = observed.set.as_ref().map_or(0, |set| set.replicas);
    let missing = (0..replicas).filter(|ordinal| !observed.claims.contains_key(ordinal));
    let mut names = missing.map(|ordinal| format!("data-{}", observed.name_of(ordinal)));
    names.any(|name| {
        let mut conflicts = observed.conflicts.iter();
        conflicts.any(|conflict| {
            conflict.name == name && matches!(conflict.cause, ConflictCause::Rejected(_))
        })
    })
}

/// Returns the reason if a conflict prevents all further steps.
pub fn blocking_reason<'a>(input: impl Into<PlanInput<'a>>) -> Option<Reason> {
    let input @ PlanInput { observed, .. } = input.into();
    let is_bootstrapped = observed.record.is_bootstrapped();
    let headless_service = peer_service(&observed.cluster);

    // For a bootstrapped cluster only the StatefulSet matters. Its other objects exist already, or
    // are not essential.
    let is_relevant =
        |conflict: &&ObjectConflict| !is_bootstrapped || conflict.kind == "StatefulSet";
    // Without their headless service new members cannot find each other.
    let hides_members = |conflict: &ObjectConflict| {
        !is_bootstrapped && conflict.kind == "Service" && conflict.name == headless_service
    };
    // A name that is taken blocks the cluster, and so does a terminating object of a former
    // cluster. An object that the API server has rejected does not, except for that Service.
    let reason = |conflict: &ObjectConflict| match &conflict.cause {
        ConflictCause::NameTaken => Some(Reason::ObjectInTheWay),
        ConflictCause::Terminating => Some(Reason::FormerEnding),
        ConflictCause::Rejected(_) if hides_members(conflict) => Some(Reason::ObjectRefused),
        ConflictCause::Rejected(_) => None,
    };

    let conflicts = input.conflicts().filter(is_relevant);
    let reasons: Vec<_> = conflicts.filter_map(reason).collect();
    // A conflict that a user must resolve is more important than one that resolves itself.
    let name_conflict = reasons
        .iter()
        .find(|reason| **reason == Reason::ObjectInTheWay);
    name_conflict.or(reasons.first()).copied()
}

/// Rule: no member starts on a volume that does not belong to the cluster.
pub(crate) fn starts_on_own_volume(observed: &ObservedCluster, step: &Step) -> bool {
    let is_taken = |ordinal: Ordinal| {
        let claim = format!("data-{}", observed.name_of(ordinal));
        let mut conflicts = observed.conflicts.iter();
        conflicts.any(|conflict| {
            let is_foreign = matches!(
                conflict.cause,
                ConflictCause::NameTaken | ConflictCause::Terminating
            );
            is_foreign && conflict.kind == "PersistentVolumeClaim" && conflict.name == claim
        })
    };

    match step {
        Step::Scale { from, to } => !(*from..*to).any(is_taken),
        Step::RecordVolume { ordinal, .. } => !is_taken(*ordinal),
        _ => true,
    }
}

/// Returns the reason and the message with which a condition reports the conflicts, including what
/// the user can do; `None` if there is no conflict.
pub fn conflict_message<'a>(input: impl Into<PlanInput<'a>>) -> Option<(Reason, String)> {
    let input @ PlanInput { observed, .. } = input.into();
    let conflicts: Vec<_> = input.conflicts().collect();
    if conflicts.is_empty() {
        return None;
    }

    let text = messages(input.conflicts());
    let Some(foreign) = conflicts
        .iter()
        .find(|conflict| conflict.cause == ConflictCause::NameTaken)
    else {
        let is_former = conflicts
            .iter()
            .any(|conflict| conflict.cause == ConflictCause::Terminating);
        let reason = if is_former {
            Reason::FormerEnding
        } else {
            Reason::ObjectRefused
        };
        return Some((reason, text));
    };

    let solution = format!(
        "delete it, or give the cluster another name; if it belongs to the cluster after all: \
         `kubectl label {} {} {CLUSTER_LABEL}={}`",
        foreign.kind.to_lowercase(),
        foreign.name,
        observed.cluster.name,
    );
    Some((Reason::ObjectInTheWay, format!("{text}; {solution}")))
}
