//! Faults and other events besides the operator's steps.

use rand::RngExt as _;

use super::{Conditions, Episode};
use crate::common::new_task;
use crate::world::Violation;

/// Events that occur only under some conditions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RareEvent {
    /// A member's data becomes inconsistent.
    Inconsistency,
    /// A member's data becomes corrupt.
    Corruption,
    /// The node of a pod is shut down.
    Node,
    /// A user enables TLS.
    Tls,
    /// A user requests another issuer of certificates.
    Issuer,
    /// A user changes the storage class.
    Class,
    /// A user halts a member.
    Halt,
    /// A user drains nodes.
    Drain,
}

/// Events that also occur between an observation and the step that follows from it. An event that the simulation
/// already causes itself is not in this list.
const CONCURRENT_EVENTS: &[RareEvent] = &[
    RareEvent::Inconsistency,
    RareEvent::Corruption,
    RareEvent::Node,
    RareEvent::Tls,
    RareEvent::Class,
    RareEvent::Halt,
];

impl Conditions {
    fn includes(self, event: RareEvent) -> bool {
        match self {
            Self::Exact => matches!(event, RareEvent::Inconsistency | RareEvent::Drain),
            Self::Stale => CONCURRENT_EVENTS.contains(&event),
            Self::Interrupted => true,
        }
    }
}

impl Episode<'_> {
    /// Causes an event that the operator did not request.
    pub(super) fn cause_event(&mut self) -> Result<(), Violation> {
        if self.is_fault_free {
            return Ok(());
        }
        let ordinal = self.random.random_range(0..5);
        let spec = &mut self.observed.cluster.spec;
        let conditions = self.conditions;
        let exact = conditions == Conditions::Exact;
        let interrupted = conditions == Conditions::Interrupted;
        let may_occur = |event| conditions.includes(event);
        match self.random.random_range(0..200) {
            0..8 => drop(self.world.pods.remove(&ordinal)),
            8..16 => self.world.crash(ordinal),
            16..20 if self.world.can_lose_volume(ordinal) => self.world.lose_volume(ordinal),
            20..24 => spec.replicas = self.random.random_range(1..=5),
            24..28 => self.observed.template = self.random.random_range(0..1000).to_string(),
            28 => spec.hibernated = true,
            29..40 => spec.hibernated = false,
            40 => {
                self.world.set = None;
                self.world.set_version += 1;
            }
            41..44 => {
                // A user scales the StatefulSet.
                let replicas = self.random.random_range(0..=5);
                if let Some(set) = &mut self.world.set {
                    set.replicas = replicas;
                }
                self.world.set_version += 1;
            }
            // A user requests a recovery although the quorum is not lost.
            44..48 if exact => self.observed.requested_survivor = Some(ordinal),
            // A smaller size replaces members, like another class.
            48..50 => {
                let is_reduced = may_occur(RareEvent::Class) && ordinal == 0;
                spec.storage.size = self.world.resize(is_reduced).to_string();
            }
            50..54
                if may_occur(RareEvent::Inconsistency)
                    && self.world.tolerates_inconsistency(ordinal) =>
            {
                self.world.make_inconsistent(ordinal);
            }
            54..58 => {
                let request = format!("replaceMember: {{ordinal: {ordinal}}}");
                self.observed.task = Some(new_task(&request));
            }
            58..62 if interrupted => self.observed.task = Some(new_task("defragment: {}")),
            62..66 if interrupted => {
                self.observed.task = Some(new_task("compact: {keepRevisions: 9}"))
            }
            66..70 if may_occur(RareEvent::Node) => self.world.shut_down_node(ordinal),
            70..74 if may_occur(RareEvent::Tls) => self.world.request_tls(),
            74..78 if may_occur(RareEvent::Corruption) && self.world.can_lose_volume(ordinal) => {
                self.world.corrupt_data(ordinal)
            }
            78 if may_occur(RareEvent::Class) => {
                self.world.class = Some(format!("class-{}", ordinal % 2));
                spec.storage.class_name.clone_from(&self.world.class);
            }
            79..83 if may_occur(RareEvent::Halt) => spec.halted_member = Some(ordinal),
            83..90 if may_occur(RareEvent::Halt) => spec.halted_member = None,
            90..98 if may_occur(RareEvent::Drain) => self.world.drain()?,
            98..102 if may_occur(RareEvent::Issuer) => self.world.request_issuer(),
            _ => return Ok(()),
        }
        self.history.push(format!(
            "event for ordinal {ordinal}; {} members are requested",
            self.observed.desired_members()
        ));
        Ok(())
    }
}
