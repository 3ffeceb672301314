//! Reads a RocksDB database that is not open. These are the RocksDB versions of the functions in
//! `crate::offline`, which documents them. A table is an SST file. The manifest lists the current
//! tables, and the file `CURRENT` names the manifest.
//!
//! This module opens the database only for reading, because opening it for writing can destroy
//! data. RocksDB then deletes each table that its manifest does not list. It also accepts a
//! truncated manifest, and starts a new one if `CURRENT` is missing.

mod manifest;

use std::path::Path;

use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, IteratorMode, Options};

use super::database::{CURRENT, DB_SUBDIRECTORY, column_family_name, storage_error};
use super::read::RocksReader;
use crate::directory::{has_only_whole_transactions, names};
use crate::{EngineSnapshot, Error, Keyspace, Locality, ReadRows, RowVisitor, SalvagedRows};

/// The smallest limit for open files that RocksDB accepts. It also limits the number of tables that
/// RocksDB opens before they are read.
const MAX_OPEN_FILES: i32 = 20;

/// Returns whether the database does not exist yet, or has tables that its manifest does not list.
/// A listed table that is missing is an error.
pub(crate) fn needs_recovery(path: &Path) -> Result<bool, Error> {
    let folder = path.join(DB_SUBDIRECTORY);
    let Some((db, tables)) = open_with_tables(&folder)? else {
        return Ok(!folder.join(CURRENT).exists());
    };

    let listed = db
        .live_files()
        .map_err(|error| open_error(&folder, error))?;
    for table in &listed {
        let name = table.name.trim_start_matches('/').to_owned();
        if tables.binary_search(&name).is_err() {
            return Err(Error::corrupt(&folder.join(name), "the table is missing"));
        }
    }
    Ok(tables.len() > listed.len())
}

pub(crate) fn read(path: &Path) -> Result<Option<Box<dyn EngineSnapshot>>, Error> {
    let opened = open_with_tables(&path.join(DB_SUBDIRECTORY))?;
    Ok(opened.map(|(db, _)| Box::new(OfflineRows(db)) as _))
}

/// Returns the readable rows of the tables that the manifest lists.
pub(crate) fn salvage(path: &Path) -> Result<SalvagedRows, Error> {
    let folder = path.join(DB_SUBDIRECTORY);
    // `CURRENT` may be damaged. If there is only one manifest, the file can be written again.
    let mut manifests = names(&folder)?;
    manifests.retain(|name| name.starts_with("MANIFEST-"));
    if let [only] = &manifests[..] {
        manifest::set_current(&folder, only).map_err(Error::io("write to", &folder))?;
    }

    let mut options = options();
    // Without these checks the database opens even if a table is missing or corrupt, and only the
    // reads of that table fail.
    options.set_paranoid_checks(false);
    Ok(salvaged_rows(
        open_read_only(&options, &folder)?,
        path,
        true,
    ))
}

/// Returns the rows of all intact tables, without relying on the existing manifest.
pub(crate) fn salvage_tables(path: &Path) -> Result<SalvagedRows, Error> {
    let folder = path.join(DB_SUBDIRECTORY);
    let families = families();
    // `open` replaces the manifest by one that lists `tables`, and opens the database. Its outer
    // error says that the manifest could not be written, and the inner one that RocksDB could not
    // open the tables.
    let open = |tables: &[manifest::Table]| {
        manifest::write(&folder, &families, tables).map_err(Error::io("write to", &folder))?;
        Ok::<_, Error>(open_read_only(&options(), &folder))
    };

    // Each table is opened alone, with a manifest that lists only this table. It is intact if all
    // of its rows can be read.
    let mut intact = Vec::new();
    for name in names(&folder)? {
        if let Some(table) = manifest::Table::inspect(&folder, &name, &families)
            && let Ok(db) = open(&[table])?
            && let Some(family) = db.cf_handle(families[table.family])
            && db
                .iterator_cf(family, IteratorMode::Start)
                .all(|row| row.is_ok())
        {
            intact.push(table);
        }
    }

    Ok(salvaged_rows(open(&intact)??, path, false))
}

