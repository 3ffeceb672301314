//! The volumes of the cluster turn out to be copies. It stays stopped until a task has detached it.

use metastore_plan::Reason;

use super::Episode;
use crate::common::new_task;
use crate::world::Violation;

impl Episode<'_> {
    pub(super) fn copy_and_detach(&mut self) -> Result<(), Violation> {
        // A cluster with initial data does not use existing volumes.
        if self.observed.cluster.spec.bootstrap.is_some() {
            return Ok(());
        }
        self.history.push("the cluster is a copy".into());
        self.world.copy();
        // Delayed requests were for the objects of the original.
        self.delayed.clear();
        for _ in 0..10 {
            self.reconcile()?;
        }
        let reason = self.reconcile()?.reason;
        if reason != Reason::VolumeCopied {
            return Err(format!("a copy reports {reason:?}"));
        }
        self.observed.task = Some(new_task("detachCopy: {}"));
        self.wait_until_stable()
    }
}
