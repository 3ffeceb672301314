//! The keys that a watch covers, decoded from its create request. Ranges with the same bounds are
//! equal, so that watches can be grouped by them.

use std::sync::Arc;

use metastore_proto::RangeEnd;

/// The keys of a watch. Cheap to clone.
pub(crate) type KeyRange = metastore_proto::KeyRange<Arc<[u8]>>;

/// Decodes `key` and `range_end` of a create request like `v3rpc/watch.go` and `mvcc/watcher.go`:
/// an empty key stands for the smallest one, an empty end for a single key, and an end of one zero
/// byte for all keys from `key` on. Returns `None` if the range is empty.
pub(crate) fn decode_key_range(key: &[u8], end: &[u8]) -> Option<KeyRange> {
    let key = if key.is_empty() { b"\0" } else { key };
    let to = match metastore_proto::KeyRange::decode(key, end).to {
        RangeEnd::Single => RangeEnd::Single,
        RangeEnd::Unbounded => RangeEnd::Unbounded,
        RangeEnd::Before(end) if key >= end => return None,
        RangeEnd::Before(end) => RangeEnd::Before(end.into()),
    };
    Some(KeyRange {
        from: key.into(),
        to,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_decoded_as_in_etcd() {
        for (key, end, expected) in [
            ("foo", "", Some(("foo", RangeEnd::Single))),
            ("", "", Some(("\0", RangeEnd::Single))),
            ("", "\0", Some(("\0", RangeEnd::Unbounded))),
            ("foo", "\0", Some(("foo", RangeEnd::Unbounded))),
            ("a", "b", Some(("a", RangeEnd::Before(b"b"[..].into())))),
            ("foa", "foa", None),
            ("fob", "foa", None),
        ] {
            let expected = expected.map(|(from, to)| KeyRange {
                from: from.as_bytes().into(),
                to,
            });
            assert_eq!(
                decode_key_range(key.as_bytes(), end.as_bytes()),
                expected,
                "{key:?}..{end:?}"
            );
        }
    }
}
