//! The cluster is deleted, and another one with the same name is created immediately.

use super::Episode;
use crate::world::Violation;

impl Episode<'_> {
    /// The volumes were retained, and the next cluster reuses them. A cluster with initial data would not.
    pub(super) fn recreate_with_volumes(&mut self) -> Result<(), Violation> {
        match self.observed.cluster.spec.bootstrap {
            None => self.recreate(false),
            Some(_) => Ok(()),
        }
    }

    /// The volumes are deleted as well, and the next cluster starts like the first one.
    pub(super) fn recreate_without_volumes(&mut self) -> Result<(), Violation> {
        self.recreate(true)
    }

    fn recreate(&mut self, with_volumes: bool) -> Result<(), Violation> {
        self.history.push("the cluster is recreated".into());
        self.world.recreate(with_volumes);
        // Delayed requests were for objects that no longer exist.
        self.delayed.clear();
        self.wait_until_stable()
    }
}
