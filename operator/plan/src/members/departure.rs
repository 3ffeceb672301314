//! Decides whether a stranded member is given up now, together with its volume, and words what the
//! status says until then (docs/decisions/0080-members-leave-their-nodes.md). `stranded.rs` finds
//! such members, and `countdown.rs` sets the time of the deletion. `stage/leave_nodes.rs` proposes
//! the steps for the members that may leave.

use metastore_crd::StrandedCause as Cause;

use crate::members::commands::{delete_command, replace_command};
use crate::members::countdown::{deletion_message, deletion_time, is_due};
use crate::members::damage::is_replacing;
use crate::members::placement::{Shortage, no_node_advice};
use crate::members::stranded::{Stranded, ineffective_delay_message};
use crate::observed::is_stable_member;
use crate::rollout::awaits_approval;
use crate::{Health, Member, ObservedCluster, Ordinal, Reason};

/// Why a stranded member keeps its volume.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeepReason {
    /// The other members are no healthy quorum.
    NoHealthyQuorum,
    /// The member responds although it should be unable to run.
    StillResponds,
    /// The new member that would replace it could not start.
    Lacks(Shortage),
    /// The spec sets no delay after which this member gives up its volume, or the member is exempt
    /// from it. Only a user can replace the member.
    NotRequested,
    /// The time of the deletion is not announced yet, or has not come.
    TooEarly,
    /// The other members are not stable, or another change comes first.
    NotItsTurn,
}

/// Returns whether a stranded member and its volume may be given up now.
pub(crate) fn can_leave(stranded: Stranded<'_>) -> bool {
    keep_reason(stranded).is_none()
}

/// Returns whether a stranded member and its volume will be given up without an action of a user.
pub(crate) fn will_leave(stranded: Stranded<'_>) -> bool {
    matches!(
        keep_reason(stranded),
        None | Some(KeepReason::TooEarly | KeepReason::NotItsTurn)
    )
}

/// Returns whether only a pod on a dead node keeps the volume of a removed member from being
/// deleted. Such a pod may be force-deleted: its member is removed, so it can do no harm if it
/// still runs.
pub(crate) fn is_abandoned(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let is_given_up = |stranded: Stranded<'_>| {
        stranded.cause == Cause::NodeDown && stranded.pod.is_terminating && can_leave(stranded)
    };
    observed.member(ordinal).is_none()
        && observed.is_volume_terminating(ordinal)
        && Stranded::find(observed, ordinal).is_some_and(is_given_up)
}

/// Returns the first reason for which the member keeps its volume; `None` if it may be given up
/// now.
fn keep_reason(stranded: Stranded<'_>) -> Option<KeepReason> {
    let observed = stranded.observed;
    if stranded.responds() {
        return Some(KeepReason::StillResponds);
    }

    let is_healthy =
        |voter: &Member| voter.health == Health::Healthy || counts_despite_damage(stranded, voter);
    // `has_quorum_beside` tells whether the other voters that pass a test form a quorum. A
    // misplaced member that only waits for its turn (`is_queued`) is not reported as lacking a
    // quorum. The stability of the others is checked below for it, too.
    if !stranded.is_queued() && !stranded.has_quorum_beside(is_healthy) {
        return Some(KeepReason::NoHealthyQuorum);
    }
    if let Some(shortage) = stranded.shortage() {
        return Some(KeepReason::Lacks(shortage));
    }

    if stranded.delay().is_none() {
        return Some(KeepReason::NotRequested);
    }
    if !is_due(observed, stranded.ordinal) {
        return Some(KeepReason::TooEarly);
    }

    let is_stable = stranded.has_quorum_beside(|voter| {
        is_stable_member(observed, voter) || counts_despite_damage(stranded, voter)
    });
    if !is_stable || !is_next(stranded) {
        return Some(KeepReason::NotItsTurn);
    }
    None
}

/// Returns whether a damaged `voter` counts for the quorum beside the stranded member. It counts if
/// the stranded member has no copy of the data left to lose, or has no vote. The damaged member is
/// replaced only after the stranded one, so otherwise each would wait for the other. The rule
/// `keeps_intact_copy` still demands that one voter is intact.
fn counts_despite_damage(stranded: Stranded<'_>, voter: &Member) -> bool {
    let is_lost = matches!(stranded.cause, Cause::NodeDeleted | Cause::PathMissing);
    let has_no_vote = stranded.member().is_none_or(|member| member.is_learner);
    voter.health == Health::Damaged && (is_lost || has_no_vote)
}

