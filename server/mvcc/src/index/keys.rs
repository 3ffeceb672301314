//! The sorted keys of one node of the key index, in a compact format: their common prefix is stored
//! once, followed by the suffixes. The index is a B+tree. Its leaves store their keys in this
//! format, and its inner nodes the separators between their children.
//!
//! The first eight bytes of each suffix are also stored as a big-endian number, which is called its
//! *head*. A search compares the key with every eighth head, and then with eight adjacent ones.
//! These memory accesses do not depend on each other. So for a node that is not in the processor's
//! cache, the search takes as long as one access, while a binary search takes as long as four. The
//! rest of a suffix is compared only if the heads are equal.
//!
//! The result of a search equals that of a binary search over the keys. A key needs its suffix and
//! twelve bytes, without a separate allocation.

use std::cmp::Ordering;
use std::ops::Range;

/// Maximum number of keys in a node.
pub(crate) const MAX_KEYS: usize = 64;
/// Number of heads that fill a line of the processor's cache.
const LINE_HEADS: usize = 8;
/// After keys were removed, the unused capacity of the buffer may exceed the size of the remaining
/// keys by this number of bytes.
const MAX_UNUSED_BYTES: usize = 1 << 10;

/// Sorted keys without duplicates: at most [`MAX_KEYS`] and less than 4 GiB.
#[derive(Debug, Clone)]
pub(crate) struct PackedKeys {
    len: usize,
    /// Length of the common prefix, which is stored at the start of `bytes`.
    shared: usize,
    /// The common prefix, followed by the suffixes of all keys in order.
    bytes: Vec<u8>,
    /// The offset in `bytes` at which each suffix ends.
    ends: [u32; MAX_KEYS],
    /// The first eight bytes of each suffix. Unused elements have the maximum value.
    heads: [u64; MAX_KEYS],
}

/// A stored key, borrowed as two slices: the common prefix of its node, and its suffix.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PackedKey<'k> {
    shared: &'k [u8],
    rest: &'k [u8],
}

impl Default for PackedKeys {
    fn default() -> Self {
        Self {
            len: 0,
            shared: 0,
            bytes: Vec::new(),
            ends: [0; MAX_KEYS],
            heads: [u64::MAX; MAX_KEYS],
        }
    }
}

