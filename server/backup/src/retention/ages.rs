//! Computes a lower bound for the age of each backup, so that a wall clock that is wrong for a
//! while makes no backup expire. The `pruner` asks for the ages before each decision.
//!
//! An age is the sum of two parts. The time since this process first saw the backup comes from the
//! monotonic clock. The age that the backup had at that moment can only come from the wall clock.
//! Each call computes this second part again, and keeps the smallest result. It is added only once
//! the process has seen the backup for `CLOCK_SETTLE_TIME`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::layout::Name;

/// A wall clock that is wrong when the process starts has this long to be corrected.
const CLOCK_SETTLE_TIME: Duration = Duration::from_secs(600);

/// What this process remembers about the age of one backup.
#[derive(Clone, Copy)]
struct Sighting {
    first_seen: Instant,
    /// The age that the backup had at `first_seen`: the smallest that the wall clock has implied.
    earlier_age: Duration,
}

#[derive(Default)]
pub(crate) struct Ages {
    sightings: BTreeMap<Name, Sighting>,
}

impl Ages {
    /// Returns the age of each backup in `names`, which must begin with the oldest.
    pub(crate) fn observe(
        &mut self,
        names: &[Name],
        now: Instant,
        unix_time: u64,
    ) -> Vec<Duration> {
        let known = std::mem::take(&mut self.sightings);
        let mut ages = Vec::new();
        let mut latest_past_time = 0;
        for name in names {
            // A backup cannot have begun before its predecessors, whatever the clock said then. A
            // predecessor with a time in the future is ignored.
            let begun = name.unix_time.max(latest_past_time);
            if begun <= unix_time {
                latest_past_time = begun;
            }

            let mut sighting = known.get(name).copied().unwrap_or(Sighting {
                first_seen: now,
                earlier_age: Duration::MAX,
            });
            let observed = now - sighting.first_seen;
            let claimed = Duration::from_secs(unix_time.saturating_sub(begun));
            sighting.earlier_age = sighting.earlier_age.min(claimed.saturating_sub(observed));
            self.sightings.insert(*name, sighting);

            if observed >= CLOCK_SETTLE_TIME {
                ages.push(observed + sighting.earlier_age);
            } else {
                ages.push(observed);
            }
        }

        // A backup is at least as old as its successor, even if its name has a time in the future.
        for index in (1..ages.len()).rev() {
            ages[index - 1] = ages[index - 1].max(ages[index]);
        }
        ages
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::retention::tests::name;

    const START: u64 = 100_000_000;
    const WEEK: i64 = 7 * 24 * 3600;

    /// Returns the ages in seconds at the last moment. Each moment has the seconds since the start
    /// of the process, and the error of the wall clock.
    fn ages_after(begun: &[u64], moments: &[(u64, i64)]) -> Vec<u64> {
        let numbered = (1..).zip(begun);
        let names = Vec::from_iter(numbered.map(|(number, time)| name(number, *time, 1)));
        let start = Instant::now();
        let mut ages = Ages::default();
        let mut last = Vec::new();
        for (seconds, error) in moments {
            let unix_time = (START + seconds).saturating_add_signed(*error);
            last = ages.observe(&names, start + Duration::from_secs(*seconds), unix_time);
        }
        last.iter().map(Duration::as_secs).collect()
    }

    #[test]
    fn the_time_before_the_start_counts_after_ten_minutes() {
        assert_eq!(ages_after(&[START - 5000], &[(0, 0), (599, 0)]), [599]);
        assert_eq!(ages_after(&[START - 5000], &[(0, 0), (600, 0)]), [5600]);
    }

    #[test]
    fn a_clock_that_is_ahead_for_a_while_makes_no_backup_older() {
        let begun = [START - 5000];
        assert_eq!(ages_after(&begun, &[(0, 0), (900, WEEK)]), [5900]);
        assert_eq!(ages_after(&begun, &[(0, WEEK), (8, WEEK)]), [8]);
        assert_eq!(
            ages_after(&begun, &[(0, WEEK), (8, 0), (900, WEEK)]),
            [5900]
        );
    }

    #[test]
    fn backups_age_although_the_clock_is_behind() {
        assert_eq!(ages_after(&[START], &[(0, -WEEK), (900, -WEEK)]), [900]);
    }

    #[test]
    fn a_wrong_time_in_a_name_changes_no_other_age() {
        let moments = [(0, 0), (1000, 0)];
        let in_the_past = [START - 5000, 7, START - 1000];
        assert_eq!(ages_after(&in_the_past, &moments), [6000, 6000, 2000]);
        let in_the_future = [START - 5000, 2 * START, START - 1000];
        assert_eq!(ages_after(&in_the_future, &moments), [6000, 2000, 2000]);
    }
}
