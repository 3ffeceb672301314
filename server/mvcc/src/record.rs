//! The encoding of a record, which is a protobuf `mvccpb.KeyValue`. Records are the rows of the
//! keyspace `Record`, and are returned to readers and watchers without conversion. This module
//! encodes and decodes them without copying keys and values into a message.
//!
//! The encoding equals the one that etcd stores, so that hashes are equal: fields are in ascending
//! order, and zero and empty fields are omitted.

use std::ops::Range;
use std::sync::Arc;

use prost::encoding::encoded_len_varint;

const TAG_KEY: u8 = 0x0a;
const TAG_CREATE_REVISION: u8 = 0x10;
const TAG_MOD_REVISION: u8 = 0x18;
const TAG_VERSION: u8 = 0x20;
const TAG_VALUE: u8 = 0x2a;
const TAG_LEASE: u8 = 0x30;

/// A decoded `mvccpb.KeyValue`, borrowed from its encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyValue<'a> {
    pub key: &'a [u8],
    /// The revision that created the key; 0 for a deletion.
    pub create_revision: i64,
    /// The revision that wrote it.
    pub mod_revision: i64,
    /// Number of writes since the key was created; 0 for a deletion.
    pub version: i64,
    pub value: &'a [u8],
    /// The lease; 0 for none.
    pub lease: i64,
}

impl<'a> KeyValue<'a> {
    /// Decodes a key-value. Returns `None` if it is invalid.
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut kv = Self::default();
        let mut rest = bytes;
        while let Some((&tag, after)) = rest.split_first() {
            rest = after;
            match tag {
                TAG_KEY => kv.key = take_bytes(&mut rest)?,
                TAG_VALUE => kv.value = take_bytes(&mut rest)?,
                TAG_CREATE_REVISION => kv.create_revision = take_varint(&mut rest)? as i64,
                TAG_MOD_REVISION => kv.mod_revision = take_varint(&mut rest)? as i64,
                TAG_VERSION => kv.version = take_varint(&mut rest)? as i64,
                TAG_LEASE => kv.lease = take_varint(&mut rest)? as i64,
                _ => return None,
            }
        }
        Some(kv)
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.key.len() + self.value.len() + 64);
        put_bytes(out, TAG_KEY, self.key);
        put_number(out, TAG_CREATE_REVISION, self.create_revision);
        put_number(out, TAG_MOD_REVISION, self.mod_revision);
        put_number(out, TAG_VERSION, self.version);
        put_bytes(out, TAG_VALUE, self.value);
        put_number(out, TAG_LEASE, self.lease);
    }
}

/// Returns the position of the key in a record. All records of this store start with their key; for
/// other bytes the result is `None`.
pub(crate) fn key_range(bytes: &[u8]) -> Option<Range<u32>> {
    let mut rest = bytes;
    let (&tag, after) = rest.split_first()?;
    if tag != TAG_KEY {
        return None;
    }
    rest = after;
    let key = take_bytes(&mut rest)?;
    let end = bytes.len() - rest.len();
    Some(u32::try_from(end - key.len()).ok()?..u32::try_from(end).ok()?)
}

/// Returns whether a record is a deletion. A deletion has only a key; a put always has a create
/// revision.
pub fn is_deletion(record: &[u8]) -> bool {
    key_range(record).is_some_and(|key| key.end as usize == record.len())
}

/// Appends the tag and the length of a key. The caller appends the key itself.
pub(crate) fn put_key_header(out: &mut Vec<u8>, key_len: usize) {
    out.push(TAG_KEY);
    put_varint(out, key_len as u64);
}

/// Returns the length of a deletion's record, which contains only the key.
pub(crate) fn deletion_len(key_len: usize) -> u32 {
    (1 + encoded_len_varint(key_len as u64) + key_len) as u32
}

