//! Damage of a running member's files (docs/decisions/0075-damage-while-running.md).
//!
//! `file_check` notices files that are gone and reads that have failed, and `scrub` reads all files
//! slowly. `findings` confirms what they report, and publishes it in the shared state, where the
//! rest of the member reads it. `transfer` moves leadership to a member with less damage.

pub(crate) mod file_check;
mod findings;
mod scrub;
pub(crate) mod transfer;
