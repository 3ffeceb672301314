//! Changes of data directories.

use super::{Birth, Checker, Disk, Fence, Mark};
use crate::mistakes::step::Node;
use crate::mistakes::verdict::Excuse;
use crate::mistakes::writes::Writes;

/// The part of a directory that was damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damaged {
    /// Zeros that look like a write which a power cut has interrupted.
    EndOfLog,
    /// The whole segment is gone.
    NewestSegment,
    FileOfEtcd,
    Other,
}

impl Checker {
    /// Describes a copy of a directory, in which the values of `found` are.
    pub(crate) fn describe_copy(&self, node: Node, found: &Writes) -> Disk {
        let mut disk = self.disks[node].clone();
        disk.writes.retain(|write| found.contains(write));
        disk
    }

    pub(crate) fn record_emptied(&mut self, node: Node) {
        self.disks[node] = Disk {
            lineage: self.full_cluster_of(node),
            // The other members still do not know that this one has ever run.
            is_unused: self.disks[node].is_unused,
            ..Disk::default()
        };
        self.mark(node, Mark::Emptied);
    }

    pub(crate) fn record_rollback(&mut self, node: Node, copy: Disk) {
        self.disks[node] = copy;
        self.mark(node, Mark::RolledBack);
    }

    pub(crate) fn record_member_rollback(&mut self, node: Node, copy: Disk) {
        let old = std::mem::replace(&mut self.disks[node], copy);
        if old.fence == Fence::Required && old.writes_of_etcd.is_some() && !old.is_suspect {
            self.disks[node].fence = Fence::Required;
            self.mark(node, Mark::RolledBackBehindFence);
        } else {
            self.mark(node, Mark::RolledBack);
        }
    }

    /// Records that only the log is that of the copy.
    pub(crate) fn record_log_rollback(&mut self, node: Node, copy: &Disk) {
        let disk = &mut self.disks[node];
        disk.writes.retain(|write| copy.holds(*write));
        self.mark(node, Mark::RolledBack);
        self.mark(node, Mark::Mixed);
    }

    pub(crate) fn record_swap(&mut self, first: Node, second: Node) {
        self.disks.swap(first, second);
    }

    pub(crate) fn record_damage(&mut self, node: Node, part: Damaged) {
        let disk = &self.disks[node];
        // etcd's database has no checksums, so an import cannot notice all damage.
        self.is_tainted |= part == Damaged::FileOfEtcd && disk.fence != Fence::Required;
        // The previous release does not record which segment is the newest.
        if part == Damaged::EndOfLog || part == Damaged::NewestSegment && disk.is_from_previous {
            self.mark(node, Mark::ZeroedEnd);
        }
        self.mark(node, Mark::Damaged);
        self.running
            .entry(node)
            .and_modify(|run| run.entrusted.clear());
        self.update_excuses();
    }

    /// Records that an empty member was added to the cluster of `peer`.
    pub(crate) fn record_replacement(&mut self, node: Node, peer: Node) {
        self.disks[node] = Disk {
            lineage: self.disks[peer].lineage,
            ..Disk::default()
        };
        self.has_replaced_founder |= node == 0;
    }

    /// Records a restore that must contain `writes`. Separate restores of the same data belong to one cluster.
    pub(crate) fn record_restore(&mut self, nodes: &[Node], writes: &Writes) {
        let birth = Birth::Restore(writes.clone());
        let known = self
            .lineages
            .iter()
            .position(|lineage| lineage.birth == birth);
        let lineage =
            known.unwrap_or_else(|| self.add_lineage(birth, self.setup.size, writes.clone()));
        for &node in nodes {
            self.disks[node] = Disk {
                lineage,
                owner: Some(node),
                writes: writes.clone(),
                is_unused: true,
                ..Disk::default()
            };
            if known.is_some() || nodes.len() < self.setup.size {
                self.mark(node, Mark::Reset);
            }
        }
    }

    /// Returns whether `import revert` and `import finish` must succeed.
    pub(crate) fn has_intact_import(&self, node: Node) -> bool {
        self.has_intact_store(node) && self.disks[node].writes_of_etcd.is_some()
    }

    /// Records the nodes on which `import revert` has succeeded.
    pub(crate) fn record_revert(&mut self, nodes: &[Node]) {
        let follows_manual = (0..self.setup.size).all(|node| {
            let disk = &self.disks[node];
            let has_returned = nodes.contains(&node) || disk.fence == Fence::Forbidden;
            has_returned
                && disk.lineage == 0
                && disk.writes_of_etcd.is_some()
                && self.is_intact(node)
        });
        for &node in nodes {
            let lineage = self.full_cluster_of(node);
            let disk = &mut self.disks[node];
            let Some(writes) = &disk.writes_of_etcd else {
                continue;
            };
            disk.writes = &disk.writes & writes;
            disk.fence = Fence::Forbidden;
            disk.lineage = lineage;
            // The damage may be in etcd's files, which are current again.
            self.is_tainted |= disk.has(Mark::Damaged);
            if !follows_manual {
                self.mark(node, Mark::Reset);
            }
        }
        if follows_manual {
            let abandoned = self
                .acknowledged
                .iter()
                .filter(|(_, write)| !write.is_from_etcd);
            self.lineages[0]
                .excuses
                .extend(abandoned.map(|(id, _)| (*id, Excuse::Requested)));
        }
    }

    /// Records that `import finish` has deleted etcd's files.
    pub(crate) fn record_finish(&mut self, node: Node) {
        if self.disks[node].is_suspect && self.disks[node].writes_of_etcd.is_some() {
            // If both stores have run, the command chooses MetaStore's.
            self.disks[node].writes.clear();
            self.mark(node, Mark::Reset);
        }
        self.disks[node].writes_of_etcd = None;
    }

    /// Returns the last cluster of a directory in which all nodes were members.
    pub(super) fn full_cluster_of(&self, node: Node) -> usize {
        match self.lineage(node).birth {
            Birth::Forced { parent } | Birth::Refounded { parent } => parent,
            _ => self.disks[node].lineage,
        }
    }
}
