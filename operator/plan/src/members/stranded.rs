//! Finds stranded members, which cannot run on the nodes to which their pods or volumes are bound.
//! It decides when such a member gives up its volume, and what the status says until then
//! (docs/decisions/0080-members-leave-their-nodes.md). The steps are proposed in
//! `stage/leave_nodes.rs`, and the time of the deletion comes from `countdown.rs`.
//!
//! A *misplaced* member is a special case: it still serves, but its next pod could not return to
//! its volume, so it cannot be restarted for a rollout.

use metastore_crd::StrandedCause as Cause;

use crate::members::countdown::{deletion_message, deletion_time, is_due};
use crate::members::damage::is_replacing;
use crate::members::placement::{Shortage, fits_node_of_volume, no_node_advice, shortage};
use crate::observed::is_stable_member;
use crate::quorum::quorum_size;
use crate::rollout::{awaits_approval, outdated_pods};
use crate::{Health, Member, ObservedCluster, Ordinal, Pod, PodProblem, Reason};

/// Seconds for which the volume of a deleted Node is kept, unless the spec allows less. The node's
/// kubelet may still register again.
const DELETED_NODE_SECONDS: i64 = 60;

/// An ordinal whose pod or local volume is on a node that cannot run it.
#[derive(Clone, Copy)]
pub(crate) struct Stranded<'a> {
    observed: &'a ObservedCluster,
    pub(crate) ordinal: Ordinal,
    pub(crate) pod: &'a Pod,
    node: &'a str,
    pub(super) cause: Cause,
}

/// Why a stranded member keeps its volume.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// The other members are no healthy quorum.
    NoHealthyQuorum,
    /// The member responds although it should be unable to run.
    StillResponds,
    /// The new member that would replace it could not start.
    Lacks(Shortage),
    /// No delay applies to the member, so only a user can replace it.
    NotRequested,
    /// The time of the deletion is not announced yet, or has not come.
    TooEarly,
    /// The other members are not stable, or another change comes first.
    NotItsTurn,
}

/// Returns a warning if the spec has `storage.replaceAfterSeconds`, and the operator cannot act on
/// it.
pub(crate) fn ineffective_delay_message(observed: &ObservedCluster) -> Option<String> {
    let delay = observed.cluster.spec.storage.replace_after_seconds;
    if delay.is_none() || observed.nodes.is_some() {
        return None;
    }
    Some("`storage.replaceAfterSeconds` has no effect, because the operator cannot read nodes: set `watchNodes` in its chart".into())
}

pub(crate) fn stranded_members(observed: &ObservedCluster) -> impl Iterator<Item = Stranded<'_>> {
    let ordinals = observed.pods.keys();
    ordinals.filter_map(|ordinal| Stranded::find(observed, *ordinal))
}

/// Returns whether the restart of a pod that serves would leave it pending.
pub(crate) fn is_misplaced(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    Stranded::find(observed, ordinal).is_some_and(Stranded::is_misplaced)
}

/// Returns whether only a pod on a dead node keeps the volume of a removed member from being
/// deleted. Such a pod may be force-deleted: its member is removed, so it can do no harm if it
/// still runs.
pub(crate) fn is_abandoned(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let is_given_up = |stranded: Stranded<'_>| {
        stranded.cause == Cause::NodeDown && stranded.pod.is_terminating && stranded.can_leave()
    };
    observed.member(ordinal).is_none()
        && observed.is_volume_terminating(ordinal)
        && Stranded::find(observed, ordinal).is_some_and(is_given_up)
}

/// Returns the command with which a user replaces a member; `None` if the ordinal has no member, or
/// the cluster has only one voter.
pub(crate) fn replace_command(observed: &ObservedCluster, ordinal: Ordinal) -> Option<String> {
    if observed.member(ordinal).is_none() || observed.voters().count() <= 1 {
        return None;
    }
    let cluster = &observed.cluster;
    Some(format!(
        "kubectl metastore replace-member {} {ordinal} -n {}",
        cluster.name, cluster.namespace
    ))
}

/// Returns the command after which the next pod of an ordinal gets an empty volume. The command
/// must not wait for the deletion, because a pod on a dead node does not terminate.
pub(crate) fn delete_command(observed: &ObservedCluster, ordinal: Ordinal) -> String {
    let name = observed.name_of(ordinal);
    format!(
        "kubectl delete pvc/data-{name} pod/{name} -n {} --wait=false",
        observed.cluster.namespace
    )
}

