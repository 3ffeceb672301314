//! The binary `metastore-archive`, which works with backups in the pods of the operator's Jobs. It
//! runs the binary `metastore` from the same image to read and write snapshots. Its commands are:
//!
//! - `save` creates a backup from a member's snapshot.
//! - `verify` restores that backup into a temporary member, and compares the hashes.
//! - `follow` continuously archives the changes since the backup.
//! - `check` checks whether `follow` has archived all changes that existed a moment ago.
//! - `find` finds the newest backup of a cluster, for `restore` and `prepare`.
//! - `restore` restores a backup into the volume of a new cluster's first member.
//! - `migrate` migrates the data of another cluster, which remains in use, into such a volume.
//! - `prepare` restores a backup next to the data of a cluster's first member, or only tests it.
//! - `detach` gives the data of a stopped member a new identity, next to its current data.
//! - `download` downloads a backup and its change archive, in order to copy them.
//! - `upload` uploads what `download` has downloaded to another location.
//! - `remove` deletes a backup and its change archive.
//!
//! The operator's Jobs call `restore`, `migrate`, `download` and `upload` by their former names,
//! because the image can be of an earlier version.
//!
//! The result or the error is written as the container's termination message, which the operator
//! reads. This crate must not depend on Kubernetes, or on any property of the cluster except its
//! protocol.

mod archive_changes;
mod backup;
mod bucket;
mod changes;
mod command;
mod compression;
mod copy;
mod detach;
mod error_message;
mod find;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod http_client;
mod location;
mod member;
mod metastore;
mod migrate;
mod prepare;
mod restore;
mod save;
mod trial_member;
mod verify;

#[cfg(test)]
#[path = "../../help/snapshot.rs"]
mod help_snapshot;
#[cfg(test)]
#[path = "../../src/stopped_clock.rs"]
mod stopped_clock;

pub use command::run;
