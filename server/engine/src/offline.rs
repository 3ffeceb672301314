//! Reads the files of an engine that is not open. A starting member uses this to inspect its state
//! before opening the engine can delete files. Commands that read the data of a stopped member use
//! it to salvage damaged files.
//!
//! The caller ensures that no other process opens the engine meanwhile. A table is an SST file of
//! RocksDB.

use std::path::Path;

#[cfg(feature = "rocksdb")]
use crate::rocks::offline as rocks;
use crate::{EngineSnapshot, Error, Kind, SalvagedRows, directory, memory};

/// Returns whether [`crate::open`] would create the engine, or would delete tables or dumps that it
/// considers obsolete. A crash leaves such files behind. But if the list of the current files is
/// corrupt, they can also be all that is left of the data. This function changes nothing.
pub fn needs_recovery(kind: Kind, path: &Path) -> Result<bool, Error> {
    if !path.exists() || !directory::check(path, kind)? {
        return Ok(true);
    }
    match kind {
        Kind::Memory => memory::has_older_dumps(path),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => rocks::needs_recovery(path),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}

/// Returns the rows with which [`crate::open`] would start. For a new engine, the result is `None`
/// or has no rows. This function changes nothing.
pub fn read(kind: Kind, path: &Path) -> Result<Option<Box<dyn EngineSnapshot>>, Error> {
    match kind {
        Kind::Memory => memory::read(path).map(Some),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => rocks::read(path),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}

/// Returns the readable rows of the engine's current files. This function can change the directory,
/// so the caller must pass a copy.
pub fn salvage(kind: Kind, path: &Path) -> Result<SalvagedRows, Error> {
    match kind {
        Kind::Memory => memory::salvage(path),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => rocks::salvage(path),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}

/// Does the same as [`salvage`], but reads all intact tables in the directory, whether they are
/// current or not. Rows can be missing or outdated. Returns `None` for the memory engine, which has
/// no tables.
#[cfg_attr(not(feature = "rocksdb"), allow(unused_variables))]
pub fn salvage_tables(kind: Kind, path: &Path) -> Result<Option<SalvagedRows>, Error> {
    match kind {
        Kind::Memory => Ok(None),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => rocks::salvage_tables(path).map(Some),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}