impl PackedKeys {
    /// Builds the compact format from sorted keys.
    pub(crate) fn pack<'k>(
        keys: impl DoubleEndedIterator<Item = PackedKey<'k>> + ExactSizeIterator + Clone,
    ) -> Self {
        let mut packed = Self::default();
        let (Some(first), Some(last)) = (keys.clone().next(), keys.clone().next_back()) else {
            return packed;
        };

        let mut shared = shared_prefix(first, last);
        if keys.len() == 1 {
            // A single key would become the common prefix as a whole. Its last bytes stay in the
            // suffix instead, so that a next key which differs only there does not cause another
            // packing.
            shared = shared.saturating_sub(8);
        }

        let suffix_bytes: usize = keys.clone().map(|key| key.len() - shared).sum();
        packed.bytes.reserve_exact(shared + suffix_bytes);
        first.copy(0..shared, &mut packed.bytes);
        packed.shared = shared;

        for (at, key) in keys.enumerate() {
            let start = packed.bytes.len();
            key.copy(shared..key.len(), &mut packed.bytes);
            packed.heads[at] = sort_prefix(&packed.bytes[start..]);
            packed.ends[at] = packed.bytes.len() as u32;
            packed.len = at + 1;
        }
        packed
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the total length of all keys, each with the prefix. An insertion moves at most this
    /// many bytes.
    pub(crate) fn whole_bytes(&self) -> usize {
        self.bytes.len() - self.shared + self.shared * self.len
    }

    /// Returns the key at `at`.
    ///
    /// # Panics
    /// Panics if there is no such key.
    pub(crate) fn get(&self, at: usize) -> PackedKey<'_> {
        debug_assert!(at < self.len);
        PackedKey {
            shared: &self.bytes[..self.shared],
            rest: self.suffix(at),
        }
    }

    pub(crate) fn iter(
        &self,
    ) -> impl DoubleEndedIterator<Item = PackedKey<'_>> + ExactSizeIterator + Clone {
        (0..self.len).map(|at| self.get(at))
    }

    fn start(&self, at: usize) -> usize {
        match at {
            0 => self.shared,
            _ => self.ends[at - 1] as usize,
        }
    }

    fn suffix(&self, at: usize) -> &[u8] {
        &self.bytes[self.start(at)..self.ends[at] as usize]
    }

    /// Returns the index of `key`, or the index at which to insert it.
    pub(crate) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let shared = &self.bytes[..self.shared];
        // A key that is shorter than the common prefix comes before or after all keys.
        let Some((start, rest)) = key.split_at_checked(self.shared) else {
            return Err(if key > shared { self.len } else { 0 });
        };

        // `prefix` is the head of `key`. `line` is the group of eight heads that contains the last
        // smaller head, or the first group. The keys in `low..high` have the same head as `key`.
        let prefix = sort_prefix(rest);
        let (lines, _) = self.heads.as_chunks::<LINE_HEADS>();
        let line = lines[1..].iter().filter(|line| line[0] < prefix).count();
        let mut low = line * LINE_HEADS + lines[line].iter().filter(|head| **head < prefix).count();
        let mut high = low;
        while high < self.len && self.heads[high] == prefix {
            high += 1;
        }

        // A binary search compares the whole suffixes of these keys. The result holds only if `key`
        // starts with the common prefix, which is checked last.
        while low < high {
            let middle = low.midpoint(high);
            match self.suffix(middle).cmp(rest) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal if shared == start => return Ok(middle),
                Ordering::Equal => break,
            }
        }

        match start.cmp(shared) {
            Ordering::Less => Err(0),
            Ordering::Greater => Err(self.len),
            Ordering::Equal => Err(low),
        }
    }

    /// Inserts a key at `at`, which must be its position. There must be fewer than [`MAX_KEYS`]
    /// keys.
    pub(crate) fn insert(&mut self, at: usize, key: &[u8]) {
        debug_assert!(self.len < MAX_KEYS);
        // If the key lacks the common prefix, all keys are packed again.
        if self.len == 0 || !key.starts_with(&self.bytes[..self.shared]) {
            let new = std::iter::once(PackedKey::from(key));
            let before = self.iter().take(at);
            let keys: Vec<_> = before.chain(new).chain(self.iter().skip(at)).collect();
            *self = Self::pack(keys.iter().copied());
            return;
        }

        let rest = &key[self.shared..];
        let start = self.start(at);
        if self.bytes.capacity() - self.bytes.len() < rest.len() {
            let more = rest.len().max(self.bytes.len() / 8);
            self.bytes.reserve_exact(more);
        }
        let moved = self.bytes.len();
        self.bytes.extend_from_slice(rest);
        self.bytes.copy_within(start..moved, start + rest.len());
        self.bytes[start..start + rest.len()].copy_from_slice(rest);

        self.heads.copy_within(at..self.len, at + 1);
        self.heads[at] = sort_prefix(rest);
        self.ends.copy_within(at..self.len, at + 1);
        self.ends[at] = start as u32;
        self.len += 1;
        for end in &mut self.ends[at..self.len] {
            *end += rest.len() as u32;
        }
    }

    pub(crate) fn remove(&mut self, at: usize) {
        let range = self.start(at)..self.ends[at] as usize;
        let removed_bytes = range.len() as u32;
        self.bytes.drain(range);
        if self.bytes.capacity() > 2 * self.bytes.len() + MAX_UNUSED_BYTES {
            self.bytes.shrink_to(self.bytes.len() + MAX_UNUSED_BYTES);
        }
        self.heads.copy_within(at + 1..self.len, at);
        self.ends.copy_within(at + 1..self.len, at);
        self.len -= 1;
        self.heads[self.len] = u64::MAX;
        for end in &mut self.ends[at..self.len] {
            *end -= removed_bytes;
        }
    }

    /// Keeps the keys before `at` and returns the others.
    pub(crate) fn split_off(&mut self, at: usize) -> Self {
        let right = Self::pack(self.iter().skip(at));
        *self = Self::pack(self.iter().take(at));
        right
    }

    /// Appends keys, which must all be greater than the existing ones.
    pub(crate) fn append<'k>(&mut self, right: impl Iterator<Item = PackedKey<'k>>) {
        let mut keys: Vec<PackedKey<'_>> = self.iter().collect();
        for key in right {
            keys.push(key);
        }
        *self = Self::pack(keys.iter().copied());
    }
}

