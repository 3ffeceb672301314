//! `--backup-dir`: a member keeps snapshots and the changes between them (docs/decisions/0085-a-member-keeps-its-backups.md).
//!
//! [`Backups`] starts a `worker`. Its `writer` saves snapshots (`snapshot`), runs an `archiver` for the newest one, and lets the
//! `pruner` delete what `retention` selects. [`catalog`] reads such a directory for a restore, and a [`Hold`] keeps a backup meanwhile.
//!
//! Guarantees: a file with its final name is complete and never changes, and only the threads of this crate wait for the directory.

mod archiver;
pub mod catalog;
mod context;
mod directory;
mod disk;
mod errors;
mod histories;
mod hold;
mod layout;
mod pruner;
mod reserve;
mod retention;
mod snapshot;
mod source;
mod task;
mod worker;
mod writer;

pub use context::Options;
pub use hold::Hold;
pub use reserve::default_reserve_bytes;
pub use retention::Limits;
pub use task::Backups;
