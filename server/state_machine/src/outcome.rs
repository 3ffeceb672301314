//! The outcome of a command: its response, or an [`Error`]. The state machine returns it to the
//! request that waits on the proposing member, and the API builds etcd's response from it.

use std::fmt;
use std::sync::Arc;

use metastore_mvcc::Store;
use metastore_proto::etcdserverpb::AlarmMember;

use crate::fatal_error::ApplyError;
use crate::{Error, Members};

pub type Outcome = Result<AppliedCommand, Error>;

/// The result of executing a command: its [`Outcome`], or an error that stops the member.
pub(crate) type ApplyResult = Result<AppliedCommand, ApplyError>;

#[derive(Debug, Clone)]
pub struct AppliedCommand {
    /// The revision for the header of the response.
    pub revision: i64,
    pub response: Response,
}

/// The body of a response, already encoded where possible.
#[derive(Debug, Clone)]
pub enum Response {
    Put {
        /// The encoded `mvccpb.KeyValue` that was replaced, if requested.
        prev: Option<Arc<[u8]>>,
    },
    DeleteRange {
        deleted: i64,
        /// The deleted key-values, if requested: encoded as field 3 of `DeleteRangeResponse`, in
        /// several buffers.
        prev_kvs: Vec<Vec<u8>>,
    },
    Txn {
        succeeded: bool,
        /// Fields 2 and 3 of `TxnResponse`, encoded. The caller adds the header (field 1).
        body: Vec<u8>,
    },
    /// The response of a compaction. Reads below its revision already fail, but the old revisions
    /// are removed later.
    Compaction {
        /// Reports when the old revisions are removed.
        done: CompactionHandle,
    },
    LeaseGrant {
        id: i64,
        /// The TTL in seconds.
        ttl: i64,
    },
    LeaseRevoke,
    LeaseCheckpoint,
    Alarm {
        /// The affected alarms, by kind and member.
        alarms: Vec<AlarmMember>,
    },
    Authentication {
        /// The index of the log entry. A member that has applied it can verify the token.
        index: u64,
    },
    /// The response of a membership change: all members after it.
    Members(Arc<Members>),
    Empty,
}

/// Reports when a compaction has removed the old revisions from the store.
#[derive(Clone)]
pub struct CompactionHandle {
    pub(crate) store: Store,
    pub(crate) revision: i64,
}

impl CompactionHandle {
    pub fn revision(&self) -> i64 {
        self.revision
    }

    pub fn is_done(&self) -> bool {
        self.store.compaction_done(self.revision)
    }

    /// Calls `done` on a thread of the store when the old revisions are removed. It is called
    /// immediately if they already are, or if the store is already stopped.
    pub fn on_done(&self, done: Box<dyn FnOnce() + Send>) {
        self.store.on_compacted(self.revision, done);
    }
}

impl fmt::Debug for CompactionHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompactionHandle")
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}
