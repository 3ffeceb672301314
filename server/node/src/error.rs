//! Errors of requests to a member. The `api` crate translates them to etcd's messages and codes.

use metastore_raft::{ProposeError, ReadError};
use metastore_state_machine as state_machine;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no known leader, or the leader has lost its quorum.
    #[error("no leader")]
    NoLeader,
    /// No leader accepted the request before its deadline. It was not executed.
    #[error("context deadline exceeded")]
    NotAccepted,
    /// There was no response in time. The outcome is unknown.
    #[error("request timed out")]
    Timeout,
    /// A timeout, where this member was elected leader during the request.
    #[error("request timed out, possibly due to previous leader failure")]
    TimeoutDueToLeaderFailure,
    /// A timeout, where the connection to the leader, or from the leader to a quorum, was
    /// interrupted during the request.
    #[error("request timed out, possibly due to connection lost")]
    TimeoutDueToConnectionLost,
    /// Only the leader supports this request, and this member is not the leader.
    #[error("not leader")]
    NotLeader,
    #[error("member stopped")]
    Stopped,
    /// The limit of pending requests is reached.
    #[error("too many requests")]
    TooManyRequests,
    /// The disk of this member or of the leader is nearly full. Nothing was written.
    #[error("no space left on device")]
    DiskFull,
    /// Too few of the remaining members have ever started.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughStartedMembers,
    /// Too few members are reachable for a membership change.
    #[error("unhealthy cluster")]
    Unhealthy,
    /// The learner's log is not up to date enough for a promotion.
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// Leadership can only be transferred to a voter.
    #[error("bad leader transferee")]
    BadLeaderTransferee,
    #[error("request timed out, leader transfer took too long")]
    LeaderTransferTimeout,
    #[error("requested lease not found")]
    LeaseNotFound,
    #[error(transparent)]
    QuotaExceeded(Box<QuotaExceeded>),
    #[error(transparent)]
    Downgrade(#[from] DowngradeError),
    /// The command was committed, but the state machine has rejected it when it applied the entry.
    #[error(transparent)]
    Apply(#[from] state_machine::Error),
    #[error(transparent)]
    Store(#[from] metastore_mvcc::Error),
    /// A disk error of the raft log or the engine.
    #[error("storage: {0}")]
    Storage(String),
}

/// A write was rejected because a prefix or a group of keys is at its quota. Nothing was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("quota of prefix \"{prefix}\" exceeded: {used} {unit} used, limit {limit}")]
pub struct QuotaExceeded {
    pub(crate) prefix: String,
    pub(crate) unit: &'static str,
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DowngradeError {
    #[error("wrong downgrade target version format")]
    InvalidVersionFormat,
    /// The target is not the previous minor version.
    #[error("invalid downgrade target version")]
    InvalidTarget,
    #[error("cluster has a downgrade job in progress")]
    InProcess,
    /// The cluster version is not set yet.
    #[error("cluster version not found during downgrade")]
    NoClusterVersion,
}

impl Error {
    pub(crate) fn storage(error: impl std::fmt::Display) -> Self {
        Self::Storage(error.to_string())
    }

    /// Converts the error of a read barrier. A missing leader becomes a timeout, because etcd
    /// returns the same error for all failures of a read index.
    pub(crate) fn of_read_barrier(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader => Self::Timeout,
            other => other.into(),
        }
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NoLeader => Self::NotAccepted,
            ProposeError::Timeout => Self::Timeout,
            ProposeError::LeaderFailure => Self::TimeoutDueToLeaderFailure,
            ProposeError::ConnectionLost => Self::TimeoutDueToConnectionLost,
            ProposeError::TermEnded => Self::NotLeader,
            ProposeError::TooManyRequests => Self::TooManyRequests,
            ProposeError::NoSpace => Self::DiskFull,
            ProposeError::Stopped => Self::Stopped,
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader => Self::NoLeader,
            ReadError::Timeout => Self::Timeout,
            ReadError::Stopped => Self::Stopped,
        }
    }
}
