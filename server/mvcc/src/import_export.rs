//! Exports the store's rows from a snapshot, and imports rows into an engine that no store uses
//! yet. Backups, restores and the conversion from and to etcd's database format use these
//! functions.
//!
//! An imported state equals the one that the original writes would have created, including its
//! hashes.
//!
//! etcd raises the revision of a restored store with an empty record (`unsafeBumpBucketsRevision`
//! in `etcdutl/snapshot/v3_snapshot.go`), which is included in the hash from then on. The store
//! does the same, without a row in `Meta`, because the record has no key.

use std::ops::ControlFlow;

use metastore_engine::{Batch, EngineSnapshot, Keyspace, RowVisitor};

use crate::meta_row::MetaRow;
use crate::record::{KeyValue, is_deletion};
use crate::system_rows::{
    APPLIED_KEY, FINISHED_REVISION_KEY, SCHEDULED_REVISION_KEY, scan_prefix, system_revision,
};
use crate::{Error, Revision, Snapshot, Store};

/// The revisions of the last scheduled and the last finished compaction. Both are -1 if the store
/// was never compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionState {
    /// Revisions below this one cannot be read.
    pub scheduled: i64,
    /// Everything that was superseded at this revision is removed.
    pub finished: i64,
}

/// What is known about a record without reading it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordSize {
    pub revision: Revision,
    pub is_deletion: bool,
    pub bytes: usize,
}

/// Reads the keyspace `System`, from an open store or from a snapshot. It has named rows for
/// everything but the keys: leases, users, members and the store's own state.
pub trait ReadSystemRows {
    fn read_system(&self, name: &[u8]) -> Result<Option<Vec<u8>>, Error>;

    /// Visits the rows whose name starts with `prefix`, in order.
    fn scan_system(&self, prefix: &[u8], visit: RowVisitor<'_>) -> Result<(), Error>;
}

impl ReadSystemRows for Store {
    fn read_system(&self, name: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Self::read_system(self, name)
    }

    fn scan_system(&self, prefix: &[u8], visit: RowVisitor<'_>) -> Result<(), Error> {
        Self::scan_system(self, prefix, visit)
    }
}

impl ReadSystemRows for Snapshot {
    fn read_system(&self, name: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.view.get(Keyspace::System, name)?)
    }

    fn scan_system(&self, prefix: &[u8], visit: RowVisitor<'_>) -> Result<(), Error> {
        scan_prefix(&*self.view, prefix, visit)
    }
}

impl Snapshot {
    /// Wraps a snapshot of an engine that belongs to no open store.
    pub fn of(view: Box<dyn EngineSnapshot>) -> Result<Self, Error> {
        let applied = view.get(Keyspace::System, APPLIED_KEY)?;
        Ok(Self {
            view,
            applied,
            _retention: None,
        })
    }

    /// Visits all records in the order of their revisions. A record is an encoded
    /// `mvccpb.KeyValue`. It contains only the key for a deletion, and is empty if a restore raised
    /// the revision.
    ///
    /// # Errors
    /// Fails if the engine fails or a key is not a valid revision.
    pub fn records(
        &self,
        visit: &mut dyn FnMut(Revision, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let mut is_corrupt = false;
        self.view
            .scan(Keyspace::Record, &[], None, &mut |key, record| {
                let Some(revision) = Revision::from_key(key) else {
                    is_corrupt = true;
                    return ControlFlow::Break(());
                };
                visit(revision, record)
            })?;
        if is_corrupt {
            Err(Error::Corrupt("a record's key is unreadable".to_owned()))
        } else {
            Ok(())
        }
    }

    /// Visits the sizes of the records in the order of their revisions. It reads the keyspace
    /// `Meta`, which has no values and is much smaller. The empty record of a raised revision has
    /// no row there, and is not visited.
    ///
    /// # Errors
    /// Fails if the engine fails or a row is invalid.
    pub fn record_sizes(
        &self,
        visit: &mut dyn FnMut(RecordSize) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let mut result = Ok(());
        self.view.scan(Keyspace::Meta, &[], None, &mut |key, row| {
            let (Some(revision), Some(row)) = (Revision::from_key(key), MetaRow::decode(row))
            else {
                result = Err(Error::Corrupt(format!(
                    "index row {key:02x?} is unreadable"
                )));
                return ControlFlow::Break(());
            };
            visit(RecordSize {
                revision,
                is_deletion: row.version == 0,
                bytes: row.record_len as usize,
            })
        })?;
        result
    }

    /// Returns the compaction revisions of the store.
    pub fn compactions(&self) -> Result<CompactionState, Error> {
        Ok(CompactionState {
            scheduled: system_revision(&*self.view, SCHEDULED_REVISION_KEY)?,
            finished: system_revision(&*self.view, FINISHED_REVISION_KEY)?,
        })
    }
}

/// Adds a record to a batch for an engine, together with its row in the keyspace `Meta`, from which
/// a store loads its index. [`Snapshot::records`] describes the format of a record.
///
/// # Errors
/// Fails if the record or its revision is invalid.
pub fn put_record(batch: &mut Batch, revision: Revision, record: &[u8]) -> Result<(), Error> {
    let unreadable = || Error::Corrupt(format!("the record of revision {revision:?} is invalid"));
    let key = revision.to_key();
    if Revision::from_key(&key).is_none() {
        return Err(unreadable());
    }

    batch.put(Keyspace::Record, &key, record);
    if record.is_empty() {
        return Ok(());
    }

    let decoded = KeyValue::decode(record).ok_or_else(unreadable)?;
    let deletion = is_deletion(record);
    // The largest version is invalid, because the next put increments it.
    let is_valid_put = decoded.create_revision > 0 && (1..i64::MAX).contains(&decoded.version);
    if decoded.key.is_empty() || !(deletion || is_valid_put) {
        return Err(unreadable());
    }

    let mut row = Vec::new();
    let meta = MetaRow {
        key: decoded.key,
        create: decoded.create_revision,
        version: decoded.version,
        lease: decoded.lease,
        record_len: u32::try_from(record.len()).map_err(|_| unreadable())?,
    };
    meta.encode(&mut row);
    batch.put(Keyspace::Meta, &key, &row);
    Ok(())
}

/// Adds the compaction revisions to a batch for an engine.
pub fn put_compaction_state(batch: &mut Batch, compactions: CompactionState) {
    for (name, revision) in [
        (SCHEDULED_REVISION_KEY, compactions.scheduled),
        (FINISHED_REVISION_KEY, compactions.finished),
    ] {
        if revision >= 0 {
            batch.put(Keyspace::System, name, &revision.to_be_bytes());
        }
    }
}

/// Adds the applied value to a batch for an engine. It is the position in the raft log to which the
/// rows belong (see [`crate::Writer::set_applied`]).
pub fn put_applied(batch: &mut Batch, applied: &[u8]) {
    batch.put(Keyspace::System, APPLIED_KEY, applied);
}
