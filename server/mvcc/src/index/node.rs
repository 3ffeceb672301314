//! The nodes of the key index's B+tree: leaves with up to 64 keys and their versions, and inner
//! nodes with up to 64 children. `tree.rs` walks through the nodes; this module changes, splits and
//! merges single nodes.
//!
//! A key is *live* if it exists, that is, its newest version is not a deletion. Nodes keep
//! summaries with which readers can skip them:
//!
//! - A leaf has one bit for each key that says whether it is live, and an inner node counts the
//!   live keys of each child.
//! - Every node knows the main revision at which one of its keys was last created or deleted.
//! - A leaf has upper bounds for the size and the number of versions of its keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use crate::index::entry::KeyVersions;
use crate::index::keys::{MAX_KEYS, PackedKey, PackedKeys, separator};

/// Maximum number of entries in a leaf, limited by the bits of a `u64`.
pub(crate) const MAX_LEAF_ENTRIES: usize = MAX_KEYS;
/// Maximum number of children of an inner node. It can have one more just before it is split.
pub(crate) const MAX_CHILDREN: usize = MAX_KEYS;
/// Neighbours are merged if together they have at most this number of entries.
const MERGE_THRESHOLD: usize = 48;
/// Maximum total length of a node's keys. Nodes with long keys have fewer of them, so that an
/// insertion moves few bytes.
pub(crate) const NODE_BYTES: usize = 32 << 10;
/// Neighbours are merged if together their keys have at most this length.
const MERGE_THRESHOLD_BYTES: usize = 24 << 10;

#[derive(Debug)]
pub(crate) enum Node {
    /// A reader can keep a reference to a leaf, to read it without the lock of the index. A writer
    /// then changes a copy.
    Leaf(Arc<Leaf>),
    Inner(Box<Inner>),
}

/// The right half of a node that was split, and the lower bound of its keys.
pub(crate) type Split = Option<(Box<[u8]>, Node)>;

/// Keys and their versions, sorted by key.
#[derive(Debug, Default)]
pub(crate) struct Leaf {
    keys: PackedKeys,
    entries: Vec<KeyVersions>,
    /// Bit i is set if key i exists, that is, its newest version is not a deletion.
    live: u64,
    /// The newest main revision at which a key of the leaf was created or deleted. After an entry
    /// was removed, it can be greater than necessary.
    existence_changed_at: i64,
    /// An entry can cache its value, and the eviction of that cache visits the leaves in turn. Bit
    /// i is set if a reader has used the value of entry i since the last visit. The eviction spares
    /// such values.
    read_marks: AtomicU64,
    /// The position after the last insertion. An insertion at this position shows that keys arrive
    /// in order.
    next: usize,
    /// Upper bounds for [`KeyVersions::live_record_len`] and [`KeyVersions::version_count`] of all
    /// entries. With them, a search for large or often written keys skips most leaves. Writes only
    /// raise them, and [`Leaf::recompute_bounds`] makes them exact again.
    record_len_bound: AtomicU32,
    version_count_bound: AtomicU32,
}

/// Subtrees sorted by key.
#[derive(Debug)]
pub(crate) struct Inner {
    /// Separator i is greater than all keys of child i, and not greater than any key of child
    /// i + 1.
    separators: PackedKeys,
    pub(crate) children: Vec<Node>,
    /// Number of existing keys in each child.
    pub(crate) live: Vec<u64>,
    /// The main revision at which a key of each child was last created or deleted.
    pub(crate) existence_changed_at: Vec<i64>,
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        Self {
            keys: self.keys.clone(),
            entries: self.entries.clone(),
            live: self.live,
            existence_changed_at: self.existence_changed_at,
            read_marks: AtomicU64::new(self.read_marks.load(Relaxed)),
            next: self.next,
            record_len_bound: self.record_len_bound().into(),
            version_count_bound: self.version_count_bound().into(),
        }
    }
}

/// Returns a mask of the bits below `at`.
fn below(at: usize) -> u64 {
    if at >= MAX_LEAF_ENTRIES {
        u64::MAX
    } else {
        (1 << at) - 1
    }
}

/// Inserts `bit` at position `at`, and moves the higher bits up.
fn insert_bit(bits: u64, at: usize, bit: bool) -> u64 {
    let low = bits & below(at);
    let high = bits & !below(at);
    low | high << 1 | u64::from(bit) << at
}

/// Removes the bit at position `at`, and moves the higher bits down.
fn remove_bit(bits: u64, at: usize) -> u64 {
    let low = bits & below(at);
    let high = bits & !below(at + 1);
    low | high >> 1
}

impl Node {
    /// Returns the number of existing keys below this node.
    pub(crate) fn live(&self) -> u64 {
        match self {
            Self::Leaf(leaf) => u64::from(leaf.live.count_ones()),
            Self::Inner(inner) => inner.live.iter().sum(),
        }
    }

