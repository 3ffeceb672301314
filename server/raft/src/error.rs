//! The errors that the raft group returns to its callers: for a proposal, for a read, at the start,
//! and when a running member fails.

use std::path::PathBuf;

use metastore_member_id::MemberId;
use metastore_proto::exit::ALREADY_BOOTSTRAPPED;

/// Why a proposed command has no outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader was found before the deadline; the command was not appended.
    #[error("no leader")]
    NoLeader,
    /// The deadline passed; the command may or may not be applied later.
    #[error("request timed out")]
    Timeout,
    /// The deadline passed as for `Timeout`, and the leader changed while the command waited.
    #[error("request timed out, possibly due to previous leader failure")]
    LeaderFailure,
    /// The deadline passed as for `Timeout`. Meanwhile the connection to the leader, or the
    /// leader's connection to a quorum, was interrupted.
    #[error("request timed out, possibly due to connection lost")]
    ConnectionLost,
    /// This member proposed the command as the leader of a term that has ended. The command was not
    /// appended.
    #[error("the term has ended")]
    TermEnded,
    /// This member's queue of commands is full.
    #[error("too many requests")]
    TooManyRequests,
    /// The disk is full; nothing was appended.
    #[error("no space left for the log")]
    NoSpace,
    #[error("raft stopped")]
    Stopped,
}

/// Why a linearizable read cannot be served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("no leader")]
    NoLeader,
    /// The leader did not confirm the read in time.
    #[error("read index timed out")]
    Timeout,
    #[error("raft stopped")]
    Stopped,
}

/// Why raft could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("open raft log: {0}")]
    Log(#[from] metastore_wal::Error),
    /// This member was part of the cluster before and has lost its data.
    #[error("member {0:x} {ALREADY_BOOTSTRAPPED}")]
    AlreadyBootstrapped(MemberId),
    /// The member has a state but no log. The log contains its vote and the entries that it has
    /// acknowledged.
    #[error(
        "the log in {0} is empty, but the member's state is not: is --wal-dir as in its last start or restore, and its volume mounted?"
    )]
    LogMissing(PathBuf),
    /// The log has purged entries that the state does not include.
    #[error("the state of this member is missing or older than its log")]
    StateMissing,
    /// The log lacks entries that the state proves to have been durable.
    #[error("the log in {0} has lost its end: the state includes later entries")]
    LogEndLost(PathBuf),
    /// The log has another entry in the place of the last proposal that the state has applied.
    #[error(
        "the state and the log in {0} belong to different histories: put back the data directory and the log of the same copy"
    )]
    OtherHistory(PathBuf),
    #[error("member {0:x} has been permanently removed from the cluster")]
    Removed(MemberId),
    /// Another member uses another storage engine. Members send each other snapshots as rows of
    /// their engine, so all members need the same engine.
    #[error(
        "member {member:x} has --storage-engine={peer_engine} and this one --storage-engine={local_engine}: all members of a cluster need the same"
    )]
    EngineMismatch {
        member: MemberId,
        peer_engine: String,
        local_engine: String,
    },
    /// openraft found an error in the log or the state.
    #[error("start raft: {}", .0.reason)]
    Storage(Failure),
    #[error("{0}")]
    Other(String),
}

/// What an error proves about the data of the member that the error has stopped. The exit code, an
/// automatic repair and the operator's replacement of a volume all follow from this.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DataState {
    /// The files may be intact, and may have the only copy of a write. The cause can be a full or
    /// failing disk, permissions, flags, another version, or another history.
    #[default]
    MayBeOnlyCopy,
    /// Files that the member has written have changed or are gone, so another start does not help.
    Corrupt,
    /// Another member has shown that this member lacks entries, and this member has no entries that
    /// the cluster lacks.
    Outdated,
    /// The member does not find its log or all of its data. A volume may not be mounted yet.
    Missing,
    /// The cluster does not accept the member's id or its flags.
    Rejected,
}

impl DataState {
    /// Classifies an error of the log, the engine or the store. Such an error only tells whether
    /// its cause is corruption.
    pub fn of_storage_error(is_corruption: bool) -> Self {
        if is_corruption {
            Self::Corrupt
        } else {
            Self::MayBeOnlyCopy
        }
    }
}

/// Why a running member has failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
#[error("raft failed: {reason}")]
pub struct Failure {
    pub reason: String,
    pub data: DataState,
}

impl StartError {
    pub fn data_state(&self) -> DataState {
        match self {
            Self::Log(error) => DataState::of_storage_error(error.is_corruption()),
            Self::Storage(failure) => failure.data,
            Self::StateMissing | Self::LogEndLost(_) => DataState::Corrupt,
            Self::AlreadyBootstrapped(_) | Self::LogMissing(_) => DataState::Missing,
            Self::Removed(_) => DataState::Rejected,
            Self::OtherHistory(_) | Self::EngineMismatch { .. } | Self::Other(_) => {
                DataState::MayBeOnlyCopy
            }
        }
    }

    /// Returns whether the other members have rejected a member that has no data yet.
    pub fn is_rejected_by_cluster(&self) -> bool {
        match self {
            Self::AlreadyBootstrapped(_) | Self::Removed(_) | Self::EngineMismatch { .. } => true,
            Self::Log(_)
            | Self::LogMissing(_)
            | Self::LogEndLost(_)
            | Self::OtherHistory(_)
            | Self::StateMissing
            | Self::Storage(_)
            | Self::Other(_) => false,
        }
    }
}
