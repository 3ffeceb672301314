//! Reads and writes etcd's snapshot files. MetaStore uses this format for all its backups, and
//! reads the database of an imported etcd in the same way.
//!
//! Guarantees: etcd's tools and servers accept the written files, with all revisions, leases, users
//! and roles. A file of etcd 3.5 to 3.7 results in the same state, including `HashKV`. Corrupt,
//! truncated and unknown files are rejected. Memory usage does not depend on the size of the file,
//! except for [`Status`], [`hash_kv`] and [`usage`], which keep all keys in memory.
//!
//! A snapshot is a bbolt file with the buckets of etcd's backend (`server/storage/schema`),
//! followed by the SHA-256 checksum of the file (`server/etcdserver/api/v3rpc/maintenance.go`).

mod cluster;
mod error;
mod export;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod hash_kv;
mod import;
mod schema;
mod source;
mod status;
mod usage;

#[cfg(test)]
mod tests;

pub use cluster::EtcdCluster;
pub use error::Error;
pub use export::{Export, hash};
pub use hash_kv::{HashKv, RecordVisitor, hash_kv, hash_kv_with_later_records};
pub use import::{Imported, RevisionBump, bump_revision, import, read_auth, read_revision};
pub use source::{Integrity, ProgressCallback, SnapshotFile};
pub use status::Status;
pub use usage::usage;

/// The newest supported version of etcd's storage format, which is also the one that is written.
pub const STORAGE_VERSION: (u32, u32) = (3, 7);
