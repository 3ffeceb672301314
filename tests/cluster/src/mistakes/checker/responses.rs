//! Responses to clients.

use super::{Acknowledged, Birth, Checker, Fence, Mark};
use crate::mistakes::step::{Binary, Node};
use crate::mistakes::verdict::{CheckResult, Exception, Excuse, Violation, require};
use crate::mistakes::writes::{View, WriteId, Writes};

impl Checker {
    /// Judges an acknowledgement of a member that has just answered a read.
    pub(crate) fn check_write(&mut self, node: Node, write: WriteId, revision: i64) -> CheckResult {
        let is_from_etcd = self.runs_etcd(node) || self.is_forwarding(node);
        self.acknowledged.insert(
            write,
            Acknowledged {
                revision,
                is_from_etcd,
                predecessor: None,
            },
        );
        self.lineages[self.disks[node].lineage].writes.insert(write);
        let is_new = revision > self.lineage(node).used_revision;
        require(
            is_new || self.disks[node].has(Mark::ZeroedEnd) || self.is_tainted,
            Violation::RevisionUsedAgain(node, revision),
        )
    }

    /// Judges a linearizable read. Returns the excuse that it needs.
    pub(crate) fn check_read(
        &mut self,
        node: Node,
        view: &View,
    ) -> Result<Option<Excuse>, Violation> {
        let older_binary = Ok(Some(Excuse::Exception(Exception::OlderBinary)));
        if self.answers_as_stranger(node) {
            return older_binary;
        }
        let writes = view.writes();
        // The twin of an only voter receives no later write.
        if self.disks[node].has(Mark::Foreign) && self.lineage(node).voters == 1 {
            self.update_excuses();
        }
        self.disks[node].lineage = self.serving_lineage(node, &writes);
        require(
            !self.serves_beside_backups(node),
            Violation::ServesBesideBackups(node),
        )?;
        let verdict = require(!view.has_wrong_data, Violation::WrongData(node))
            .and_then(|()| self.check_completeness(node, &writes))
            .and_then(|excuse| self.check_history(node, view).map(|()| excuse));
        if !self.is_forwarding(node) {
            self.record_served(node, writes);
        }
        if verdict.is_err() && self.is_tainted {
            older_binary
        } else {
            verdict
        }
    }

    /// Judges a snapshot of a member, in which the values of `found` are.
    pub(crate) fn check_snapshot(&self, node: Node, found: &Writes) -> CheckResult {
        let missing = &self.held_by(node) - found;
        require(
            missing.is_empty() || self.is_tainted,
            Violation::IncompleteSnapshot(node, missing),
        )
    }

    /// Judges a state from the backups of a member: with each write it has the one before.
    pub(crate) fn check_backup(&self, node: Node, found: &Writes) -> CheckResult {
        let known = found
            .iter()
            .filter_map(|write| self.acknowledged.get(write));
        let mut predecessors = known.filter_map(|write| write.predecessor.flatten());
        let is_complete = predecessors.all(|write| found.contains(&write));
        require(is_complete || self.is_tainted, Violation::WrongBackup(node))
    }

    fn serves_beside_backups(&self, node: Node) -> bool {
        let run = self.running.get(&node);
        run.is_some_and(|run| run.is_beside_backups) && self.lineage(node).voters == 1
    }

    /// Returns the cluster whose quorum has confirmed a read: the member's own, unless it has joined another.
    fn serving_lineage(&self, node: Node, writes: &Writes) -> usize {
        let own = self.disks[node].lineage;
        match self.lineage(node).birth {
            Birth::Forced { .. } => return own,
            Birth::Refounded { .. }
                if writes.iter().all(|write| {
                    self.lineages[own].writes.contains(write)
                        || !self.acknowledged.contains_key(write)
                }) =>
            {
                return own;
            }
            _ => {}
        }
        let quorums = self.lineages.iter().enumerate().filter(|(index, lineage)| {
            lineage.voters > 1 && self.participants(*index).len() >= lineage.quorum()
        });
        let closest = quorums
            .min_by_key(|(index, lineage)| ((&lineage.writes ^ writes).len(), *index != own));
        closest.map_or(own, |(index, _)| index)
    }

    fn check_completeness(&self, node: Node, writes: &Writes) -> Result<Option<Excuse>, Violation> {
        let lineage = self.lineage(node);
        let (excused, lost): (Writes, Writes) = lineage
            .writes
            .difference(writes)
            .partition(|write| lineage.excuses.contains_key(*write));
        require(lost.is_empty(), Violation::LostWrites(node, lost))?;
        if let Birth::Refounded { .. } = lineage.birth {
            let disk = &self.disks[node];
            let remembers = disk.has(Mark::Contacted) && !disk.has(Mark::Damaged);
            require(!remembers, Violation::FounderServesAfterContact(node))?;
            return Ok(Some(Excuse::Exception(Exception::Founder)));
        }
        Ok(excused.last().map(|write| lineage.excuses[write]))
    }

    /// Whatever is lost, a write that exists has the same past in every response.
    fn check_history(&mut self, node: Node, view: &View) -> CheckResult {
        let mut predecessor = None;
        for &(revision, id) in &view.history {
            if let Some(write) = self.acknowledged.get_mut(&id) {
                let known = *write.predecessor.get_or_insert(predecessor);
                require(
                    (write.revision, known) == (revision, predecessor),
                    Violation::MixedHistories(node, id),
                )?;
            }
            predecessor = Some(id);
        }
        Ok(())
    }

    /// Records that a member has caught up with its cluster.
    fn record_served(&mut self, node: Node, writes: Writes) {
        let Some(run) = self.running.get_mut(&node) else {
            return;
        };
        run.entrusted = &run.entrusted - &writes;
        let disk = &mut self.disks[node];
        let mut gained = writes
            .difference(&disk.writes)
            .filter_map(|id| self.acknowledged.get(id));
        match run.binary {
            Binary::Etcd => disk.writes_of_etcd = Some(writes.clone()),
            Binary::Tested if gained.any(|write| !write.is_from_etcd) => {
                disk.fence = Fence::Required;
                disk.is_from_previous = false;
            }
            _ => {}
        }
        disk.writes = writes;
        disk.is_unused = false;
        disk.marks.retain(|mark| {
            !matches!(
                mark,
                Mark::Emptied | Mark::RolledBack | Mark::RolledBackBehindFence | Mark::Reset
            )
        });
        // A write that has reached all members again needs a new excuse.
        let (lineage, disks) = (disk.lineage, &self.disks);
        self.lineages[lineage]
            .excuses
            .retain(|write, _| !disks.iter().all(|disk| disk.holds(*write)));
    }
}