impl<'a> Stranded<'a> {
    /// Returns the ordinal with the cause for which it is stranded; `None` if it is not stranded.
    pub(super) fn find(observed: &'a ObservedCluster, ordinal: Ordinal) -> Option<Self> {
        let pod = observed.pods.get(&ordinal)?;
        let node = observed.node_of(ordinal)?;
        let is_node_down = match observed.node(node) {
            Some(known) => known.not_ready_since.is_some(),
            None => pod.is_node_down,
        };
        let is_outdated = || outdated_pods(observed).any(|(outdated, _)| outdated == ordinal);
        let claim = observed.claims.get(&ordinal);

        let cause = if observed.is_volume_gone(ordinal) {
            Cause::NodeDeleted
        } else if is_node_down {
            Cause::NodeDown
        } else if claim.is_some_and(|claim| claim.has_missing_path) {
            Cause::PathMissing
        } else if pod.node.is_none() && !fits_node_of_volume(observed, ordinal) {
            Cause::Excluded
        } else if pod.is_ready && is_outdated() && !fits_node_of_volume(observed, ordinal) {
            Cause::Misplaced
        } else {
            return None;
        };

        Some(Self {
            observed,
            ordinal,
            pod,
            node,
            cause,
        })
    }

    pub(crate) fn is_misplaced(self) -> bool {
        self.cause == Cause::Misplaced
    }

