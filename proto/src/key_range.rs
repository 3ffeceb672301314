//! The range of keys that a request refers to. etcd encodes it in the fields `key` and `range_end`:
//! an empty `range_end` means the single key, a zero byte means all keys from `key` on, and any
//! other value is the exclusive end. Code that handles requests decodes the two fields into a
//! [`KeyRange`].

use bytes::Bytes;

/// The decoded `key` and `range_end` of a request. `K` is a borrowed or an owned key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyRange<K = Bytes> {
    pub from: K,
    pub to: RangeEnd<K>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RangeEnd<K> {
    /// The range has only its first key.
    Single,
    /// The range ends before this key.
    Before(K),
    /// The range has all keys from its first one on.
    Unbounded,
}

impl<K: AsRef<[u8]>> RangeEnd<K> {
    /// Returns the `range_end` of a request.
    pub fn encode(&self) -> &[u8] {
        match self {
            Self::Single => &[],
            Self::Before(end) => end.as_ref(),
            Self::Unbounded => &[0],
        }
    }
}

impl KeyRange<Bytes> {
    /// Decodes the fields of a request like [`KeyRange::decode`], but shares the request's buffers
    /// instead of borrowing them.
    pub fn new(key: &Bytes, end: &Bytes) -> Self {
        let from = key.clone();
        let to = match KeyRange::decode(key, end).to {
            RangeEnd::Single => RangeEnd::Single,
            RangeEnd::Before(_) => RangeEnd::Before(end.clone()),
            RangeEnd::Unbounded => RangeEnd::Unbounded,
        };
        Self { from, to }
    }

    pub fn single(key: &Bytes) -> Self {
        Self::new(key, &Bytes::new())
    }

    pub fn range_end(&self) -> Bytes {
        match &self.to {
            RangeEnd::Single => Bytes::new(),
            RangeEnd::Before(end) => end.clone(),
            RangeEnd::Unbounded => Bytes::from_static(&[0]),
        }
    }

    /// Returns whether the range can contain a key.
    pub fn is_valid(&self) -> bool {
        self.starts_before_end_of(self)
    }

    /// Returns whether a key can be in both ranges.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.starts_before_end_of(other) && other.starts_before_end_of(self)
    }

    /// Returns whether the first key of this range is not beyond the last key that `other` can
    /// contain.
    fn starts_before_end_of(&self, other: &Self) -> bool {
        match &other.to {
            RangeEnd::Single => self.from <= other.from,
            RangeEnd::Before(end) => self.from < *end,
            RangeEnd::Unbounded => true,
        }
    }
}

impl<'k> KeyRange<&'k [u8]> {
    /// Decodes the fields `key` and `range_end` of a request.
    #[inline]
    pub fn decode(key: &'k [u8], end: &'k [u8]) -> Self {
        let to = match end {
            [] => RangeEnd::Single,
            [0] => RangeEnd::Unbounded,
            end => RangeEnd::Before(end),
        };
        Self { from: key, to }
    }

    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self.to {
            RangeEnd::Single => key == self.from,
            RangeEnd::Before(end) => self.from <= key && key < end,
            RangeEnd::Unbounded => self.from <= key,
        }
    }

    #[inline]
    pub fn is_single_key(&self) -> bool {
        self.to == RangeEnd::Single
    }

    /// Returns the exclusive upper bound for an iteration over the range; `None` if the range is
    /// unbounded. It is also `None` for a single key, because its bound would have to be allocated.
    #[inline]
    pub fn bound(&self) -> Option<&'k [u8]> {
        match self.to {
            RangeEnd::Before(end) => Some(end),
            RangeEnd::Single | RangeEnd::Unbounded => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_end_round_trips() {
        for end in [&b""[..], b"\0", b"\0\0", b"b"] {
            assert_eq!(KeyRange::decode(b"a", end).to.encode(), end);
            let shared = KeyRange::new(&"a".into(), &Bytes::from_static(end));
            assert_eq!(shared.range_end(), end);
        }
    }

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
