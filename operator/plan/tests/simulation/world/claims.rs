//! Claims and their volumes. A deleted claim exists as long as a pod uses it.

use metastore_plan::Ordinal;
use metastore_plan::quorum::quorum_size;

use super::{Disk, Moment, SimulatedMember, Violation, World};

/// A storage class that does not exist.
pub(crate) const MISSING_CLASS: &str = "missing";
/// A quota refuses claims of this size in bytes.
pub(crate) const REFUSED_SIZE: i64 = 1 << 50;

impl Disk {
    /// Returns whether the claim has a volume.
    pub(crate) fn is_bound(&self) -> bool {
        self.class.as_deref() != Some(MISSING_CLASS)
    }
}

impl World {
    /// Returns whether the StatefulSet cannot create the claim of an ordinal.
    pub(crate) fn is_claim_refused(&self, ordinal: Ordinal) -> bool {
        let set = self.set.as_ref();
        set.is_some_and(|set| set.storage >= REFUSED_SIZE && ordinal < set.replicas)
            && !self.disks.contains_key(&ordinal)
    }

    /// Creates an empty volume for an ordinal without one, with the class in the StatefulSet's template.
    pub(super) fn claim(&mut self, ordinal: Ordinal, size: i64) {
        let (claim, volume) = (self.number(), self.number());
        let class = self.set.as_ref().map_or(&self.class, |set| &set.class);
        let class = class.clone();
        self.disks.entry(ordinal).or_insert(Disk {
            claim,
            volume,
            member: None,
            incarnation: 0,
            prepared: None,
            size,
            recorded_size: None,
            class,
            has_copied_data: false,
            has_foreign_host: false,
            log: 0,
            node: None,
            last_mounted: 0,
        });
    }

    /// Returns whether a volume will be deleted with its pod.
    pub(crate) fn is_terminating(&self, disk: &Disk) -> bool {
        self.deleted_claims.contains(&disk.claim)
    }

    /// Deletes terminating claims that no pod uses any more.
    pub(super) fn delete_terminating_claims(&mut self) {
        let (pods, deleted) = (&self.pods, &self.deleted_claims);
        let isolation = self.isolation.as_ref().filter(|isolation| isolation.up);
        let survivor = isolation.map(|isolation| isolation.survivor);
        self.disks.retain(|ordinal, disk| {
            let is_used = pods.contains_key(ordinal) || survivor == Some(*ordinal);
            is_used || !deleted.contains(&disk.claim)
        });
    }

    /// Deletes the claim and the pod that used it at that time. A later pod that uses the claim keeps it.
    pub(super) fn delete_volume(
        &mut self,
        ordinal: Ordinal,
        claim: &str,
        observed_at: Moment,
    ) -> Result<(), Violation> {
        let disk = self.disks.get(&ordinal);
        let Some(disk) = disk.filter(|disk| disk.claim.to_string() == claim) else {
            return Ok(());
        };
        if self.record.retained_claims.contains(claim) {
            return Err(format!("the former data of member {ordinal} is discarded"));
        }
        let pod = self.pods.get(&ordinal);
        if pod.is_some_and(|pod| pod.uid > observed_at.number) {
            self.deleted_claims.insert(disk.claim);
            return Ok(());
        }
        let mut members = self.members.iter();
        let has_member = members.any(|member| disk.member == Some(member.id));
        if has_member && !self.is_lost_for_restore(ordinal) {
            return Err(format!("the data of member {ordinal} is discarded"));
        }
        if pod.is_some_and(|pod| pod.node.is_some() && !self.has_running_node(pod)) {
            self.deleted_claims.insert(disk.claim);
            self.shut_down_node(ordinal);
        } else {
            self.lose_volume(ordinal);
        }
        Ok(())
    }

    /// Returns whether the cluster could be recovered without a volume: otherwise no step could repair it.
    pub(crate) fn can_lose_volume(&self, ordinal: Ordinal) -> bool {
        let remaining_disk = |ordinal: &Ordinal| {
            let disk = self.disks.get(ordinal);
            disk.filter(|disk| !self.is_terminating(disk))
        };
        let has_recorded_volume = |ordinal: &Ordinal| {
            let identity = self.record.volumes.get(ordinal);
            identity
                .zip(remaining_disk(ordinal))
                .is_some_and(|(identity, disk)| identity.volume == disk.volume.to_string())
        };
        if self.members.is_empty() {
            let remaining = self
                .record
                .volumes
                .keys()
                .filter(|other| **other != ordinal && has_recorded_volume(other))
                .count();
            return self.record.volumes.is_empty()
                || remaining >= quorum_size(self.record.volumes.len());
        }
        let is_intact = |member: &&SimulatedMember| {
            let has_data = || {
                remaining_disk(&member.ordinal)
                    .filter(|disk| !self.corrupt_volumes.contains(&disk.volume))
                    .is_some_and(|disk| disk.member == Some(member.id))
            };
            let may_start = || !member.has_run && has_recorded_volume(&member.ordinal);
            let is_consistent = !self.corrupt.contains(&member.id);
            let can_vote = !member.is_learner && member.ordinal != ordinal && is_consistent;
            can_vote && (has_data() || may_start())
        };
        self.members.iter().filter(is_intact).count() >= quorum_size(self.voters())
    }

    /// Returns whether the others tolerate that a member has inconsistent data. If steps are delayed, one of the others
    /// may be removed meanwhile, and no check prevents that. Then the quorum must survive that as well.
    pub(crate) fn tolerates_inconsistency(&self, ordinal: Ordinal) -> bool {
        let survives_without = |member: &SimulatedMember| {
            let mut remaining = self.clone();
            remaining.members.retain(|other| other.id != member.id);
            remaining.can_lose_volume(ordinal)
        };
        let mut others = self
            .members
            .iter()
            .filter(|member| member.ordinal != ordinal);
        self.can_lose_volume(ordinal) && (!self.guarded || others.all(survives_without))
    }

    /// Deletes a volume and its pod.
    pub(crate) fn lose_volume(&mut self, ordinal: Ordinal) {
        self.disks.remove(&ordinal);
        self.pods.remove(&ordinal);
    }
}
