//! Remembers when each replayed revision was made, for `metastore history`. The times are only kept
//! to the second, so that the memory does not grow with the number of changes.

use crate::timeline::ReachedTime;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeTimes {
    /// Each element is a time, and the last revision that has this time. The revisions ascend.
    runs: Vec<(i64, ReachedTime)>,
}

impl ChangeTimes {
    /// Returns when a revision was made. For the revisions in the snapshot, the result only says
    /// that they were made before the first archived time.
    pub fn of(&self, revision: i64) -> ReachedTime {
        let position = self.runs.partition_point(|(last, _)| *last < revision);
        let run = self.runs.get(position);
        run.map_or(ReachedTime::Unknown, |(_, time)| *time)
    }

    /// Records the time at which the cluster has reached `revision`. `snapshot` is the revision of
    /// the snapshot that the archive continues.
    pub(crate) fn add(&mut self, snapshot: i64, revision: i64, time: ReachedTime) {
        let (ReachedTime::At(time_ms) | ReachedTime::Before(time_ms)) = time else {
            return;
        };
        // The first element stands for all revisions of the snapshot.
        if self.runs.is_empty() {
            self.runs.push((snapshot, ReachedTime::Before(time_ms)));
        }

        let Some((last, last_time)) = self.runs.last_mut() else {
            return;
        };
        if revision <= *last {
            return;
        }
        // A revision in the same second as the previous one extends that element, if both times are
        // exact or both are upper bounds. The element for the snapshot is never extended.
        match (*last_time, time) {
            (ReachedTime::At(one), ReachedTime::At(other)) if one / 1000 == other / 1000 => {
                *last = revision;
            }
            (ReachedTime::Before(one), ReachedTime::Before(other))
                if one / 1000 == other / 1000 && *last > snapshot =>
            {
                *last = revision;
                *last_time = ReachedTime::Before(one.max(other));
            }
            _ => self.runs.push((revision, time)),
        }
    }
}

#[cfg(test)]
mod tests {
    use ReachedTime::{At, Before, Unknown};

    use super::*;

    #[test]
    fn a_revision_has_the_second_in_which_it_was_first_reached() {
        let mut times = ChangeTimes::default();
        for (revision, time) in [
            (10, Unknown),
            (10, At(1000)),
            (11, At(2100)),
            (13, At(2900)),
            (13, At(5000)),
            (14, Before(9100)),
            (15, Before(9200)),
        ] {
            times.add(10, revision, time);
        }

        let expected = [Before(1000), At(2100), At(2100), Before(9200), Unknown];
        assert_eq!([3, 11, 13, 14, 16].map(|it| times.of(it)), expected);
        assert_eq!(times.runs.len(), 3);
    }
}
