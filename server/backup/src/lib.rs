//! `--backup-dir`: a member keeps snapshots and the changes between them
//! (docs/decisions/0085-a-member-keeps-its-backups.md). `metastore backup` does the same for a
//! cluster that it reaches through the network. The `source` of the backups is therefore the
//! `member` or a `cluster`.
//!
//! [`Backups`] starts a `worker`. Its `writer` saves snapshots (`snapshot`), runs an `archiver` for
//! the newest one, and lets the `pruner` delete what `retention` selects. [`catalog`] reads such a
//! directory for a restore, and a [`Hold`] keeps a backup meanwhile. The `verifier` restores
//! finished backups on request.
//!
//! Guarantees: a file with its final name is complete and never changes, and only the threads of
//! this crate wait for the directory.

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
mod verifier;
mod worker;
mod writer;

pub use cluster::{Cluster, ClusterMetrics, reject_proxy};
pub use context::{ClusterOptions, Options};
pub use hold::Hold;
pub use reserve::default_reserve_bytes;
pub use retention::Limits;
pub use task::Backups;
