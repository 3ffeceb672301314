//! Applies committed entries to the state machine, and makes its state durable.

pub(crate) mod adapter;
pub(crate) mod flush;
pub(crate) mod history_recorder;
pub(crate) mod replay;
pub(crate) mod visible_state;
