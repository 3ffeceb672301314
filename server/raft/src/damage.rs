//! Detects damage of a running member's files, and reacts to it
//! (docs/decisions/0075-damage-while-running.md).
//!
//! `file_check` notices files that are gone and reads that have failed, and `scrub` reads all files
//! slowly. `findings` confirms the damage that these two report, and publishes it in the shared
//! state, where the rest of the member reads it. `transfer` moves leadership to a member with less
//! damage.

pub(crate) mod file_check;
mod findings;
pub(crate) mod scrub;
pub(crate) mod transfer;
