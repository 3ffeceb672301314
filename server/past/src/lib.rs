//! Analyses the changes of a store for `metastore history`. It finds the [`Versions`] of one key,
//! or groups [`Deletions`] into bursts. Each result names the revision that a user has to restore
//! to undo it. This crate does no I/O.
//!
//! Kubernetes begins a deletion by *marking* the object with a `deletionTimestamp`, so the revision
//! to restore is the one before that mark. Only the `metadata` of a value is decoded.
//!
//! A value in an unknown format is reported as such. The memory does not grow with the number of
//! changes.

mod burst;
mod change;
mod deletions;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod metadata;
mod object_key;
mod versions;

pub use burst::{Burst, Subject};
pub use change::{Change, When};
pub use deletions::{Deletions, Filter, Listed, MAX_BURST_MS, TooManyMarks};
pub use metadata::Unreadable;
pub use object_key::{Roots, is_of_kubernetes};
pub use versions::{Event, Version, Versions};
