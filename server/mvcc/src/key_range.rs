//! A range of keys as etcd encodes it.

/// The keys from `from` to an end. All crates of a member that read `range_end` decode it here. `K` is a borrowed or an
/// owned key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyRange<K> {
    /// The first key.
    pub from: K,
    pub to: RangeEnd<K>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RangeEnd<K> {
    /// The range has only its first key.
    Single,
    /// The range ends before this key.
    Before(K),
    /// The range has no upper bound.
    Unbounded,
}

/// Returns the `range_end` of a request for all keys that start with `prefix`, as `GetPrefixRangeEnd` of etcd's client.
#[must_use]
pub fn prefix_range_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    // The last byte that can be raised is; those after it are dropped.
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end;
        }
    }
    // No key follows all those with this prefix.
    vec![0]
}

impl<K: AsRef<[u8]>> RangeEnd<K> {
    /// Returns the `range_end` of a request.
    #[must_use]
    pub fn encode(&self) -> &[u8] {
        match self {
            Self::Single => &[],
            Self::Before(end) => end.as_ref(),
            Self::Unbounded => &[0],
        }
    }
}

impl<'k> KeyRange<&'k [u8]> {
    /// Decodes `key` and `range_end` of a request.
    #[must_use]
    pub fn decode(key: &'k [u8], end: &'k [u8]) -> Self {
        let to = match end {
            [] => RangeEnd::Single,
            [0] => RangeEnd::Unbounded,
            end => RangeEnd::Before(end),
        };
        Self { from: key, to }
    }

    /// Returns whether the range includes `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self.to {
            RangeEnd::Single => key == self.from,
            RangeEnd::Before(end) => self.from <= key && key < end,
            RangeEnd::Unbounded => self.from <= key,
        }
    }

    pub(crate) fn is_single_key(&self) -> bool {
        self.to == RangeEnd::Single
    }

    /// Returns the upper bound for a walk. Returns None for a single key, because its bound would have to be allocated.
    pub(crate) fn bound(&self) -> Option<&'k [u8]> {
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
    fn prefix_range_end_is_after_all_keys_with_the_prefix() {
        for (prefix, end) in [
            (&b"a/"[..], &b"a0"[..]),
            (b"a\xff", b"b"),
            (b"\xff\xff", b"\0"),
            (b"", b"\0"),
        ] {
            assert_eq!(prefix_range_end(prefix), end, "{prefix:?}");
        }
    }

    #[test]
    fn range_end_round_trips() {
        for end in [&b""[..], b"\0", b"\0\0", b"b"] {
            assert_eq!(KeyRange::decode(b"a", end).to.encode(), end);
        }
    }
}
