//! Derives from the observation and the plan what the operator tells users: the conditions and the
//! current operation in a status, and the texts of events. Nothing in these modules changes which
//! step is taken.

pub(crate) mod conditions;
pub(crate) mod details;
pub(crate) mod memory_limit;
pub(crate) mod operation;
pub mod readiness;
pub(crate) mod replacement;
mod step_description;
