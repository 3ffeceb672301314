//! A row of the keyspace `Meta`: everything that the key index needs to know about one revision,
//! without the value. One is written with each record, and a store builds its index from them when
//! it is opened.
//!
//! The key of the row is the revision (12 bytes). Its value consists of:
//!
//! 1. the kind, in one byte: 0 for a put, 1 for a deletion;
//! 2. the length of the record, as a varint;
//! 3. only for a put: the create revision, the version and the lease, as varints;
//! 4. the changed key, up to the end of the row.

use crate::record::{put_varint, take_varint};

const KIND_PUT: u8 = 0;
const KIND_DELETION: u8 = 1;

/// The content of a row, without its revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MetaRow<'a> {
    pub(crate) key: &'a [u8],
    /// The revision that created the key; 0 for a deletion.
    pub(crate) create: i64,
    /// Number of writes since the key was created; 0 only for a deletion.
    pub(crate) version: i64,
    /// The lease; 0 for none.
    pub(crate) lease: i64,
    /// Length of the row with the same revision in `Record`.
    pub(crate) record_len: u32,
}

impl<'a> MetaRow<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.key.len() + 40);
        if self.version == 0 {
            out.push(KIND_DELETION);
            put_varint(out, u64::from(self.record_len));
        } else {
            out.push(KIND_PUT);
            put_varint(out, u64::from(self.record_len));
            put_varint(out, self.create as u64);
            put_varint(out, self.version as u64);
            put_varint(out, self.lease as u64);
        }
        out.extend_from_slice(self.key);
    }

    /// Decodes a row's value. Returns `None` if it is invalid.
    pub(crate) fn decode(row: &'a [u8]) -> Option<Self> {
        let (&kind, mut rest) = row.split_first()?;
        let record_len = u32::try_from(take_varint(&mut rest)?).ok()?;

        let [create, version, lease] = match kind {
            KIND_DELETION => [0; 3],
            KIND_PUT => {
                let mut number = || take_varint(&mut rest).map(|value| value as i64);
                let numbers = [number()?, number()?, number()?];
                // The create revision must be positive. The largest version is invalid, because the
                // next put increments it.
                if numbers[0] <= 0 || !(1..i64::MAX).contains(&numbers[1]) {
                    return None;
                }
                numbers
            }
            _ => return None,
        };

        Some(Self {
            key: rest,
            create,
            version,
            lease,
            record_len,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn rows_round_trip(
            key in proptest::collection::vec(any::<u8>(), 0..100),
            create in 1..i64::MAX,
            version in 1..i64::MAX,
            lease in any::<i64>(),
            record_len in any::<u32>(),
        ) {
            let put = MetaRow { key: &key, create, version, lease, record_len };
            let deletion = MetaRow { create: 0, version: 0, lease: 0, ..put };
            for row in [put, deletion] {
                let mut bytes = Vec::new();
                row.encode(&mut bytes);
                prop_assert_eq!(MetaRow::decode(&bytes), Some(row));
            }
        }

        #[test]
        fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let _ = MetaRow::decode(&bytes);
        }
    }

    #[test]
    fn rejects_unknown_kinds_and_invalid_numbers() {
        assert_eq!(MetaRow::decode(b""), None);
        assert_eq!(MetaRow::decode(&[2, 0]), None);
        assert_eq!(MetaRow::decode(&[KIND_PUT, 1, 0, 1, 0, b'k']), None);
        assert_eq!(MetaRow::decode(&[KIND_PUT, 1, 1, 0, 0, b'k']), None);
        let mut last_version = Vec::new();
        let row = MetaRow {
            key: b"k",
            create: 2,
            version: i64::MAX,
            lease: 0,
            record_len: 1,
        };
        row.encode(&mut last_version);
        assert_eq!(MetaRow::decode(&last_version), None);
    }
}
