//! Computes the summary of a snapshot file that `metastore snapshot status` prints. It has the same
//! figures as that of etcdutl (`Status` in `etcdutl/snapshot/v3_snapshot.go`).

use std::collections::HashSet;
use std::ops::ControlFlow;

use metastore_mvcc::KeyValue;
use serde::Serialize;

use crate::schema::{self, bucket};
use crate::source::ReadProgress;
use crate::{Error, ProgressCallback, SnapshotFile};

/// The properties of a snapshot file. The field names are those of etcdutl.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The crc32c of the names, keys and values of all buckets.
    pub hash: u32,
    /// The revision of the newest record.
    pub revision: i64,
    /// Number of keys at the newest revision.
    pub total_key: usize,
    /// Size of the database in bytes.
    pub total_size: u64,
    /// The version of etcd's storage format; empty before 3.6.
    pub version: String,
}

impl Status {
    /// Reads the whole file and reports the `progress`. Keeps all keys in memory.
    pub fn of(source: &SnapshotFile, progress: ProgressCallback<'_>) -> Result<Self, Error> {
        let mut reading = ReadProgress::begin(progress);
        let mut hash = 0;
        let mut revision = 0;
        let mut keys: HashSet<Box<[u8]>> = HashSet::new();

        // `add` is called once with the name of each bucket, and then with each of its entries.
        let mut add = |name: &[u8], entry: Option<(&[u8], &[u8])>| -> Result<(), Error> {
            let Some((key, value)) = entry else {
                hash = crc32c::crc32c_append(hash, name);
                return Ok(());
            };

            reading.add(key.len() + value.len())?;
            hash = crc32c::crc32c_append(hash, key);
            hash = crc32c::crc32c_append(hash, value);
            if name != bucket::KEY.as_bytes() {
                return Ok(());
            }

            let corrupt = || Error::corrupt(bucket::KEY, key);
            let (at, deletion) = schema::read_record_key(key).ok_or_else(corrupt)?;
            let record = KeyValue::decode(value).ok_or_else(corrupt)?;
            revision = at.main;
            if deletion {
                keys.remove(record.key);
            } else if !keys.contains(record.key) {
                keys.insert(record.key.into());
            }
            Ok(())
        };

        let mut added = Ok(());
        source.database.for_each(&mut |name, entry| {
            added = add(name, entry);
            match added {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        })?;
        added?;

        Ok(Self {
            hash,
            revision,
            total_key: keys.len(),
            total_size: source.bytes(),
            version: source.storage_version.clone().unwrap_or_default(),
        })
    }
}