impl<'k> From<&'k [u8]> for PackedKey<'k> {
    fn from(key: &'k [u8]) -> Self {
        Self {
            shared: &[],
            rest: key,
        }
    }
}

impl PackedKey<'_> {
    pub(crate) fn len(self) -> usize {
        self.shared.len() + self.rest.len()
    }

    pub(crate) fn to_vec(self) -> Vec<u8> {
        [self.shared, self.rest].concat()
    }

    pub(crate) fn to_boxed(self) -> Box<[u8]> {
        self.to_vec().into()
    }

    /// Replaces the content of `buffer` by the key.
    pub(crate) fn read_into(self, buffer: &mut Vec<u8>) -> &[u8] {
        buffer.clear();
        self.append_to(buffer);
        buffer
    }

    pub(crate) fn append_to(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.shared);
        out.extend_from_slice(self.rest);
    }

    /// Returns the smallest key that is greater than this one.
    pub(crate) fn successor(self) -> Vec<u8> {
        let mut after = Vec::with_capacity(self.len() + 1);
        self.append_to(&mut after);
        after.push(0);
        after
    }

    pub(crate) fn equals(self, other: &[u8]) -> bool {
        self.compare(other) == Ordering::Equal
    }

    pub(crate) fn starts_with(self, prefix: &[u8]) -> bool {
        match prefix.split_at_checked(self.shared.len()) {
            Some((start, rest)) => self.rest.starts_with(rest) && self.shared == start,
            None => self.shared.starts_with(prefix),
        }
    }

    pub(crate) fn is_below(self, other: &[u8]) -> bool {
        self.compare(other) == Ordering::Less
    }

    pub(crate) fn is_above(self, other: &[u8]) -> bool {
        self.compare(other) == Ordering::Greater
    }

    fn compare(self, other: &[u8]) -> Ordering {
        match other.split_at_checked(self.shared.len()) {
            Some((start, rest)) => self.shared.cmp(start).then_with(|| self.rest.cmp(rest)),
            None => self.shared.cmp(other),
        }
    }

    /// Appends a range of the key's bytes to `out`.
    pub(crate) fn copy(self, range: Range<usize>, out: &mut Vec<u8>) {
        // `of` returns the part of `range` that lies in one of the two slices. `skipped` is the
        // number of the key's bytes before that slice.
        let of = |piece: &[u8], skipped: usize| {
            let clamp = |at: usize| at.saturating_sub(skipped).min(piece.len());
            clamp(range.start)..clamp(range.end)
        };
        out.extend_from_slice(&self.shared[of(self.shared, 0)]);
        out.extend_from_slice(&self.rest[of(self.rest, self.shared.len())]);
    }
}

/// Returns the shortest key that is greater than `left` and not greater than `right`. An inner node
/// stores it between two children.
pub(crate) fn separator(left: PackedKey<'_>, right: PackedKey<'_>) -> Box<[u8]> {
    let end = (shared_prefix(left, right) + 1).min(right.len());
    let mut separator = Vec::with_capacity(end);
    right.copy(0..end, &mut separator);
    separator.into()
}

