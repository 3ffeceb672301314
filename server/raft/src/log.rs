//! The log on the disk of this member.

pub mod initial;
pub mod store;
