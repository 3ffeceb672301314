//! Computes etcd's hash of the keys in a snapshot file, which equals the `HashKV` of a member with
//! the same data (`server/storage/mvcc/hash.go`, `etcdutl/etcdutl/hashkv_command.go`). With it, a
//! backup can be compared with a cluster without a restore.

use std::collections::{HashMap, HashSet};

use metastore_mvcc::{KeyValue, Revision, is_deletion};
use serde::Serialize;

use crate::import::compactions;
use crate::schema::{self, bucket};
use crate::source::ReadProgress;
use crate::{Error, ProgressCallback, SnapshotFile};

/// The hash and the revisions that it covers. The field names are those of etcdutl.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HashKv {
    pub hash: u32,
    /// The newest revision that the hash covers.
    pub hash_revision: i64,
    /// The compaction revision; -1 if never compacted.
    pub compact_revision: i64,
}

/// Computes the hash at a revision; 0 stands for the newest. Every member with this state returns
/// the same hash.
///
/// The function reads the file twice, or three times if no key exists at the revision, and restarts
/// `progress` each time. It keeps all keys in memory.
///
/// # Errors
/// Fails if the file is corrupt, or if the revision is compacted or does not exist yet.
pub fn hash_kv(
    source: &SnapshotFile,
    revision: i64,
    progress: ProgressCallback<'_>,
) -> Result<HashKv, Error> {
    let compact_revision = compactions(source)?.scheduled;
    let read = |visit: &mut Visit<'_>| for_each_record(source, progress, visit);
    hash_records(&read, revision, compact_revision)
}

/// A function that is called with the revision and the content of each record that follows a
/// snapshot, in order.
pub type RecordVisitor<'v> = dyn FnMut(Revision, KeyValue<'_>) + 'v;

/// Computes the hash that a store has at `revision`, if it is compacted at `compact_revision`. The
/// store has the records of the file, followed by those that `read_later` visits, such as the
/// changes of an archive. Both are read as often as in [`hash_kv`].
///
/// # Errors
/// Fails if the records cannot be read, or do not reach from `compact_revision` to `revision`.
pub fn hash_kv_with_later_records<E: From<Error>>(
    source: &SnapshotFile,
    read_later: &dyn Fn(&mut RecordVisitor<'_>) -> Result<(), E>,
    revision: i64,
    compact_revision: i64,
    progress: ProgressCallback<'_>,
) -> Result<HashKv, E> {
    // If the file is compacted at a later revision than `compact_revision`, it may lack records
    // that the requested hash includes.
    if compact_revision.max(0) < compactions(source)?.scheduled {
        return Err(Error::Compacted.into());
    }

    let read = |visit: &mut Visit<'_>| {
        for_each_record(source, progress, visit)?;
        let mut value = Vec::new();
        read_later(&mut |at, record| {
            value.clear();
            record.encode(&mut value);
            let deletion = is_deletion(&value);
            let key = schema::record_key(at, deletion);
            visit(at, deletion, &key, record.key, &value);
        })
    };
    hash_records(&read, revision, compact_revision)
}

/// Computes the hash of the records that `read` visits. It omits the records that etcd's compaction
/// at `compact_revision` removes, even if the file still has them.
fn hash_records<E: From<Error>>(
    read: &dyn Fn(&mut Visit<'_>) -> Result<(), E>,
    revision: i64,
    compact_revision: i64,
) -> Result<HashKv, E> {
    let mut newest = NewestVersions::default();
    // The first pass finds the newest version of each key at `revision`. `at.main` is the revision
    // of a record, without its number within that revision. `current` becomes the newest revision
    // of the store. `last` is the newest revision up to `revision` that has records, and `deleted`
    // has the keys that it has deleted.
    let mut last = 0;
    let mut deleted = HashSet::<Box<[u8]>>::new();
    let mut current = compact_revision.max(1);
    let max_revision = if revision == 0 { i64::MAX } else { revision };
    read(&mut |at, deletion, _, record_key, _| {
        current = current.max(at.main);
        if at.main > max_revision {
            return;
        }
        if at.main > last {
            last = at.main;
            deleted.clear();
        }
        newest.add(at, deletion, record_key);
        if deletion {
            deleted.insert(record_key.into());
        }
    })?;

    if revision > 0 && revision < compact_revision {
        return Err(Error::Compacted.into());
    }
    if revision > current {
        return Err(Error::FutureRevision.into());
    }

    let hash_revision = if revision == 0 { current } else { revision };
    // etcd counts the keys that the hashed revision itself has deleted as deleted, even if the same
    // revision has put them again.
    if last == hash_revision {
        newest.0.retain(|key, _| !deleted.contains(key));
    }
    if newest.0.is_empty() {
        // If no key exists, etcd includes all records that the compaction keeps. The file may have
        // more than those, if the compaction was not finished.
        read(&mut |at, deletion, _, record_key, _| {
            if at.main <= compact_revision {
                newest.add(at, deletion, record_key);
            }
        })?;
    }

    // The last pass hashes the records. Of those up to the compact revision, it includes only the
    // ones in `newest`. A compaction keeps the deletions at its own revision, but etcd omits them
    // from the hash.
    let mut hash = crc32c::crc32c(bucket::KEY.as_bytes());
    read(&mut |at, deletion, key, record_key, value| {
        let is_superseded = at.main <= compact_revision && newest.0.get(record_key) != Some(&at);
        let is_omitted = deletion && at.main == compact_revision;
        if at.main <= hash_revision && !is_superseded && !is_omitted {
            hash = crc32c::crc32c_append(hash, key);
            hash = crc32c::crc32c_append(hash, value);
        }
    })?;
    Ok(HashKv {
        hash,
        hash_revision,
        compact_revision,
    })
}

/// The revision of the newest version of each key that exists.
#[derive(Default)]
struct NewestVersions(HashMap<Box<[u8]>, Revision>);

impl NewestVersions {
    /// Adds a record, which must be newer than all records that were added before.
    fn add(&mut self, revision: Revision, is_deletion: bool, key: &[u8]) {
        if is_deletion {
            self.0.remove(key);
        } else if let Some(newest) = self.0.get_mut(key) {
            *newest = revision;
        } else {
            self.0.insert(key.into(), revision);
        }
    }
}

/// A function that is called for each record. Its arguments are the revision, whether the record is
/// a deletion, its key in the bucket, the key in the store, and the encoded record.
type Visit<'v> = dyn FnMut(Revision, bool, &[u8], &[u8], &[u8]) + 'v;

fn for_each_record(
    source: &SnapshotFile,
    progress: ProgressCallback<'_>,
    visit: &mut Visit<'_>,
) -> Result<(), Error> {
    let mut reading = ReadProgress::begin(progress);
    source.for_each(bucket::KEY, &mut |key, value| {
        reading.add(key.len() + value.len())?;
        let corrupt = || Error::corrupt(bucket::KEY, key);
        let (revision, deletion) = schema::read_record_key(key).ok_or_else(corrupt)?;
        let record = KeyValue::decode(value).ok_or_else(corrupt)?;
        visit(revision, deletion, key, record.key, value);
        Ok(())
    })
}