/// Returns the length of the common prefix of two keys.
fn shared_prefix(a: PackedKey<'_>, b: PackedKey<'_>) -> usize {
    if a.shared.len() == b.shared.len() && a.shared == b.shared {
        let same = a.rest.iter().zip(b.rest).take_while(|(x, y)| x == y);
        return a.shared.len() + same.count();
    }
    let a = a.shared.iter().chain(a.rest);
    let b = b.shared.iter().chain(b.rest);
    a.zip(b).take_while(|(x, y)| x == y).count()
}

/// Returns the first eight bytes as a number whose order never contradicts that of the keys.
/// Shorter keys are padded with zeros.
pub(crate) fn sort_prefix(rest: &[u8]) -> u64 {
    if let Some(bytes) = rest.first_chunk::<8>() {
        return u64::from_be_bytes(*bytes);
    }
    let mut bytes = [0; 8];
    bytes[..rest.len()].copy_from_slice(rest);
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum Step {
        Insert(Vec<u8>),
        Remove(usize),
        SplitOff(usize, bool),
        Append,
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![Just(0u8), Just(b'a'), Just(b'b'), Just(255u8)];
        let long = (0..40u8).prop_map(|at| format!("/registry/pods/{at:03}").into_bytes());
        prop_oneof![proptest::collection::vec(byte, 0..14), long]
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            8 => key().prop_map(Step::Insert),
            2 => (0..MAX_KEYS).prop_map(Step::Remove),
            1 => (0..MAX_KEYS, any::<bool>()).prop_map(|(at, right)| Step::SplitOff(at, right)),
            1 => Just(Step::Append),
        ]
    }

    fn packed(keys: &[Vec<u8>]) -> PackedKeys {
        PackedKeys::pack(keys.iter().map(|key| PackedKey::from(&key[..])))
    }

    proptest! {
        #[test]
        fn packed_keys_match_a_sorted_list(
            steps in proptest::collection::vec(step(), 0..80),
            probes in proptest::collection::vec(key(), 30),
        ) {
            let (mut keys, mut model) = (PackedKeys::default(), Vec::<Vec<u8>>::new());
            for step in steps {
                match step {
                    Step::Insert(key) => if let (Err(at), true) = (model.binary_search(&key), model.len() < MAX_KEYS) {
                        prop_assert_eq!(keys.search(&key), Err(at));
                        keys.insert(at, &key);
                        model.insert(at, key);
                    },
                    Step::Remove(at) => if at < model.len() {
                        keys.remove(at);
                        model.remove(at);
                    },
                    Step::SplitOff(at, right) => if at <= model.len() {
                        let other = keys.split_off(at);
                        let other_model = model.split_off(at);
                        if right {
                            (keys, model) = (other, other_model);
                        }
                    },
                    Step::Append => {
                        let more = vec![vec![255; 20], [&[255; 20][..], b"more"].concat()];
                        if model.len() < MAX_KEYS - 1 && model.last() < Some(&more[0]) {
                            keys.append(packed(&more).iter());
                            model.extend(more);
                        }
                    }
                }
                prop_assert_eq!(keys.len(), model.len());
                prop_assert_eq!(keys.iter().map(PackedKey::to_vec).collect::<Vec<_>>(), model.clone());
                prop_assert_eq!(keys.whole_bytes(), model.iter().map(Vec::len).sum::<usize>());
            }
            for probe in probes.iter().chain(&model) {
                prop_assert_eq!(keys.search(probe), model.binary_search(probe));
                for (at, key) in model.iter().enumerate() {
                    prop_assert_eq!(keys.get(at).compare(probe), key.cmp(probe));
                }
            }
            for pair in model.windows(2) {
                let separator = separator(PackedKey::from(&pair[0][..]), PackedKey::from(&pair[1][..]));
                prop_assert!(*pair[0] < *separator && *separator <= *pair[1]);
            }
        }
    }
}
