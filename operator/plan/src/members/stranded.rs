//! Members that cannot run on their nodes: when they give up their volumes, and what the status says until then
//! (docs/decisions/0080-members-leave-their-nodes.md). The steps are in `stage/leave_nodes.rs`.

use crate::members::damage::is_replacing;
use crate::members::placement::{can_place_new_member, fits_node_of_volume, no_node_advice};
use crate::observed::is_stable_member;
use crate::quorum::quorum_size;
use crate::rollout::{awaits_approval, outdated_pods};
use crate::{Health, Member, ObservedCluster, Ordinal, Pod, Reason};

/// An ordinal whose pod or local volume is on a node that cannot run it.
#[derive(Clone, Copy)]
pub(crate) struct Stranded<'a> {
    observed: &'a ObservedCluster,
    pub(crate) ordinal: Ordinal,
    pub(crate) pod: &'a Pod,
    node: &'a str,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The Node is deleted.
    Gone,
    /// The node is not ready.
    Down,
    /// The pod is pending, because the node does not accept it.
    Excluded,
    /// The pod serves, and has to restart. The node would not accept the next one.
    Misplaced,
}

/// Why a stranded member keeps its volume.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    NoHealthyQuorum,
    StillResponds,
    NoOtherNode,
    NotRequested,
    /// The time in the spec has not passed.
    TooEarly,
    NotItsTurn,
}

pub(crate) fn stranded_members(observed: &ObservedCluster) -> impl Iterator<Item = Stranded<'_>> {
    let ordinals = observed.pods.keys();
    ordinals.filter_map(|ordinal| Stranded::find(observed, *ordinal))
}

/// Returns whether the restart of a pod that serves would leave it pending.
pub(crate) fn is_misplaced(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    Stranded::find(observed, ordinal).is_some_and(Stranded::is_misplaced)
}

/// Returns whether only a pod on a dead node keeps the volume of a removed member. It can do no harm if it still runs.
pub(crate) fn is_abandoned(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let is_given_up = |stranded: Stranded<'_>| {
        stranded.cause == Cause::Down && stranded.pod.is_terminating && stranded.can_leave()
    };
    observed.member(ordinal).is_none()
        && observed.is_volume_terminating(ordinal)
        && Stranded::find(observed, ordinal).is_some_and(is_given_up)
}

/// Returns the command that replaces a member, if the others can do without it.
pub(crate) fn replace_command(observed: &ObservedCluster, ordinal: Ordinal) -> Option<String> {
    let cluster = &observed.cluster;
    (observed.member(ordinal).is_some() && observed.voters().count() > 1).then(|| {
        format!(
            "kubectl metastore replace-member {} {ordinal} -n {}",
            cluster.name, cluster.namespace
        )
    })
}

/// Returns the command after which the next pod of an ordinal gets an empty volume. It must not wait, because a pod on a dead node does
/// not terminate.
pub(crate) fn delete_command(observed: &ObservedCluster, ordinal: Ordinal) -> String {
    let name = observed.name_of(ordinal);
    format!(
        "kubectl delete pvc/data-{name} pod/{name} -n {} --wait=false",
        observed.cluster.namespace
    )
}

