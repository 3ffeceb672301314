//! In-place restores.

use metastore_plan::build::backup_jobs::restore_job_name;
use metastore_plan::{
    BackupJob, InPlaceRestore, JobChange, MemberId, Ordinal, RestoreProgress, Step,
};

use super::{Violation, World};
use crate::common::archive;

/// Results of the Jobs. Each Job is created once: it exists for longer than any delayed request.
#[derive(Clone, Debug, Default)]
pub(super) struct Jobs {
    tried: bool,
    /// The first member's volume, if it has restored data next to the current data.
    prepared: Option<u64>,
}

impl World {
    /// Returns what the operator observes.
    pub(crate) fn in_place_restore(&self) -> InPlaceRestore {
        let possible = || RestoreProgress::Ready(archive());
        let done = |volume: u64| RestoreProgress::Done(volume.to_string());
        let jobs = &self.restore_jobs;
        InPlaceRestore {
            trial: jobs.tried.then_some(0).map_or_else(possible, done),
            restoration: jobs.prepared.map_or_else(possible, done),
        }
    }

    /// Returns what the operator observes of the Job that detaches a copy; `None` before it exists.
    pub(crate) fn detach_job(&self) -> Option<InPlaceRestore> {
        let done = RestoreProgress::Done(self.restore_jobs.prepared?.to_string());
        Some(InPlaceRestore {
            trial: done.clone(),
            restoration: done,
        })
    }

    /// Returns the Job that has written the restored data. Its UID is the ID of the volume.
    pub(crate) fn finished_restore_job(&self) -> Option<BackupJob> {
        Some(BackupJob {
            name: restore_job_name("1"),
            uid: self.restore_jobs.prepared?.to_string(),
            result: Some(Ok(())),
            ..BackupJob::default()
        })
    }

    pub(super) fn delete_job(&mut self, change: &JobChange) {
        self.initial_job.blocked = None;
        let prepared = &mut self.restore_jobs.prepared;
        prepared.take_if(|volume| volume.to_string() == change.uid);
    }

    /// Returns whether a restore needs another volume, because that of an ordinal was lost with its node.
    pub(super) fn is_lost_for_restore(&self, ordinal: Ordinal) -> bool {
        self.restore_jobs.tried && self.is_lost_with_node(&self.disks[&ordinal])
    }

    /// Returns whether no pod uses replaced data.
    pub(crate) fn uses_recorded_data(&self) -> bool {
        let mut pods = self.pods.values();
        pods.all(|pod| pod.incarnation >= self.record.incarnation)
    }

    pub(super) fn replace(&mut self, step: &Step) -> Result<(), Violation> {
        match step {
            Step::TryRestore { .. } => self.restore_jobs.tried = true,
            Step::PrepareRestore { incarnation } | Step::PrepareDetach { incarnation }
                if self.restore_jobs.prepared.is_none() =>
            {
                self.claim(0, self.storage);
                if !self.mount_in_job(0) {
                    return Err("the members are stopped for a Job that cannot start".into());
                }
                let disk = self.disks.get_mut(&0).unwrap();
                disk.prepared = Some(*incarnation);
                self.restore_jobs.prepared = Some(disk.volume);
            }
            Step::PrepareRestore { .. } | Step::PrepareDetach { .. } => {}
            Step::RecordRestoredData {
                incarnation,
                volume,
            } => {
                self.record.incarnation = *incarnation;
                self.record.volumes.clear();
                self.record.members.clear();
                self.record.survivor = None;
                self.record_restored_volume(volume);
            }
            Step::StartOnRestoredData { replicas } => {
                if !self.pods.is_empty() {
                    return Err("members with the former data run next to the new ones".into());
                }
                let set = self.set.as_mut().unwrap();
                (set.replicas, set.incarnation) = (*replicas, self.record.incarnation);
                self.set_version += 1;
            }
            _ => unreachable!("{step:?} replaces no data"),
        }
        Ok(())
    }

    /// Switches a volume to the data of its pod when the pod starts.
    pub(super) fn switch_data(
        &mut self,
        ordinal: Ordinal,
        incarnation: i64,
    ) -> Result<(), Violation> {
        let disk = self.disks.get_mut(&ordinal).unwrap();
        if disk.incarnation < incarnation {
            disk.incarnation = incarnation;
            (disk.member, disk.log, disk.has_copied_data) = (None, 0, false);
        }
        if disk.member.is_some() || disk.prepared != Some(incarnation) {
            return Ok(());
        }
        disk.prepared = None;
        if !self.uses_recorded_data() {
            return Err("the former cluster runs next to the restored one".into());
        }
        self.leader = None;
        self.corrupt.clear();
        self.alarms.clear();
        let id = MemberId::new(self.number());
        self.bootstrap_from_backup(id);
        Ok(())
    }
}
