//! Times and durations in flags, for the server and the kubectl plugin.
//!
//! Guarantees that a text which can mean two points in time is rejected, never guessed.

pub mod duration;
pub mod moment;
