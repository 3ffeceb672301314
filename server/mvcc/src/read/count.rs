//! Counts the keys of a range at a revision. Every range request needs this for the field `count`
//! of its response.
//!
//! Counting takes O(log n) at the newest revision, because the index is a tree that knows the
//! number of keys in each subtree. At an older revision it also reads the leaves in which keys were
//! created or deleted since then, a few for each lock. Updates of existing keys do not make it
//! slower.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use metastore_proto::{KeyRange, RangeEnd};

use crate::Error;
use crate::index::{Index, Leaf};
use crate::revision_pins::Pin;
use crate::shared::StoreInner;

/// Number of leaves that are collected for each lock of the index.
const LEAVES_PER_LOCK: usize = 32;

/// Returns the count at revision `at` if one lookup in the locked index gives it: at the newest
/// revision, or for a single key. Otherwise the caller must use [`StoreInner::count_at`].
pub(crate) fn count_from_index(index: &Index, key_range: KeyRange<&[u8]>, at: i64) -> Option<i64> {
    if key_range.is_single_key() {
        let live = index
            .tree
            .get(key_range.from)
            .is_some_and(|entry| entry.live_at(at).is_some());
        return Some(i64::from(live));
    }
    // `tip` is the revision of the newest write in the index, including an open transaction.
    (at >= index.tip).then(|| count_latest(index, key_range))
}

/// Returns the count at the newest write of the index.
fn count_latest(index: &Index, key_range: KeyRange<&[u8]>) -> i64 {
    let end = match key_range.to {
        RangeEnd::Before(end) => index.tree.live_before(end),
        RangeEnd::Single | RangeEnd::Unbounded => index.tree.live(),
    };
    end.saturating_sub(index.tree.live_before(key_range.from)) as i64
}

impl StoreInner {
    /// Returns the count at revision `at`, which `pin` protects from compaction. Fails if a
    /// compaction has given up waiting for the pin. The caller must not hold a lock.
    pub(crate) fn count_at(
        &self,
        key_range: KeyRange<&[u8]>,
        at: i64,
        pin: &Pin,
    ) -> Result<i64, Error> {
        let mut count = 0;
        let mut resume: Option<Vec<u8>> = None;
        loop {
            // The tree counts the subtrees in which no key was created or deleted since `at`, and
            // hands over the other leaves. Their keys are counted after the lock is released.
            let mut leaves: Vec<(Arc<Leaf>, Range<usize>)> = Vec::new();
            let mut next = None;
            let mut collect = |leaf: &Arc<Leaf>, range: Range<usize>| {
                if leaves.len() == LEAVES_PER_LOCK {
                    next = Some(leaf.key(range.start).to_vec());
                    return ControlFlow::Break(());
                }
                leaves.push((Arc::clone(leaf), range));
                ControlFlow::Continue(())
            };
            let from = resume.as_deref().unwrap_or(key_range.from);
            let index = self.index.read();
            let (counted, _) = index
                .tree
                .count_live_at(from, key_range.bound(), at, &mut collect);
            drop(index);

            count += counted as i64;
            for (leaf, range) in leaves {
                let live = leaf.entries()[range].iter();
                count += live.filter(|entry| entry.live_at(at).is_some()).count() as i64;
            }

            if !pin.is_valid() {
                return Err(self.compacted_error());
            }
            resume = next;
            if resume.is_none() {
                return Ok(count);
            }
        }
    }
}
