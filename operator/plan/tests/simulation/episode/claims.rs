//! What the operator observes of claims, and the annotations that it writes to them.

use metastore_plan::build::{SIZE_ANNOTATION, claim_annotation_patches};
use metastore_plan::volumes::next_to_expand;
use metastore_plan::{Claim, ConflictCause, ObjectConflict, Rejections};

use super::Episode;
use crate::world::Disk;
use crate::world::claims::REFUSED_SIZE;

impl Episode<'_> {
    pub(super) fn observe_claims(&mut self) {
        let world = &self.world;
        // A local volume is created when its first pod gets a node.
        let has_volume =
            |disk: &Disk| disk.is_bound() && (world.nodes.is_empty() || disk.node.is_some());
        let claim = |disk: &Disk| Claim {
            uid: disk.claim.to_string(),
            is_terminating: world.is_terminating(disk),
            requested: disk.size,
            capacity: if has_volume(disk) { disk.size } else { 0 },
            recorded_size: disk.recorded_size,
            class: disk.class.clone(),
            records_class: disk.class.is_some(),
            host: disk
                .has_foreign_host
                .then(|| "orders-0.orders-peer.live.svc.cluster.local".into()),
            node: disk.node.clone(),
            ..Claim::default()
        };
        let disks = world.disks.iter();
        self.observed.claims = disks
            .map(|(ordinal, disk)| (*ordinal, claim(disk)))
            .collect();
        let replicas = world.set.as_ref().map_or(0, |set| set.replicas);
        let refused = (0..replicas).filter(|ordinal| world.is_claim_refused(*ordinal));
        let conflict = |ordinal| ObjectConflict {
            kind: "PersistentVolumeClaim".into(),
            name: format!("data-orders-{ordinal}"),
            cause: ConflictCause::Rejected("exceeded quota".into()),
        };
        self.observed.conflicts = refused.map(conflict).collect();
    }

    /// Returns the result of the dry run that expands the next claim.
    pub(super) fn check_expansion(&self) -> Rejections {
        let claim = next_to_expand(&self.observed).filter(|_| self.world.storage >= REFUSED_SIZE);
        Rejections {
            expansion: claim.map(|_| "exceeded quota".into()),
            ..Rejections::default()
        }
    }

    pub(super) fn annotate_claims(&mut self) {
        for (ordinal, patch) in claim_annotation_patches(&self.observed) {
            if let Some(size) = patch["metadata"]["annotations"][SIZE_ANNOTATION].as_str() {
                self.world.disks.get_mut(&ordinal).unwrap().recorded_size = size.parse().ok();
            }
        }
    }
}
