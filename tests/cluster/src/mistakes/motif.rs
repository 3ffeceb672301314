//! Random steps, and short series of steps for the situations that single random steps rarely reach.

mod commands;
mod machines;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

pub use commands::CommandMotif;
pub use machines::MachineMotif;

use super::plan::{Scope, Setup};
use super::step::Binary::{self, Etcd, Previous, Tested};
use super::step::Step::{self, *};
use super::step::{self, Changes, Fault, Files, Node};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Motif {
    RandomSteps,
    Restarts,
    Replacement,
    LossBesideQuorum,
    LossBesideLaggingMember,
    EmptiedFounder,
    DamagedFile,
    DeletedDirectory,
    Backup,
    BadArchive,
    OtherHistory,
    ForcedCluster,
    SwitchAndRevert,
    WayBack,
    EtcdAfterSwitch,
    SwitchWithoutData,
    QuorumLostInSwitch,
    Machines(MachineMotif),
    Commands(CommandMotif),
}

/// The random choices for one cluster.
pub(super) struct Dice {
    pub(super) random: StdRng,
    pub(super) setup: Setup,
}

impl Dice {
    pub(super) fn motif(&mut self, runs_etcd: bool, is_harmless: bool) -> Motif {
        use Motif::*;
        let has_peers = self.setup.size > 1;
        // Each has its weight, whether it follows the manual, and whether the cluster allows it.
        let table: &[(Motif, usize, bool, bool)] = if self.setup.scope == Scope::Machines {
            &self.machine_motifs()
        } else if self.setup.scope == Scope::Commands {
            &self.command_motifs(runs_etcd)
        } else if runs_etcd {
            &[
                (RandomSteps, 1, false, true),
                (SwitchAndRevert, 2, true, true),
                (WayBack, 1, true, has_peers),
                (EtcdAfterSwitch, 3, false, true),
                (SwitchWithoutData, 2, false, has_peers),
                (QuorumLostInSwitch, 1, false, has_peers),
            ]
        } else {
            &[
                (RandomSteps, 5, false, true),
                (Restarts, 2, true, true),
                (Replacement, 1, true, has_peers),
                (LossBesideQuorum, 2, false, has_peers),
                (LossBesideLaggingMember, 6, false, has_peers),
                (EmptiedFounder, 4, false, self.setup.has_founder),
                (DamagedFile, if has_peers { 2 } else { 8 }, false, true),
                (DeletedDirectory, 1, false, true),
                (Backup, 1, true, true),
                (BadArchive, 2, false, true),
                (OtherHistory, 1, false, true),
                (ForcedCluster, 2, true, has_peers),
            ]
        };
        let mut motifs = Vec::new();
        for &(motif, weight, follows_manual, is_possible) in table {
            if is_possible && (follows_manual || !is_harmless) {
                motifs.extend(vec![motif; weight]);
            }
        }
        self.pick(&motifs)
    }

    #[rustfmt::skip]
    pub(super) fn steps_of(&mut self, motif: Motif) -> Vec<Step> {
        let [a, b, c] = self.roles();
        let size = self.setup.size;
        let all = || (0..size).collect::<Vec<_>>();
        let start = |node| Start(vec![node], Tested);
        let etcd = |node| Start(vec![node], Etcd);
        match motif {
            Motif::RandomSteps => (0..3).flat_map(|_| {
                [self.step(), self.step(), Start(self.nodes(), self.release()), Write(self.node())]
            }).collect(),
            Motif::Restarts => (0..3).flat_map(|_| {
                let nodes = self.nodes();
                [self.end(nodes.clone()), self.load(), Start(nodes, self.release()), Write(self.node())]
            }).collect(),
            Motif::Replacement => vec![self.load(), Replace(a), Write(a), self.end(vec![b]), Write(c)],
            Motif::LossBesideQuorum => vec![KeepCopy(a), self.load(), self.loss(a, b), start(a), Write(a), start(b), Write(b)],
            Motif::LossBesideLaggingMember => vec![
                self.end(vec![c]), KeepCopy(a), self.load(), Write(a), self.end(vec![a, b]), self.loss(a, c),
                start(a), Start(vec![c], self.release()), Write(c), Write(a), start(b), Write(b),
            ],
            Motif::EmptiedFounder => vec![
                self.pick(&[Kill(all()), Kill(vec![0])]), Empty(0), start(0), self.pick(&[Write(0), Save(0)]),
                Start(all(), Tested), Write(1),
            ],
            Motif::DamagedFile => vec![
                self.pick(&[FillLog, FillLog, Write(a)]), Stop(vec![a]), start(a), Write(a),
                self.pick(&[Stop(vec![a]), Kill(vec![a]), Kill(vec![b])]), self.damage(a),
                self.pick(&[Write(a), SaveOffline(a)]), start(a), Write(a),
            ],
            Motif::DeletedDirectory => vec![EmptyWhileRunning(a), self.pick(&[Restore(all(), Changes::None), Replace(a), start(a)])],
            Motif::Backup => vec![
                self.pick(&[Save(a), SaveOffline(a)]), start(a), Write(b), Archive,
                Restore(all(), self.pick(&[Changes::None, Changes::All])), Start(all(), self.release()), Write(c),
            ],
            Motif::BadArchive => vec![
                Save(a), Archive, Write(b), Archive, Restore(all(), self.bad_changes()), Start(all(), Tested), Write(c),
            ],
            Motif::OtherHistory => vec![
                Save(a), Write(a), Write(b), Archive, Restore(all(), Changes::None), Start(all(), Tested), Write(c),
                Save(c), Restore(all(), Changes::All),
            ],
            Motif::ForcedCluster => vec![
                self.end(vec![c]), Write(a), self.pick(&[Force(c), Force(c), RecoverQuorum]), Write(c),
                Start(vec![c], self.release()), Write(c),
            ],
            Motif::SwitchAndRevert => vec![
                Start(self.nodes(), self.release()), Write(a), Start(all(), Tested), Write(b), Revert(all()),
                Start(all(), Etcd), Write(c),
            ],
            Motif::WayBack => vec![start(a), Write(a), etcd(a), Write(a), Stop(vec![a]), SaveOffline(a)],
            Motif::EtcdAfterSwitch => vec![
                KeepCopy(b), self.pick(&[Stop(all()), Write(a)]), start(a), start(b), Write(b),
                self.pick(&[RollBackMember(b), Stop(vec![b])]), etcd(b), etcd(c), Write(b),
            ],
            Motif::SwitchWithoutData => vec![Empty(a), start(a), Empty(b), start(b), Write(a), start(c), Write(c)],
            Motif::QuorumLostInSwitch => vec![start(a), Write(a), Empty(b), RecoverQuorum, Write(a)],
            Motif::Machines(motif) => self.steps_on_machines(motif),
            Motif::Commands(motif) => self.steps_with_commands(motif),
        }
    }

