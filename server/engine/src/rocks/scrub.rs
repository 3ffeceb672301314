//! The scrub of the RocksDB engine: verifies the checksums of the SST files in small steps, by
//! iterating over all rows. An iterator reads every block in its range, including blocks that
//! contain only deleted rows.
//!
//! The caller keeps a position between the steps. It consists of one byte with the number of a
//! keyspace, followed by the key at which the scrub continues.

use std::collections::BTreeSet;

use rocksdb::{DB, ReadOptions};

use super::database::{column_family, storage_error};
use crate::{Error, Keyspace};

/// What a row costs in addition to its value, expressed as a number of bytes that take as long to
/// verify.
const ROW_COST_BYTES: u64 = 256;

/// Returns the position from which a scrub reads `key`.
pub(super) fn position_of(space: Keyspace, key: &[u8]) -> Vec<u8> {
    [&[space as u8], key].concat()
}

/// Executes one step of [`crate::Engine::scrub`]. A step never continues into the next keyspace.
/// The scrub is complete when the position is past the last keyspace.
pub(super) fn verify(db: &DB, position: &mut Vec<u8>, max_bytes: u64) -> Result<bool, Error> {
    if position.is_empty() {
        check_tables_exist(db)?;
        position.push(0);
    }
    let Some(&space) = Keyspace::ALL.get(usize::from(position[0])) else {
        return Ok(true);
    };

    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options.fill_cache(false);
    let mut rows = db.raw_iterator_cf_opt(column_family(db, space), options);
    rows.seek(&position[1..]);

    let mut bytes = 0;
    while let Some((key, value)) = rows.item() {
        position.truncate(1);
        position.extend_from_slice(key);
        if bytes > max_bytes {
            return Ok(false);
        }
        bytes += ROW_COST_BYTES + value.len() as u64;
        rows.next();
    }
    rows.status()
        .map_err(|error| storage_error("read", db.path(), error))?;

    *position = vec![space as u8 + 1];
    Ok(false)
}

/// Returns an error if an SST file was deleted. Reads would not notice that, because a deleted file
/// stays readable while it is open, but the next start needs the file.
fn check_tables_exist(db: &DB) -> Result<(), Error> {
    let list = || {
        let tables = db.live_files().into_iter().flatten();
        tables.map(|table| db.path().join(table.name.trim_start_matches('/')))
    };
    let missing: BTreeSet<_> = list()
        .filter(|path| matches!(path.try_exists(), Ok(false)))
        .collect();
    // A compaction may have replaced a file meanwhile, so a missing file counts only if RocksDB
    // still lists it.
    match list().find(|path| missing.contains(path)) {
        Some(path) => Err(Error::corrupt(&path, "the file is missing")),
        None => Ok(()),
    }
}
