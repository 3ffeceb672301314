//! Works with backups in the pods of Jobs, together with the binary `metastore`:
//!
//! ```text
//! metastore-archive save       creates a backup from a member's snapshot
//! metastore-archive verify     restores it into a temporary member and compares the hashes
//! metastore-archive follow     archives the changes since the backup continuously
//! metastore-archive check      checks whether `follow` has archived all changes that existed a moment ago
//! metastore-archive find       finds the newest backup of a cluster, for `restore` and `prepare`
//! metastore-archive restore    restores a backup into the volume of a new cluster's first member
//! metastore-archive migrate    migrates the data of another cluster, which remains in use, into that volume
//! metastore-archive prepare    restores a backup next to the data of a cluster's first member, or only tests it
//! metastore-archive detach     gives the data of a stopped member a new identity, next to its current data
//! metastore-archive download   downloads a backup and its change archive, to copy them
//! metastore-archive upload     uploads what `download` has downloaded to another location
//! metastore-archive remove     deletes a backup and its change archive
//! ```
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
