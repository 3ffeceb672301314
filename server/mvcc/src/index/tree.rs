//! The B+tree of the key index, which maps keys to their versions. It is built when a store is
//! opened, and every read, write and compaction uses it. It stores the number of live (existing)
//! keys in each subtree, so that it can count the keys before any key. A deleted key stays in the
//! tree until a compaction removes it.
//!
//! Finding, inserting and counting take O(log n). Counting at an older revision visits only the
//! leaves in which keys were created or deleted since then. A walk can skip subtrees without
//! existing keys. If keys are inserted in order, nodes are split unevenly, so that they stay full.
//!
//! A reader can clone the `Arc` of a leaf, and go on reading it after it has released the lock of
//! the index. A writer changes a copy of such a leaf (`Arc::make_mut`).
//!
//! Each function named `…_below` is the recursive part of a method of [`Tree`]. In these functions,
//! a bound of `None` means that the range is open on that side within the node. A variable named
//! `fence` is the lower bound of the next node's keys. `at` is a position in a leaf, except in
//! `count_live_at` and `count_below`, where it is a revision.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use crate::index::entry::KeyVersions;
use crate::index::keys::{PackedKey, PackedKeys, separator};
use crate::index::node::{Inner, Leaf, MAX_CHILDREN, NODE_BYTES, Node, Split};

/// Number of entries in a leaf that is built in bulk. It leaves space for a few insertions.
const BULK_LEAF_ENTRIES: usize = 60;

#[derive(Debug)]
pub(crate) struct Tree {
    root: Node,
}

/// The subtrees that a walk can skip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SkipPolicy {
    /// Subtrees without existing keys. Valid only for reads at the newest revision.
    DeadSubtrees,
    Nothing,
}

/// The function that a walk calls with each leaf, and with the indexes of its entries that are in
/// the requested range.
pub(crate) type LeafVisitor<'v> = dyn FnMut(&Arc<Leaf>, Range<usize>) -> ControlFlow<()> + 'v;
/// The function that [`Tree::edit`] calls with the entry of the key. If there is no entry, it gets
/// `None`, and can return a new one.
pub(crate) type EntryEditor<'e> = dyn FnMut(Option<&mut KeyVersions>) -> Option<KeyVersions> + 'e;
/// The function that a deletion calls with a leaf, and with the indexes of its entries that are in
/// the requested range.
pub(crate) type LeafEditor<'e> = dyn FnMut(&mut Leaf, Range<usize>) + 'e;

impl Default for Tree {
    fn default() -> Self {
        Self {
            root: Node::Leaf(Arc::default()),
        }
    }
}

impl Tree {
    /// Builds the tree from entries in ascending order of their keys.
    pub(crate) fn from_sorted<'k>(
        entries: impl IntoIterator<Item = (&'k [u8], KeyVersions)>,
    ) -> Self {
        let mut nodes: Vec<Node> = Vec::new();
        let mut separators: Vec<Box<[u8]>> = Vec::new();
        let mut entries = entries.into_iter().peekable();
        let mut last: Option<PackedKey<'_>> = None;
        while let Some((first, _)) = entries.peek() {
            let first = PackedKey::from(*first);
            separators.extend(last.map(|last| separator(last, first)));

            // A leaf takes entries until it has `BULK_LEAF_ENTRIES`, or until the next key would
            // bring the length of its keys above `NODE_BYTES`. It always takes the first one.
            let mut keys = Vec::with_capacity(BULK_LEAF_ENTRIES);
            let mut leaf = Vec::with_capacity(BULK_LEAF_ENTRIES);
            let mut bytes = 0;
            while leaf.len() < BULK_LEAF_ENTRIES
                && let Some((key, entry)) = entries.next_if(|(key, _)| {
                    bytes += key.len();
                    keys.is_empty() || bytes <= NODE_BYTES
                })
            {
                keys.push(PackedKey::from(key));
                leaf.push(entry);
            }

            last = keys.last().copied();
            let leaf = Leaf::from_sorted(keys.iter().copied(), leaf);
            nodes.push(Node::Leaf(Arc::new(leaf)));
        }

        while nodes.len() > 1 {
            (nodes, separators) = next_level(nodes, separators);
        }
        nodes.pop().map_or_else(Self::default, |root| Self { root })
    }

