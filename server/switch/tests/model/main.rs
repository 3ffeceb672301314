//! Runs the rule of the switch in a model of a raft group (`docs/decisions/0069-members-switch-one-at-a-time.md`).
//!
//! Members crash, are partitioned, change and return to etcd while they are switched. `MODEL_SEEDS` sets the number of runs.

mod node;
mod raft;

use std::collections::{BTreeMap, BTreeSet};

use metastore_switch::decision::{Outcome, decide, updated_record};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use node::{Disk, Entry, Ids, Kind, Node, Role};
use raft::Group;

const SEEDS: u64 = 300;
const STEPS_WITH_FAULTS: usize = 400;
/// In a round without faults, each member takes one step.
const MAX_ROUNDS: usize = 40;

/// A deliberate error in the design, which the model must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    NoFence,
    WaitingMembersVote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    LostWrite,
    TwoLeadersInTerm,
    MajorityWaits,
    NoCommitAfterSwitch,
    MemberCannotSwitch,
    RemovedMemberExited,
    PendingChangeRefused,
    WaitingMemberReturned,
    FenceRefusedEtcd,
    StartedWithoutMajority,
    VotersChangedDuringWait,
    ElectedWithOutdatedVoters,
    ImportedTailReplaced,
    SnapshotSent,
}

const VIOLATIONS: [Event; 5] = [
    Event::LostWrite,
    Event::TwoLeadersInTerm,
    Event::MajorityWaits,
    Event::NoCommitAfterSwitch,
    Event::MemberCannotSwitch,
];

impl Group {
    fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let size = if seed.is_multiple_of(2) { 3 } else { 5 };
        let voters = (1..=size).fold(Ids::default(), Ids::toggled);
        let first = Entry {
            members: voters,
            voters,
            ..Entry::default()
        };
        let disk = Disk {
            log: vec![first],
            ..Disk::default()
        };
        let node = Node {
            disk,
            ..Node::default()
        };
        Self {
            nodes: (1..=size).map(|id| (id, node.clone())).collect(),
            rng: StdRng::seed_from_u64(seed),
            flaw,
            loss: 0.2,
            committed: vec![first],
            leaders: BTreeMap::new(),
            last_serial: 0,
            last_id: size,
            events: BTreeSet::new(),
        }
    }

    fn shuffled_ids(&mut self) -> Vec<u64> {
        let mut ids: Vec<u64> = self.nodes.keys().copied().collect();
        ids.shuffle(&mut self.rng);
        ids
    }

    fn last_committed(&self) -> Entry {
        self.committed[self.committed.len() - 1]
    }

    fn has_switched_majority(&self) -> bool {
        let voters = self.last_committed().voters;
        voters.is_majority(|id| self.nodes[&id].kind != Kind::Etcd)
    }

    /// Lets a member do its regular work once.
    fn tick(&mut self, id: u64) {
        let is_applying = !self.is_lost();
        // Polls are rarer than the messages of raft.
        let is_polling = self.rng.random_bool(1.0 - 3.0 * self.loss);
        let node = self.node(id);
        if node.is_down {
            return;
        }
        if node.kind == Kind::Waiting {
            if is_polling {
                self.poll(id);
            }
            return;
        }
        if is_applying {
            node.disk.applied = node.disk.committed;
        }
        let leads = |(other, node): (&u64, &Node)| node.is_leader() && self.can_send(id, *other);
        let has_leader = self.nodes.iter().any(leads);
        if self.nodes[&id].is_leader() {
            self.lead(id);
        } else if matches!(self.nodes[&id].role, Role::Candidate(_)) && self.is_lost() {
            self.request_votes(id);
        } else if !has_leader {
            self.campaign(id);
        }
    }

    /// Lets a waiting member ask the others and decide. An earlier answer stands for one that was delayed.
    fn poll(&mut self, id: u64) {
        let members = self.nodes[&id].record.members.iter();
        let others: Vec<u64> = members
            .map(|member| member.id)
            .filter(|other| *other != id)
            .collect();
        let mut earlier = std::mem::take(&mut self.node(id).peers);
        for other in others {
            let answer = if self.is_lost() {
                earlier.remove(&other)
            } else {
                self.is_connected(id, other)
                    .then(|| self.nodes[&other].answer())
            };
            self.node(id)
                .peers
                .extend(answer.map(|answer| (other, answer)));
        }
        let node = self.node(id);
        node.record = updated_record(&node.record, &node.peers);
        match decide(&node.record, &node.peers) {
            Some(Outcome::Start) => {
                node.kind = Kind::Started;
                self.note(Event::StartedWithoutMajority, !self.has_switched_majority());
            }
            // A new member also exits if no etcd has applied its addition yet. Its supervisor starts it again.
            Some(Outcome::Removed) => {
                let is_removed = !self.last_committed().members.contains(id);
                self.node(id).is_down = is_removed;
                self.note(Event::RemovedMemberExited, is_removed);
            }
            Some(Outcome::PendingChange) => {
                self.note(Event::PendingChangeRefused, true);
                self.return_to_etcd(id);
            }
            Some(Outcome::Returned(_)) => unreachable!("no node reports switched members"),
            Some(Outcome::OtherEngine(_)) => unreachable!("all nodes have one engine"),
            None => {}
        }
    }

    /// Starts etcd on the files that it has left, unless the fence prevents it.
    fn return_to_etcd(&mut self, id: u64) {
        let has_fence = self.flaw != Some(Flaw::NoFence);
        let node = self.node(id);
        if has_fence && node.kind == Kind::Started {
            return self.note(Event::FenceRefusedEtcd, true);
        }
        if let Some(disk) = node.etcd_disk.take() {
            let was_waiting = node.kind == Kind::Waiting;
            (node.kind, node.role, node.disk) = (Kind::Etcd, Role::Follower, disk);
            self.note(Event::WaitingMemberReturned, was_waiting);
        }
    }

    /// Takes one random step. `pace` is the weight of imports, so that some runs wait long and others do not.
    fn step_with_faults(&mut self, pace: u32) {
        let ids = self.shuffled_ids();
        let leader = ids.iter().copied().find(|id| self.nodes[id].is_leader());
        let (id, lag, coin) = (
            ids[0],
            self.rng.random_range(0..3),
            self.rng.random_bool(0.3),
        );
        match (self.rng.random_range(0..100), leader) {
            (0..8, Some(leader)) => self.propose(leader, |_| {}),
            (8..12, Some(leader)) => self.change_members(leader, id),
            (12..30, Some(leader)) => self.tick(leader),
            (30, _) => (self.node(id).is_down, self.node(id).role) = (true, Role::Follower),
            (31..37, _) => self.node(id).is_down = false,
            (37..41, _) => self.node(id).side = coin,
            (41, _) => ids.iter().for_each(|id| self.node(*id).side = false),
            (42, _) if !self.nodes[&id].is_down => self.campaign(id),
            (43..46, _) => self.return_to_etcd(id),
            (choice, _) if choice >= 100 - pace => self.node(id).import(id, lag),
            _ => self.tick(id),
        }
    }

    /// Runs rounds until `is_done` returns true; returns false if it never does.
    fn settle(&mut self, is_done: impl Fn(&Self) -> bool) -> bool {
        (0..MAX_ROUNDS).any(|_| {
            self.shuffled_ids().into_iter().for_each(|id| self.tick(id));
            is_done(self)
        })
    }

    /// Ends the faults, stops the removed members that MetaStore does not need, and switches the others in turn.
    fn finish_switch(&mut self) {
        self.loss = 0.0;
        let members = self.last_committed().members;
        for (id, node) in &mut self.nodes {
            node.is_down = !members.contains(*id) && node.kind != Kind::Started;
            (node.side, node.role) = (false, Role::Follower);
        }
        let runs_etcd = |node: &Node| !node.is_down && node.kind == Kind::Etcd;
        for _ in 0..MAX_ROUNDS {
            let ids = self.shuffled_ids();
            let Some(id) = ids.into_iter().find(|id| runs_etcd(&self.nodes[id])) else {
                break;
            };
            let node = self.node(id);
            node.disk.applied = node.disk.committed;
            node.import(id, 0);
            let has_started = self.settle(|group| !group.is_majority_waiting());
            self.note(Event::MajorityWaits, !has_started);
        }
        let before = self.committed.len();
        self.nodes
            .values_mut()
            .for_each(|node| node.role = Role::Follower);
        let has_committed = self.settle(|group| group.committed.len() > before);
        // The decision does not cover a member that has missed the replacement of all others.
        let is_alone =
            |node: &Node| !node.is_down && node.kind == Kind::Waiting && node.peers.is_empty();
        let is_covered = !self.nodes.values().any(is_alone);
        self.note(Event::NoCommitAfterSwitch, is_covered && !has_committed);
        self.note(
            Event::MemberCannotSwitch,
            self.nodes.values().any(runs_etcd),
        );
    }

    /// Returns whether a voter waits although a majority runs MetaStore. The decision does not cover one that knows no such
    /// voter with the current members.
    fn is_majority_waiting(&self) -> bool {
        let last = self.last_committed();
        let is_informed = |id: u64| {
            let node = &self.nodes[&id];
            last.voters.contains(id)
                && node.kind != Kind::Etcd
                && node.applied().changes == last.changes
        };
        let waits = |id: u64| {
            let node = &self.nodes[&id];
            let known = node.disk.imported.members.list();
            node.kind == Kind::Waiting && known.into_iter().any(is_informed)
        };
        self.has_switched_majority() && last.voters.list().into_iter().any(waits)
    }
}

