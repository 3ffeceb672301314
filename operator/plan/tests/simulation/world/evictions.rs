//! Evictions within the operator's disruption budget.

use metastore_plan::Ordinal;

use super::{SimulatedPod, Violation, World};

impl World {
    /// Drains nodes: requests the eviction of all voters' pods. This may interrupt clusters of one or two.
    pub(crate) fn drain(&mut self) -> Result<(), Violation> {
        let served = self.serves();
        let voters = self.members.iter().filter(|member| !member.is_learner);
        let ordinals: Vec<Ordinal> = voters.map(|voter| voter.ordinal).collect();
        for ordinal in ordinals {
            let pod = self.pods.get(&ordinal);
            if pod.is_some_and(|pod| !pod.is_off) && self.may_evict(ordinal) {
                self.pods.remove(&ordinal);
            }
        }
        if served && !self.serves() && self.voters() > 2 {
            return Err(format!(
                "a drain broke the quorum with minAvailable {}",
                self.min_available
            ));
        }
        Ok(())
    }

    /// The budget counts ready pods, and protects only these: without a quorum no pod is ready.
    pub(super) fn may_evict(&self, ordinal: Ordinal) -> bool {
        let serves = self.serves();
        let is_ready = |pod: &&SimulatedPod| (pod.up && serves) || self.removed == Some(pod.uid);
        let ready = self.pods.values().filter(is_ready).count();
        !is_ready(&&self.pods[&ordinal]) || ready > self.min_available
    }

    /// Stops the removed member of a pod. The kubelet detects that a little later.
    pub(super) fn stop_removed_member(&mut self, ordinal: Ordinal) {
        let pod = self.pods.get_mut(&ordinal);
        if let Some(pod) = pod.filter(|pod| pod.up) {
            self.removed = Some(pod.uid);
            pod.up = false;
        }
    }
}
