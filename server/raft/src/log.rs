//! The log on the disk of this member.

pub(crate) mod continuity;
pub mod initial;
pub mod store;