    pub(super) fn step(&mut self) -> Step {
        match self.setup.scope {
            Scope::Machines => return self.step_on_machines(),
            Scope::Commands => return self.step_with_commands(),
            Scope::Directories | Scope::Automation => {}
        }

        let [a, b, _] = self.roles();
        let nodes = self.nodes();
        match self.random.random_range(0..28) {
            0 => self.load(),
            1 | 2 => self.end(nodes),
            3 | 4 => Start(nodes, self.release()),
            5 => Start(nodes, Etcd),
            6 => StartAsExisting(a),
            7 | 8 => Empty(a),
            9 => EmptyWhileRunning(a),
            10 => KeepCopy(a),
            11 => RollBack(a),
            12 => RollBackMember(a),
            13 => CopyDirectory { from: a, to: b },
            14 => Swap(a, b),
            15 => Replace(a),
            16 => Save(a),
            17 => SaveOffline(a),
            18 => Archive,
            19 | 20 => Restore(nodes, self.pick(&[Changes::None, Changes::All])),
            21 => Force(a),
            22 => RecoverQuorum,
            23 => Revert(nodes),
            24 => Finish(a),
            _ => self.damage(a),
        }
    }

    pub(super) fn node(&mut self) -> Node {
        self.random.random_range(0..self.setup.size)
    }

    /// Returns the nodes in a random order; the only one three times.
    fn shuffled_nodes(&mut self) -> Vec<Node> {
        let size = self.setup.size;
        let mut nodes: Vec<_> = (0..size.max(3)).map(|node| node % size).collect();
        nodes.shuffle(&mut self.random);
        nodes
    }

    fn roles(&mut self) -> [Node; 3] {
        let nodes = self.shuffled_nodes();
        [nodes[0], nodes[1], nodes[2]]
    }

    fn nodes(&mut self) -> Vec<Node> {
        self.shuffled_nodes()[..=self.node()].to_vec()
    }

    fn release(&mut self) -> Binary {
        if self.setup.uses_previous_release {
            self.pick(&[Tested, Previous])
        } else {
            Tested
        }
    }

    fn end(&mut self, nodes: Vec<Node>) -> Step {
        self.pick(&[Stop(nodes.clone()), Kill(nodes)])
    }

    fn load(&mut self) -> Step {
        let node = self.node();
        self.pick(&[FillLog, Write(node), Write(node)])
    }

    fn loss(&mut self, node: Node, other: Node) -> Step {
        match self.random.random_range(0..11) {
            0..3 => Empty(node),
            3..6 => RollBack(node),
            6 => CopyDirectory {
                from: other,
                to: node,
            },
            7 => Swap(node, other),
            8 => Restore(vec![node], Changes::None),
            _ => self.damage(node),
        }
    }

    fn damage(&mut self, node: Node) -> Step {
        Damage(node, self.draw_damage())
    }

    fn draw_damage(&mut self) -> step::Damage {
        use Fault::*;
        let files = self.pick(&[
            Files::Any,
            Files::Any,
            Files::NewestSegment,
            Files::Tables,
            Files::Current,
        ]);
        let fault = self.pick(match files {
            Files::Any => &[
                FlipBit, FlipBit, ZeroSector, ZeroEnd, ZeroAll, Truncate, Delete,
            ],
            Files::NewestSegment => &[
                FlipBit, ZeroSector, ZeroEnd, ZeroAll, ZeroAll, Truncate, Delete,
            ],
            Files::Tables => &[FlipBit, ZeroSector],
            Files::Current => &[FlipBit, Delete],
        });
        let [choice, position] = [(); 2].map(|()| self.random.random_range(0..1000));
        step::Damage {
            files,
            choice,
            fault,
            position,
        }
    }

    fn bad_changes(&mut self) -> Changes {
        let position = self.random.random_range(0..1000);
        self.pick(&[Changes::Damaged(position), Changes::UntilGap])
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())].clone()
    }
}
