//! The state machine that executes the raft log. The `raft` crate passes it each committed entry.
//! It checks and executes the commands, writes keys to the store of the `mvcc` crate, and keeps the
//! leases, alarms, users and members.
//!
//! The same log creates the same state on every member, whether or not a client there waits for
//! responses. Each command of an entry has an outcome. Each entry is executed once, even if it is
//! read from the log again.
//!
//! This crate must not depend on clocks, random numbers, the network, tokio or raft.

mod alarm;
mod applied_state;
mod apply;
mod apply_events;
mod auth;
mod error;
pub mod exported_state;
mod fatal_error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod lease;
mod log_position;
pub mod membership;
mod observer;
mod outcome;
mod query;
mod read;
mod state_machine;
mod system_rows;
mod txn_response;
mod view;

pub use applied_state::AppliedState;
pub use apply_events::{ApplyEvent, ApplyEvents, DrainedEvents};
pub use auth::{Auth, ROOT_ROLE, ROOT_USER};
pub use error::Error;
pub use fatal_error::FatalError;
pub use lease::{Lease, LeaseTableSize, MAX_LEASE_TTL_SECONDS};
pub use log_position::LogPosition;
pub use membership::Members;
pub use observer::Observer;
pub use outcome::{AppliedCommand, CompactionHandle, Outcome, Response};
pub use query::query_from_request;
pub use read::{is_read_only, read_txn};
pub use state_machine::{ENTRY_FORMAT, Options, StateMachine};
pub use view::StateView;
