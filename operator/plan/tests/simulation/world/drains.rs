//! Drains that wait for the disruption budget and then delete their nodes, as the upgrade of a node
//! pool does, and the faults that happen meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use metastore_plan::Ordinal;
use metastore_plan::quorum::quorum_size;

use super::{Moment, SimulatedMember, SimulatedPod, Violation, World};

/// The time after which Kubernetes notices that a node is off.
const NODE_GRACE_SECONDS: i64 = 40;

#[derive(Clone, Debug, Default)]
pub(crate) struct Drains {
    /// The nodes that are being drained, each with the number that marks the start of its drain.
    pub(crate) waiting: BTreeMap<String, u64>,
    /// The nodes that are rebooting, each with the time at which it runs again.
    rebooting: BTreeMap<String, i64>,
    /// Pods that were ready when their node went off, each with the time at which that is noticed.
    reported_late: BTreeMap<u64, i64>,
    /// The time until which the members cannot reach each other.
    pub(crate) partitioned_until: i64,
    /// Volumes with a bad block. Their members keep running, and vote.
    damaged_volumes: BTreeSet<u64>,
}

impl World {
    pub(crate) fn begin_drain(&mut self, name: &str) {
        let number = self.number();
        self.drains.waiting.insert(name.into(), number);
        self.nodes.get_mut(name).unwrap().is_cordoned = true;
    }

    pub(crate) fn stop_drain(&mut self, name: &str) {
        self.drains.waiting.remove(name);
        self.nodes.get_mut(name).unwrap().is_cordoned = false;
    }

    pub(super) fn has_drain_begun_since(&self, pod: &SimulatedPod, moment: Moment) -> bool {
        let Some(node) = &pod.node else {
            return false;
        };
        let begin = self.drains.waiting.get(node);
        begin.is_some_and(|begin| *begin > moment.number)
    }

    /// Repeats the evictions of all drains, and deletes each node that has no pod left.
    pub(crate) fn continue_drains(&mut self) -> Result<(), Violation> {
        let names: Vec<String> = self.drains.waiting.keys().cloned().collect();
        for name in names {
            // The budget cannot be better than the readiness that it counts.
            let is_readiness_current = self.pods.values().all(|pod| !self.is_reported_late(pod));
            let served = self.serves();
            let is_empty = self.drain_node(&name);
            if is_readiness_current && served && !self.serves() {
                return Err(format!("the drain of {name} took a vote that was needed"));
            }

            if is_empty {
                self.delete_node(&name);
                self.drains.waiting.remove(&name);
                self.drains.rebooting.remove(&name);
                self.check_copies(&name)?;
            }
        }
        Ok(())
    }

    fn check_copies(&self, drained: &str) -> Result<(), Violation> {
        let copies = self.voters_with_copies().count();
        if copies < quorum_size(self.voters()) {
            return Err(format!(
                "the drain of {drained} left {copies} copies for {} voters",
                self.voters()
            ));
        }

        let mut voters = self.voters_with_copies();
        if voters.all(|voter| self.is_damaged(voter.ordinal)) {
            return Err(format!("the drain of {drained} left only damaged copies"));
        }
        Ok(())
    }

    fn voters_with_copies(&self) -> impl Iterator<Item = &SimulatedMember> {
        self.members.iter().filter(|member| {
            let Some(disk) = self.disks.get(&member.ordinal) else {
                return false;
            };
            !member.is_learner && disk.member == Some(member.id) && !self.is_lost_with_node(disk)
        })
    }

    /// Turns a node off for some time, unless it is off already.
    pub(crate) fn reboot(&mut self, name: &str, seconds: i64) {
        if self.drains.rebooting.contains_key(name) {
            return;
        }

        let noticed_at = self.now + seconds.min(NODE_GRACE_SECONDS);
        for ordinal in self.pods_on(name) {
            if self.is_ready(ordinal) {
                let uid = self.pods[&ordinal].uid;
                self.drains.reported_late.insert(uid, noticed_at);
            }
        }

        self.power_off(name);
        let end = self.now + seconds;
        self.drains.rebooting.insert(name.into(), end);
    }

    pub(crate) fn finish_reboots(&mut self) {
        let now = self.now;
        self.drains.reported_late.retain(|_, until| now < *until);

        let finished = self.drains.rebooting.extract_if(.., |_, end| *end <= now);
        let finished: Vec<String> = finished.map(|(name, _)| name).collect();
        for name in finished {
            self.power_on(&name);
            let is_drained = self.drains.waiting.contains_key(&name);
            self.nodes.get_mut(&name).unwrap().is_cordoned = is_drained;
        }
    }

    /// Returns whether Kubernetes considers a pod ready although its node is off.
    pub(super) fn is_reported_late(&self, pod: &SimulatedPod) -> bool {
        self.drains.reported_late.contains_key(&pod.uid)
    }

    pub(super) fn is_partitioned(&self) -> bool {
        self.now < self.drains.partitioned_until
    }

    pub(crate) fn is_damaged(&self, ordinal: Ordinal) -> bool {
        let disk = self.disks.get(&ordinal);
        disk.is_some_and(|disk| self.drains.damaged_volumes.contains(&disk.volume))
    }

    /// Damages the files of a running member, if no other one is damaged. With two damaged members
    /// the loss of the third is the fault of no drain.
    pub(crate) fn damage(&mut self, ordinal: Ordinal) {
        let is_first = self.disks.keys().all(|other| !self.is_damaged(*other));
        let is_running = self.alive_voters().any(|voter| voter.ordinal == ordinal);
        if is_first && is_running {
            let volume = self.disks[&ordinal].volume;
            self.drains.damaged_volumes.insert(volume);
        }
    }

    /// A damaged leader hands over to an intact member by itself.
    pub(crate) fn relieve_damaged_leader(&mut self) {
        let is_damaged_leader = |voter: &SimulatedMember| {
            self.leader == Some(voter.id) && self.is_damaged(voter.ordinal)
        };
        if !self.alive_voters().any(is_damaged_leader) {
            return;
        }

        let successor = self
            .alive_voters()
            .find(|voter| self.is_up_to_date(voter) && !self.is_damaged(voter.ordinal));
        if let Some(successor) = successor {
            self.leader = Some(successor.id);
        }
    }
}
