//! Visits the leaves of the index, which is a B+tree, with all versions of their keys, in steps.
//! Usage reports and the search for the events of some keys use this; a read at one revision uses
//! `scan` instead.
//!
//! The index is locked only while leaves are selected. Each key that stays in the index is visited
//! once, but writes can happen between the steps, so the keys are not all seen at the same
//! revision.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use metastore_proto::{KeyRange, RangeEnd};

use crate::index::{Leaf, SkipPolicy};
use crate::shared::StoreInner;

/// Maximum numbers of leaves that are checked and that are selected for each lock of the index.
const CHECKED_PER_LOCK: usize = 512;
const SELECTED_PER_LOCK: usize = 16;

pub(crate) const ALL_KEYS: KeyRange<&[u8]> = KeyRange {
    from: &[],
    to: RangeEnd::Unbounded,
};

impl StoreInner {
    /// Visits the leaves that `select` accepts, with their entries in the range. Breaks if `visit`
    /// does.
    pub(crate) fn visit_leaves(
        &self,
        key_range: KeyRange<&[u8]>,
        select: &dyn Fn(&Leaf) -> bool,
        visit: &mut dyn FnMut(&Leaf, Range<usize>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        // The range of a single key ends before the smallest key that is greater.
        let single_end = key_range
            .is_single_key()
            .then(|| [key_range.from, &[0]].concat());
        let to = single_end.as_deref().or(key_range.bound());

        let mut next = Some(key_range.from.to_vec());
        while let Some(from) = next.take() {
            let mut leaves = Vec::new();
            let mut checked = 0;
            let mut collect = |leaf: &Arc<Leaf>, range: Range<usize>| {
                if checked == CHECKED_PER_LOCK || leaves.len() == SELECTED_PER_LOCK {
                    next = Some(leaf.key(range.start).to_vec());
                    return ControlFlow::Break(());
                }
                checked += 1;
                if select(leaf) {
                    leaves.push((Arc::clone(leaf), range));
                }
                ControlFlow::Continue(())
            };
            let _ = self
                .index
                .read()
                .tree
                .walk(&from, to, SkipPolicy::Nothing, &mut collect);

            for (leaf, range) in leaves {
                visit(&leaf, range)?;
            }
        }
        ControlFlow::Continue(())
    }
}