/// Describes the rows of `db`. `has_manifest` says whether its original manifest was used;
/// otherwise rows can be missing or outdated.
fn salvaged_rows(db: DB, path: &Path, has_manifest: bool) -> SalvagedRows {
    // The default column family has at most one row. Its value is the first key of a large
    // transaction of which only some parts were written (see `parts`). The row is ignored if the
    // file `FORMAT` says that there is no such transaction.
    let first_key = db.iterator(IteratorMode::Start).next();
    let first_key = first_key
        .filter(|_| !has_only_whole_transactions(path))
        .transpose();

    // If that row cannot be read, it is unknown which rows of `Record` and `Meta` are committed.
    // This does not affect `System`, which only the last part changes.
    let is_exact = has_manifest && first_key.is_ok();
    SalvagedRows {
        is_complete: [is_exact, is_exact, has_manifest],
        uncommitted_from: first_key.ok().flatten().map(|(_, key)| key.into()),
        rows: Box::new(OfflineRows(db)),
    }
}

/// Returns the database and the sorted names of the tables in its folder. Returns `None` without
/// opening the database if there are no tables: a crash may then have interrupted its creation, and
/// a failure to open it would not mean corruption. With tables, the creation was complete.
fn open_with_tables(folder: &Path) -> Result<Option<(DB, Vec<String>)>, Error> {
    let mut tables = names(folder)?;
    tables.retain(|name| name.ends_with(".sst"));
    tables.sort();
    if tables.is_empty() {
        return Ok(None);
    }
    Ok(Some((open_read_only(&options(), folder)?, tables)))
}

fn options() -> Options {
    let mut options = Options::default();
    options.set_max_open_files(MAX_OPEN_FILES);
    options.set_max_file_opening_threads(1);
    options.set_skip_stats_update_on_db_open(true);
    options.set_disable_auto_compactions(true);
    options
}

fn families() -> [&'static str; 4] {
    let [record, meta, system] = Keyspace::ALL.map(column_family_name);
    [DEFAULT_COLUMN_FAMILY_NAME, record, meta, system]
}

fn open_read_only(options: &Options, folder: &Path) -> Result<DB, Error> {
    let families = families().map(|name| (name, options.clone()));
    DB::open_cf_with_opts_for_read_only(options, folder, families, false)
        .map_err(|error| open_error(folder, error))
}

/// Wraps an error of opening the database, as [`storage_error`] does. Here a missing file or column
/// family is corruption, too.
pub(super) fn open_error(folder: &Path, error: rocksdb::Error) -> Error {
    let texts = ["No such file or directory", "Column family not found"];
    if error.kind() == ErrorKind::NotFound || texts.iter().any(|text| error.as_ref().contains(text))
    {
        return Error::corrupt(folder, error.into_string());
    }
    storage_error("open", folder, error)
}

struct OfflineRows(DB);

impl OfflineRows {
    fn reader(&self) -> RocksReader<'_> {
        RocksReader {
            db: &self.0,
            corrupt_read: None,
            snapshot: None,
        }
    }
}

impl ReadRows for OfflineRows {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.reader().get(space, key)
    }

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        self.reader().get_many(space, keys, locality)
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        self.reader().scan(space, from, to, visit)
    }
}

impl EngineSnapshot for OfflineRows {}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::ops::ControlFlow;

    use super::*;
    use crate::{Batch, Kind};

    #[test]
    fn many_tables_without_a_manifest_give_their_newest_rows() {
        let directory = tempfile::tempdir().unwrap();
        let engine = crate::open(Kind::RocksDb, directory.path(), Default::default()).unwrap();
        for round in 0..2 {
            let mut batch = Batch::new();
            batch.delete(Keyspace::System, &[0]);
            batch.put(Keyspace::System, &[round], &[round]);
            batch.put(Keyspace::System, &[9], &[round]);
            engine.write(&batch).unwrap();
            engine.flush().unwrap();
        }
        drop(engine);
        let folder = directory.path().join(DB_SUBDIRECTORY);
        let oldest = folder.join(&open_with_tables(&folder).unwrap().unwrap().1[0]);
        // More than one block of the manifest.
        for number in 1000..1600 {
            fs::hard_link(&oldest, folder.join(format!("{number:06}.sst"))).unwrap();
        }
        assert!(needs_recovery(directory.path()).unwrap());
        let (salvaged, mut rows) = (salvage_tables(directory.path()).unwrap(), Vec::new());
        let scanned = salvaged
            .rows
            .scan(Keyspace::System, &[], None, &mut |key, value| {
                rows.push([key, value].concat());
                ControlFlow::Continue(())
            });
        scanned.unwrap();
        assert_eq!(rows, [[1, 1], [9, 1]]);
    }
}
