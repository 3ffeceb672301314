//! The RocksDB database of an engine: where its files are, which column family holds each keyspace,
//! and how its errors become those of the engine. The engine, its snapshots, its background thread
//! and the readers of a closed database all build on this.

use std::path::Path;

use parking_lot::Mutex;
use rocksdb::{ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, FlushOptions};

use crate::directory::Directory;
use crate::{Error, Keyspace};

/// The folder with RocksDB's files, in the engine's directory.
pub(super) const DB_SUBDIRECTORY: &str = "rocksdb";
/// The file in that folder which names RocksDB's current manifest.
pub(super) const CURRENT: &str = "CURRENT";

/// An open database and its directory. Snapshots share them with the engine.
pub(super) struct Database {
    // The database must be dropped before `directory`, whose drop releases the lock.
    pub(super) db: DB,
    pub(super) directory: Directory,
    /// The scrub position of the last read that found corruption. See
    /// [`crate::Engine::take_corrupt_read`].
    pub(super) corrupt_read: Mutex<Option<Vec<u8>>>,
}

/// Returns the column family of a keyspace. Column families are created with the database and never
/// dropped.
pub(super) fn column_family(db: &DB, space: Keyspace) -> &ColumnFamily {
    db.cf_handle(column_family_name(space))
        .expect("the database was opened with every space's family")
}

pub(super) fn column_family_name(space: Keyspace) -> &'static str {
    match space {
        Keyspace::Record => "record",
        Keyspace::Meta => "meta",
        Keyspace::System => "system",
    }
}

/// Flushes all column families atomically. The default one must be included, because its only row
/// marks the rows of an unfinished transaction in the others (see `parts`).
pub(super) fn flush(db: &DB) -> Result<(), Error> {
    let [record, meta, system] = Keyspace::ALL.map(|space| column_family(db, space));
    let default = db
        .cf_handle(DEFAULT_COLUMN_FAMILY_NAME)
        .expect("every database has it");
    let mut options = FlushOptions::default();
    options.set_wait(true);
    db.flush_cfs_opt(&[record, meta, system, default], &options)
        .map_err(|error| storage_error("flush", db.path(), error))
}

/// Wraps an error of RocksDB. Its text contains the file name, if RocksDB knows it.
pub(super) fn storage_error(action: &'static str, path: &Path, error: rocksdb::Error) -> Error {
    match error.kind() {
        ErrorKind::Corruption => Error::corrupt(path, error.into_string()),
        _ => Error::Storage {
            action,
            source: Box::new(error),
        },
    }
}
