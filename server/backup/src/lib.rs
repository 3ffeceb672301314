//! Writes and reads directories of backups. Each backup is a snapshot with the changes after it.
//!
//! With `--backup-dir`, a member keeps its own backups
//! (docs/decisions/0085-a-member-keeps-its-backups.md). `metastore backup` does the same for a
//! cluster that it reaches through the network. The trait in `source` hides the difference, and
//! `member` and `cluster` implement it.
//!
//! - [`Backups`] starts the thread of the backups, whose loop is in `worker`.
//! - On that thread, the `writer` saves snapshots, and runs an `archiver` for the newest one.
//! - The `pruner` deletes the backups that the rules in `retention` select.
//! - With `--verify`, the `verifier` restores each finished backup as a test.
//! - [`catalog`] reads a directory for a restore, and a [`Hold`] keeps a backup meanwhile.
//!
//! A file that has its final name is complete and never changes. Only the threads of this crate
//! access the directory, so a file system that hangs there delays no request of a client.

mod archiver;
pub mod catalog;
mod cluster;
mod context;
mod directory;
mod disk;
mod errors;
mod histories;
mod hold;
mod layout;
mod member;
mod pruner;
mod reserve;
mod retention;
mod snapshot;
mod source;
mod task;
mod usage;
mod verifier;
mod worker;
mod writer;

pub use cluster::{Cluster, ClusterMetrics, reject_proxy};
pub use context::{ClusterOptions, Options};
pub use hold::Hold;
pub use reserve::default_reserve_bytes;
pub use retention::Limits;
pub use task::Backups;
