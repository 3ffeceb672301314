//! Maintenance steps in the simulated cluster, and corruption of members' data.

use metastore_plan::{Alarm, AlarmKind, Ordinal, RevisionAt, Step};

use crate::world::{Violation, World};

/// Initial size of volumes in bytes.
pub(crate) const STORAGE: i64 = 8 << 30;

impl World {
    /// Makes a member's data inconsistent, which the leader detects.
    pub(crate) fn make_inconsistent(&mut self, ordinal: Ordinal) {
        let voter = self.alive_voters().find(|voter| voter.ordinal == ordinal);
        let Some(id) = voter.map(|voter| voter.id) else {
            return;
        };
        if self.corrupt.insert(id) {
            self.alarms.push(Alarm {
                kind: AlarmKind::Corrupt,
                member: Some(id),
            });
        }
    }

    /// Makes a member's data corrupt, so that it cannot read it.
    pub(crate) fn corrupt_data(&mut self, ordinal: Ordinal) {
        let disk = self.disks.get(&ordinal);
        if let Some(disk) = disk.filter(|disk| disk.member.is_some()) {
            self.corrupt_volumes.insert(disk.volume);
            self.crash(ordinal);
        }
    }

    /// Reduces the requested size of volumes to the initial one, or raises it. Returns the new size.
    pub(crate) fn resize(&mut self, is_reduced: bool) -> i64 {
        let raised = self.storage + (1 << 30);
        self.storage = if is_reduced { STORAGE } else { raised };
        self.storage
    }

    /// Executes a maintenance step.
    pub(crate) fn maintain(&mut self, step: &Step) -> Result<(), Violation> {
        match step {
            Step::DisarmAlarm { alarm } => {
                self.alarms.retain(|raised| raised != alarm);
                let mut members = self.members.iter();
                let is_inconsistent = members.any(|member| self.corrupt.contains(&member.id));
                // If steps are delayed, another alarm may have been raised since, which also causes the cluster to
                // reject writes.
                if is_inconsistent && (!self.guarded || self.alarms.is_empty()) {
                    return Err("clients write to members with inconsistent data".into());
                }
            }
            Step::ExpandVolume { ordinal, claim } => {
                let disk = self.disks.get_mut(ordinal);
                if let Some(disk) = disk.filter(|disk| disk.claim.to_string() == *claim) {
                    (disk.size, disk.recorded_size) = (self.storage, Some(self.storage));
                }
            }
            Step::OrphanPods => {
                self.set = None;
                self.set_version += 1;
                self.has_orphaned_pods = true;
            }
            Step::Defragment { ordinal } => {
                self.defragmented.insert(*ordinal, self.now);
            }
            Step::Compact { revision } => {
                let (revision, at) = (*revision, self.now);
                self.compacted = Some(RevisionAt { revision, at });
            }
            _ => unreachable!("{step:?} is not a maintenance step"),
        }
        Ok(())
    }
}