    /// Returns the number of existing keys.
    pub(crate) fn live(&self) -> u64 {
        self.root.live()
    }

    /// Returns the number of existing keys before `key`.
    pub(crate) fn live_before(&self, key: &[u8]) -> u64 {
        let mut node = &self.root;
        let mut live = 0;
        loop {
            match node {
                Node::Inner(inner) => {
                    let child = inner.child_of(key);
                    live += inner.live[..child].iter().sum::<u64>();
                    node = &inner.children[child];
                }
                Node::Leaf(leaf) => {
                    let at = leaf.search(key).unwrap_or_else(|at| at);
                    return live + u64::from(leaf.live_entry_bits(0, at).count_ones());
                }
            }
        }
    }

    /// Returns the leaf that contains `key`, and its index there.
    pub(crate) fn find(&self, key: &[u8]) -> Option<(&Arc<Leaf>, usize)> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Inner(inner) => node = &inner.children[inner.child_of(key)],
                Node::Leaf(leaf) => return leaf.search(key).ok().map(|at| (leaf, at)),
            }
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&KeyVersions> {
        self.find(key).map(|(leaf, at)| &leaf.entries()[at])
    }

    /// Returns the versions of `key`. The caller must not delete or recreate the key through the
    /// reference, because the numbers of existing keys would not be updated.
    pub(crate) fn get_mut(&mut self, key: &[u8]) -> Option<&mut KeyVersions> {
        let (leaf, _) = self.leaf_mut(key);
        let at = leaf.search(key).ok()?;
        Some(Arc::make_mut(leaf).entry_mut(at))
    }

    /// Does the same as [`Tree::get_mut`], but returns None instead of copying the leaf if a reader
    /// is using it. This serves the caching of values, which can be skipped.
    pub(crate) fn try_get_mut(&mut self, key: &[u8]) -> Option<&mut KeyVersions> {
        let (leaf, _) = self.leaf_mut(key);
        let at = leaf.search(key).ok()?;
        Some(Arc::get_mut(leaf)?.entry_mut(at))
    }

    /// Returns the leaf whose range contains `key`, and the lower bound of the next leaf's keys.
    pub(crate) fn leaf_mut(&mut self, key: &[u8]) -> (&mut Arc<Leaf>, Option<Box<[u8]>>) {
        let mut node = &mut self.root;
        let mut fence: Option<Box<[u8]>> = None;
        loop {
            match node {
                Node::Inner(inner) => {
                    let child = inner.child_of(key);
                    if let Some(right) = inner.upper_bound(child) {
                        fence = Some(right.to_boxed());
                    }
                    node = &mut inner.children[child];
                }
                Node::Leaf(leaf) => return (leaf, fence),
            }
        }
    }

    /// Changes the entry of `key`. If there is none, `edit` can return one to insert.
    pub(crate) fn edit(&mut self, key: &[u8], edit: &mut EntryEditor<'_>) {
        if let Some((separator, right)) = edit_below(&mut self.root, key, edit).split {
            let left = std::mem::take(self).root;
            let separator = PackedKeys::pack(std::iter::once(PackedKey::from(&separator[..])));
            self.root = Node::Inner(Box::new(Inner::new(separator, vec![left, right])));
        }
    }

    /// Calls `edit` with the first leaf that has existing keys with `from <= key < to`. Without
    /// `to` there is no upper bound. `edit` can delete keys of the leaf, but not insert or remove
    /// entries. Returns false if there is no such leaf.
    pub(crate) fn delete_in_first_leaf(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        edit: &mut LeafEditor<'_>,
    ) -> bool {
        delete_below(&mut self.root, Some(from), to, edit).is_some()
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<KeyVersions> {
        let removed = remove_below(&mut self.root, key);
        while let Node::Inner(inner) = &mut self.root {
            if inner.children.len() > 1 {
                break;
            }
            let Some(child) = inner.children.pop() else {
                break;
            };
            self.root = child;
        }
        removed
    }

    /// Visits the leaves with entries in `from <= key < to` in ascending order. Without `to` there
    /// is no upper bound. Breaks if `visit` does.
    pub(crate) fn walk(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        policy: SkipPolicy,
        visit: &mut LeafVisitor<'_>,
    ) -> ControlFlow<()> {
        to_control_flow(walk_below(&self.root, Some(from), to, policy, visit))
    }

    /// Counts the keys with `from <= key < to` that existed at main revision `at`. Without `to`
    /// there is no upper bound.
    ///
    /// The returned number covers only the subtrees in which no key was created or deleted since
    /// `at`. The other leaves are passed to `visit` in ascending order, and the caller counts their
    /// keys. If `visit` breaks, the number covers everything before that leaf.
    pub(crate) fn count_live_at(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        at: i64,
        visit: &mut LeafVisitor<'_>,
    ) -> (u64, ControlFlow<()>) {
        let mut counted_entries = 0;
        let mut count_or_visit = |leaf: &Arc<Leaf>, range: Range<usize>| {
            if leaf.existence_changed_at() > at {
                return visit(leaf, range);
            }
            counted_entries += u64::from(leaf.live_entry_bits(range.start, range.end).count_ones());
            ControlFlow::Continue(())
        };

        let mut counted_subtrees = 0;
        let flow = count_below(
            &self.root,
            Some(from),
            to,
            at,
            &mut counted_subtrees,
            &mut count_or_visit,
        );
        (counted_entries + counted_subtrees, to_control_flow(flow))
    }

    /// Does the same as [`Tree::walk`], but in descending order of the leaves.
    pub(crate) fn walk_reverse(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        policy: SkipPolicy,
        visit: &mut LeafVisitor<'_>,
    ) -> ControlFlow<()> {
        to_control_flow(walk_back_below(&self.root, from, to, policy, visit))
    }
}

