//! A deleted cluster whose name is reused immediately: its pods are still terminating, and its volumes are deleted with
//! them or remain.

use metastore_plan::RecordedState;

use super::World;
use super::initial_restore::InitialData;

/// Number of passes for which pods of a deleted cluster still run.
const TERMINATION_PASSES: u32 = 3;

/// How a deleted cluster terminates.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    /// Number of remaining passes.
    remaining_passes: u32,
    /// Whether its volumes are deleted as well.
    with_volumes: bool,
}

impl World {
    /// Deletes the cluster. The status of the next one is empty.
    pub(crate) fn recreate(&mut self, with_volumes: bool) {
        let remaining_passes = TERMINATION_PASSES;
        self.former_cluster = Some(End {
            remaining_passes,
            with_volumes,
        });
        self.set = None;
        self.set_version += 1;
        self.record = RecordedState::default();
        self.issuer = self.issuer.of_next_cluster();
        self.record_version += 1;
    }

    /// Returns whether the pods still belong to a deleted cluster.
    pub(crate) fn has_former_pods(&self) -> bool {
        self.former_cluster.is_some()
    }

    /// Advances the time for these pods. Returns whether they still exist; no other pods can have their names before.
    pub(super) fn advance_former_cluster(&mut self) -> bool {
        let Some(former_cluster) = &mut self.former_cluster else {
            return false;
        };
        if former_cluster.remaining_passes > 0 {
            former_cluster.remaining_passes -= 1;
            return true;
        }
        let with_volumes = former_cluster.with_volumes;
        self.former_cluster = None;
        self.pods.clear();
        if with_volumes {
            self.reset_for_next_cluster();
        }
        false
    }

    /// Removes everything that does not belong to the next cluster.
    fn reset_for_next_cluster(&mut self) {
        let former = std::mem::take(self);
        *self = Self {
            set: former.set,
            set_version: former.set_version,
            record: former.record,
            record_version: former.record_version,
            initial_data: match former.initial_data {
                InitialData::Backup => InitialData::Backup,
                InitialData::MigrationPending | InitialData::Migrating => {
                    InitialData::MigrationPending
                }
            },
            issuer: former.issuer,
            storage: former.storage,
            class: former.class,
            now: former.now,
            guarded: former.guarded,
            numbers: former.numbers,
            ..Self::default()
        };
    }
}
