//! What the state of the members permits: their quorum, disruptions, alarms, compactions and
//! recovery.

pub(crate) mod alarm;
pub mod countdown;
pub(crate) mod damage;
pub(crate) mod full_stop;
pub(crate) mod halted_member;
pub mod history_retention;
pub(crate) mod needed;
pub mod next_pod;
pub mod placement;
pub mod recovery;
pub mod scheduling;
pub(crate) mod serving;
pub(crate) mod stranded;
pub(crate) mod unreachable_node;
pub(crate) mod zones;