    pub(crate) fn existence_changed_at(&self) -> i64 {
        match self {
            Self::Leaf(leaf) => leaf.existence_changed_at,
            Self::Inner(inner) => inner
                .existence_changed_at
                .iter()
                .copied()
                .max()
                .unwrap_or(0),
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.entries.len(),
            Self::Inner(inner) => inner.children.len(),
        }
    }

    fn key_bytes(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.keys.whole_bytes(),
            Self::Inner(inner) => inner.separators.whole_bytes(),
        }
    }

    fn has_no_entries(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.entries.is_empty(),
            Self::Inner(inner) => inner.children.len() == 1 && inner.children[0].has_no_entries(),
        }
    }
}

impl Leaf {
    /// Creates a leaf from sorted keys, at most [`MAX_LEAF_ENTRIES`], and their versions.
    pub(crate) fn from_sorted<'k>(
        keys: impl DoubleEndedIterator<Item = PackedKey<'k>> + ExactSizeIterator + Clone,
        entries: Vec<KeyVersions>,
    ) -> Self {
        let mut leaf = Self {
            keys: PackedKeys::pack(keys),
            entries,
            ..Self::default()
        };
        leaf.recompute_existence_changed_at();
        leaf.recompute_bounds();
        for (at, entry) in leaf.entries.iter().enumerate() {
            leaf.live |= u64::from(entry.is_live()) << at;
        }
        leaf
    }

    pub(crate) fn key(&self, at: usize) -> PackedKey<'_> {
        self.keys.get(at)
    }

    pub(crate) fn entries(&self) -> &[KeyVersions] {
        &self.entries
    }

    /// Returns the versions at `at`. The caller must not delete or recreate the key through the
    /// reference, unless it calls `update_after_write` afterwards.
    pub(crate) fn entry_mut(&mut self, at: usize) -> &mut KeyVersions {
        &mut self.entries[at]
    }

    pub(crate) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.keys.search(key)
    }

    /// Returns the bits of the existing keys with `from <= index < to`.
    pub(crate) fn live_entry_bits(&self, from: usize, to: usize) -> u64 {
        self.live & below(to) & !below(from)
    }

    /// Returns the bits of all entries with `from <= index < to`.
    pub(crate) fn entry_bits(&self, from: usize, to: usize) -> u64 {
        below(to) & !below(from)
    }

    pub(crate) fn mark_read(&self, at: usize) {
        let bit = 1 << at;
        if self.read_marks.load(Relaxed) & bit == 0 {
            self.read_marks.fetch_or(bit, Relaxed);
        }
    }

    /// Clears the read marks and returns their former state.
    pub(crate) fn take_read_marks(&mut self) -> u64 {
        std::mem::take(self.read_marks.get_mut())
    }

    pub(crate) fn record_len_bound(&self) -> u32 {
        self.record_len_bound.load(Relaxed)
    }

    pub(crate) fn version_count_bound(&self) -> u32 {
        self.version_count_bound.load(Relaxed)
    }

    /// Lowers the bounds to the actual maximums. A reader can call this without a lock, because a
    /// writer changes a copy of a leaf that is being read.
    pub(crate) fn recompute_bounds(&self) {
        let record_len = self.entries.iter().map(KeyVersions::live_record_len).max();
        let versions = self.entries.iter().map(KeyVersions::version_count).max();
        self.record_len_bound
            .store(record_len.unwrap_or(0), Relaxed);
        self.version_count_bound
            .store(versions.unwrap_or(0) as u32, Relaxed);
    }

    fn raise_bounds(&mut self, record_len: u32, version_count: u32) {
        self.record_len_bound = self.record_len_bound().max(record_len).into();
        self.version_count_bound = self.version_count_bound().max(version_count).into();
    }

    fn raise_bounds_for(&mut self, at: usize) {
        let entry = &self.entries[at];
        self.raise_bounds(entry.live_record_len(), entry.version_count() as u32);
    }

    /// Updates the leaf after a write of an entry. Returns the change of the number of existing
    /// keys.
    pub(crate) fn update_after_write(&mut self, at: usize) -> i64 {
        self.raise_bounds_for(at);
        let before = self.live >> at & 1;
        let now = u64::from(self.entries[at].is_live());
        self.live = self.live & !(1 << at) | now << at;
        self.existence_changed_at = self
            .existence_changed_at
            .max(self.entries[at].current.existence_changed_at());
        now as i64 - before as i64
    }

    /// Deletes the existing keys whose bits are set in `bits`, in ascending order. `delete` must
    /// add a deletion at main revision `main` to the versions of each key.
    pub(crate) fn delete_keys(
        &mut self,
        bits: u64,
        main: i64,
        delete: &mut dyn FnMut(PackedKey<'_>, &mut KeyVersions),
    ) {
        debug_assert_eq!(bits & !self.live, 0, "only existing keys can be deleted");
        let mut rest = bits;
        while rest != 0 {
            let at = rest.trailing_zeros() as usize;
            rest &= rest - 1;
            delete(self.keys.get(at), &mut self.entries[at]);
        }

        self.live &= !bits;
        if bits != 0 {
            self.raise_bounds(0, self.version_count_bound().saturating_add(1));
            self.existence_changed_at = self.existence_changed_at.max(main);
        }
    }

    /// Returns the main revision at which a key was last created or deleted.
    pub(crate) fn existence_changed_at(&self) -> i64 {
        self.existence_changed_at
    }

    /// Inserts an entry and splits the leaf if it is full.
    pub(crate) fn insert(&mut self, at: usize, key: &[u8], entry: KeyVersions) -> Split {
        if self.entries.len() < MAX_LEAF_ENTRIES {
            self.insert_here(at, key, entry);
            // A leaf with long keys is split before it has the maximum number of entries.
            let is_heavy = self.keys.whole_bytes() > NODE_BYTES && self.entries.len() > 1;
            return is_heavy.then(|| {
                let right = self.split_off(self.entries.len() / 2);
                self.split(right)
            });
        }

        // Keys are probably being inserted in order if the new one goes to the end of the leaf, or
        // directly after the previous insertion and into the upper half. The leaf is then split at
        // the insertion point instead of in the middle. The following keys go into the same leaf as
        // the new one and fill it, so that no half-empty leaves remain. Otherwise each half gets
        // the same number of entries.
        let in_order = at == MAX_LEAF_ENTRIES || at == self.next && at >= MAX_LEAF_ENTRIES / 2;
        let middle = if in_order { at } else { MAX_LEAF_ENTRIES / 2 };
        let mut right = self.split_off(middle);
        if at > middle || at == MAX_LEAF_ENTRIES {
            right.insert_here(at - middle, key, entry);
        } else {
            self.insert_here(at, key, entry);
        }
        Some(self.split(right))
    }

    /// Returns the new right sibling of this leaf as a node, with the separator between them.
    fn split(&self, right: Self) -> (Box<[u8]>, Node) {
        let separator = separator(self.key(self.entries.len() - 1), right.key(0));
        (separator, Node::Leaf(Arc::new(right)))
    }

    pub(crate) fn remove(&mut self, at: usize) -> KeyVersions {
        self.keys.remove(at);
        self.live = remove_bit(self.live, at);
        let read_marks = self.read_marks.get_mut();
        *read_marks = remove_bit(*read_marks, at);
        self.entries.remove(at)
    }

    fn insert_here(&mut self, at: usize, key: &[u8], entry: KeyVersions) {
        self.live = insert_bit(self.live, at, entry.is_live());
        self.existence_changed_at = self
            .existence_changed_at
            .max(entry.current.existence_changed_at());
        let read_marks = self.read_marks.get_mut();
        *read_marks = insert_bit(*read_marks, at, false);

        self.keys.insert(at, key);
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(8);
        }
        self.entries.insert(at, entry);
        self.raise_bounds_for(at);
        self.next = at + 1;
    }

    fn split_off(&mut self, at: usize) -> Self {
        let read_marks = self.read_marks.get_mut();
        let mut right = Self {
            keys: self.keys.split_off(at),
            entries: Vec::with_capacity((self.entries.len() - at + 8).min(MAX_LEAF_ENTRIES)),
            live: self.live.unbounded_shr(at as u32),
            read_marks: AtomicU64::new(read_marks.unbounded_shr(at as u32)),
            ..Self::default()
        };

        *read_marks &= below(at);
        self.live &= below(at);
        right.raise_bounds(self.record_len_bound(), self.version_count_bound());
        right.entries.extend(self.entries.drain(at..));

        if !right.entries.is_empty() {
            self.entries.shrink_to(at + 8);
            self.recompute_existence_changed_at();
            right.recompute_existence_changed_at();
        }
        right
    }

    fn recompute_existence_changed_at(&mut self) {
        let revisions = self
            .entries
            .iter()
            .map(|entry| entry.current.existence_changed_at());
        self.existence_changed_at = revisions.max().unwrap_or(0);
    }

    fn append_all(&mut self, mut right: Self) {
        let at = self.entries.len();
        self.live |= right.live << at;
        self.raise_bounds(right.record_len_bound(), right.version_count_bound());
        self.existence_changed_at = self.existence_changed_at.max(right.existence_changed_at);
        let read_marks = *right.read_marks.get_mut();
        *self.read_marks.get_mut() |= read_marks << at;
        self.keys.append(right.keys.iter());
        self.entries.append(&mut right.entries);
    }
}

