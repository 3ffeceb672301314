//! Removes from the spans of one history the times that a step of the clock has made ambiguous.
//! `selection` offers the remaining times as windows.
//!
//! A time is ambiguous if the clock has stepped back and so has shown it twice, and the cluster had
//! two different revisions at it. Both spans then lose that time.
//!
//! The exception is a step of at most [`PRECISION_MS`], the three seconds to which the times of an
//! archive are accurate anyway. The span with the lower revisions then keeps the time, because its
//! state is too old by no more than that.

use std::ops::RangeInclusive;

use crate::observation::PRECISION_MS;
use crate::timeline::Span;

/// Returns for each span the times that can be restored, in order.
pub(crate) fn unambiguous_times(spans: &[Span]) -> Vec<Vec<RangeInclusive<i64>>> {
    let mut order = Vec::from_iter(0..spans.len());
    order.sort_by_key(|position| spans[*position].from_ms);

    // Compare each pair of overlapping spans, and collect the times that each span loses.
    let mut removed = vec![Vec::new(); spans.len()];
    for (rank, &one) in order.iter().enumerate() {
        let is_overlapping = |other: &&usize| spans[**other].from_ms <= spans[one].until_ms;
        for &other in order[rank + 1..].iter().take_while(is_overlapping) {
            // `earlier` and `later` are ordered by their revisions, not by their times.
            let [earlier, later] = if spans[one].last_revision <= spans[other].first_revision {
                [one, other]
            } else if spans[other].last_revision <= spans[one].first_revision {
                [other, one]
            } else {
                // The revisions overlap, too, so two archivers have received the same changes. The
                // times then overlap because both ran at once, not because the clock has stepped,
                // and neither span loses any.
                continue;
            };

            for conflict in find_conflicts(&spans[earlier], &spans[later]) {
                if conflict.step_ms > PRECISION_MS {
                    removed[earlier].push(conflict.times.clone());
                }
                removed[later].push(conflict.times);
            }
        }
    }

    let both = spans.iter().zip(removed);
    both.map(|(span, removed)| subtract(span, removed))
        .collect()
}

/// Times at which two spans have different revisions.
struct Conflict {
    times: RangeInclusive<i64>,
    /// By how much the clock must at least have gone back. That is the last time of `earlier` minus
    /// the first time of `later`. If the spans share a revision, the two times are a change of one
    /// span and the facing end of the other.
    step_ms: i64,
}

/// Returns the times at which two overlapping spans disagree. `earlier` has no revision after the
/// first revision of `later`.
fn find_conflicts(earlier: &Span, later: &Span) -> Vec<Conflict> {
    let from_ms = earlier.from_ms.max(later.from_ms);
    let until_ms = earlier.until_ms.min(later.until_ms);
    // The spans share no revision, so they disagree at all their common times.
    if earlier.last_revision < later.first_revision {
        return vec![Conflict {
            times: from_ms..=until_ms,
            step_ms: earlier.until_ms.saturating_sub(later.from_ms),
        }];
    }

    // The spans share one revision. They agree after the last change of `earlier`, and before the
    // first change of `later`. A span without a change has `None` for these times. It has the
    // shared revision throughout, and so adds no conflict.
    let mut conflicts = Vec::new();
    if let Some(changed_ms) = earlier.last_change_ms {
        conflicts.push(Conflict {
            times: from_ms..=until_ms.min(changed_ms.saturating_sub(1)),
            step_ms: changed_ms.saturating_sub(later.from_ms),
        });
    }
    if let Some(changed_ms) = later.first_change_ms {
        conflicts.push(Conflict {
            times: from_ms.max(changed_ms)..=until_ms,
            step_ms: earlier.until_ms.saturating_sub(changed_ms),
        });
    }
    conflicts.retain(|conflict| !conflict.times.is_empty());
    conflicts
}

/// Returns the times of a span that are in none of the `removed` ranges.
fn subtract(span: &Span, mut removed: Vec<RangeInclusive<i64>>) -> Vec<RangeInclusive<i64>> {
    removed.sort_by_key(|times| *times.start());

    let mut remaining = Vec::new();
    let mut from_ms = span.from_ms;
    for times in removed {
        if from_ms < *times.start() {
            remaining.push(from_ms..=times.start() - 1);
        }
        from_ms = from_ms.max(times.end().saturating_add(1));
    }
    if from_ms <= span.until_ms {
        remaining.push(from_ms..=span.until_ms);
    }
    remaining
}
