//! Finds stranded members, which cannot run on the nodes to which their pods or volumes are bound,
//! and the delay after which each gives up its volume
//! (docs/decisions/0080-members-leave-their-nodes.md). `countdown.rs` counts that delay, and
//! `departure.rs` decides when the member leaves.
//!
//! A *misplaced* member is a special case: it still serves, but its next pod could not return to
//! its volume, so it cannot be restarted for a rollout.

use metastore_crd::StrandedCause as Cause;

use crate::members::placement::{Shortage, fits_node_of_volume, shortage};
use crate::quorum::quorum_size;
use crate::rollout::outdated_pods;
use crate::{Health, Member, ObservedCluster, Ordinal, Pod, PodProblem};

/// Seconds for which the volume of a deleted Node is kept, unless the spec allows less. The node's
/// kubelet may still register again.
const DELETED_NODE_SECONDS: i64 = 60;

/// An ordinal whose pod or local volume is on a node that cannot run it.
#[derive(Clone, Copy)]
pub(crate) struct Stranded<'a> {
    pub(super) observed: &'a ObservedCluster,
    pub(crate) ordinal: Ordinal,
    pub(crate) pod: &'a Pod,
    node: &'a str,
    pub(super) cause: Cause,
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

impl<'a> Stranded<'a> {
    /// Returns the ordinal with the cause for which it is stranded; `None` if it is not stranded.
    pub(super) fn find(observed: &'a ObservedCluster, ordinal: Ordinal) -> Option<Self> {
        let pod = observed.pods.get(&ordinal)?;
        let node = observed.node_of(ordinal)?;
        // A Node that is unknown, because the operator may not read nodes, is judged by its pod.
        let is_node_down = match observed.node(node) {
            Some(known) => known.not_ready_since.is_some(),
            None => pod.is_node_down,
        };
        let is_outdated = || outdated_pods(observed).any(|(outdated, _)| outdated == ordinal);
        let claim = observed.claims.get(&ordinal);

        // `is_volume_gone` means that the Node of a local volume is deleted. An `Excluded` pod is
        // pending, because the node of its volume does not accept it.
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

    /// Returns whether the member responds although it should be unable to run.
    pub(super) fn responds(self) -> bool {
        let is_reachable = |member: &Member| member.health != Health::Unreachable;
        !self.is_misplaced() && self.member().is_some_and(is_reachable)
    }

    /// Returns the seconds after which the volume is given up; `None` if the volume is kept however
    /// long the member stays stranded. It is kept if the member is exempt, if the other reachable
    /// voters are no quorum, if a new member could not start (`shortage`), or if no delay applies
    /// to the cause.
    pub(super) fn delay(self) -> Option<i64> {
        let observed = self.observed;
        let spec = &observed.cluster.spec;
        let claim = observed.claims.get(&self.ordinal)?;
        // The volume is kept during a pause, and for a halted member. It is also kept for a member
        // that scaling in removes anyway, and if it has data from before a recovery.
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
        // An operator that may not read nodes gives up no volume by itself.
        observed.nodes.as_ref()?;

        let in_spec = observed.cluster.spec.storage.replace_after_seconds;
        let in_spec = in_spec.map(i64::from);
        match self.cause {
            // The volume of a deleted Node is given up even if the spec sets no delay. All other
            // causes need a delay in the spec.
            Cause::NodeDeleted => Some(in_spec.unwrap_or(i64::MAX).min(DELETED_NODE_SECONDS)),
            // If other nodes can mount the volume, its data is not lost just because its path is
            // missing on one node.
            Cause::PathMissing if observed.node_of_volume(self.ordinal).is_none() => None,
            Cause::NodeDown | Cause::Excluded | Cause::Misplaced | Cause::PathMissing => in_spec,
        }
    }

    /// Returns what the new member would lack, if that is a reason to keep the volume of this one.
    pub(super) fn shortage(self) -> Option<Shortage> {
        match shortage(self.observed, self.ordinal)? {
            // The lack of a node is no reason to keep the claim of a deleted node: an autoscaler
            // adds a node only for a pod whose claim has no volume yet.
            Shortage::Node if self.cause == Cause::NodeDeleted => None,
            shortage => Some(shortage),
        }
    }

    /// Returns whether the member is misplaced, in a cluster that can move its members one after
    /// another. It then only waits for its turn, even if another member is away at the moment.
    pub(super) fn is_queued(self) -> bool {
        let observed = self.observed;
        self.is_misplaced() && observed.members.is_some() && observed.tolerates_failure()
    }

    /// Returns whether the other voters for which `counts` is true form a quorum.
    pub(super) fn has_quorum_beside(self, counts: impl Fn(&Member) -> bool) -> bool {
        let observed = self.observed;
        let others = observed
            .voters()
            .filter(|voter| voter.ordinal != self.ordinal && counts(voter));
        others.count() >= quorum_size(observed.voters().count())
    }

    /// Returns the part of a message that says why the member is stranded.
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
}
