//! The key ranges that a user can read and write (etcd: `server/auth/range_perm_cache.go`). They
//! are combined from the permissions of all its roles, and every request of the user is checked
//! against them.
//!
//! A check takes one binary search, independent of the number of roles and permissions. A range is
//! allowed if the user's permissions together cover it; adjacent permissions count as one.

use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;
use metastore_proto::{KeyRange, RangeEnd};

/// The permissions of all roles of a user.
#[derive(Debug, Default)]
pub(crate) struct RangePermissions {
    read: KeyRangeSet,
    write: KeyRangeSet,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

impl RangePermissions {
    /// Combines permissions, which can be in any order.
    pub(crate) fn from_permissions<'a>(permissions: impl Iterator<Item = &'a Permission>) -> Self {
        let mut read = Vec::new();
        let mut write = Vec::new();
        for permission in permissions {
            let range = (
                &*permission.key,
                UpperBound::of_range(&permission.key, &permission.range_end),
            );
            match Type::try_from(permission.perm_type) {
                Ok(Type::Read) => read.push(range),
                Ok(Type::Write) => write.push(range),
                Ok(Type::Readwrite) => {
                    read.push(range);
                    write.push(range);
                }
                // etcd accepts a permission of an unknown type, but it has no effect.
                Err(_) => {}
            }
        }

        Self {
            read: KeyRangeSet::from_ranges(read),
            write: KeyRangeSet::from_ranges(write),
        }
    }

    /// Returns whether the whole range of a request is allowed. An empty `range_end` stands for one
    /// key, and one zero byte for all keys from `key` on.
    pub(crate) fn allows(&self, access: Access, key: &[u8], range_end: &[u8]) -> bool {
        self.keys(access)
            .contains_range(key, UpperBound::of_range(key, range_end))
    }

    /// Returns whether all keys from `first` to `last`, both included, are allowed.
    pub(crate) fn allows_between(&self, access: Access, first: &[u8], last: &[u8]) -> bool {
        self.keys(access)
            .contains_range(first, UpperBound::Last(last))
    }

    fn keys(&self, access: Access) -> &KeyRangeSet {
        match access {
            Access::Read => &self.read,
            Access::Write => &self.write,
        }
    }
}

