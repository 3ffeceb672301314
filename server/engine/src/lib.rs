//! An ordered key-value engine: a small trait with two implementations, in memory and in RocksDB. A
//! member keeps its state in one engine, through the crate `mvcc`.
//!
//! A batch is atomic over all keyspaces, and is durable after `flush`. After a crash the engine
//! contains a prefix of the written batches.
//!
//! This crate does not depend on revisions, raft or tokio. No other crate uses `rocksdb`.

mod batch;
mod directory;
mod engine;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod keyspace;
mod locality;
mod memory;
pub mod offline;
#[cfg(feature = "rocksdb")]
mod rocks;

use std::path::Path;
use std::sync::Arc;

pub use batch::{Batch, Operation, Operations};
pub use directory::{parent_directory, replace_file, sync_parent};
pub use engine::{
    Engine, EngineSnapshot, Kind, Options, ReadRows, ReclaimProgress, RowVisitor, SalvagedRows,
    StoredRecords,
};
pub use error::Error;
pub use keyspace::Keyspace;
pub use locality::Locality;

/// Opens the engine in `directory` and creates the directory if it does not exist.
///
/// # Errors
/// Returns [`Error::NotAnEngineDirectory`] if the directory belongs to another engine kind, to a
/// newer format version or to another program; [`Error::NotCompiledIn`] if this build does not
/// include the engine; [`Error::Locked`] if the directory is already open; [`Error::Corrupt`] if
/// its files are invalid.
#[cfg_attr(not(feature = "rocksdb"), allow(unused_variables))]
pub fn open(kind: Kind, directory: &Path, options: Options) -> Result<Arc<dyn Engine>, Error> {
    match kind {
        Kind::Memory => Ok(Arc::new(memory::MemoryEngine::open(directory)?)),
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => Ok(Arc::new(rocks::RocksEngine::open(directory, &options)?)),
        #[cfg(not(feature = "rocksdb"))]
        Kind::RocksDb => Err(Error::NotCompiledIn),
    }
}
