//! Tells apart the processes that run under one member id, as happens when a data directory is
//! copied (docs/decisions/0086-identity-of-processes.md).
//!
//! `table` decides which process counts as another member, and `proof` decides whether this process
//! must stop. These two do no I/O. `copy_marker` is the file that keeps a stopped copy from
//! starting again. `admissions` and `own` keep what a running member knows about the other
//! processes and about its own. The module `peer_check` makes the calls.
//!
//! Guarantees: silence proves nothing, so no process is rejected or stopped because a call was not
//! answered.

pub(crate) mod admissions;
pub(crate) mod copy_marker;
pub(crate) mod own;
pub(crate) mod proof;
pub(crate) mod table;
