//! The data directory of a member, and everything that fills one from existing data: snapshots, migration from a
//! running cluster, change archives, and the data directory of a stopped etcd.
//!
//! Guarantees that a data directory is created completely or not at all, and that data of other programs is not
//! changed. Does not depend on flags, nor on how progress is shown.

mod builder;
pub mod change_archive;
mod checked_json;
mod copies;
mod directory;
pub mod etcd;
mod file_lock;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod identity;
pub mod migrate;
mod origin;
pub mod replacement;
pub mod snapshot;
mod stopped_member;

pub use builder::build_data_dir;
pub use directory::{BACKUPS_MARKER, DataDirectory, Error, Location};
pub use identity::{Identity, IdentityError};
pub use stopped_member::{Loss, SavedMember, save_member};