impl Inner {
    /// Creates an inner node. There must be one separator less than children.
    pub(crate) fn new(separators: PackedKeys, children: Vec<Node>) -> Self {
        debug_assert_eq!(separators.len() + 1, children.len());
        let live = children.iter().map(Node::live).collect();
        let existence_changed_at = children.iter().map(Node::existence_changed_at).collect();
        Self {
            separators,
            children,
            live,
            existence_changed_at,
        }
    }

    pub(crate) fn child_of(&self, key: &[u8]) -> usize {
        match self.separators.search(key) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    /// Returns the lower bound of the next child's keys.
    pub(crate) fn upper_bound(&self, child: usize) -> Option<PackedKey<'_>> {
        (child < self.separators.len()).then(|| self.separators.get(child))
    }

    /// Returns whether the lower bound of `child` is at or after `to`, so that none of its keys is
    /// in a range that ends before `to`. `child` must not be the first child. If `to` is `None`,
    /// the range has no end.
    #[inline]
    pub(crate) fn is_past_end(&self, child: usize, to: Option<&[u8]>) -> bool {
        to.is_some_and(|to| {
            self.upper_bound(child - 1)
                .is_some_and(|bound| !bound.is_below(to))
        })
    }

    /// Inserts the right half of a child that was split, and splits this node if it is full.
    pub(crate) fn insert_split(
        &mut self,
        child: usize,
        separator: Box<[u8]>,
        right: Node,
    ) -> Split {
        let right_live = right.live();
        self.live[child] -= right_live;
        self.existence_changed_at[child] = self.children[child].existence_changed_at();
        self.existence_changed_at
            .insert(child + 1, right.existence_changed_at());
        self.children.insert(child + 1, right);
        self.live.insert(child + 1, right_live);
        self.separators.insert(child, &separator);

        // A node with long separators is split before it has the maximum number of children.
        let is_heavy = self.separators.whole_bytes() > NODE_BYTES && self.children.len() > 3;
        if self.children.len() <= MAX_CHILDREN && !is_heavy {
            return None;
        }

        // If the last child was split, keys are probably inserted in order. Then only the new child
        // moves to the right node, so that this one stays full. `middle` is the last child that
        // stays.
        let middle = match self.children.len() {
            count if child + 2 == count => count - 2,
            count => (count - 1) / 2,
        };
        let right_separators = self.separators.split_off(middle + 1);
        let middle_separator = self.separators.get(middle).to_boxed();
        self.separators.remove(middle);
        let right = Self::new(right_separators, self.children.split_off(middle + 1));
        self.live.truncate(middle + 1);
        self.existence_changed_at.truncate(middle + 1);
        Some((middle_separator, Node::Inner(Box::new(right))))
    }

