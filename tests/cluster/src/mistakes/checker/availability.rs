//! When a member or a command must not refuse.

use super::{Birth, Checker, Fence, Mark};
use crate::mistakes::step::{Binary, Node};

impl Checker {
    /// Returns whether nothing has happened to a directory or its cluster that justifies a refusal.
    pub(crate) fn is_intact(&self, node: Node) -> bool {
        let disk = &self.disks[node];
        let is_wrong_binary =
            self.is_stranger(node) || self.runs_etcd(node) && disk.fence != Fence::Forbidden;
        let is_restored_apart = disk.is_unused && !self.is_one_cluster();
        !(self.is_tainted
            || disk.is_suspect
            || self.lineage(node).may_be_split
            || is_wrong_binary
            || is_restored_apart)
    }

    /// Returns whether a directory is intact, and its current data is certainly not etcd's.
    pub(crate) fn has_intact_store(&self, node: Node) -> bool {
        let disk = &self.disks[node];
        self.is_intact(node) && (disk.writes_of_etcd.is_none() || disk.fence == Fence::Required)
    }

    /// Returns whether a member is part of an intact quorum that runs.
    pub(crate) fn must_serve(&self, node: Node) -> bool {
        let mut nodes = self.participants(self.disks[node].lineage);
        nodes.retain(|other| {
            self.is_intact(*other) && self.runs_etcd(*other) == self.runs_etcd(node)
        });
        nodes.contains(&node) && nodes.len() >= self.lineage(node).quorum()
    }

    /// Returns whether enough processes run that a response is worth waiting for.
    pub(crate) fn may_serve(&self, node: Node) -> bool {
        self.running.len() >= self.lineage(node).quorum()
    }

    pub(super) fn must_run(&self, node: Node) -> bool {
        self.must_serve(node)
            || self.is_one_cluster() && (0..self.setup.size).all(|other| self.is_intact(other))
    }

    /// Returns whether all other members run MetaStore as an intact quorum.
    pub(crate) fn can_replace(&self, node: Node) -> bool {
        let others = (0..self.setup.size).filter(|other| {
            *other != node
                && self.must_serve(*other)
                && !self.runs_etcd(*other)
                && self.lineage(*other).voters > 1
        });
        self.setup.size > 1 && others.count() == self.setup.size - 1
    }

    /// Returns whether all nodes run as intact members of one cluster.
    pub(crate) fn is_healthy(&self) -> bool {
        self.is_one_cluster() && (0..self.setup.size).all(|node| self.must_serve(node))
    }

    /// Returns the running, emptied founders of a grown cluster, if they are a quorum of founders.
    pub(crate) fn refounding_minority(&self) -> Option<Vec<Node>> {
        let founders = self.setup.founders();
        let mut nodes = self.running_nodes();
        nodes.retain(|node| *node < founders && self.disks[*node].has(Mark::Emptied));
        if self.setup.has_grown && nodes.len() > founders / 2 {
            Some(nodes)
        } else {
            None
        }
    }

    /// Returns whether an administrator has chosen a history with a restore.
    pub(crate) fn has_restore(&self) -> bool {
        let mut lineages = self.lineages.iter();
        lineages.any(|lineage| matches!(lineage.birth, Birth::Restore(_)))
    }

    /// Returns whether `--auto-repair` must let a member serve after a mistake: it has no write of its own, and the others have the flag.
    pub(crate) fn must_be_repaired(&self, node: Node) -> bool {
        let (disk, lineage) = (&self.disks[node], self.lineage(node));
        let cluster = match lineage.birth {
            Birth::Refounded { parent } if lineage.writes.is_empty() => parent,
            _ => disk.lineage,
        };
        let can_help = |other: Node| {
            self.binary(other) == Some(Binary::Tested) && self.disks[other].lineage == cluster
        };
        disk.is_suspect
            // The others do not call a member that has never been ready.
            && !disk.is_unused
            && !disk.has_files_of_stranger
            && self.can_replace(node)
            && (0..self.setup.size).all(|other| other == node || can_help(other))
            && !disk.has(Mark::Foreign)
            && !disk.has(Mark::Reset)
            && !disk.has(Mark::Mixed)
    }

    /// Returns whether the directory has the identity of this node.
    pub(crate) fn is_own_member(&self, node: Node) -> bool {
        let disk = &self.disks[node];
        disk.owner == Some(node) && !disk.has(Mark::Emptied) && !self.is_stranger(node)
    }

    /// Returns whether clients would be sent to this member: it is not the twin of another, or an unrelated etcd.
    pub(crate) fn takes_writes(&self, node: Node) -> bool {
        !self.disks[node].has(Mark::Foreign) && !self.answers_as_stranger(node)
    }

    /// Returns whether this is an emptied founder to which the leader of its former cluster sends messages.
    pub(crate) fn is_founder_in_contact(&self, node: Node) -> bool {
        self.lineage(node).birth == Birth::Refounded { parent: 0 }
            && node == 0
            && self.binary(node) == Some(Binary::Tested)
            && !self.has_replaced_founder
            && self.can_replace(node)
            && self.disks[1].lineage == 0
    }

    /// Returns whether all snapshots and archives so far belong to one history.
    pub(crate) fn has_one_history(&self) -> bool {
        !self.has_mistakes && self.lineages.len() == 1 && self.lineages[0].excuses.is_empty()
    }

    fn is_one_cluster(&self) -> bool {
        self.disks
            .iter()
            .all(|disk| disk.lineage == self.disks[0].lineage)
    }
}
