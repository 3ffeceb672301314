//! Observes applied commands, for metrics and for measuring durations: this crate must not use
//! clocks.

use metastore_proto::commandpb::Command;

use crate::Outcome;

/// Notified of the commands on the thread that applies them. It must not block.
pub trait Observer: Send + Sync {
    /// Called before the commands of an entry.
    fn entry_started(&mut self);

    /// Called after a command was executed or rejected.
    fn applied(&mut self, command: &Command, outcome: &Outcome);

    /// Called after the state was replaced, without a notification for its changes.
    fn state_replaced(&mut self) {}
}