/// Groups the nodes of one level under new parents. `separators` has the key between each two
/// nodes. Returns the parents and the separators between them.
fn next_level(nodes: Vec<Node>, separators: Vec<Box<[u8]>>) -> (Vec<Node>, Vec<Box<[u8]>>) {
    let mut parents = Vec::with_capacity(nodes.len() / MAX_CHILDREN + 1);
    let mut parent_separators = Vec::with_capacity(nodes.len() / MAX_CHILDREN);
    let mut nodes = nodes.into_iter().peekable();
    let mut separators = separators.into_iter();

    while nodes.peek().is_some() {
        let children: Vec<_> = nodes.by_ref().take(MAX_CHILDREN).collect();
        let inner_separators: Vec<_> = separators.by_ref().take(children.len() - 1).collect();
        let inner_separators =
            PackedKeys::pack(inner_separators.iter().map(|key| PackedKey::from(&key[..])));
        parents.push(Node::Inner(Box::new(Inner::new(
            inner_separators,
            children,
        ))));

        parent_separators.extend(separators.next());
    }
    (parents, parent_separators)
}

/// What an edit has changed in a subtree. The parent updates its summaries with it.
struct EditResult {
    /// The change of the number of existing keys.
    live: i64,
    existence_changed_at: i64,
    split: Split,
}

