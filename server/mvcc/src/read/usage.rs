//! Answers the questions about usage for which the index has no sums: which keys are the largest,
//! how large the groups of another grouping are, and which compaction frees enough space. Usage
//! reports and the quota ask them. Each answer walks through the index, but reads no values.

use std::cell::Cell;
use std::ops::ControlFlow;

use crate::index::{KeyVersions, Leaf};
use crate::largest_groups::LargestGroups;
use crate::read::leaves::ALL_KEYS;
use crate::shared::StoreInner;
use crate::size::revision_bytes;
use crate::usage::{Group, Grouping, KeyUsage, Usage};

/// Number of intervals into which one pass over the index divides the revisions that could be
/// compacted.
const INTERVALS: i64 = 1 << 14;

/// The keys with the highest scores so far, highest first.
struct Ranking {
    keys: Vec<(u32, Box<[u8]>, KeyVersions)>,
    count: usize,
}

impl Ranking {
    fn new(count: usize) -> Self {
        let keys = Vec::new();
        Self { keys, count }
    }

    /// Adds a key if its score is above `threshold`. Once the ranking is full, `threshold` is
    /// raised to the lowest score in it.
    fn offer(&mut self, threshold: &Cell<u32>, score: u32, leaf: &Leaf, at: usize) {
        if score <= threshold.get() || self.count == 0 {
            return;
        }
        let rank = self.keys.partition_point(|(other, ..)| *other >= score);
        let key = (score, leaf.key(at).to_boxed(), leaf.entries()[at].clone());
        self.keys.insert(rank, key);
        self.keys.truncate(self.count);
        if let Some((lowest, ..)) = self.keys.get(self.count - 1) {
            threshold.set(*lowest);
        }
    }

    fn finish(self) -> Vec<KeyUsage> {
        let keys = self.keys.into_iter();
        keys.map(|(_, key, entry)| KeyUsage {
            key,
            usage: usage_of(&entry),
        })
        .collect()
    }
}

impl StoreInner {
    /// Returns the `count` largest keys, and the `count` keys with the most revisions. Each leaf of
    /// the index has upper bounds for both numbers, and is read only if they show that it may have
    /// such a key.
    pub(crate) fn top_keys(&self, count: usize) -> [Vec<KeyUsage>; 2] {
        let mut largest = Ranking::new(count);
        let mut rewritten = Ranking::new(count);

        // The scores that a key must exceed to enter each ranking. So a key that was written only
        // once is never among the rewritten ones.
        let record_len = Cell::new(0);
        let versions = Cell::new(1);
        let select = |leaf: &Leaf| {
            count > 0
                && (leaf.record_len_bound() > record_len.get()
                    || leaf.version_count_bound() > versions.get())
        };

        let _ = self.visit_leaves(ALL_KEYS, &select, &mut |leaf, range| {
            // Writes only raise the bounds. Making them exact lets the next call skip more leaves.
            leaf.recompute_bounds();
            for at in range {
                let entry = &leaf.entries()[at];
                largest.offer(&record_len, entry.live_record_len(), leaf, at);
                rewritten.offer(&versions, entry.version_count() as u32, leaf, at);
            }
            ControlFlow::Continue(())
        });
        [largest.finish(), rewritten.finish()]
    }

    pub(crate) fn scan_groups(&self, grouping: Grouping) -> Vec<Group> {
        let mut groups = LargestGroups::new(grouping);
        let mut key = Vec::new();
        let _ = self.visit_leaves(ALL_KEYS, &|_| true, &mut |leaf, range| {
            for at in range {
                let usage = usage_of(&leaf.entries()[at]);
                groups.add(leaf.key(at).read_into(&mut key), usage);
            }
            ControlFlow::Continue(())
        });
        groups.finish()
    }

    /// Returns the lowest revision whose compaction frees `bytes`, or the newest one if none does.
    pub(crate) fn revision_that_frees(&self, bytes: u64) -> i64 {
        let mut low = self.compact_revision().max(0) + 1;
        let mut high = self.revision();
        // Each pass sums up what the revisions in each interval free, and narrows the search to the
        // interval in which the sum reaches `bytes`.
        while low < high {
            let width = (high - low) / INTERVALS + 1;
            let mut freed = vec![0; INTERVALS as usize];
            // A version that a revision below `low` already frees counts in the first interval.
            self.visit_old_revisions(&mut |revision, bytes| {
                if revision <= high {
                    freed[((revision - low).max(0) / width) as usize] += bytes;
                }
            });

            let mut sum = 0;
            let Some(interval) = freed.iter().position(|freed| {
                sum += freed;
                sum >= bytes
            }) else {
                break;
            };
            low += interval as i64 * width;
            high = high.min(low + width - 1);
        }
        high
    }

    /// Calls `visit` for each superseded version and each deletion, with the lowest revision whose
    /// compaction removes it, and with its size.
    fn visit_old_revisions(&self, visit: &mut dyn FnMut(i64, u64)) {
        let select = |leaf: &Leaf| leaf.version_count_bound() > 1;
        let _ = self.visit_leaves(ALL_KEYS, &select, &mut |leaf, range| {
            for entry in &leaf.entries()[range] {
                let mut versions = entry.since(0).peekable();
                while let Some(version) = versions.next() {
                    let superseded = versions.peek().map(|next| next.main);
                    // A compaction at exactly the revision of a deletion keeps it.
                    let deleted = (!version.is_live()).then_some(version.main + 1);
                    if let Some(revision) = superseded.into_iter().chain(deleted).min() {
                        visit(revision, revision_bytes(version.record_len));
                    }
                }
            }
            ControlFlow::Continue(())
        });
    }
}

fn usage_of(entry: &KeyVersions) -> Usage {
    let sizes = entry
        .since(0)
        .map(|version| revision_bytes(version.record_len));
    let keys = u64::from(entry.is_live());
    let bytes = keys * revision_bytes(entry.current.record_len);
    Usage {
        keys,
        bytes,
        history_bytes: sizes.sum::<u64>() - bytes,
        writes: entry.version_count() as u64,
    }
}
