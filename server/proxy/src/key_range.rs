//! Ranges of keys as requests describe them.
//!
//! The members decode them with `KeyRange` of the crate `mvcc`. The proxy does not depend on the store, and sends the
//! ranges on in the form in which it has received them.

use bytes::Bytes;

/// The end of a range that contains all keys from its first one.
const NO_END: &[u8] = b"\0";

/// A single key if `end` is empty, otherwise the keys from `key` to before `end`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct KeyRange {
    pub(crate) key: Bytes,
    pub(crate) end: Bytes,
}

impl KeyRange {
    pub(crate) fn new(key: &Bytes, end: &Bytes) -> Self {
        Self {
            key: key.clone(),
            end: end.clone(),
        }
    }

    pub(crate) fn single(key: &Bytes) -> Self {
        Self::new(key, &Bytes::new())
    }

    /// Returns whether the range can contain a key.
    pub(crate) fn is_valid(&self) -> bool {
        self.end.is_empty() || self.end == NO_END || self.end > self.key
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.starts_before_end_of(other) && other.starts_before_end_of(self)
    }

    fn starts_before_end_of(&self, other: &Self) -> bool {
        match other.end.as_ref() {
            b"" => self.key <= other.key,
            NO_END => true,
            end => self.key.as_ref() < end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange::new(&key.into(), &end.into())
    }

    #[test]
    fn ranges_overlap_if_a_key_is_in_both() {
        for (first, second, expected) in [
            (range("a", ""), range("a", ""), true),
            (range("a", ""), range("b", ""), false),
            (range("a", "c"), range("b", ""), true),
            (range("a", "c"), range("c", ""), false),
            (range("a", "c"), range("a", ""), true),
            (range("a", "c"), range("b", "d"), true),
            (range("a", "c"), range("c", "d"), false),
            (range("b", "\0"), range("z", ""), true),
            (range("b", "\0"), range("a", ""), false),
            (range("b", "\0"), range("a", "b"), false),
            (range("b", "\0"), range("c", "\0"), true),
        ] {
            assert_eq!(first.overlaps(&second), expected, "{first:?} {second:?}");
            assert_eq!(second.overlaps(&first), expected, "{second:?} {first:?}");
        }
    }

    #[test]
    fn a_range_that_ends_before_its_start_is_invalid() {
        assert!(range("b", "").is_valid() && range("b", "\0").is_valid());
        assert!(range("b", "c").is_valid());
        assert!(!range("b", "b").is_valid() && !range("b", "a").is_valid());
    }
}
