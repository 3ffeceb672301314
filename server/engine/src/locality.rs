//! Decides whether a batch of keys is read with an iterator, or with a lookup for each key.
//!
//! An iterator reads adjacent rows five times as fast, but wastes several reads if they are far
//! apart. The keys do not show which is the case, because the rows between two of them may have
//! been deleted. So a reader tries the iterator, and tries it less often while it does not pay.

/// Number of batches that are read without the iterator after its first failure.
const FIRST_PAUSE_BATCHES: u32 = 2;
/// Each further failure in a row makes the pause this many times as long.
const PAUSE_GROWTH: u32 = 4;
const MAX_PAUSE_BATCHES: u32 = 64;

/// What the earlier batches of one request have shown about the places of its rows. A request
/// passes the same value to all its calls of [`crate::ReadRows::get_many`]. It affects only their
/// speed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Locality {
    /// Length of the pause after the last attempt, in batches; 0 if that attempt has paid.
    pause: u32,
    /// Number of batches of that pause that are still to come.
    remaining: u32,
}

/// How an iterator has reached the keys of a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempt {
    /// Number of keys that were at most a few rows after the previous one.
    pub(crate) adjacent: usize,
    /// Number of keys that needed a seek.
    pub(crate) seeks: usize,
}

#[cfg_attr(not(feature = "rocksdb"), allow(dead_code))]
impl Locality {
    /// Counts a batch, and returns whether the reader should try the iterator for it.
    pub(crate) fn start_batch(&mut self) -> bool {
        let is_paused = self.remaining > 0;
        self.remaining = self.remaining.saturating_sub(1);
        !is_paused
    }

    pub(crate) fn record(&mut self, attempt: Attempt) {
        self.pause = if attempt.adjacent > attempt.seeks {
            0
        } else {
            (self.pause * PAUSE_GROWTH).clamp(FIRST_PAUSE_BATCHES, MAX_PAUSE_BATCHES)
        };
        self.remaining = self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCATTERED: Attempt = Attempt {
        adjacent: 0,
        seeks: 5,
    };
    /// Most keys are where they were created, and the others have been written again since.
    const MOSTLY_ADJACENT: Attempt = Attempt {
        adjacent: 11,
        seeks: 5,
    };

    /// Returns the numbers of the batches for which the iterator is tried.
    fn attempts(batches: usize, rows_of: impl Fn(usize) -> Attempt) -> Vec<usize> {
        let mut locality = Locality::default();
        let mut attempts = Vec::new();
        for batch in 0..batches {
            if locality.start_batch() {
                locality.record(rows_of(batch));
                attempts.push(batch);
            }
        }
        attempts
    }

    #[test]
    fn scattered_rows_are_tried_less_and_less_often() {
        assert_eq!(attempts(200, |_| SCATTERED), [0, 3, 12, 45, 110, 175]);
    }

    #[test]
    fn one_scattered_batch_among_adjacent_ones_costs_a_short_pause() {
        let rows_of = |batch| match batch {
            1 | 6 => SCATTERED,
            _ => MOSTLY_ADJACENT,
        };
        assert_eq!(attempts(11, rows_of), [0, 1, 4, 5, 6, 9, 10]);
    }
}