fn edit_below(node: &mut Node, key: &[u8], edit: &mut EntryEditor<'_>) -> EditResult {
    match node {
        Node::Leaf(leaf) => match leaf.search(key) {
            Ok(at) => {
                let leaf = Arc::make_mut(leaf);
                let inserted = edit(Some(leaf.entry_mut(at)));
                debug_assert!(inserted.is_none(), "the key has its entry");
                EditResult {
                    live: leaf.update_after_write(at),
                    existence_changed_at: leaf.existence_changed_at(),
                    split: None,
                }
            }
            Err(at) => {
                let entry = edit(None);
                let live = entry.as_ref().map_or(0, |entry| i64::from(entry.is_live()));
                let existence_changed_at = entry
                    .as_ref()
                    .map_or(0, |entry| entry.current.existence_changed_at());
                let split = entry.and_then(|entry| Arc::make_mut(leaf).insert(at, key, entry));
                EditResult {
                    live,
                    existence_changed_at,
                    split,
                }
            }
        },
        Node::Inner(inner) => {
            let child = inner.child_of(key);
            let edited = edit_below(&mut inner.children[child], key, edit);
            if edited.live != 0 {
                inner.live[child] = inner.live[child].wrapping_add_signed(edited.live);
                inner.existence_changed_at[child] =
                    inner.existence_changed_at[child].max(edited.existence_changed_at);
            }
            let split = edited.split;
            EditResult {
                split: split.and_then(|(key, right)| inner.insert_split(child, key, right)),
                ..edited
            }
        }
    }
}

struct DeleteResult {
    deleted: u64,
    /// The main revision at which a key was last created or deleted.
    existence_changed_at: i64,
}

fn delete_below(
    node: &mut Node,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
    edit: &mut LeafEditor<'_>,
) -> Option<DeleteResult> {
    match node {
        Node::Leaf(leaf) => {
            let position = |key: &[u8]| leaf.search(key).unwrap_or_else(|at| at);
            let range = from.map_or(0, position)..to.map_or(leaf.entries().len(), position);
            if range.is_empty() || leaf.live_entry_bits(range.start, range.end) == 0 {
                return None;
            }

            let leaf = Arc::make_mut(leaf);
            let live = |leaf: &Leaf| leaf.live_entry_bits(0, leaf.entries().len()).count_ones();
            let before = live(leaf);
            edit(leaf, range);
            Some(DeleteResult {
                deleted: u64::from(before - live(leaf)),
                existence_changed_at: leaf.existence_changed_at(),
            })
        }
        Node::Inner(inner) => {
            let first = from.map_or(0, |key| inner.child_of(key));
            for child in first..inner.children.len() {
                if child > first && inner.is_past_end(child, to) {
                    return None;
                }
                if inner.live[child] == 0 {
                    continue;
                }
                let from = from.filter(|_| child == first);
                if let Some(result) = delete_below(&mut inner.children[child], from, to, edit) {
                    inner.live[child] -= result.deleted;
                    inner.existence_changed_at[child] =
                        inner.existence_changed_at[child].max(result.existence_changed_at);
                    return Some(result);
                }
            }
            None
        }
    }
}

fn remove_below(node: &mut Node, key: &[u8]) -> Option<KeyVersions> {
    match node {
        Node::Leaf(leaf) => {
            let at = leaf.search(key).ok()?;
            Some(Arc::make_mut(leaf).remove(at))
        }
        Node::Inner(inner) => {
            let child = inner.child_of(key);
            let removed = remove_below(&mut inner.children[child], key)?;
            inner.live[child] -= u64::from(removed.is_live());
            inner.rebalance(child);
            Some(removed)
        }
    }
}

/// The reason for which a walk has ended early.
enum WalkEnd {
    /// The walk has reached the end of the range.
    Range,
    /// The visitor has stopped the walk.
    Visitor,
}

fn to_control_flow(flow: ControlFlow<WalkEnd>) -> ControlFlow<()> {
    match flow {
        ControlFlow::Break(WalkEnd::Visitor) => ControlFlow::Break(()),
        ControlFlow::Break(WalkEnd::Range) | ControlFlow::Continue(()) => ControlFlow::Continue(()),
    }
}

