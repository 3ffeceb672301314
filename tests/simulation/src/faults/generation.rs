//! Generates the faults of a seed.
//!
//! There are up to three independent sequences of faults. Some faults come with related ones, because those combinations
//! are important but would be rare by chance.

use std::ops::Range;
use std::time::Duration;

use clap::ValueEnum as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::plan::{Fault, Kind};
use crate::address::Address;
use crate::network::blockage::Blockage;

/// The maximum times between the end of a fault and the next one of its sequence: before the cluster has recovered, and
/// mostly afterwards.
const MAX_PAUSES_MILLIS: [u64; 2] = [300, 6_000];
/// How long a member that starts again has another fault, which interrupts its start or its snapshot.
const INTERRUPTION_MILLIS: u64 = 1_500;
/// How long a member with a slow disk needs for its start and a snapshot.
const SLOW_SNAPSHOT_MILLIS: u64 = 8_000;
/// About how many steps on the disk a member needs for a flush, and for its first start or a snapshot.
const FLUSH_STEPS: i64 = 6;
const NEW_STATE_STEPS: i64 = 30;
/// The faults of a member that joins or is replaced.
const NEW_MEMBER_KINDS: [Kind; 7] = [
    Kind::Kill,
    Kind::PowerFailure,
    Kind::Freeze,
    Kind::SlowDisk,
    Kind::Isolate,
    Kind::Delay,
    Kind::Reset,
];

/// Returns whether the faults of a seed begin with the first start of the members, before they have formed a cluster.
pub(crate) fn is_from_first_start(seed: u64) -> bool {
    seed.is_multiple_of(4)
}

/// Returns the faults of a seed, ordered by their beginning. All of them end within `time`.
pub(crate) fn generate(seed: u64, members: usize, time: Duration) -> Vec<Fault> {
    let mut generator = Generator {
        random: StdRng::seed_from_u64(!seed),
        members,
        limit: u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
        faults: Vec::new(),
    };
    if is_from_first_start(seed) {
        generator.add_first_crashes();
    }
    let kinds = generator.select_kinds();
    for _ in 0..generator.select(&[1, 2, 2, 3]) {
        generator.add_sequence(&kinds);
    }
    generator.faults.sort_by_key(|fault| fault.begin);
    generator.faults
}

/// Returns how often a kind is selected, compared with the others.
fn weight(kind: Kind) -> usize {
    match kind {
        // These cause elections, and repeated or lost requests.
        Kind::Kill | Kind::PowerFailure | Kind::Freeze | Kind::Cut | Kind::Isolate => 4,
        Kind::Transfer | Kind::HalfBroken => 3,
        // Members only slow down, or reject a part of the requests.
        Kind::Suspend | Kind::FullDisk | Kind::SlowDisk => 2,
        Kind::Delay | Kind::Reset | Kind::ClockRate => 2,
        // Each takes many seconds or much work of the processor.
        Kind::Join | Kind::Replace | Kind::Lag => 2,
        // Few decisions depend on the wall clock.
        Kind::WallClockJump | Kind::WallClockStop => 1,
    }
}

struct Generator {
    random: StdRng,
    members: usize,
    /// When all faults have ended.
    limit: u64,
    faults: Vec<Fault>,
}

impl Generator {
    fn select<T: Copy>(&mut self, values: &[T]) -> T {
        *values.choose(&mut self.random).expect("there are values")
    }

    /// Selects the kinds, each as often as its weight. With one or few kinds, a cluster reaches other states than with
    /// all of them.
    fn select_kinds(&mut self) -> Vec<Kind> {
        let mut kinds = Kind::value_variants().to_vec();
        kinds.retain(|kind| self.members > 1 || !kind.needs_other_members());
        kinds.shuffle(&mut self.random);
        let count = self.select(&[1, 3, kinds.len(), kinds.len()]);
        let selected = kinds.into_iter().take(count);
        selected.flat_map(|kind| vec![kind; weight(kind)]).collect()
    }

    fn add_sequence(&mut self, kinds: &[Kind]) {
        let mut begin = self.pause();
        while begin < self.limit {
            let kind = self.select(kinds);
            let member = match kind {
                Kind::Join => 0,
                _ => self.random.random_range(1..=self.members),
            };
            let fault = self.new_fault(kind, member, begin);
            if self.add(fault) {
                self.add_related(fault);
            }
            begin = fault.end + self.pause();
        }
    }

    fn pause(&mut self) -> u64 {
        let limit = self.select(&MAX_PAUSES_MILLIS);
        self.random.random_range(0..limit)
    }

    /// Adds a fault unless it is too late or conflicts with another one. Returns whether it was added.
    fn add(&mut self, mut fault: Fault) -> bool {
        fault.end = fault.end.min(self.limit);
        let has_conflict = self.faults.iter().any(|other| other.conflicts_with(&fault));
        let is_added = fault.begin < self.limit && !has_conflict;
        if is_added {
            self.faults.push(fault);
        }
        is_added
    }

    fn new_fault(&mut self, kind: Kind, member: Address, begin: u64) -> Fault {
        let durations = self.durations(kind);
        Fault {
            kind,
            member,
            value: self.value(kind, member),
            begin,
            end: begin + self.random.random_range(durations),
        }
    }