/// Returns what has happened in one run.
fn run(seed: u64, flaw: Option<Flaw>) -> BTreeSet<Event> {
    let mut group = Group::new(seed, flaw);
    let pace = group.rng.random_range(2..10);
    for _ in 0..STEPS_WITH_FAULTS {
        group.step_with_faults(pace);
        if group.events.contains(&Event::LostWrite) {
            return group.events;
        }
    }
    if flaw.is_none() {
        group.finish_switch();
    }
    group.events
}

#[test]
fn no_write_is_lost_and_the_switch_ends() {
    let seeds = std::env::var("MODEL_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    let mut reached = BTreeSet::new();
    for seed in 0..seeds {
        let events = run(seed, None);
        let violation = VIOLATIONS.iter().find(|event| events.contains(event));
        assert_eq!(violation, None, "seed {seed}");
        reached.extend(events);
    }
    for situation in [
        Event::RemovedMemberExited,
        Event::PendingChangeRefused,
        Event::WaitingMemberReturned,
        Event::FenceRefusedEtcd,
        Event::StartedWithoutMajority,
        Event::VotersChangedDuringWait,
        Event::ElectedWithOutdatedVoters,
        Event::ImportedTailReplaced,
        Event::SnapshotSent,
    ] {
        assert!(reached.contains(&situation), "no run has {situation:?}");
    }
}

/// Ends at the first run that loses a write. The limit is generous, because each change of the rule changes all runs.
fn loses_writes(flaw: Flaw) -> bool {
    (0..10 * SEEDS).any(|seed| run(seed, Some(flaw)).contains(&Event::LostWrite))
}

#[test]
fn writes_are_lost_without_the_fence() {
    assert!(loses_writes(Flaw::NoFence));
}

#[test]
fn writes_are_lost_if_waiting_members_vote() {
    assert!(loses_writes(Flaw::WaitingMembersVote));
}