/// The end of the keys that are allowed or requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UpperBound<'a> {
    /// The range ends before this key.
    Before(&'a [u8]),
    /// The range ends with this key.
    Last(&'a [u8]),
    /// The range has no end.
    Never,
}

impl<'a> UpperBound<'a> {
    /// Decodes `key` and `range_end` of a request or a permission.
    fn of_range(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match KeyRange::decode(key, range_end).to {
            RangeEnd::Single => Self::Last(key),
            RangeEnd::Before(end) => Self::Before(end),
            RangeEnd::Unbounded => Self::Never,
        }
    }

    /// Returns the first key after the range, or None if the range has no end.
    fn limit(self) -> Option<Vec<u8>> {
        match self {
            Self::Before(end) => Some(end.to_vec()),
            Self::Last(key) => Some([key, &[0]].concat()),
            Self::Never => None,
        }
    }

    /// Returns whether all keys of the range are below `limit`. `None` stands for no limit.
    fn within(self, limit: Option<&[u8]>) -> bool {
        match (self, limit) {
            (_, None) => true,
            (Self::Never, Some(_)) => false,
            (Self::Before(end), Some(limit)) => end <= limit,
            (Self::Last(key), Some(limit)) => key < limit,
        }
    }
}

/// A set of keys: sorted ranges that neither overlap nor are adjacent.
#[derive(Debug, Default)]
struct KeyRangeSet {
    ranges: Vec<Range>,
    /// For each range, the first 16 bytes of its start after the common prefix, as a number. Most
    /// searches need only this one array, and no other part of the keys.
    prefixes: Vec<u128>,
    /// Length of the common prefix of all starts.
    common: usize,
}

#[derive(Debug)]
struct Range {
    start: Box<[u8]>,
    /// The first key after the range; `None` if it has no end.
    limit: Option<Box<[u8]>>,
}

impl KeyRangeSet {
    /// Sorts the ranges, and merges those that overlap or are adjacent.
    fn from_ranges(mut bounds: Vec<(&[u8], UpperBound<'_>)>) -> Self {
        bounds.sort_unstable_by_key(|(start, _)| *start);
        let mut ranges: Vec<Range> = Vec::new();
        for (start, end) in bounds {
            let limit = end.limit().map(Vec::into_boxed_slice);
            match ranges.last_mut() {
                // The range overlaps or touches the previous one, and extends it if it ends later.
                Some(last) if last.limit.as_deref().is_none_or(|limit| start <= limit) => {
                    if last.limit.is_some() && (limit.is_none() || limit > last.limit) {
                        last.limit = limit;
                    }
                }
                _ => ranges.push(Range {
                    start: start.into(),
                    limit,
                }),
            }
        }

        let common = match (ranges.first(), ranges.last()) {
            (Some(first), Some(last)) => common_prefix(&first.start, &last.start),
            _ => 0,
        };
        Self {
            prefixes: ranges
                .iter()
                .map(|range| sort_prefix(&range.start[common..]))
                .collect(),
            common,
            ranges,
        }
    }

    /// Returns whether the set contains all keys from `key` to `end`. A request can have an `end`
    /// that is before `key`. It is allowed only if `key` and the keys down to `end` are in one
    /// range of the set.
    fn contains_range(&self, key: &[u8], end: UpperBound<'_>) -> bool {
        let Some(range) = self.before(key) else {
            return false;
        };
        let limit = range.limit.as_deref();
        let holds_key = limit.is_none_or(|limit| key < limit);
        let ends_behind_start = !matches!(end, UpperBound::Before(end) if end <= &*range.start);
        holds_key && ends_behind_start && end.within(limit)
    }

    /// Returns the last range that starts at or before `key`.
    fn before(&self, key: &[u8]) -> Option<&Range> {
        let first = self.ranges.first()?;
        let shared = &first.start[..self.common];
        // A key without the common prefix is before or after the starts of all ranges.
        let Some(remaining) = key.strip_prefix(shared) else {
            return if key < shared {
                None
            } else {
                self.ranges.last()
            };
        };

        let key_prefix = sort_prefix(remaining);
        let from = self.prefixes.partition_point(|prefix| *prefix < key_prefix);
        let remaining = &self.prefixes[from..];
        // Only the starts with the same 16 bytes as the key must be compared in full. There is
        // rarely more than one, so a second search for their end is rarely necessary.
        let equal = match remaining.get(1) {
            Some(next) if *next == key_prefix => {
                remaining.partition_point(|prefix| *prefix == key_prefix)
            }
            _ => usize::from(remaining.first() == Some(&key_prefix)),
        };

        let starts = &self.ranges[from..from + equal];
        let at = from + starts.partition_point(|range| *range.start <= *key);
        self.ranges[..at].last()
    }
}

fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(a, b)| a == b).count()
}

