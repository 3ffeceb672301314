//! A leaf of the memory engine's tree: up to a few dozen rows in one buffer. The tree in `tree.rs`
//! decides when leaves are split and merged, and a dump stores each leaf as one block.
//!
//! Rows are ordered by key. A row needs its own bytes, two to six bytes for its lengths, and eight
//! for its slot. Replaced and deleted rows stay in the buffer as garbage, which never exceeds a
//! quarter of the buffer.

use std::ops::Range;

/// Maximum size of a leaf. A larger row has a separate leaf.
pub(super) const LEAF_BYTES: usize = if cfg!(test) { 256 } else { 32 << 10 };

/// The length of a key's *prefix*, which is left out of its hint (see [`Slot::hint`]). Most keys
/// are big-endian revisions, whose first four bytes change only once in four billion revisions, and
/// so would not tell the keys of a leaf apart.
const PREFIX_BYTES: usize = 4;

/// The position of a row in the buffer, and a part of its key. Most comparisons of a search need
/// only that part, and so do not read the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    at: u32,
    /// The four bytes of the key after its prefix, padded with zeros.
    hint: u32,
}

/// Rows in ascending order of their keys.
#[derive(Debug, Default)]
pub(super) struct Leaf {
    /// Rows in the order in which they were written: key length, value length (both LEB128), key,
    /// value.
    bytes: Vec<u8>,
    /// The positions of the rows, in the order of their keys.
    slots: Vec<Slot>,
    /// Whether all keys have the same first [`PREFIX_BYTES`] bytes, so that comparing hints gives
    /// the order of the keys.
    has_hints: bool,
    /// Bytes of replaced and deleted rows.
    garbage: usize,
}

impl Clone for Leaf {
    /// Copies the live rows only, and reserves the same capacity for appends.
    fn clone(&self) -> Self {
        self.copy(0..self.slots.len(), self.bytes.capacity())
    }
}

impl Leaf {
    pub(super) fn with_append_capacity() -> Self {
        Self {
            bytes: Vec::with_capacity(LEAF_BYTES),
            ..Self::default()
        }
    }

    /// Decodes rows that [`Leaf::encode`] wrote. Returns the reason if they are invalid.
    pub(super) fn decode(bytes: Vec<u8>, rows: usize) -> Result<Self, &'static str> {
        if u32::try_from(bytes.len()).is_err() {
            return Err("block too large");
        }

        // A row has at least two bytes.
        let mut slots = Vec::with_capacity(rows.min(bytes.len() / 2));
        let mut at = 0;
        let mut first_key: Option<&[u8]> = None;
        let mut previous: Option<&[u8]> = None;
        let mut has_hints = true;
        while at < bytes.len() {
            let row = Row::parse(&bytes[at..]).ok_or("row exceeds its block")?;
            if previous.is_some_and(|previous| previous >= row.key) {
                return Err("keys do not ascend");
            }
            previous = Some(row.key);
            has_hints &= have_same_prefix(first_key.get_or_insert(row.key), row.key);
            slots.push(Slot {
                at: u32::try_from(at).expect("checked above"),
                hint: hint(row.key),
            });
            at += row.size;
        }

