//! The interface through which other crates observe applied commands, for example to count them or
//! to measure their duration. The state machine cannot measure durations itself, because it must
//! not use clocks.

use metastore_proto::commandpb::Command;

use crate::Outcome;

/// Is notified of the commands, on the thread that applies them. It must not block.
pub trait Observer: Send + Sync {
    /// Called before the commands of an entry.
    fn entry_started(&mut self);

    /// Called after a command was executed or rejected.
    fn applied(&mut self, command: &Command, outcome: &Outcome);

    /// Called after the whole state was replaced, for example by a snapshot. The commands that led
    /// to the new state are not reported.
    fn state_replaced(&mut self) {}
}
