//! Derives a cluster and a sequence of steps from a seed.

use metastore_harness::Engine;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::motif::{Dice, Motif};
use super::step::{Binary, Node, Step};

/// How the cluster begins.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Setup {
    pub(super) size: usize,
    pub(super) engine: Engine,
    pub(super) first_binary: Binary,
    /// Whether the first member founds the cluster alone and the others join, as with kubeadm.
    pub(super) has_founder: bool,
    /// Whether the keys are those of a kube-apiserver.
    pub(super) is_kubernetes: bool,
    pub(super) uses_previous_release: bool,
}

#[derive(Debug, PartialEq)]
pub(super) struct Plan {
    pub(super) setup: Setup,
    pub(super) motifs: Vec<Motif>,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    pub(super) fn generate(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let setup = draw_setup(&mut random);
        let is_harmless = random.random_bool(0.15);
        let mut dice = Dice { random, setup };
        let everyone = || Step::Start((0..setup.size).collect(), Binary::Tested);
        let (mut motifs, mut steps) = (Vec::new(), Vec::new());
        for round in 0..2 {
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
            setup,
            motifs,
            steps,
        }
    }
}

fn draw_setup(random: &mut StdRng) -> Setup {
    let size = if random.random_bool(0.3) { 1 } else { 3 };
    let uses_previous_release = random.random_bool(0.25);
    Setup {
        size,
        engine: if random.random_bool(0.6) {
            Engine::RocksDb
        } else {
            Engine::Memory
        },
        first_binary: match random.random_range(0..4) {
            0 => Binary::Etcd,
            1 if uses_previous_release => Binary::Previous,
            _ => Binary::Tested,
        },
        has_founder: size > 1 && random.random_bool(0.4),
        is_kubernetes: random.random_bool(0.6),
        uses_previous_release,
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
        ];
        let first = steps.iter().find(|step| related.contains(step));
        if first.is_some_and(|step| *step != Step::KeepCopy(node)) {
            steps.insert(0, Step::KeepCopy(node));
        }
    }
    let mut unsaved = steps
        .iter()
        .take_while(|step| !matches!(step, Step::Save(_)));
    if unsaved.any(|step| matches!(step, Step::Restore(..) | Step::Archive)) {
        steps.insert(0, Step::Save(0));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_seed_decides_the_plan() {
        assert_eq!(Plan::generate(7), Plan::generate(7));
        assert_ne!(Plan::generate(7), Plan::generate(8));
    }

    #[test]
    fn each_kind_of_step_follows_each_other() {
        let (mut kinds, mut pairs) = (BTreeSet::new(), BTreeSet::new());
        for seed in 0..1000 {
            let mut earlier = BTreeSet::new();
            for name in Plan::generate(seed).steps.iter().map(Step::name) {
                pairs.extend(earlier.iter().cloned().map(|first| (first, name.clone())));
                earlier.insert(name);
            }
            kinds.extend(earlier);
        }
        assert_eq!((kinds.len(), pairs.len()), (23, 23 * 23));
    }
}