    /// Removes `child` if it is empty, or merges it with a neighbour if both are small.
    pub(crate) fn rebalance(&mut self, child: usize) {
        if self.children.len() == 1 {
            return;
        }
        if self.children[child].has_no_entries() {
            self.children.remove(child);
            self.live.remove(child);
            self.existence_changed_at.remove(child);
            let at = child.min(self.separators.len() - 1);
            self.separators.remove(at);
            return;
        }

        // The child is merged with its left neighbour if possible, and otherwise with its right
        // one.
        let left = child.saturating_sub(1);
        let last = child.min(self.children.len() - 2);
        if let Some(left) = (left..=last).find(|left| self.can_merge(*left)) {
            self.merge(left);
        }
    }

    /// Returns whether a child and its right neighbour are small enough to be merged.
    fn can_merge(&self, left: usize) -> bool {
        let right = &self.children[left + 1];
        let left = &self.children[left];
        left.len() + right.len() <= MERGE_THRESHOLD
            && left.key_bytes() + right.key_bytes() <= MERGE_THRESHOLD_BYTES
    }

    /// Merges child `left` with its right neighbour.
    fn merge(&mut self, left: usize) {
        let right = self.children.remove(left + 1);
        let separator = self.separators.get(left).to_boxed();
        self.separators.remove(left);
        self.live[left] += self.live.remove(left + 1);
        self.existence_changed_at[left] =
            self.existence_changed_at[left].max(self.existence_changed_at.remove(left + 1));

        match (&mut self.children[left], right) {
            (Node::Leaf(leaf), Node::Leaf(right)) => {
                Arc::make_mut(leaf).append_all(Arc::unwrap_or_clone(right));
            }
            (Node::Inner(inner), Node::Inner(mut right)) => {
                let separator = std::iter::once(PackedKey::from(&separator[..]));
                inner
                    .separators
                    .append(separator.chain(right.separators.iter()));
                inner.children.append(&mut right.children);
                inner.live.append(&mut right.live);
                inner
                    .existence_changed_at
                    .append(&mut right.existence_changed_at);
            }
            _ => unreachable!("children of one node are of one height"),
        }
    }
}