/// Returns whether it is this member's turn to be replaced.
fn is_next(stranded: Stranded<'_>) -> bool {
    let observed = stranded.observed;
    // A voter waits while another member is being replaced, because both must not count on the same
    // free node or volume. A learner, or a member that is removed already, does not wait.
    let is_alone =
        stranded.member().is_none_or(|member| member.is_learner) || !is_replacing(observed);

    match stranded.cause {
        // Kubernetes deletes the pods of a deleted Node within a minute, unless its kubelet
        // registers again. So the member waits until its pod there is gone
        // (`is_volume_lost_with_node`).
        Cause::NodeDeleted => {
            // A hand-made volume is replaced with one of the existing free volumes, so its member
            // has to wait for other replacements. A provisioned volume need not.
            let claim = observed.claims.get(&stranded.ordinal);
            let is_hand_made = claim.is_some_and(|claim| claim.is_hand_made);
            observed.is_volume_lost_with_node(stranded.ordinal) && (is_alone || !is_hand_made)
        }
        // `Excluded` means that the node of the volume does not accept the pod, and `PathMissing`
        // that the kubelet does not find the volume's path.
        Cause::NodeDown | Cause::Excluded | Cause::PathMissing => is_alone,
        Cause::Misplaced => {
            // The member still serves, and leaves only for the sake of a rollout. So the
            // StatefulSet must have the desired template, and the member waits as it would for a
            // restart.
            let set = observed.set.as_ref();
            set.is_some_and(|set| set.template == observed.template)
                && observed.is_stable()
                && !is_replacing(observed)
                && !awaits_approval(observed, stranded.ordinal)
        }
    }
}

/// Returns the reason and the message for a stranded member. The message names the node, and says
/// what happens next.
pub(crate) fn describe(stranded: Stranded<'_>) -> (Reason, String) {
    let reason = match stranded.cause {
        Cause::NodeDown => Reason::NodeDown,
        _ => Reason::VolumeStranded,
    };
    (
        reason,
        format!("{}: {}", stranded.fact(), consequence(stranded)),
    )
}

/// Returns the second part of the message, which says what happens next.
fn consequence(stranded: Stranded<'_>) -> String {
    let observed = stranded.observed;
    match keep_reason(stranded) {
        None | Some(KeepReason::NotItsTurn | KeepReason::TooEarly) => {
            let time = deletion_time(observed, stranded.ordinal);
            let time = time.unwrap_or(observed.maintenance.now);
            deletion_message(observed, stranded.ordinal, time)
        }
        Some(KeepReason::StillResponds) => "the member still responds".into(),
        Some(KeepReason::NoHealthyQuorum) => {
            "it is not replaced without a healthy quorum of other members".into()
        }
        Some(KeepReason::Lacks(Shortage::Node)) => {
            let advice = no_node_advice(observed, stranded.ordinal);
            format!("no other node can run it, so {advice}")
        }
        Some(KeepReason::Lacks(Shortage::Volume)) => {
            "its hand-made volume is kept, because no free one is on a node that can run it, so bring back the node with the \
             volume, or create a PersistentVolume of the same class on such a node"
                .into()
        }
        Some(KeepReason::NotRequested) => match ineffective_delay_message(observed) {
            Some(warning) => format!("{}; {warning}", advice(stranded)),
            None => advice(stranded),
        },
    }
}

/// Returns how a user replaces the member.
fn advice(stranded: Stranded<'_>) -> String {
    // The pod on a dead node cannot terminate. With `--fenced` the user declares that the node is
    // shut down, so that the pod may be deleted by force.
    let needs_fence = stranded.cause == Cause::NodeDown && stranded.pod.node.is_some();
    let command = match replace_command(stranded.observed, stranded.ordinal) {
        Some(command) if needs_fence => format!("{command} --fenced"),
        Some(command) => command,
        None => delete_command(stranded.observed, stranded.ordinal),
    };
    let condition = if needs_fence {
        "the node is permanently shut down"
    } else {
        "that is permanent"
    };
    format!("if {condition}, `{command}` rebuilds the member on another node")
}
