//! The data directory of a member. This crate opens one (`directory`), builds one from an existing
//! state (`builder`), imports that of a stopped etcd (`etcd`), replaces its files in a repair
//! (`replacement`), and saves a snapshot from it (`stopped_member`).
//!
//! Guarantees that a data directory is created completely or not at all, and that data of other
//! programs is not changed. Does not depend on flags, nor on how progress is shown.

mod builder;
mod checked_json;
mod copies;
mod directory;
pub mod etcd;
mod file_lock;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod identity;
mod origin;
mod owner;
pub mod replacement;
pub mod snapshot;
mod stopped_member;

pub use builder::{build_data_dir, check_free_space, complete_origin, state_of};
pub use directory::{BACKUPS_MARKER, DataDirectory, Error, Location};
pub use identity::{Identity, IdentityError};
pub use stopped_member::{Loss, SavedMember, save_member};
