//! Initial data of a cluster: a backup or the data of another cluster, which is written to the first member's volume
//! before the bootstrap.

use metastore_plan::{
    JobInputs, MemberId, MigrationPod, PeerScheme, RestoreProgress, VolumeIdentity,
};

use super::{SimulatedMember, World, initial_member_id};
use crate::common::archive;

/// Source of the initial data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum InitialData {
    /// A backup, if there is any initial data.
    #[default]
    Backup,
    /// Another cluster whose migration has not started.
    MigrationPending,
    /// Another cluster whose migration is running.
    Migrating,
}

/// The Job that restores the initial data.
#[derive(Clone, Debug, Default)]
pub(crate) struct InitialJob {
    /// What a Job would be created from now, if the spec has a mistake that prevents it from starting.
    pub(crate) mistake: Option<JobInputs>,
    /// What the existing Job was created from, if it cannot start.
    pub(crate) blocked: Option<JobInputs>,
}

/// Number of writes in the backup.
const WRITES: u64 = 5;

impl World {
    /// Returns what the operator observes.
    pub(crate) fn restoration(&self) -> RestoreProgress {
        match (self.restored, self.initial_data) {
            (Some(volume), _) => RestoreProgress::Done(volume.to_string()),
            _ if self.initial_job.blocked.is_some() => RestoreProgress::Running,
            (None, InitialData::Backup) => RestoreProgress::Ready(archive()),
            (None, InitialData::MigrationPending) => RestoreProgress::MigrationPending,
            (None, InitialData::Migrating) => RestoreProgress::Migrating(MigrationPod {
                pod: Some("follower".into()),
                ..MigrationPod::default()
            }),
        }
    }

    /// The Job is created once: it exists for longer than any delayed request.
    pub(super) fn restore(&mut self) {
        let job = &mut self.initial_job;
        job.blocked = job.blocked.take().or_else(|| job.mistake.clone());
        if job.blocked.is_some() {
            self.claim(0, self.storage);
            return;
        }
        match self.initial_data {
            InitialData::Backup => self.fill_first_volume(),
            InitialData::MigrationPending => self.initial_data = InitialData::Migrating,
            InitialData::Migrating => {}
        }
    }

    /// Fills the first member's volume once.
    pub(super) fn fill_first_volume(&mut self) {
        if self.restored.is_some() {
            return;
        }
        let id = initial_member_id(0);
        self.disks.remove(&0);
        self.claim(0, self.storage);
        self.bootstrap_from_backup(id);
        self.restored = Some(self.disks[&0].volume);
    }

    /// Bootstraps the cluster with the restored volume of its only member.
    pub(super) fn bootstrap_from_backup(&mut self, id: MemberId) {
        let disk = self.disks.get_mut(&0).unwrap();
        (disk.member, disk.log) = (Some(id), WRITES);
        self.members = vec![SimulatedMember {
            id,
            ordinal: 0,
            is_learner: false,
            peer_scheme: PeerScheme::Https,
            has_run: true,
        }];
        self.acknowledged = WRITES;
    }

    pub(super) fn record_restored_volume(&mut self, volume: &str) {
        let identity = VolumeIdentity {
            volume: volume.to_owned(),
            initial_members: None,
        };
        self.record.volumes.insert(0, identity);
        self.record_version += 1;
    }
}
