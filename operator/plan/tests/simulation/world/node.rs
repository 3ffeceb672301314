//! Nodes that are shut down: their pods do not terminate, and no other pod can have their names.

use metastore_plan::Ordinal;

use super::{Violation, World};

impl World {
    /// Shuts down the node of a pod, which is then deleted.
    pub(crate) fn shut_down_node(&mut self, ordinal: Ordinal) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.up = false;
            pod.is_off = true;
        }
    }

    /// Returns the UID of a pod whose node is shut down, as a user confirms immediately.
    pub(crate) fn fenced(&self) -> Option<String> {
        let mut pods = self.pods.values();
        pods.find(|pod| pod.is_off).map(|pod| pod.uid.to_string())
    }

    /// Deletes a pod without confirmation by its node.
    pub(super) fn force_delete(&mut self, ordinal: Ordinal, uid: &str) -> Result<(), Violation> {
        let pod = self.pods.get(&ordinal);
        match pod.filter(|pod| pod.uid.to_string() == uid) {
            Some(pod) if !pod.is_off => {
                return Err(format!("pod {ordinal} is force-deleted, and may still run"));
            }
            Some(_) => drop(self.pods.remove(&ordinal)),
            None => {}
        }
        Ok(())
    }
}