/// Returns the length of a record with a key and a value of these lengths. `numbers` are its create
/// revision, mod revision, version and lease.
pub(crate) fn encoded_len(key_len: usize, value_len: usize, numbers: [i64; 4]) -> usize {
    // A field that is zero is omitted. Any other one needs a byte for its tag, and the number.
    let field = |number: u64| {
        if number == 0 {
            0
        } else {
            1 + encoded_len_varint(number)
        }
    };
    let numbers: usize = numbers.into_iter().map(|number| field(number as u64)).sum();
    field(key_len as u64) + key_len + field(value_len as u64) + value_len + numbers
}

/// Returns the length of an element of a repeated field whose content has `length` bytes.
pub(crate) fn element_len(length: usize) -> u64 {
    (1 + encoded_len_varint(length as u64) + length) as u64
}

/// Appends an element of a repeated field: tag, length, bytes.
pub(crate) fn put_element(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.reserve(bytes.len() + 6);
    out.push(tag);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Reads an element that [`put_element`] has written, advances `rest`, and returns the bytes of the
/// element.
pub(crate) fn take_element<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    *rest = rest.get(1..)?;
    take_bytes(rest)
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads a varint and advances `rest`. Returns `None` if it is truncated or too long.
pub(crate) fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0u64;
    for (at, &byte) in rest.iter().enumerate().take(10) {
        value |= u64::from(byte & 0x7f) << (7 * at as u32);
        if byte < 0x80 {
            *rest = &rest[at + 1..];
            return Some(value);
        }
    }
    None
}

/// Reads a length and that number of bytes, and advances `rest`.
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(rest)?).ok()?;
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(bytes)
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        out.push(tag);
        put_varint(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

fn put_number(out: &mut Vec<u8>, tag: u8, value: i64) {
    if value != 0 {
        out.push(tag);
        put_varint(out, value as u64);
    }
}

/// Returns the key-value that watchers receive for a deletion: its record and its revision.
pub(crate) fn deletion_kv(record: &[u8], main: i64) -> Arc<[u8]> {
    let mut kv = Vec::with_capacity(record.len() + 11);
    kv.extend_from_slice(record);
    put_number(&mut kv, TAG_MOD_REVISION, main);
    kv.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_proto::mvccpb;
    use proptest::prelude::*;
    use prost::Message;

    proptest! {
        #[test]
        fn encoding_matches_protobuf(
            key in proptest::collection::vec(any::<u8>(), 1..200),
            value in proptest::collection::vec(any::<u8>(), 0..300),
            numbers in any::<[i64; 4]>(),
        ) {
            let [create_revision, mod_revision, version, lease] = numbers;
            let kv = KeyValue { key: &key, create_revision, mod_revision, version, value: &value, lease };
            let mut bytes = Vec::new();
            kv.encode(&mut bytes);
            let proto = mvccpb::KeyValue {
                key: key.clone().into(),
                create_revision,
                mod_revision,
                version,
                value: value.clone().into(),
                lease,
            };
            prop_assert_eq!(&bytes, &proto.encode_to_vec());
            prop_assert_eq!(KeyValue::decode(&bytes), Some(kv));
            let range = key_range(&bytes).unwrap();
            prop_assert_eq!(&bytes[range.start as usize..range.end as usize], &key[..]);
        }

        #[test]
        fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = KeyValue::decode(&bytes);
            let _ = key_range(&bytes);
            let _ = is_deletion(&bytes);
        }
    }

    #[test]
    fn record_with_only_a_key_is_a_deletion() {
        let mut bytes = Vec::new();
        let mut kv = KeyValue {
            key: b"k",
            ..KeyValue::default()
        };
        kv.encode(&mut bytes);
        assert!(is_deletion(&bytes));
        assert_eq!(bytes.len(), deletion_len(1) as usize);
        kv.create_revision = 2;
        bytes.clear();
        kv.encode(&mut bytes);
        assert!(!is_deletion(&bytes));
    }
}
