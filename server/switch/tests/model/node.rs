//! The state of one member.

use std::collections::BTreeMap;

use metastore_switch::decision::{Peer, Peers};
use metastore_switch::{Member, WaitRecord};

pub(crate) const MAX_ID: u64 = 12;

/// A set of members, with one bit for each id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ids(pub(crate) u32);

impl Ids {
    pub(crate) fn contains(self, id: u64) -> bool {
        self.0 & 1 << id != 0
    }

    pub(crate) fn toggled(self, id: u64) -> Self {
        Self(self.0 ^ 1 << id)
    }

    pub(crate) fn list(self) -> Vec<u64> {
        (0..=MAX_ID).filter(|id| self.contains(*id)).collect()
    }

    pub(crate) fn is_majority(self, agrees: impl Fn(u64) -> bool) -> bool {
        let agreeing = self.list().into_iter().filter(|id| agrees(*id));
        agreeing.count() > self.0.count_ones() as usize / 2
    }
}

/// A log entry, with the result of all changes of members up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) term: u64,
    /// Distinguishes all entries that were ever proposed.
    pub(crate) serial: u32,
    /// The list of members, and those of them that are not learners.
    pub(crate) members: Ids,
    pub(crate) voters: Ids,
    /// How often that list has changed.
    pub(crate) changes: u32,
    /// The last membership of openraft that a leader has written to the log.
    pub(crate) raft_voters: Option<Ids>,
}

/// What a member has on disk. The first entry of a log is always committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) term: u64,
    pub(crate) vote: Option<u64>,
    pub(crate) log: Vec<Entry>,
    pub(crate) committed: usize,
    pub(crate) applied: usize,
    /// The last entry that MetaStore has only in its state, and can only send as a snapshot.
    pub(crate) purged: usize,
    /// The last entry of the database from which the state was imported.
    pub(crate) imported: Entry,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Etcd,
    Waiting,
    Started,
}

#[derive(Clone, Debug, Default)]
pub(crate) enum Role {
    #[default]
    Follower,
    /// With the members that have granted their vote.
    Candidate(Vec<u64>),
    /// With the last entry that each member has acknowledged.
    Leader(BTreeMap<u64, usize>),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) role: Role,
    pub(crate) disk: Disk,
    /// The files that etcd has left before the import.
    pub(crate) etcd_disk: Option<Disk>,
    pub(crate) record: WaitRecord,
    /// The last answers of the others, which can be outdated.
    pub(crate) peers: Peers,
    pub(crate) is_down: bool,
    /// The side of the partition.
    pub(crate) side: bool,
}

impl Node {
    pub(crate) fn last(&self) -> Entry {
        self.disk.log[self.disk.log.len() - 1]
    }

    pub(crate) fn applied(&self) -> Entry {
        self.disk.log[self.disk.applied]
    }

    pub(crate) fn committed(&self) -> Entry {
        self.disk.log[self.disk.committed]
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the voters of raft: etcd changes them when it applies an entry, and openraft when it appends one.
    pub(crate) fn voters(&self) -> Ids {
        match self.kind {
            Kind::Etcd => self.applied().voters,
            _ => self.last().raft_voters.unwrap_or(self.disk.imported.voters),
        }
    }

    pub(crate) fn can_campaign(&self, id: u64) -> bool {
        match self.kind {
            // etcd: hasUnappliedConfChanges of raft.go.
            Kind::Etcd => {
                self.voters().contains(id) && self.applied().changes == self.committed().changes
            }
            Kind::Waiting => false,
            // A member whose removal is not committed may be the only one that can lead.
            Kind::Started => {
                let committed = self.committed().raft_voters.unwrap_or_default();
                self.voters().contains(id) || committed.contains(id)
            }
        }
    }

    pub(crate) fn observe_term(&mut self, term: u64) {
        if term > self.disk.term {
            (self.disk.term, self.disk.vote, self.role) = (term, None, Role::Follower);
        }
    }

    /// Stops etcd and imports its data, unless the import rejects it. The database lacks the last `lag` applied entries.
    pub(crate) fn import(&mut self, id: u64, lag: usize) {
        let applied = self.disk.applied.saturating_sub(lag);
        let imported = self.disk.log[applied];
        if self.kind != Kind::Etcd || self.last().changes > imported.changes + 1 {
            return;
        }
        self.etcd_disk = Some(self.disk.clone());
        (self.disk.applied, self.disk.purged, self.disk.imported) = (applied, applied, imported);
        self.record = WaitRecord {
            member_id: id,
            applied_index: applied as u64,
            voters: imported.voters.list().into_iter().collect(),
            has_pending_change: self.last().changes > imported.changes,
            members: members(imported),
            ..WaitRecord::default()
        };
        (self.kind, self.role, self.peers) = (Kind::Waiting, Role::Follower, Peers::new());
    }

    /// Returns what the peer port answers.
    pub(crate) fn answer(&self) -> Peer {
        let members = members(self.applied());
        match self.kind {
            Kind::Etcd => Peer::Etcd { members },
            Kind::Waiting => Peer::Waiting(self.record.clone()),
            Kind::Started => Peer::Started {
                members,
                switched: Vec::new(),
            },
        }
    }
}

fn members(entry: Entry) -> Vec<Member> {
    let member = |id| Member {
        id,
        is_learner: !entry.voters.contains(id),
        ..Member::default()
    };
    entry.members.list().into_iter().map(member).collect()
}
