//! Derives a cluster and a sequence of steps from a seed.

use metastore_harness::Engine;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::motif::{Dice, Motif};
use super::step::{Binary, Node, Step};

/// What the mistakes of a sequence concern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Data directories, binaries and commands.
    Directories,
    /// The same steps, on members that repair themselves and keep backups.
    Automation,
    /// Whole machines, with their addresses, clocks, disks and backups. Some sequences need root.
    Machines,
    /// The commands that show a cluster and its past, back it up, and undo a deletion.
    Commands,
}

/// How the cluster begins.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Setup {
    pub(super) scope: Scope,
    pub(super) size: usize,
    pub(super) engine: Engine,
    pub(super) first_binary: Binary,
    /// Whether the first member founds the cluster alone and the others join, as with kubeadm.
    pub(super) has_founder: bool,
    /// Whether three members found the cluster, and two more join.
    pub(super) has_grown: bool,
    /// Whether the keys are those of a kube-apiserver.
    pub(super) is_kubernetes: bool,
    pub(super) uses_previous_release: bool,
    pub(super) has_separate_log: bool,
    pub(super) has_auto_repair: bool,
}

impl Setup {
    /// Returns how many of the first nodes found the cluster.
    pub(super) fn founders(&self) -> usize {
        if self.has_founder {
            1
        } else if self.has_grown {
            3
        } else {
            self.size
        }
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) setup: Setup,
    pub(super) motifs: Vec<Motif>,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    pub(super) fn generate(seed: u64, scope: Scope) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let setup = match scope {
            Scope::Directories | Scope::Automation => draw_setup(&mut random, scope),
            Scope::Machines => draw_machines(&mut random),
            Scope::Commands => draw_commands(&mut random),
        };
        let is_harmless = random.random_bool(0.15);
        // The motifs of machines wait for seconds, so half of their sequences have only one.
        let is_short = scope == Scope::Machines && random.random_bool(0.5);
        let rounds = if is_short { 1 } else { 2 };

        let mut dice = Dice { random, setup };
        let everyone = || Step::Start((0..setup.size).collect(), Binary::Tested);
        let (mut motifs, mut steps) = (Vec::new(), Vec::new());
        if scope == Scope::Commands {
            steps.extend([Step::StartBackup, Step::FillPrefix]);
        }
        for round in 0..rounds {
            let runs_etcd = round == 0 && setup.first_binary == Binary::Etcd;
            let motif = dice.motif(runs_etcd, is_harmless);
            motifs.push(motif);
            if !runs_etcd && dice.random.random_bool(0.8) {
                steps.push(everyone());
            }
            steps.extend(dice.steps_of(motif));
        }
        if !is_harmless {
            mutate(&mut steps, &mut dice);
        }
        steps.extend([everyone(), Step::Write(dice.node())]);
        add_preparations(&mut steps, setup.size);
        Self {
            seed,
            setup,
            motifs,
            steps,
        }
    }
}

fn draw_setup(random: &mut StdRng, scope: Scope) -> Setup {
    let size = if random.random_bool(0.3) { 1 } else { 3 };
    let uses_previous_release = random.random_bool(0.25);
    Setup {
        scope,
        size,
        engine: draw_engine(random),
        first_binary: match random.random_range(0..4) {
            0 => Binary::Etcd,
            1 if uses_previous_release => Binary::Previous,
            _ => Binary::Tested,
        },
        has_founder: size > 1 && random.random_bool(0.4),
        has_grown: false,
        is_kubernetes: random.random_bool(0.6),
        uses_previous_release,
        has_separate_log: false,
        has_auto_repair: scope == Scope::Automation,
    }
}

fn draw_machines(random: &mut StdRng) -> Setup {
    let size = match random.random_range(0..20) {
        0..6 => 1,
        6..17 => 3,
        _ => 5,
    };
    let has_grown = size == 5 && random.random_bool(0.5);
    Setup {
        scope: Scope::Machines,
        size,
        engine: draw_engine(random),
        first_binary: Binary::Tested,
        has_founder: size > 1 && !has_grown && random.random_bool(0.4),
        has_grown,
        is_kubernetes: random.random_bool(0.6),
        uses_previous_release: false,
        has_separate_log: random.random_bool(0.4),
        has_auto_repair: random.random_bool(0.7),
    }
}

fn draw_commands(random: &mut StdRng) -> Setup {
    let runs_etcd = random.random_bool(0.25);
    Setup {
        first_binary: if runs_etcd {
            Binary::Etcd
        } else {
            Binary::Tested
        },
        // `undelete` refuses these.
        is_kubernetes: random.random_bool(0.15),
        uses_previous_release: false,
        ..draw_setup(random, Scope::Commands)
    }
}

fn draw_engine(random: &mut StdRng) -> Engine {
    if random.random_bool(0.6) {
        Engine::RocksDb
    } else {
        Engine::Memory
    }
}

/// Removes, moves and inserts a few steps.
fn mutate(steps: &mut Vec<Step>, dice: &mut Dice) {
    for _ in 0..dice.random.random_range(0..4) {
        let [first, second] = [(); 2].map(|()| dice.random.random_range(0..steps.len()));
        match dice.random.random_range(0..4) {
            0 => drop(steps.remove(first)),
            1 => steps.swap(first, second),
            _ => steps.insert(first, dice.step()),
        }
    }
}

/// Begins with the copies and the snapshot that later steps would lack.
fn add_preparations(steps: &mut Vec<Step>, size: Node) {
    for node in 0..size {
        let related = [
            Step::KeepCopy(node),
            Step::RollBack(node),
            Step::RollBackMember(node),
            Step::RollBackMachine(node),
            Step::RollBackLog(node),
            Step::SaveCopy(node),
        ];
        let first = steps.iter().find(|step| related.contains(step));
        if first.is_some_and(|step| *step != Step::KeepCopy(node)) {
            steps.insert(0, Step::KeepCopy(node));
        }
    }
    let mut unsaved = steps
        .iter()
        .take_while(|step| !matches!(step, Step::Save(_) | Step::SaveFromBackups(..)));
    if unsaved.any(|step| {
        matches!(
            step,
            Step::Restore(..)
                | Step::RestoreWithBump(_)
                | Step::RestoreAsSoleMembers
                | Step::Archive
        )
    }) {
        steps.insert(0, Step::Save(0));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_seed_decides_the_plan() {
        for scope in [Scope::Directories, Scope::Machines, Scope::Commands] {
            assert_eq!(Plan::generate(7, scope), Plan::generate(7, scope));
            assert_ne!(
                Plan::generate(7, scope).steps,
                Plan::generate(8, scope).steps
            );
        }
    }

    /// Asserts that the seeds have this many kinds of steps, and each pair of them in both orders.
    fn assert_all_pairs(scope: Scope, seeds: u64, expected_kinds: usize) {
        let mut kinds = BTreeSet::new();
        let mut pairs = BTreeSet::new();
        for seed in 0..seeds {
            let mut earlier = BTreeSet::new();
            for name in Plan::generate(seed, scope).steps.iter().map(Step::name) {
                pairs.extend(earlier.iter().cloned().map(|first| (first, name.clone())));
                earlier.insert(name);
            }
            kinds.extend(earlier);
        }

        assert_eq!(kinds.len(), expected_kinds);
        assert_eq!(pairs.len(), expected_kinds * expected_kinds);
    }

    #[test]
    fn each_kind_of_step_follows_each_other() {
        assert_all_pairs(Scope::Directories, 1000, 23);
        assert_all_pairs(Scope::Machines, 8000, 33);
        assert_all_pairs(Scope::Commands, 4000, 27);
    }
}
