//! Judges what members do, from the events of a sequence alone: it has no clock and does no I/O.
//!
//! It follows each data directory ([`Disk`]) through copies and rollbacks, and knows the acknowledged writes of each
//! cluster ([`Lineage`]). A mistake alone excuses nothing. A write gets an excuse only at a moment at which the running
//! members could not know of it.

mod availability;
mod disks;
mod excuses;
mod processes;
mod responses;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use disks::Damaged;
pub(super) use processes::has_reason;

use super::plan::Setup;
use super::step::{Binary, Node};
use super::verdict::Excuse;
use super::writes::{WriteId, Writes};

pub(super) struct Checker {
    setup: Setup,
    disks: Vec<Disk>,
    running: BTreeMap<Node, Run>,
    lineages: Vec<Lineage>,
    acknowledged: BTreeMap<WriteId, Acknowledged>,
    /// Whether etcd or the previous release has handled a mistake, after which any data can be wrong.
    is_tainted: bool,
    has_mistakes: bool,
    has_replaced_founder: bool,
}

struct Acknowledged {
    revision: i64,
    is_from_etcd: bool,
    /// The write before it, once a read has shown that.
    predecessor: Option<Option<WriteId>>,
}

/// A process.
struct Run {
    binary: Binary,
    is_listening: bool,
    /// The writes of which its directory had a copy at the start, and that it has not served since.
    entrusted: Writes,
    /// Whether it would found a cluster alone, although its backups have writes.
    is_beside_backups: bool,
}

/// A cluster since its bootstrap, restore or `--force-new-cluster`.
#[derive(Default)]
struct Lineage {
    birth: Birth,
    voters: usize,
    /// What each read must contain, unless it has an excuse.
    writes: Writes,
    excuses: BTreeMap<WriteId, Excuse>,
    /// Whether intact members can have a reason to refuse each other.
    may_be_split: bool,
    /// New writes must have higher revisions.
    used_revision: i64,
}

#[derive(Default, PartialEq)]
enum Birth {
    #[default]
    Bootstrap,
    Restore(Writes),
    Forced {
        parent: usize,
    },
    /// The founder has started with an empty directory.
    Refounded {
        parent: usize,
    },
}

/// What is known about the content of a data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    lineage: usize,
    /// The node whose identity it has.
    owner: Option<Node>,
    /// The writes that it certainly has.
    writes: Writes,
    /// Those in etcd's files, if it has such files.
    writes_of_etcd: Option<Writes>,
    fence: Fence,
    marks: BTreeSet<Mark>,
    /// Whether a member may refuse it. This outlasts the marks.
    is_suspect: bool,
    /// Whether it was restored, and its member has not served since. This outlasts emptying it.
    is_unused: bool,
    /// Whether the previous release has run on it since the tested binary last served from it.
    is_from_previous: bool,
    /// Whether an etcd that knew nothing of the data has run on it. No repair moves its files, which may have writes.
    has_files_of_stranger: bool,
}

/// Whether etcd refuses the directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Fence {
    #[default]
    Forbidden,
    Allowed,
    Required,
}

/// A mistake from which a directory has not recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Emptied,
    RolledBack,
    /// Only `member/` was rolled back, which must not let etcd start.
    RolledBackBehindFence,
    /// A restore or `import revert` has taken it back.
    Reset,
    /// It has run on another node, where it is an outdated twin of its owner.
    Foreign,
    ZeroedEnd,
    Damaged,
    /// Its state and its log are from different times.
    Mixed,
    /// A founder has exited because its former cluster has reached it.
    Contacted,
}

impl Lineage {
    fn quorum(&self) -> usize {
        self.voters / 2 + 1
    }
}

impl Disk {
    pub(crate) fn is_damaged(&self) -> bool {
        self.has(Mark::Damaged)
    }

    fn has(&self, mark: Mark) -> bool {
        self.marks.contains(&mark)
    }