fn walk_below(
    node: &Node,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
    policy: SkipPolicy,
    visit: &mut LeafVisitor<'_>,
) -> ControlFlow<WalkEnd> {
    match node {
        Node::Leaf(leaf) => {
            let entries = leaf.entries().len();
            let start = from.map_or(0, |key| leaf.search(key).unwrap_or_else(|at| at));
            let end = match to {
                Some(to) if entries > 0 && !leaf.key(entries - 1).is_below(to) => {
                    leaf.search(to).unwrap_or_else(|at| at)
                }
                _ => entries,
            };
            if start < end {
                visit(leaf, start..end).map_break(|()| WalkEnd::Visitor)?;
            }
            if end < entries {
                return ControlFlow::Break(WalkEnd::Range);
            }
        }
        Node::Inner(inner) => {
            let first = from.map_or(0, |key| inner.child_of(key));
            for child in first..inner.children.len() {
                if child > first && inner.is_past_end(child, to) {
                    return ControlFlow::Break(WalkEnd::Range);
                }
                if policy == SkipPolicy::DeadSubtrees && inner.live[child] == 0 {
                    continue;
                }
                let from = from.filter(|_| child == first);
                walk_below(&inner.children[child], from, to, policy, visit)?;
            }
        }
    }
    ControlFlow::Continue(())
}

/// Does the same as [`walk_below`], but does not visit a subtree that is completely within the
/// range if none of its keys was created or deleted since `at`. It adds the existing keys of such a
/// subtree to `counted`.
fn count_below(
    node: &Node,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
    at: i64,
    counted: &mut u64,
    visit: &mut LeafVisitor<'_>,
) -> ControlFlow<WalkEnd> {
    let Node::Inner(inner) = node else {
        return walk_below(node, from, to, SkipPolicy::Nothing, visit);
    };

    let first = from.map_or(0, |key| inner.child_of(key));
    for child in first..inner.children.len() {
        if child > first && inner.is_past_end(child, to) {
            return ControlFlow::Break(WalkEnd::Range);
        }

        let from = from.filter(|_| child == first);
        // `ends_inside` says that no key of the child can be beyond the end of the range. Without
        // `from`, none is before its start either, so the range covers the whole child.
        let ends_inside = to.is_none_or(|to| {
            inner
                .upper_bound(child)
                .is_some_and(|fence| !fence.is_above(to))
        });
        if from.is_none() && ends_inside && inner.existence_changed_at[child] <= at {
            *counted += inner.live[child];
            continue;
        }
        count_below(&inner.children[child], from, to, at, counted, visit)?;
    }
    ControlFlow::Continue(())
}

fn walk_back_below(
    node: &Node,
    from: &[u8],
    to: Option<&[u8]>,
    policy: SkipPolicy,
    visit: &mut LeafVisitor<'_>,
) -> ControlFlow<WalkEnd> {
    match node {
        Node::Leaf(leaf) => {
            let end = to.map_or(leaf.entries().len(), |key| {
                leaf.search(key).unwrap_or_else(|at| at)
            });
            let start = leaf.search(from).unwrap_or_else(|at| at);
            if start < end {
                visit(leaf, start..end).map_break(|()| WalkEnd::Visitor)?;
            }
            if start > 0 {
                return ControlFlow::Break(WalkEnd::Range);
            }
        }
        Node::Inner(inner) => {
            let last = to.map_or(inner.children.len() - 1, |key| inner.child_of(key));
            for child in (0..=last).rev() {
                // All keys of this child and of the earlier ones are before the start of the range.
                if child < last
                    && inner
                        .upper_bound(child)
                        .is_some_and(|fence| !fence.is_above(from))
                {
                    return ControlFlow::Break(WalkEnd::Range);
                }
                if policy == SkipPolicy::DeadSubtrees && inner.live[child] == 0 {
                    continue;
                }
                let to = to.filter(|_| child == last);
                walk_back_below(&inner.children[child], from, to, policy, visit)?;
            }
        }
    }
    ControlFlow::Continue(())
}
