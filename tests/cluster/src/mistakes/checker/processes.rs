//! Starts and exits.

use metastore_harness::Exit;

use super::{Birth, Checker, Fence, Mark, Run};
use crate::mistakes::step::{Binary, Node};
use crate::mistakes::verdict::{CheckResult, Violation, require};
use crate::mistakes::writes::Writes;

/// Returns whether a member or a command has ended in an orderly way, and has said why.
pub(crate) fn has_reason(exit: Exit, output: &[String]) -> bool {
    matches!(exit, Exit::Code(0 | 1 | 3 | 65))
        && !output.iter().any(|line| line.contains("panicked"))
        && output
            .iter()
            .any(|line| !line.contains(r#""level":"info""#))
}

impl Checker {
    /// Records that a member is about to start with the flags of its first start.
    pub(crate) fn record_original_flags(&mut self, node: Node) {
        let is_founder = self.setup.has_founder && node == 0;
        if is_founder && self.disks[node].has(Mark::Emptied) {
            let parent = self.full_cluster_of(node);
            self.disks[node].lineage =
                self.add_lineage(Birth::Refounded { parent }, 1, Writes::new());
        }
    }

    /// `found`: the writes whose values are in the directory.
    pub(crate) fn record_start(&mut self, node: Node, binary: Binary, found: &Writes) {
        if *self.disks[node].owner.get_or_insert(node) != node {
            self.mark(node, Mark::Foreign);
        }
        if binary != Binary::Etcd && self.disks[node].has(Mark::RolledBackBehindFence) {
            self.mark(node, Mark::RolledBack);
        }
        let entrusted = &self.held_by(node) & found;
        self.running.insert(
            node,
            Run {
                binary,
                is_listening: false,
                entrusted,
                is_beside_backups: false,
            },
        );
        if binary == Binary::Etcd && self.disks[node].has(Mark::Emptied) {
            self.disks[node].writes_of_etcd.get_or_insert_default();
        }
        self.disks[node].is_suspect |= self.is_stranger(node);
        self.disks[node].has_files_of_stranger |= self.is_stranger(node);
        self.disks[node].is_from_previous |= binary == Binary::Previous;

        let mut switched = self.running_nodes();
        switched.retain(|node| !self.runs_etcd(*node));
        for node in &switched {
            if switched.len() >= self.lineage(*node).quorum() {
                self.disks[*node].fence = self.disks[*node].fence.max(Fence::Allowed);
            }
        }
        self.update_excuses();
    }

    /// Returns whether a member has lost its data, and its flags let it found a cluster alone.
    pub(crate) fn would_found_alone(&self, node: Node) -> bool {
        node == 0 && self.setup.founders() == 1 && self.disks[node].has(Mark::Emptied)
    }

    /// Records that such a member has started while its backups have writes.
    pub(crate) fn record_beside_backups(&mut self, node: Node) {
        if let Some(run) = self.running.get_mut(&node) {
            run.is_beside_backups = true;
        }
    }

    /// Records that a member has another address, from which its flags compute other ids.
    pub(crate) fn record_move(&mut self, node: Node) {
        self.has_replaced_founder |= node == 0;
    }

    /// Records that the peer port of a member responds.
    pub(crate) fn record_listening(&mut self, node: Node) {
        self.running
            .entry(node)
            .and_modify(|run| run.is_listening = true);
        self.disks[node].is_suspect |=
            self.runs_etcd(node) && self.disks[node].fence != Fence::Forbidden;
        self.update_excuses();
    }

    /// Judges a member that has exited by itself, before [`Self::check_end`].
    pub(crate) fn check_refusal(&mut self, node: Node, has_reason: bool) -> CheckResult {
        let is_tested = self.binary(node) == Some(Binary::Tested);
        require(has_reason || !is_tested, Violation::NoReason(node))?;
        require(!self.must_run(node), Violation::FalseAlarm(node))?;
        if self.is_founder_in_contact(node) && !self.disks[node].has(Mark::Emptied) {
            self.mark(node, Mark::Contacted);
        }
        self.disks[node].is_suspect |= !self.runs_etcd(node);
        Ok(())
    }

    /// Judges what a process has left. `find` returns the writes whose values are in the directory of a node.
    pub(crate) fn check_end(&mut self, node: Node, find: impl Fn(Node) -> Writes) -> CheckResult {
        let Some(run) = self.running.remove(&node) else {
            return Ok(());
        };
        let found = find(node);
        // A follower can serve a write before its own log has it.
        if !self.disks[node].has(Mark::Damaged) {
            self.disks[node]
                .writes
                .retain(|write| found.contains(write));
        }
        self.update_excuses();
        let mut destroyed = &run.entrusted - &found;
        for other in 0..self.setup.size {
            if !destroyed.is_empty() {
                destroyed = &destroyed - &find(other);
            }
        }
        let is_excused = run.binary != Binary::Tested || self.is_tainted;
        require(
            destroyed.is_empty() || is_excused,
            Violation::LastCopyDestroyed(node, destroyed),
        )
    }

    /// Records that a member is about to start with `--force-new-cluster`, and must keep `promised` beside its own writes.
    pub(crate) fn record_force(&mut self, node: Node, promised: &Writes) {
        let old = self.lineage(node);
        let must_raise = self.setup.is_kubernetes && old.voters > 1 && self.is_intact(node);
        let acknowledged = old
            .writes
            .iter()
            .filter_map(|write| self.acknowledged.get(write));
        let used_revision = acknowledged
            .map(|write| write.revision)
            .max()
            .filter(|_| must_raise);
        let parent = self.full_cluster_of(node);
        self.disks[node].is_suspect |= !self.has_intact_store(node);
        // The other members learn that they are removed, also those from before a restore, whose ids are the same.
        self.lineages[parent].may_be_split = true;
        for lineage in &mut self.lineages {
            lineage.may_be_split |= lineage.voters > 1;
        }
        let new = self.add_lineage(Birth::Forced { parent }, 1, &self.held_by(node) | promised);
        self.lineages[new].used_revision = used_revision.unwrap_or(0);
        self.disks[node].lineage = new;
        self.disks[node].marks.remove(&Mark::Contacted);
    }

    /// Returns what the survivor with the highest raft index must have: the writes of all running members.
    pub(crate) fn promised_by_status(&self) -> Writes {
        let nodes = self.running_nodes();
        let are_comparable = nodes.iter().all(|node| {
            self.is_intact(*node)
                && self.disks[*node].lineage == self.disks[nodes[0]].lineage
                && self.binary(*node) != Some(Binary::Previous)
        });
        nodes
            .iter()
            .filter(|_| are_comparable)
            .flat_map(|node| self.held_by(*node))
            .collect()
    }
}
