//! Evictions, the operator's disruption budget, and the readiness of pods, which the budget counts.

use metastore_plan::Ordinal;
use metastore_plan::budget::UnreadyPods;

use super::{Moment, Violation, World};

impl World {
    /// Requests the eviction of all voters' pods. This may interrupt clusters of one or two.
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
            return Err(format!("a drain broke the quorum with {:?}", self.budget));
        }
        Ok(())
    }

    /// Returns whether Kubernetes considers the pod of an ordinal ready. The probe fails for a
    /// learner, for a damaged member and without a quorum, but Kubernetes may not know that yet.
    pub(crate) fn is_ready(&self, ordinal: Ordinal) -> bool {
        let pod = &self.pods[&ordinal];
        if self.removed == Some(pod.uid) || self.is_reported_late(pod) {
            return true;
        }

        let mut members = self.members.iter();
        let is_learner = members.any(|member| member.ordinal == ordinal && member.is_learner);
        pod.up && !is_learner && !self.is_damaged(ordinal) && self.serves()
    }

    /// Returns whether the API server accepts the eviction of a pod.
    pub(super) fn may_evict(&self, ordinal: Ordinal) -> bool {
        // The pod is pending while an init container waits, and the budget ignores such pods.
        let pod = &self.pods[&ordinal];
        let waits_for_identity = pod.blank.is_some() && pod.assigned.is_none();
        if pod.is_off || pod.is_halted || waits_for_identity {
            return true;
        }

        let running = self.pods.iter().filter(|(_, pod)| !pod.is_off);
        let ready = running.filter(|(other, _)| self.is_ready(**other)).count();
        let needed = self.budget.min_available;
        if self.is_ready(ordinal) {
            return ready > needed;
        }
        match self.budget.unready_pods {
            UnreadyPods::AlwaysAllow => true,
            UnreadyPods::IfHealthyBudget => ready >= needed.max(1),
        }
    }

    /// Restarts a pod as the operator does, unless it has been replaced since it was observed.
    pub(super) fn restart_pod(&mut self, ordinal: Ordinal, uid: &str, observed_at: Moment) {
        // A pod on a node that is shut down does not terminate.
        let pod = self.pods.get(&ordinal);
        let Some(pod) = pod.filter(|pod| pod.uid.to_string() == uid && !pod.is_off) else {
            return;
        };

        // A drain that begins during a restart finds a pending pod, and no budget stops it. The
        // simulation leaves out this coincidence.
        if self.has_drain_begun_since(pod, observed_at) {
            return;
        }

        let is_deleted = observed_at.is_budget_short && !self.is_ready(ordinal);
        if is_deleted || self.may_evict(ordinal) || !self.checks_budget() {
            self.pods.remove(&ordinal);
        }
    }

    /// Without the budget, the simulation shows that the operator's own rules suffice.
    fn checks_budget(&self) -> bool {
        self.guarded || !self.nodes.is_empty()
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
