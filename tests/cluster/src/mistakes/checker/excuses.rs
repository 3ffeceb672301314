//! When the loss of a write is excused.

use super::{Birth, Checker, Fence, Mark};
use crate::mistakes::step::{Binary, Node};
use crate::mistakes::verdict::{Exception, Excuse};
use crate::mistakes::writes::WriteId;

impl Checker {
    /// Excuses the writes that the members which run now cannot know about.
    pub(super) fn update_excuses(&mut self) {
        for index in 0..self.lineages.len() {
            let nodes = self.participants(index);
            let writes = self.lineages[index].writes.iter();
            let excuses: Vec<_> = writes
                .filter_map(|write| Some((*write, self.excuse_write(index, &nodes, *write)?)))
                .collect();
            // Votes, and entries without a write, can be forgotten in the same way.
            let may_forget = !nodes.iter().any(|node| self.must_serve(*node))
                && self.excuse_quorum(index, &nodes, &[]).is_some();
            let lineage = &mut self.lineages[index];
            lineage.may_be_split |= may_forget || !excuses.is_empty();
            for (write, excuse) in excuses {
                lineage.excuses.entry(write).or_insert(excuse);
            }
        }
        self.is_tainted |= self
            .running
            .keys()
            .any(|node| self.is_older_binary_at_risk(*node));
    }

    fn excuse_write(&self, lineage: usize, nodes: &[Node], write: WriteId) -> Option<Excuse> {
        let (mut witnesses, lacking): (Vec<Node>, Vec<Node>) = nodes
            .iter()
            .partition(|node| self.disks[**node].holds(write));
        // After a loss there can be two histories, and a quorum does not stop for one member of the other.
        let can_object =
            self.lineages[lineage].voters > 1 && self.lineages[lineage].excuses.is_empty();
        witnesses.retain(|node| {
            can_object && self.running[node].is_listening && !self.disks[*node].is_suspect
        });
        self.excuse_quorum(lineage, &lacking, &witnesses)
    }

    /// Returns why `nodes` may form a quorum without something that the `witnesses` have.
    fn excuse_quorum(&self, lineage: usize, nodes: &[Node], witnesses: &[Node]) -> Option<Excuse> {
        let quorum = self.lineages[lineage].quorum();
        let disks = || nodes.iter().map(|node| &self.disks[*node]);
        let any = |mark| disks().any(|disk| disk.has(mark));
        let blank = disks().filter(|disk| disk.has(Mark::Emptied) || disk.is_unused);
        let is_rolled_back = any(Mark::RolledBack) || any(Mark::ZeroedEnd) || any(Mark::Foreign);
        if nodes.len() < quorum {
            None
        } else if any(Mark::Reset) {
            Some(Excuse::Requested)
        } else if any(Mark::Emptied) && blank.count() >= quorum && witnesses.is_empty() {
            Some(Excuse::Exception(Exception::EmptiedMajority))
        } else if is_rolled_back && witnesses.iter().all(|node| self.runs_etcd(*node)) {
            // etcd tells its peers who has been a member, but not what its log contains.
            Some(Excuse::Exception(Exception::RolledBack))
        } else {
            None
        }
    }

    /// Returns whether an older binary runs here, and would have to notice a mistake.
    fn is_older_binary_at_risk(&self, node: Node) -> bool {
        let disk = &self.disks[node];
        let is_refounded = |node| matches!(self.lineage(node).birth, Birth::Refounded { .. });
        let is_split = self.has_mistakes && self.lineage(node).may_be_split;
        match self.running[&node].binary {
            Binary::Tested => false,
            Binary::Previous => {
                let is_marked =
                    |other: &Node| !self.disks[*other].marks.is_empty() || is_refounded(*other);
                is_split || self.running.keys().any(is_marked)
            }
            Binary::Etcd if self.is_stranger(node) || !self.running[&node].is_listening => false,
            Binary::Etcd => {
                disk.marks
                    .iter()
                    .any(|mark| *mark != Mark::RolledBackBehindFence)
                    || is_refounded(node)
                    || disk.is_from_previous && disk.fence == Fence::Allowed
            }
        }
    }
}
