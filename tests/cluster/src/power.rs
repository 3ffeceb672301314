//! A file system that loses unsynced data in a power failure.
//!
//! [`Recorder`] mounts it with FUSE and records all changes and syncs in order. A [`Recording`] can reconstruct the
//! [`Disk`] after any number of changes.

mod mount;
mod recording;

pub use metastore_disk_model::{Disk, Loss};
pub use mount::{Faults, Recorder};
pub use recording::Recording;