    fn durations(&mut self, kind: Kind) -> Range<u64> {
        match kind {
            Kind::Transfer => 0..1,
            // Without other faults, the new member is a voter after about this time.
            Kind::Replace => 500..2_000,
            // The others check every second whether they can purge a part of the log.
            Kind::Lag => 4_000..8_000,
            // Afterwards, the member can be a learner, a voter or the leader.
            Kind::Join => 1_000..15_000,
            // A leader hands over after about eight seconds.
            Kind::HalfBroken => 1_000..20_000,
            // A short fault ends before or during the election that it causes.
            _ => 10..self.select(&[2_000, 8_000, 8_000]),
        }
    }

    fn value(&mut self, kind: Kind, member: Address) -> i64 {
        match kind {
            Kind::Kill | Kind::PowerFailure if self.random.random_ratio(1, 4) => {
                self.random.random_range(1..=FLUSH_STEPS)
            }
            Kind::Cut => self.other_member(member),
            Kind::HalfBroken => self.random.random_range(1..=Blockage::COUNT),
            Kind::Isolate if self.members > 3 && self.random.random() => self.other_member(member),
            Kind::Delay | Kind::SlowDisk => {
                let limit = self.select(&[200, 2_000]);
                self.random.random_range(10..limit)
            }
            Kind::ClockRate => self.select(&[500, 950, 990, 1_010, 1_050, 1_500]),
            Kind::WallClockJump => self.random.random_range(-3_600..3_600),
            _ => 0,
        }
    }

    /// Returns another initial member. There must be one.
    fn other_member(&mut self, member: Address) -> i64 {
        let others: Vec<Address> = (1..=self.members).filter(|at| *at != member).collect();
        self.select(&others) as i64
    }

    fn add_related(&mut self, fault: Fault) {
        match (fault.kind, self.random.random_range(0..4)) {
            // All hosts depend on one power supply.
            (Kind::PowerFailure, 0) if fault.value == 0 => {
                for member in 1..=self.members {
                    self.add(Fault { member, ..fault });
                }
            }
            (Kind::Kill | Kind::PowerFailure, 1) => {
                self.add_crash(fault.member, fault.end, FLUSH_STEPS);
            }
            // The member needs a snapshot now, whose transfer or installation is interrupted.
            (Kind::Lag, 0 | 1) => self.add_crash(fault.member, fault.end, NEW_STATE_STEPS),
            (Kind::Lag, 2) => self.add_after(fault, &[Kind::Reset], INTERRUPTION_MILLIS),
            (Kind::Lag, _) => {
                self.add_after(fault, &[Kind::Reset, Kind::SlowDisk], SLOW_SNAPSHOT_MILLIS);
            }
            // The member reaches few others or none, but still receives their messages.
            (Kind::Cut, 0 | 1) => {
                for _ in 1..self.members {
                    let value = self.other_member(fault.member);
                    self.add(Fault { value, ..fault });
                }
            }
            (Kind::Join, _) => self.add_new_member_faults(self.members + 1, fault),
            (Kind::Replace, _) => self.add_new_member_faults(fault.member, fault),
            _ => {}
        }
    }

    /// Adds faults of the same member that begin when this one ends.
    fn add_after(&mut self, fault: Fault, kinds: &[Kind], millis: u64) {
        for &kind in kinds {
            let next = self.new_fault(kind, fault.member, fault.end);
            let end = fault.end + millis;
            self.add(Fault { end, ..next });
        }
    }

    /// Adds the end of a member within the next steps on its disk.
    fn add_crash(&mut self, member: Address, begin: u64, max_steps: i64) {
        let crash = Fault {
            kind: self.select(&[Kind::Kill, Kind::PowerFailure, Kind::PowerFailure]),
            member,
            value: self.random.random_range(1..=max_steps),
            begin,
            end: begin + INTERRUPTION_MILLIS,
        };
        self.add(crash);
    }

    /// Adds the end of about half of the members during their first start.
    fn add_first_crashes(&mut self) {
        for member in 1..=self.members {
            if self.random.random() {
                self.add_crash(member, 0, NEW_STATE_STEPS);
            }
        }
    }

    fn add_new_member_faults(&mut self, member: Address, change: Fault) {
        if self.random.random() {
            self.add_crash(member, change.begin, NEW_STATE_STEPS);
        }
        for _ in 0..self.random.random_range(0..3) {
            let kind = self.select(&NEW_MEMBER_KINDS);
            let begin = self.random.random_range(change.begin..=change.end);
            let fault = self.new_fault(kind, member, begin);
            self.add(fault);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn a_list_can_be_written_and_parsed() {
        for seed in 0..1_000 {
            let members = [1, 3, 5][seed as usize % 3];
            let faults = generate(seed, members, MINUTE);
            assert_eq!(faults, generate(seed, members, MINUTE));
            for fault in faults {
                assert!(fault.fits(members) && fault.end <= 60_000, "{fault}");
                let parsed = Fault::parse(&fault.to_string());
                assert_eq!(parsed.expect("what was written"), fault);
            }
        }
    }

    #[test]
    fn the_seeds_have_all_kinds_of_faults() {
        let faults: Vec<Fault> = (0..100)
            .flat_map(|seed| generate(seed, 3, MINUTE))
            .collect();
        for kind in Kind::value_variants() {
            assert!(faults.iter().any(|fault| fault.kind == *kind), "{kind:?}");
        }
        for kind in NEW_MEMBER_KINDS {
            let mut joining = faults.iter().filter(|fault| fault.member == 4);
            assert!(joining.any(|fault| fault.kind == kind), "{kind:?}");
        }
    }
}