        if slots.len() != rows {
            return Err("wrong number of rows");
        }
        Ok(Self {
            bytes,
            slots,
            has_hints,
            garbage: 0,
        })
    }

    /// Appends the live rows to `buffer`, in the order of their keys.
    pub(super) fn encode(&self, buffer: &mut Vec<u8>) {
        // Slots are compared by their offset first. So they are sorted if the rows were written in
        // the order of their keys, and the buffer can then be copied as it is.
        if self.garbage == 0 && self.slots.is_sorted() {
            buffer.extend_from_slice(&self.bytes);
            return;
        }
        for index in 0..self.slots.len() {
            buffer.extend_from_slice(self.raw(index));
        }
    }

    pub(super) fn rows(&self) -> usize {
        self.slots.len()
    }

    /// Returns the bytes of the live rows.
    pub(super) fn live_bytes(&self) -> usize {
        self.bytes.len() - self.garbage
    }

    /// Returns the bytes of allocated memory.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.bytes.capacity() + self.slots.capacity() * size_of::<Slot>()
    }

    pub(super) fn row(&self, index: usize) -> (&[u8], &[u8]) {
        let row = self.at(index);
        (row.key, row.value)
    }

    pub(super) fn key(&self, index: usize) -> &[u8] {
        self.at(index).key
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let index = self.find(key).ok()?;
        Some(self.at(index).value)
    }

    /// Returns the index of the row with `key`, or the index at which to insert it.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let full = |slot: &Slot| parse(&self.bytes, slot.at).key.cmp(key);
        match self.slots.first() {
            Some(first) if self.has_hints => {
                if !have_same_prefix(parse(&self.bytes, first.at).key, key) {
                    return self.slots.binary_search_by(full);
                }
                let hint = hint(key);
                self.slots
                    .binary_search_by(|slot| slot.hint.cmp(&hint).then_with(|| full(slot)))
            }
            _ => self.slots.binary_search_by(full),
        }
    }

    /// Does the same as [`Leaf::find`], but is faster if `key` is greater than all existing keys,
    /// as it is for most writes.
    pub(super) fn find_to_write(&self, key: &[u8]) -> Result<usize, usize> {
        match self.slots.last() {
            Some(last) if parse(&self.bytes, last.at).key >= key => self.find(key),
            _ => Err(self.slots.len()),
        }
    }

    pub(super) fn has_room(&self, key: &[u8], value: &[u8]) -> bool {
        let size = encoded_size(key, value);
        self.slots.is_empty() || self.live_bytes() + size <= LEAF_BYTES
    }

    /// Inserts a row at an `index` that [`Leaf::find`] returned.
    pub(super) fn insert(&mut self, index: usize, key: &[u8], value: &[u8]) {
        let size = encoded_size(key, value);
        // If the buffer would have to grow, the garbage is dropped first.
        if self.garbage > 0 && self.bytes.len() + size > self.bytes.capacity() {
            *self = self.copy(0..self.slots.len(), self.live_bytes() + size);
        }

        let slot = Slot {
            at: self.end(),
            hint: hint(key),
        };
        self.has_hints = match self.slots.first() {
            Some(first) => {
                self.has_hints && have_same_prefix(parse(&self.bytes, first.at).key, key)
            }
            // The first key allows hints if it is long enough to have a prefix.
            None => have_same_prefix(key, key),
        };

        write_length(&mut self.bytes, key.len());
        write_length(&mut self.bytes, value.len());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.slots.insert(index, slot);
    }

    /// Replaces the value of the row at `index`: in place if the length is the same, and otherwise
    /// by appending a new row.
    pub(super) fn replace(&mut self, index: usize, value: &[u8]) {
        let row = self.at(index);
        let key_len = row.key.len();
        let size = row.size;
        let old_len = row.value.len();
        let end = self.slots[index].at as usize + size;

        if old_len == value.len() {
            self.bytes[end - old_len..end].copy_from_slice(value);
            return;
        }

        let at = self.end();
        write_length(&mut self.bytes, key_len);
        write_length(&mut self.bytes, value.len());
        let key_end = end - old_len;
        self.bytes.extend_from_within(key_end - key_len..key_end);
        self.bytes.extend_from_slice(value);
        self.garbage += size;
        self.slots[index].at = at;
        self.compact_buffer();
    }

    pub(super) fn remove(&mut self, rows: Range<usize>) {
        for index in rows.clone() {
            self.garbage += self.at(index).size;
        }
        self.slots.drain(rows);
        self.compact_buffer();
    }

    /// Moves the rows from `index` on to a new leaf.
    pub(super) fn split_off(&mut self, index: usize) -> Leaf {
        let right = self.copy(index..self.slots.len(), 0);
        *self = self.copy(0..index, 0);
        right
    }

    /// Appends the rows of `right`. All of their keys must be greater than the existing ones.
    pub(super) fn merge(&mut self, right: &Leaf) {
        if self.garbage > 0 || self.bytes.capacity() < self.bytes.len() + right.live_bytes() {
            *self = self.copy(0..self.slots.len(), self.live_bytes() + right.live_bytes());
        }
        if right.rows() == 0 {
            return;
        }
        // The hints stay usable only if all keys of both leaves have the same prefix.
        self.has_hints = right.has_hints
            && (self.rows() == 0
                || (self.has_hints && have_same_prefix(self.key(0), right.key(0))));
        self.push_rows(right, 0..right.rows());
    }

    /// Releases the unused capacity of a leaf that gets no more appends.
    pub(super) fn shrink_to_fit(&mut self) {
        self.slots.shrink_to_fit();
        if self.bytes.capacity() - self.bytes.len() > LEAF_BYTES / 16 {
            self.bytes.shrink_to_fit();
        }
    }

    /// Returns a new leaf with these rows and without garbage. Its buffer has at least `capacity`
    /// bytes.
    fn copy(&self, rows: Range<usize>, capacity: usize) -> Leaf {
        let size: usize = rows.clone().map(|index| self.at(index).size).sum();
        let mut leaf = Leaf {
            bytes: Vec::with_capacity(size.max(capacity)),
            slots: Vec::with_capacity(rows.len()),
            has_hints: self.has_hints,
            garbage: 0,
        };
        leaf.push_rows(self, rows);
        leaf
    }

    fn push_rows(&mut self, from: &Leaf, rows: Range<usize>) {
        for index in rows {
            self.slots.push(Slot {
                at: self.end(),
                hint: from.slots[index].hint,
            });
            self.bytes.extend_from_slice(from.raw(index));
        }
    }

    /// Drops the garbage if it fills more than a quarter of the buffer.
    fn compact_buffer(&mut self) {
        if self.garbage * 4 > self.bytes.len() {
            *self = self.copy(0..self.slots.len(), 0);
        }
    }

    /// Returns the offset at which the next row is written.
    fn end(&self) -> u32 {
        u32::try_from(self.bytes.len()).expect("a leaf is one large row or 32 KiB of small ones")
    }

    fn at(&self, index: usize) -> Row<'_> {
        parse(&self.bytes, self.slots[index].at)
    }

    /// Returns the encoded row at `index`, including its lengths.
    fn raw(&self, index: usize) -> &[u8] {
        let at = self.slots[index].at as usize;
        &self.bytes[at..at + self.at(index).size]
    }
}

