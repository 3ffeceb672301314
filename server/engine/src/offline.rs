//! Reads the files of an engine that is not open. The caller ensures that no other process opens it
//! meanwhile.

use std::path::Path;

#[cfg(feature = "rocksdb")]
use crate::rocks::offline as rocks;
use crate::{EngineSnapshot, Error, Kind, SalvagedRows, directory, memory};

/// Returns whether [`crate::open`] would create the engine, or delete tables or dumps. A crash
/// leaves such files, but they are also all that is left if the list of the current files is
/// corrupt. Changes nothing.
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

/// Returns the rows with which [`crate::open`] would start; none, or no rows, for a new engine.
/// Changes nothing.
pub fn read(kind: Kind, path: &Path) -> Result<Option<Box<dyn EngineSnapshot>>, Error> {
    match kind {
        Kind::Memory => memory::read(path).map(Some),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => rocks::read(path),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}

/// Returns the readable rows of the engine's current files. Can change the directory, which must be
/// a copy.
pub fn salvage(kind: Kind, path: &Path) -> Result<SalvagedRows, Error> {
    match kind {
        Kind::Memory => memory::salvage(path),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => rocks::salvage(path),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}

/// As [`salvage`], with all intact tables in the directory, whether they are current or not. Rows
/// can be missing or outdated. Returns none for an engine without tables.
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
