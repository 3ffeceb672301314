//! Notices that the large proposals of this follower keep getting lost on the way to its leader.
//!
//! A proposal is lost if its connection ends or is given up. That does not happen while its bytes
//! arrive, however slowly.

use std::time::{Duration, Instant};

/// A smaller proposal fits into one packet of any network.
pub(crate) const MIN_LARGE_BYTES: usize = 1_000;
/// The arrival of this size shows that large packets pass, also with jumbo frames.
const MIN_PROOF_BYTES: usize = 16 << 10;
/// Losses that are further apart are unrelated.
const MAX_GAP: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct LostProposals(Option<Losses>);

/// Losses between which no proposal of their size has arrived.
struct Losses {
    term: u64,
    first: Instant,
    last: Instant,
    largest_bytes: usize,
}

impl LostProposals {
    pub(crate) fn record_loss(&mut self, now: Instant, term: u64, bytes: usize) {
        self.0
            .take_if(|losses| losses.term != term || now - losses.last > MAX_GAP);
        let losses = self.0.get_or_insert(Losses {
            term,
            first: now,
            last: now,
            largest_bytes: bytes,
        });
        losses.last = now;
        losses.largest_bytes = losses.largest_bytes.max(bytes);
    }

    pub(crate) fn record_arrival(&mut self, bytes: usize) {
        self.0
            .take_if(|losses| bytes >= losses.largest_bytes.min(MIN_PROOF_BYTES));
    }

    /// Returns whether proposals of `term` have been lost for at least `timeout`, until recently.
    pub(crate) fn is_lasting(&self, now: Instant, term: u64, timeout: Duration) -> bool {
        self.0.as_ref().is_some_and(|losses| {
            losses.term == term
                && losses.last - losses.first >= timeout
                && now - losses.last <= MAX_GAP
        })
    }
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
}