    pub(crate) fn member(self) -> Option<&'a Member> {
        self.observed.member(self.ordinal)
    }

    /// Returns whether the member and its volume may be given up now.
    pub(crate) fn can_leave(self) -> bool {
        self.obstacle().is_none()
    }

    /// Returns whether the member and its volume will be given up without an action of a user.
    pub(crate) fn will_leave(self) -> bool {
        matches!(
            self.obstacle(),
            None | Some(Obstacle::TooEarly | Obstacle::NotItsTurn)
        )
    }

    /// Returns whether the member responds although it should be unable to run.
    pub(super) fn responds(self) -> bool {
        let is_reachable = |member: &Member| member.health != Health::Unreachable;
        !self.is_misplaced() && self.member().is_some_and(is_reachable)
    }

    /// Returns the seconds after which the volume is given up; `None` if the volume is kept however
    /// long the member stays stranded.
    pub(super) fn delay(self) -> Option<i64> {
        let observed = self.observed;
        let spec = &observed.cluster.spec;
        let claim = observed.claims.get(&self.ordinal)?;
        let is_exempt = spec.paused
            || spec.halted_member == Some(self.ordinal)
            || self.ordinal >= observed.desired_members()
            || (self.member().is_none() && observed.is_retained(&claim.uid));
        let has_quorum =
            self.is_queued() || self.has_quorum_beside(|voter| voter.health != Health::Unreachable);
        if is_exempt || !has_quorum || self.shortage().is_some() {
            return None;
        }
        self.requested_delay()
    }

    /// Returns the delay in seconds that the spec, or the default, sets for this cause.
    fn requested_delay(self) -> Option<i64> {
        let observed = self.observed;
        if observed.nodes.is_none() {
            return None;
        }

        let in_spec = observed.cluster.spec.storage.replace_after_seconds;
        let in_spec = in_spec.map(i64::from);
        match self.cause {
            Cause::NodeDeleted => Some(in_spec.unwrap_or(i64::MAX).min(DELETED_NODE_SECONDS)),
            // If other nodes can mount the volume, its data is not lost just because its path is
            // missing on one node.
            Cause::PathMissing if observed.node_of_volume(self.ordinal).is_none() => None,
            Cause::NodeDown | Cause::Excluded | Cause::Misplaced | Cause::PathMissing => in_spec,
        }
    }

    /// Returns what the new member would lack, if that is a reason to keep the volume of this one.
    fn shortage(self) -> Option<Shortage> {
        match shortage(self.observed, self.ordinal)? {
            // The lack of a node is no reason to keep the claim of a deleted node: an autoscaler
            // adds a node only for a pod whose claim has no volume yet.
            Shortage::Node if self.cause == Cause::NodeDeleted => None,
            shortage => Some(shortage),
        }
    }

    /// Returns whether the member is misplaced, in a cluster that can move its members one after
    /// another. It then only waits for its turn, even if another member is away at the moment.
    fn is_queued(self) -> bool {
        let observed = self.observed;
        self.is_misplaced() && observed.members.is_some() && observed.tolerates_failure()
    }

    /// Returns the first reason for which the member keeps its volume; `None` if it may be given up
    /// now.
    fn obstacle(self) -> Option<Obstacle> {
        let observed = self.observed;
        if self.responds() {
            return Some(Obstacle::StillResponds);
        }

        let is_healthy =
            |voter: &Member| voter.health == Health::Healthy || self.counts_despite_damage(voter);
        if !self.is_queued() && !self.has_quorum_beside(is_healthy) {
            return Some(Obstacle::NoHealthyQuorum);
        }
        if let Some(shortage) = self.shortage() {
            return Some(Obstacle::Lacks(shortage));
        }

        if self.delay().is_none() {
            return Some(Obstacle::NotRequested);
        }
        if !is_due(observed, self.ordinal) {
            return Some(Obstacle::TooEarly);
        }

        let is_stable = self.has_quorum_beside(|voter| {
            is_stable_member(observed, voter) || self.counts_despite_damage(voter)
        });
        if !is_stable || !self.is_next() {
            return Some(Obstacle::NotItsTurn);
        }
        None
    }

    /// Returns whether a damaged `voter` counts for the quorum beside the stranded member. It
    /// counts if the stranded member has no copy of the data left to lose, or has no vote. The
    /// damaged member is replaced only after the stranded one, so otherwise each would wait for the
    /// other. Another rule demands that one voter is intact.
    fn counts_despite_damage(self, voter: &Member) -> bool {
        let is_lost = matches!(self.cause, Cause::NodeDeleted | Cause::PathMissing);
        let has_no_vote = self.member().is_none_or(|member| member.is_learner);
        voter.health == Health::Damaged && (is_lost || has_no_vote)
    }

    /// Returns whether the other voters for which `counts` is true form a quorum.
    fn has_quorum_beside(self, counts: impl Fn(&Member) -> bool) -> bool {
        let observed = self.observed;
        let others = observed
            .voters()
            .filter(|voter| voter.ordinal != self.ordinal && counts(voter));
        others.count() >= quorum_size(observed.voters().count())
    }

    /// Returns whether it is this member's turn to be replaced.
    fn is_next(self) -> bool {
        let observed = self.observed;
        // A voter waits while another member is being replaced, because both must not count on the
        // same free node or volume.
        let is_alone =
            self.member().is_none_or(|member| member.is_learner) || !is_replacing(observed);

        match self.cause {
            // Kubernetes deletes the pods of a deleted Node within a minute, unless its kubelet
            // registers again.
            Cause::NodeDeleted => {
                let claim = observed.claims.get(&self.ordinal);
                let is_hand_made = claim.is_some_and(|claim| claim.is_hand_made);
                observed.is_volume_lost_with_node(self.ordinal) && (is_alone || !is_hand_made)
            }
            Cause::NodeDown | Cause::Excluded | Cause::PathMissing => is_alone,
            Cause::Misplaced => {
                let set = observed.set.as_ref();
                set.is_some_and(|set| set.template == observed.template)
                    && observed.is_stable()
                    && !is_replacing(observed)
                    && !awaits_approval(observed, self.ordinal)
            }
        }
    }

    /// Returns a reason, and a message with the node and what happens next.
    pub(crate) fn describe(self) -> (Reason, String) {
        let reason = match self.cause {
            Cause::NodeDown => Reason::NodeDown,
            _ => Reason::VolumeStranded,
        };
        (reason, format!("{}: {}", self.fact(), self.consequence()))
    }

    /// Returns the first part of the message, which says why the member is stranded.
    pub(super) fn fact(self) -> String {
        let name = self.observed.name_of(self.ordinal);
        let node = self.node;
        let state = match self.observed.node(node) {
            None => "is deleted",
            Some(node) if node.is_cordoned => "is cordoned or tainted",
            Some(_) => "`scheduling` does not allow for it",
        };
        let place = format!("on the node {node}, which {state}");

        match self.cause {
            Cause::NodeDown => format!("the node {node} of {name} is not ready"),
            Cause::Misplaced => format!("{name} is not restarted, because its volume is {place}"),
            Cause::NodeDeleted | Cause::Excluded => format!("the volume of {name} is {place}"),
            Cause::PathMissing => match &self.pod.problem {
                Some(PodProblem::NotStarted(error)) => {
                    format!("the volume of {name} is missing on the node {node} ({error})")
                }
                _ => format!("the volume of {name} is missing on the node {node}"),
            },
        }
    }

    /// Returns the second part of the message, which says what happens next.
    fn consequence(self) -> String {
        let observed = self.observed;
        match self.obstacle() {
            None | Some(Obstacle::NotItsTurn | Obstacle::TooEarly) => {
                let time = deletion_time(observed, self.ordinal);
                let time = time.unwrap_or(observed.maintenance.now);
                deletion_message(observed, self.ordinal, time)
            }
            Some(Obstacle::StillResponds) => "the member still responds".into(),
            Some(Obstacle::NoHealthyQuorum) => {
                "it is not replaced without a healthy quorum of other members".into()
            }
            Some(Obstacle::Lacks(Shortage::Node)) => {
                let advice = no_node_advice(observed, self.ordinal);
                format!("no other node can run it, so {advice}")
            }
            Some(Obstacle::Lacks(Shortage::Volume)) => {
                "its hand-made volume is kept, because no free one is on a node that can run it, so bring back the node with the \
                 volume, or create a PersistentVolume of the same class on such a node"
                    .into()
            }
            Some(Obstacle::NotRequested) => match ineffective_delay_message(observed) {
                Some(warning) => format!("{}; {warning}", self.advice()),
                None => self.advice(),
            },
        }
    }

    /// Returns how a user replaces the member.
    fn advice(self) -> String {
        let needs_fence = self.cause == Cause::NodeDown && self.pod.node.is_some();
        let command = match replace_command(self.observed, self.ordinal) {
            Some(command) if needs_fence => format!("{command} --fenced"),
            Some(command) => command,
            None => delete_command(self.observed, self.ordinal),
        };
        let condition = if needs_fence {
            "the node is permanently shut down"
        } else {
            "that is permanent"
        };
        format!("if {condition}, `{command}` rebuilds the member on another node")
    }
}
