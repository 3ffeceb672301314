//! Reconstructs from etcd's log which members took part in raft at a given index (`ConfState` and
//! `ConfChange` of go.etcd.io/raft). An import uses the result to correct the members in the
//! database of an etcd 3.5.

use std::collections::BTreeSet;

use prost::Message;

use crate::message::{ConfChange, ConfState, RaftEntry, SnapshotRecord, change, entry_kind};

/// The members that take part in raft.
///
/// A configuration can contain members that etcd has rejected when it applied their addition, for
/// example because of a peer URL that another member has. etcd's database never contains such
/// members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Configuration {
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
}

impl Configuration {
    /// Returns the configuration at a snapshot. Returns `None` if the snapshot has none, because
    /// etcd was older than version 3.5.
    fn of(snapshot: &SnapshotRecord) -> Option<Self> {
        let state = match &snapshot.conf_state {
            Some(state) => state.clone(),
            // The index 0 stands for the start of the log, before the initial members are added.
            None if snapshot.index == 0 => ConfState::default(),
            None => return None,
        };
        Some(Self {
            voters: state.voters.into_iter().collect(),
            learners: state.learners.into_iter().collect(),
        })
    }

    fn apply(&mut self, change: &ConfChange) {
        let id = change.member_id;
        match change.kind {
            change::ADD_VOTER => {
                self.learners.remove(&id);
                self.voters.insert(id);
            }
            change::ADD_LEARNER if !self.voters.contains(&id) => {
                self.learners.insert(id);
            }
            change::REMOVE => {
                self.learners.remove(&id);
                self.voters.remove(&id);
            }
            // A change of peer URLs, or the addition of a voter as a learner, changes nothing.
            _ => {}
        }
    }
}

/// The changes of the members among the entries that were read from the log.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ConfigurationLog {
    /// The index of the first entry that was read; 0 if there is none.
    first: u64,
    /// The changes with the indexes of their entries, in ascending order.
    changes: Vec<(u64, ConfChange)>,
}

impl ConfigurationLog {
    /// Takes note of the next entry of the log. As in raft, the entry replaces all earlier entries
    /// from its index on.
    pub(crate) fn add(&mut self, entry: &RaftEntry) -> Result<(), prost::DecodeError> {
        if self.first == 0 || entry.index < self.first {
            self.first = entry.index;
        }

        while self.changes.pop_if(|(at, _)| *at >= entry.index).is_some() {}
        if entry.kind == entry_kind::CONFIGURATION_CHANGE {
            let change = ConfChange::decode(entry.data.clone())?;
            self.changes.push((entry.index, change));
        }
        Ok(())
    }

    /// Returns the configuration after the entry at `index`: that of the newest snapshot up to
    /// `index`, with the later changes applied. `snapshots` are the snapshots that the log records.
    /// Returns `None` if the log does not contain enough to determine the configuration.
    pub(crate) fn at(&self, index: u64, snapshots: &[SnapshotRecord]) -> Option<Configuration> {
        let snapshot = snapshots.iter().rfind(|snapshot| snapshot.index <= index)?;
        // All entries after the snapshot must have been read.
        let is_complete = self.first.saturating_sub(1) <= snapshot.index;
        if !is_complete {
            return None;
        }

        let mut configuration = Configuration::of(snapshot)?;
        let is_in_range = |at: &u64| *at > snapshot.index && *at <= index;
        for (_, change) in self.changes.iter().filter(|(at, _)| is_in_range(at)) {
            configuration.apply(change);
        }
        Some(configuration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::ConfState;

    fn entry(index: u64, kind: i32, member_id: u64) -> RaftEntry {
        let change = ConfChange { kind, member_id };
        RaftEntry {
            kind: entry_kind::CONFIGURATION_CHANGE,
            term: 1,
            index,
            data: change.encode_to_vec().into(),
        }
    }

    fn log(entries: &[RaftEntry]) -> ConfigurationLog {
        let mut log = ConfigurationLog::default();
        for entry in entries {
            log.add(entry).expect("a change");
        }
        log
    }

    fn snapshot(index: u64, conf_state: Option<ConfState>) -> SnapshotRecord {
        SnapshotRecord {
            index,
            term: 1,
            conf_state,
        }
    }

    fn configuration(voters: &[u64], learners: &[u64]) -> Configuration {
        Configuration {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
        }
    }

    #[test]
    fn changes_are_applied_up_to_the_index() {
        let log = log(&[
            entry(1, change::ADD_VOTER, 7),
            entry(2, change::ADD_LEARNER, 8),
            entry(3, change::ADD_VOTER, 8),
            entry(4, change::ADD_LEARNER, 9),
            entry(5, change::REMOVE, 7),
        ]);
        let start = [snapshot(0, None)];
        assert_eq!(log.at(2, &start), Some(configuration(&[7], &[8])));
        assert_eq!(log.at(4, &start), Some(configuration(&[7, 8], &[9])));
        assert_eq!(log.at(9, &start), Some(configuration(&[8], &[9])));
    }

    #[test]
    fn newest_snapshot_replaces_earlier_entries() {
        let log = log(&[
            entry(11, change::ADD_VOTER, 7),
            entry(12, change::ADD_VOTER, 8),
        ]);
        let state = ConfState {
            voters: vec![1],
            learners: vec![2],
        };
        let snapshots = [snapshot(0, None), snapshot(11, Some(state))];
        assert_eq!(log.at(12, &snapshots), Some(configuration(&[1, 8], &[2])));
        // The log lacks its first entries.
        assert_eq!(log.at(10, &snapshots), None);
        assert_eq!(log.at(12, &[snapshot(11, None)]), None);
    }

    #[test]
    fn accepts_a_snapshot_with_the_maximum_index() {
        let last = snapshot(u64::MAX, Some(ConfState::default()));
        assert_eq!(
            log(&[]).at(u64::MAX, &[last]),
            Some(configuration(&[], &[]))
        );
    }

    #[test]
    fn overwritten_changes_are_ignored() {
        let log = log(&[
            entry(1, change::ADD_VOTER, 7),
            entry(2, change::ADD_VOTER, 8),
            entry(3, change::ADD_VOTER, 9),
            RaftEntry {
                term: 2,
                index: 2,
                ..RaftEntry::default()
            },
        ]);
        let start = [snapshot(0, None)];
        assert_eq!(log.at(3, &start), Some(configuration(&[7], &[])));
    }
}
