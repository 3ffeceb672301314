//! Notices that the large proposals of this follower keep getting lost on the way to its leader, as
//! with a wrong MTU. The proposal sender records each loss and each arrival here.
//!
//! A proposal is lost if its connection ends or is given up. That does not happen while its bytes
//! still arrive, however slowly.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A smaller proposal fits into one packet of any network.
pub(crate) const MIN_LARGE_BYTES: usize = 1_000;
/// The arrival of a proposal of this size shows that large packets pass, even with jumbo frames. So
/// all larger sizes count as this one.
const MIN_PROOF_BYTES: usize = 16 << 10;
/// Sizes are compared in steps of this many bytes, because the attempts of one write differ by a
/// few bytes.
const SIZE_CLASS_BYTES: usize = 64;
/// Losses that are further apart than this are unrelated.
const MAX_GAP: Duration = Duration::from_secs(30);

/// The losses of one term. A loss counts until a proposal of at least its size has arrived.
#[derive(Default)]
pub(crate) struct LostProposals {
    term: u64,
    by_size_class: BTreeMap<usize, Period>,
}

/// The times of the first and the last of several losses.
struct Period {
    first: Instant,
    last: Instant,
}

impl LostProposals {
    pub(crate) fn record_loss(&mut self, now: Instant, term: u64, bytes: usize) {
        if self.recent_period(now, term).is_none() {
            self.term = term;
            self.by_size_class.clear();
        }

        let losses = self.by_size_class.entry(size_class(bytes));
        let period = losses.or_insert(Period {
            first: now,
            last: now,
        });
        period.last = now;
    }

    pub(crate) fn record_arrival(&mut self, bytes: usize) {
        let arrived = size_class(bytes);
        self.by_size_class.retain(|class, _| *class > arrived);
    }

    /// Returns whether proposals of `term` have been lost for at least `timeout`, until recently.
    pub(crate) fn is_lasting(&self, now: Instant, term: u64, timeout: Duration) -> bool {
        let period = self.recent_period(now, term);
        period.is_some_and(|period| period.last - period.first >= timeout)
    }

    /// Returns the period from the first to the last loss of any size, unless it has ended long ago
    /// or in another term.
    fn recent_period(&self, now: Instant, term: u64) -> Option<Period> {
        let periods = self.by_size_class.values();
        let first = periods.clone().map(|period| period.first).min()?;
        let last = periods.map(|period| period.last).max()?;
        if term != self.term || now - last > MAX_GAP {
            return None;
        }
        Some(Period { first, last })
    }
}

fn size_class(bytes: usize) -> usize {
    bytes.min(MIN_PROOF_BYTES) / SIZE_CLASS_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_losses_without_an_arrival_are_lasting() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let timeout = Duration::from_secs(5);
        let mut lost = LostProposals::default();

        lost.record_loss(at(0), 7, 5_000);
        lost.record_loss(at(1), 7, 1_100);
        assert!(!lost.is_lasting(at(9), 7, timeout), "one interruption");

        lost.record_arrival(1_100);
        lost.record_loss(at(10), 7, 5_000);
        assert!(lost.is_lasting(at(10), 7, timeout));
        assert!(!lost.is_lasting(at(10), 8, timeout), "another leader");
        assert!(!lost.is_lasting(at(41), 7, timeout), "long ago");

        lost.record_arrival(5_000);
        assert!(!lost.is_lasting(at(11), 7, timeout));
    }

    #[test]
    fn a_write_that_arrives_ends_its_losses_although_it_was_once_lost_in_a_larger_batch() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let timeout = Duration::from_secs(5);
        let mut lost = LostProposals::default();

        lost.record_loss(at(0), 7, 5_001);
        lost.record_loss(at(7), 7, 5_300);
        lost.record_loss(at(14), 7, 5_002);
        assert!(lost.is_lasting(at(15), 7, timeout));

        lost.record_arrival(5_000);
        assert!(!lost.is_lasting(at(15), 7, timeout));
    }
}
