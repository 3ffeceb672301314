//! Volumes that were copied from another cluster. A member on such a volume would join the original.

use super::in_place_restore::Jobs;
use super::{Violation, World};

impl World {
    /// Replaces the cluster with a copy of its volumes and their claims.
    pub(crate) fn copy(&mut self) {
        self.recreate(false);
        self.restore_jobs = Jobs::default();
        for disk in self.disks.values_mut() {
            (disk.has_copied_data, disk.has_foreign_host) = (true, true);
        }
    }

    /// Annotates at most this number of copied claims as the cluster's own.
    pub(crate) fn detach_volumes(&mut self, limit: usize) {
        let disks = self.disks.values_mut();
        for disk in disks.filter(|disk| disk.has_foreign_host).take(limit) {
            disk.has_foreign_host = false;
        }
    }

    /// Checks that no pod uses copied data. The pods of older images would start their members.
    pub(super) fn check_copied_data(&self) -> Result<(), Violation> {
        let is_copied = |ordinal| {
            self.disks
                .get(ordinal)
                .is_some_and(|disk| disk.has_copied_data)
        };
        match self.pods.keys().find(|ordinal| is_copied(*ordinal)) {
            Some(ordinal) => Err(format!("member {ordinal} joins the original cluster")),
            None => Ok(()),
        }
    }
}