impl<'a> Stranded<'a> {
    fn find(observed: &'a ObservedCluster, ordinal: Ordinal) -> Option<Self> {
        let (pod, node) = (observed.pods.get(&ordinal)?, observed.node_of(ordinal)?);
        let known = observed.node(node);
        let is_outdated = || outdated_pods(observed).any(|(outdated, _)| outdated == ordinal);
        let cause = if observed.is_volume_gone(ordinal) {
            Cause::Gone
        } else if known.map_or(pod.is_node_down, |node| node.not_ready_since.is_some()) {
            Cause::Down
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

    /// Returns whether that will happen without a user.
    pub(crate) fn will_leave(self) -> bool {
        matches!(
            self.obstacle(),
            None | Some(Obstacle::TooEarly | Obstacle::NotItsTurn)
        )
    }

    fn obstacle(self) -> Option<Obstacle> {
        let observed = self.observed;
        let responds = self
            .member()
            .is_some_and(|member| member.health != Health::Unreachable);
        if responds && !self.is_misplaced() {
            return Some(Obstacle::StillResponds);
        }
        // While one member moves, the next only waits for its turn.
        let is_queued =
            self.is_misplaced() && observed.members.is_some() && observed.tolerates_failure();
        if !is_queued && !self.has_quorum_beside(|voter| voter.health == Health::Healthy) {
            return Some(Obstacle::NoHealthyQuorum);
        }
        // A volume that is gone is given up in any case: only then does an autoscaler add a node for the pod.
        if self.cause != Cause::Gone {
            if !can_place_new_member(observed, self.ordinal) {
                return Some(Obstacle::NoOtherNode);
            }
            match self.deadline() {
                None => return Some(Obstacle::NotRequested),
                Some(time) if observed.maintenance.now < time => return Some(Obstacle::TooEarly),
                Some(_) => {}
            }
        }
        let is_stable = self.has_quorum_beside(|voter| is_stable_member(observed, voter));
        (!is_stable || !self.is_next()).then_some(Obstacle::NotItsTurn)
    }

    fn has_quorum_beside(self, counts: impl Fn(&Member) -> bool) -> bool {
        let observed = self.observed;
        let others = observed
            .voters()
            .filter(|voter| voter.ordinal != self.ordinal && counts(voter));
        others.count() >= quorum_size(observed.voters().count())
    }

    /// Returns the Unix time from which the spec allows to give up a volume on a node that exists.
    fn deadline(self) -> Option<i64> {
        let observed = self.observed;
        let since = match self.cause {
            Cause::Down => observed.node(self.node)?.not_ready_since?,
            Cause::Gone | Cause::Excluded => self.pod.created,
            Cause::Misplaced => observed.record.outdated_since?,
        };
        Some(since + i64::from(observed.cluster.spec.storage.replace_after_seconds?))
    }

    fn is_next(self) -> bool {
        let observed = self.observed;
        match self.cause {
            // Kubernetes deletes the pods of a deleted Node within a minute, unless its kubelet registers again.
            Cause::Gone => observed.is_volume_lost_with_node(self.ordinal),
            // Two voters must not count on the same free node.
            Cause::Down | Cause::Excluded => {
                self.member().is_none_or(|member| member.is_learner) || !is_replacing(observed)
            }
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
        let (name, node) = (self.observed.name_of(self.ordinal), self.node);
        let state = match self.observed.node(node) {
            None => "is deleted",
            Some(node) if node.is_cordoned => "is cordoned or tainted",
            Some(_) => "`scheduling` does not allow for it",
        };
        let place = format!("on the node {node}, which {state}");
        let (reason, fact) = match self.cause {
            Cause::Down => (
                Reason::NodeDown,
                format!("the node {node} of {name} is not ready"),
            ),
            Cause::Misplaced => (
                Reason::VolumeStranded,
                format!("{name} is not restarted, because its volume is {place}"),
            ),
            Cause::Gone | Cause::Excluded => (
                Reason::VolumeStranded,
                format!("the volume of {name} is {place}"),
            ),
        };
        (reason, format!("{fact}: {}", self.consequence()))
    }

    fn consequence(self) -> String {
        match self.obstacle() {
            None | Some(Obstacle::NotItsTurn) => {
                "such members are rebuilt on other nodes, one at a time".into()
            }
            Some(Obstacle::TooEarly) => {
                "it is rebuilt on another node if that lasts for `storage.replaceAfterSeconds`"
                    .into()
            }
            Some(Obstacle::StillResponds) => "the member still responds".into(),
            Some(Obstacle::NoHealthyQuorum) => {
                "it is not replaced without a healthy quorum of other members".into()
            }
            Some(Obstacle::NoOtherNode) => {
                let advice = no_node_advice(self.observed, self.ordinal);
                format!("no other node can run it, so {advice}")
            }
            Some(Obstacle::NotRequested) => self.advice(),
        }
    }

    fn advice(self) -> String {
        let needs_fence = self.cause == Cause::Down && self.pod.node.is_some();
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
