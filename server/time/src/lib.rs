//! Parses the times and durations that users type in flags. The `metastore` binary and the kubectl
//! plugin share this crate.
//!
//! Guarantees that a text which can mean two points in time is rejected, never guessed.

pub mod duration;
pub mod moment;
