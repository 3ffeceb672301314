//! Makes a transaction atomic that is too large for one batch. The RocksDB engine uses this module
//! in `Engine::write_part`, which it receives once for each part of the transaction.
//!
//! RocksDB can flush between two parts, so after a crash the files may contain only some of them.
//! While a transaction is open, a row in the default column family contains its first key. Every
//! flush includes that row, and the last part deletes it. If [`roll_back`] finds the row when the
//! engine is opened, it deletes the transaction's rows. These are all rows of `Record` and `Meta`
//! from the first key on, because parts only append keys.
//!
//! An older binary that does not know this row must not open such files. Therefore the FORMAT file
//! contains version 2 from before the first part is written until the last part is durable.

use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch, WriteOptions};

use super::database::{Database, column_family, flush, storage_error};
use super::read::RocksSnapshot;
use crate::batch::Operation;
use crate::directory::Directory;
use crate::{Batch, Error, Keyspace};

/// The key of the row in the default column family. Its value is the first key of the open
/// transaction.
const FIRST_KEY: &[u8] = b"partial transaction";

/// Tracks the transaction that is being written in parts, if there is one.
#[derive(Default)]
pub(super) struct Parts {
    state: Mutex<TransactionState>,
}

#[derive(Default)]
struct TransactionState {
    open: Option<OpenTransaction>,
    /// Number of transactions since the engine was opened.
    started: u64,
    /// Whether the FORMAT file records that the files may contain a part of a transaction.
    is_marked: bool,
}

struct OpenTransaction {
    first_key: Vec<u8>,
    /// The state before the transaction.
    snapshot: Arc<RocksSnapshot>,
}

impl Parts {
    /// Starts a transaction with its first non-empty part, unless one is already open.
    pub(super) fn begin(&self, database: &Arc<Database>, part: &Batch) -> Result<(), Error> {
        let mut state = self.state.lock();
        if state.open.is_some() {
            return Ok(());
        }

        // Without a first key, a rollback could not identify the rows of the transaction.
        let Some(first_key) = first_key(part) else {
            return Ok(());
        };

        if !state.is_marked {
            database.directory.set_partial(true)?;
            state.is_marked = true;
        }

        state.started += 1;
        state.open = Some(OpenTransaction {
            first_key,
            snapshot: RocksSnapshot::of(database),
        });
        Ok(())
    }

    /// Adds the row that describes the open transaction to one of its parts. The last part deletes
    /// it.
    pub(super) fn mark(&self, part: &mut WriteBatch, is_last: bool) {
        match &self.state.lock().open {
            Some(open) if !is_last => part.put(FIRST_KEY, &open.first_key),
            _ => part.delete(FIRST_KEY),
        }
    }

    /// Closes the transaction after its last part was written.
    pub(super) fn commit(&self) {
        self.state.lock().open = None;
    }

    /// Returns the state before the open transaction, if there is one.
    pub(super) fn committed_snapshot(&self) -> Option<Arc<RocksSnapshot>> {
        let state = self.state.lock();
        state.open.as_ref().map(|open| Arc::clone(&open.snapshot))
    }

    /// Returns the number of the last finished transaction, which a flush that starts now makes
    /// durable. Returns `None` if a transaction is open, or if FORMAT already has version 1. The
    /// caller passes the result to [`Parts::flushed`] after the flush.
    pub(super) fn committed(&self) -> Option<u64> {
        let state = self.state.lock();
        (state.is_marked && state.open.is_none()).then_some(state.started)
    }

    /// Resets FORMAT to version 1 after a flush, so that older binaries can read the files again.
    /// It does nothing if another transaction has started meanwhile. If FORMAT cannot be written,
    /// the next flush tries again.
    pub(super) fn flushed(&self, committed: Option<u64>, directory: &Directory) {
        let mut state = self.state.lock();
        if committed == Some(state.started) && directory.set_partial(false).is_ok() {
            state.is_marked = false;
        }
    }
}

/// Returns the smallest key that a part adds to `Record` and `Meta`, if it adds any.
fn first_key(part: &Batch) -> Option<Vec<u8>> {
    let keys = part.operations().filter_map(|operation| match operation {
        Operation::Put { space, key, .. } if space != Keyspace::System => Some(key),
        _ => None,
    });
    keys.min().map(<[u8]>::to_vec)
}

/// Deletes the rows of a transaction whose last part is missing after a crash.
pub(super) fn roll_back(db: &DB, directory: &Directory) -> Result<(), Error> {
    if !directory.is_partial()? {
        return Ok(());
    }

    let failure = |error| storage_error("roll back a partial transaction in", db.path(), error);
    if let Some(first_key) = db.get(FIRST_KEY).map_err(failure)? {
        let mut batch = WriteBatch::default();
        for space in [Keyspace::Record, Keyspace::Meta] {
            let mut rows = db.raw_iterator_cf(column_family(db, space));
            rows.seek_to_last();
            if let Some(last) = rows.key().filter(|last| *last >= &first_key[..]) {
                // The end of the range is excluded, so it is the smallest key after the last one.
                let end = [last, &[0]].concat();
                batch.delete_range_cf(column_family(db, space), &first_key[..], &end[..]);
            }
            rows.status().map_err(failure)?;
        }

        batch.delete(FIRST_KEY);
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        db.write_opt(batch, &options).map_err(failure)?;
        flush(db)?;
    }

    directory.set_partial(false)
}
