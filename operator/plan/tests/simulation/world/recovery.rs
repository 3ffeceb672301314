//! The recovery of a cluster from one member.

use std::collections::BTreeSet;

use metastore_plan::Step;
use metastore_plan::quorum::quorum_size;

use super::{Isolation, SimulatedMember, Violation, World};

impl World {
    /// Starts the survivor with `--force-new-cluster`.
    pub(super) fn start_isolated(&mut self) -> Result<(), Violation> {
        let Some(isolation) = self
            .isolation
            .clone()
            .filter(|isolation| isolation.may_start && !isolation.up)
        else {
            return Ok(());
        };
        let survivor = isolation.survivor;
        if self.pods.get(&survivor).is_some_and(|pod| pod.up) {
            return Err(format!("two processes use the volume of {survivor}"));
        }
        let has_data = |member: &&SimulatedMember| {
            let disk = self.disks.get(&member.ordinal);
            !member.is_learner && disk.is_some_and(|disk| disk.member == Some(member.id))
        };
        if self.members.iter().filter(has_data).count() >= quorum_size(self.voters()) {
            return Err("a recovery discards a quorum that could return".into());
        }
        let disk = &self.disks[&survivor];
        self.members.retain(|member| disk.member == Some(member.id));
        self.members
            .iter_mut()
            .for_each(|member| member.is_learner = false);
        self.acknowledged = disk.log;
        self.leader = None;
        self.isolation = Some(Isolation {
            up: true,
            ..isolation
        });
        Ok(())
    }

    pub(super) fn recover(&mut self, step: &Step) {
        match step {
            Step::RecordSurvivor { survivor, retained } => {
                self.record.survivor = Some(*survivor);
                self.record.retained_claims.extend(retained.iter().cloned());
                self.record_version += 1;
            }
            Step::CreateIsolationPod { survivor } => {
                let uid = self.number();
                self.isolation.get_or_insert(Isolation {
                    uid,
                    may_start: false,
                    up: false,
                    survivor: *survivor,
                });
            }
            Step::StartIsolationPod { pod } => {
                if let Some(isolation) = self
                    .isolation
                    .as_mut()
                    .filter(|isolation| isolation.uid.to_string() == *pod)
                {
                    isolation.may_start = true;
                }
            }
            Step::RecordRecovery { survivor } => {
                self.record.members = BTreeSet::from([*survivor]);
                self.record_version += 1;
            }
            Step::DeleteIsolationPod { pod } => {
                self.isolation = self
                    .isolation
                    .take()
                    .filter(|isolation| isolation.uid.to_string() != *pod);
            }
            _ => unreachable!("{step:?} is no part of a recovery"),
        }
    }
}