/// Returns the first sixteen bytes as a number whose order never contradicts that of the keys.
fn sort_prefix(key: &[u8]) -> u128 {
    let mut first = [0; 16];
    let len = key.len().min(16);
    first[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(first)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn permission(kind: Type, key: &[u8], range_end: &[u8]) -> Permission {
        Permission {
            perm_type: kind.into(),
            key: key.to_vec().into(),
            range_end: range_end.to_vec().into(),
        }
    }

    fn range_permissions(permissions: &[(&str, &str)]) -> RangePermissions {
        let permissions: Vec<_> = permissions
            .iter()
            .map(|(key, end)| permission(Type::Readwrite, key.as_bytes(), end.as_bytes()))
            .collect();
        RangePermissions::from_permissions(permissions.iter())
    }

    /// The cases of etcd's `TestRangePermission` and `TestKeyPermission`
    /// (`server/auth/range_perm_cache_test.go`).
    #[test]
    fn adjacent_permissions_allow_a_range_together() {
        let check = |permissions: &[(&str, &str)], (key, end): (&str, &str), expected: bool| {
            let allowed =
                range_permissions(permissions).allows(Access::Read, key.as_bytes(), end.as_bytes());
            assert_eq!(allowed, expected, "{permissions:?} on {key:?}..{end:?}");
        };
        check(&[("a", "c"), ("x", "z")], ("a", "z"), false);
        check(&[("a", "f"), ("c", "d"), ("f", "z")], ("a", "z"), true);
        check(&[("a", "d"), ("a", "b"), ("c", "f")], ("a", "f"), true);
        check(&[("a", "c"), ("c", "e")], ("b", "d"), true);
        check(&[("a", "")], ("a", ""), true);
        check(&[("a", "")], ("a", "b"), false);
        check(&[("a", "")], ("a", "a\0"), true);
        check(&[("a", "\0")], ("a", "\0"), true);
        check(&[("a", "\0")], ("b", "\0"), true);
        check(&[("b", "\0")], ("a", "\0"), false);
        check(&[("a", "z")], ("a", "\0"), false);
        check(&[("\0", "\0")], ("\0", "\0"), true);
        check(&[], ("a", ""), false);
    }

    #[test]
    fn read_and_write_permissions_are_independent() {
        let permissions = [
            permission(Type::Read, b"a", b""),
            permission(Type::Write, b"b", b""),
            Permission {
                perm_type: 17,
                key: "c".into(),
                ..Default::default()
            },
        ];
        let range_permissions = RangePermissions::from_permissions(permissions.iter());
        assert!(
            range_permissions.allows(Access::Read, b"a", b"")
                && !range_permissions.allows(Access::Write, b"a", b"")
        );
        assert!(
            range_permissions.allows(Access::Write, b"b", b"")
                && !range_permissions.allows(Access::Read, b"b", b"")
        );
        assert!(
            !range_permissions.allows(Access::Read, b"c", b"")
                && !range_permissions.allows(Access::Write, b"c", b"")
        );
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        // Short keys from few letters are often equal or adjacent. The long common prefix tests
        // that the search omits it.
        prop_oneof![
            4 => prop::collection::vec(prop_oneof![Just(0_u8), Just(1), Just(b'b'), Just(255)], 1..4),
            1 => prop::collection::vec(Just(b'b'), 8..12),
        ]
    }

    fn holds((start, end): &(Vec<u8>, Vec<u8>), key: &[u8]) -> bool {
        match &**end {
            [] => start == key,
            [0] => **start <= *key,
            end => **start <= *key && key < end,
        }
    }

    proptest! {
        #[test]
        fn key_is_allowed_if_any_permission_contains_it(
            start in prop::collection::vec(any::<bool>().prop_map(|long| if long { b"/registry/".to_vec() } else { Vec::new() }), 1),
            ranges in prop::collection::vec((key(), prop_oneof![Just(Vec::new()), Just(vec![0]), key()]), 0..6),
            requested_key in key(),
        ) {
            let under = |key: &[u8]| [&start[0], key].concat();
            let ranges: Vec<_> = ranges
                .into_iter()
                .map(|(key, end)| (under(&key), if end.is_empty() || end == [0] { end } else { under(&end) }))
                .filter(|(key, end)| end.is_empty() || *end == [0] || key < end)
                .collect();
            let requested_key = under(&requested_key);
            let permissions: Vec<_> = ranges
                .iter()
                .map(|(key, end)| permission(Type::Read, key, end))
                .collect();
            let allowed = RangePermissions::from_permissions(permissions.iter()).allows(Access::Read, &requested_key, b"");
            prop_assert_eq!(allowed, ranges.iter().any(|range| holds(range, &requested_key)));
        }
    }
}