struct Row<'a> {
    key: &'a [u8],
    value: &'a [u8],
    /// Bytes of the whole row, including its lengths.
    size: usize,
}

impl<'a> Row<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Row<'a>> {
        let (key_len, after_key_len) = read_length(bytes)?;
        let (value_len, body) = read_length(after_key_len)?;
        let (key, rest) = body.split_at_checked(key_len)?;
        let (value, rest) = rest.split_at_checked(value_len)?;
        Some(Row {
            key,
            value,
            size: bytes.len() - rest.len(),
        })
    }
}

fn parse(bytes: &[u8], at: u32) -> Row<'_> {
    Row::parse(&bytes[at as usize..]).expect("a slot points to a whole row")
}

/// Returns whether both keys are long enough to have a prefix, and the prefixes are equal.
fn have_same_prefix(a: &[u8], b: &[u8]) -> bool {
    match (
        a.first_chunk::<PREFIX_BYTES>(),
        b.first_chunk::<PREFIX_BYTES>(),
    ) {
        (Some(a), Some(b)) => a == b,
        _ => false,
    }
}

/// Returns the [`Slot::hint`] of a key.
fn hint(key: &[u8]) -> u32 {
    match key.get(PREFIX_BYTES..PREFIX_BYTES + 4) {
        Some(bytes) => u32::from_be_bytes(bytes.try_into().expect("four bytes")),
        None => {
            let mut padded = [0; 4];
            let rest = key.get(PREFIX_BYTES..).unwrap_or_default();
            padded[..rest.len()].copy_from_slice(rest);
            u32::from_be_bytes(padded)
        }
    }
}

fn encoded_size(key: &[u8], value: &[u8]) -> usize {
    length_size(key.len()) + length_size(value.len()) + key.len() + value.len()
}

/// Returns the number of bytes that [`write_length`] needs for `length`.
fn length_size(length: usize) -> usize {
    let bits = usize::BITS - (length | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

fn write_length(bytes: &mut Vec<u8>, mut length: usize) {
    while length >= 0x80 {
        bytes.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
}

fn read_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut length = 0;
    for (index, &byte) in bytes.iter().take(5).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Some((length, &bytes[index + 1..]));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_round_trip_at_their_edges() {
        for length in [0, 1, 127, 128, 16_383, 16_384, u32::MAX as usize] {
            let mut bytes = Vec::new();
            write_length(&mut bytes, length);
            assert_eq!(bytes.len(), length_size(length));
            assert_eq!(read_length(&bytes), Some((length, &[][..])));
        }
        assert_eq!(read_length(&[0x80]), None);
    }

    #[test]
    fn leaf_is_compacted_before_a_quarter_is_unused() {
        let mut leaf = Leaf::default();
        for index in 0..100u8 {
            leaf.insert(usize::from(index), &[index], &[index; 100]);
        }
        for round in 0..1000usize {
            leaf.replace(round % 100, &vec![1; 90 + round % 20]);
            assert!(leaf.garbage * 4 <= leaf.bytes.len());
        }
        leaf.remove(10..95);
        assert_eq!(leaf.rows(), 15);
        assert!(leaf.allocated_bytes() < 15 * 150);
        let mut block = Vec::new();
        leaf.encode(&mut block);
        let read = Leaf::decode(block, 15).unwrap();
        for index in 0..15 {
            assert_eq!(read.row(index), leaf.row(index));
        }
    }

    #[test]
    fn invalid_blocks_are_rejected() {
        let mut leaf = Leaf::default();
        leaf.insert(0, b"a", b"1");
        leaf.insert(1, b"b", b"2");
        let mut block = Vec::new();
        leaf.encode(&mut block);
        assert!(Leaf::decode(block.clone(), 3).is_err());
        assert!(Leaf::decode(block[..7].to_vec(), 2).is_err());
        let swapped = [&block[4..], &block[..4]].concat();
        assert_eq!(Leaf::decode(swapped, 2).unwrap_err(), "keys do not ascend");
    }
}
