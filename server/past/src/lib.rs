//! Reads the past of a store from its changes: the [`Versions`] of a key, and the bursts of
//! [`Deletions`], each with the revision to go back to. Does no I/O.
//!
//! Kubernetes begins a deletion by marking the object with a `deletionTimestamp`, so the revision
//! to go back to is the one before that mark. Only the `metadata` of a value is decoded.
//!
//! Guarantees that a value in an unknown format is reported as such, and that the memory does not
//! grow with the number of changes.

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
