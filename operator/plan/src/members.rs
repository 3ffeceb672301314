//! Interprets the observed state of the members: whether they have a quorum, which of them is
//! damaged, stranded or lost, on which nodes they can run, and what their alarms mean. The stages,
//! the safety rules and the conditions all build on these answers.

pub(crate) mod alarm;
pub(crate) mod commands;
pub mod countdown;
pub(crate) mod damage;
pub(crate) mod departure;
pub(crate) mod full_stop;
pub(crate) mod halted_member;
pub(crate) mod needed;
pub mod next_pod;
pub mod placement;
pub mod recovery;
pub mod revision_retention;
pub mod scheduling;
pub(crate) mod serving;
pub(crate) mod stranded;
pub(crate) mod unreachable_node;
pub(crate) mod zones;