    fn holds(&self, write: WriteId) -> bool {
        self.writes.contains(&write) && !self.has(Mark::ZeroedEnd)
    }
}

impl Checker {
    pub(super) fn new(setup: Setup) -> Self {
        let writes_of_etcd = (setup.first_binary == Binary::Etcd).then(Writes::new);
        Self {
            setup,
            disks: vec![
                Disk {
                    writes_of_etcd,
                    ..Disk::default()
                };
                setup.size
            ],
            running: BTreeMap::new(),
            lineages: vec![Lineage {
                voters: setup.size,
                ..Lineage::default()
            }],
            acknowledged: BTreeMap::new(),
            is_tainted: false,
            has_mistakes: false,
            has_replaced_founder: false,
        }
    }

    pub(super) fn binary(&self, node: Node) -> Option<Binary> {
        self.running.get(&node).map(|run| run.binary)
    }

    pub(super) fn running_nodes(&self) -> Vec<Node> {
        self.running.keys().copied().collect()
    }

    /// Returns the writes that a directory certainly has.
    pub(super) fn held_by(&self, node: Node) -> Writes {
        let disk = &self.disks[node];
        disk.writes
            .iter()
            .copied()
            .filter(|write| disk.holds(*write))
            .collect()
    }

    /// Says how strictly the sequence was judged in the end.
    pub(super) fn summary(&self) -> &'static str {
        if self.is_tainted {
            "an older binary has handled a mistake"
        } else if self.has_mistakes {
            "with mistakes"
        } else {
            "harmless"
        }
    }

    /// Returns a number that is equal for the members of one cluster.
    pub(super) fn cluster_of(&self, node: Node) -> usize {
        self.disks[node].lineage
    }

    /// Returns the number of voters in the cluster of a member.
    pub(super) fn voters(&self, node: Node) -> usize {
        self.lineage(node).voters
    }

    fn lineage(&self, node: Node) -> &Lineage {
        &self.lineages[self.disks[node].lineage]
    }

    fn add_lineage(&mut self, birth: Birth, voters: usize, writes: Writes) -> usize {
        self.lineages.push(Lineage {
            birth,
            voters,
            writes,
            ..Lineage::default()
        });
        self.lineages.len() - 1
    }

    fn mark(&mut self, node: Node, mark: Mark) {
        self.disks[node].marks.insert(mark);
        self.disks[node].is_suspect = true;
        self.has_mistakes = true;
    }

    fn runs_etcd(&self, node: Node) -> bool {
        self.binary(node) == Some(Binary::Etcd)
    }

    /// Returns whether etcd runs on a directory that was never its own, and so knows nothing of the data.
    fn is_stranger(&self, node: Node) -> bool {
        self.runs_etcd(node) && self.disks[node].writes_of_etcd.is_none()
    }

    /// Returns whether the responses of this member are those of such an etcd.
    fn answers_as_stranger(&self, node: Node) -> bool {
        let mut others = self.running.keys().filter(|other| **other != node);
        self.is_stranger(node)
            || self.is_forwarding(node) && others.all(|other| self.is_stranger(*other))
    }

    /// Returns whether the responses of this member are those of the two others, which run etcd.
    pub(super) fn is_forwarding(&self, node: Node) -> bool {
        let etcds = self.running.keys().filter(|other| self.runs_etcd(**other));
        !self.runs_etcd(node) && self.lineage(node).voters > 1 && etcds.count() == 2
    }

    /// Returns the running members of a cluster. An emptied member can become part of any that has other members.
    fn participants(&self, lineage: usize) -> Vec<Node> {
        let mut nodes = self.running_nodes();
        nodes.retain(|node| {
            let disk = &self.disks[*node];
            let can_join = disk.has(Mark::Emptied) && self.lineages[lineage].voters > 1;
            (disk.lineage == lineage || can_join) && !self.is_stranger(*node)
        });
        nodes
    }
}
