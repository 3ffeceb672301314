//! What statuses and events report, derived from the observed state and the plan.

pub(crate) mod conditions;
pub(crate) mod details;
pub(crate) mod memory_limit;
pub(crate) mod operation;
pub mod readiness;
pub(crate) mod replacement;
mod step_description;
