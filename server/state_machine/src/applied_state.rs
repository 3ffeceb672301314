//! Reads what raft needs to know about a state from a snapshot of its engine, without starting a
//! state machine: its position in the log, its membership, its origin and its history. The state
//! can be that of another member.

use metastore_engine::Keyspace;
use metastore_mvcc::{ReadSystemRows, Snapshot};

use crate::{FatalError, LogPosition, system_rows};

/// The last applied log entry of a state, and its raft membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppliedState {
    pub applied: Option<LogPosition>,
    /// Raft's own encoding of its voters and learners, which the state machine stores without
    /// interpreting it (see [`crate::StateMachine::apply_membership`]).
    pub raft_membership: Option<Vec<u8>>,
}

impl AppliedState {
    /// Reads the data from a snapshot.
    pub fn read_from(snapshot: &Snapshot) -> Result<Self, FatalError> {
        let applied = snapshot
            .applied
            .as_deref()
            .map(system_rows::read_position)
            .transpose()?;
        let membership = snapshot
            .view
            .get(Keyspace::System, system_rows::RAFT_MEMBERSHIP);
        let raft_membership = membership.map_err(|error| FatalError::Store(error.into()))?;
        Ok(Self {
            applied,
            raft_membership,
        })
    }

    /// Reads the origin of the state; 0 if it did not begin with a restore.
    pub fn read_origin(snapshot: &Snapshot) -> Result<u64, FatalError> {
        Ok(system_rows::read_number(snapshot, system_rows::ORIGIN)?.unwrap_or(0))
    }

    /// Reads the second checksum of the origin, which covers all restored data. It is missing if
    /// the state was not restored, or if an earlier version has restored it.
    pub fn read_origin_content(snapshot: &Snapshot) -> Result<Option<u64>, FatalError> {
        system_rows::read_number(snapshot, system_rows::ORIGIN_CONTENT)
    }

    pub fn read_auth_enabled(snapshot: &Snapshot) -> Result<bool, FatalError> {
        Ok(snapshot.read_system(system_rows::AUTH_ENABLED)?.is_some())
    }

    /// Reads raft's summary of the state's history, in two parts: the earlier one, which changes
    /// rarely, and the current one (see [`crate::StateMachine::raft_history`]).
    pub fn read_history(snapshot: &Snapshot) -> Result<[Option<Vec<u8>>; 2], FatalError> {
        Ok([
            snapshot.read_system(system_rows::RAFT_HISTORY)?,
            snapshot.read_system(system_rows::RAFT_HISTORY_CURRENT)?,
        ])
    }
}
