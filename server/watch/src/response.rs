//! The responses that a watch stream returns for its client. The API adds the header, and converts
//! them to etcd's `WatchResponse`.

use crate::event_encoding::EventList;

/// A watch was created. The caller must send this to the client before any other response of the
/// watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Created {
    pub watch_id: i64,
    /// The newest revision, for the header. A watch without a start revision receives all events
    /// after it.
    pub revision: i64,
}

/// The reason why a watch was not created. The response has `created` and `canceled` set, watch id
/// -1, and the message of this error as its reason. Its header has
/// [`crate::WatchStream::revision`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CreateError {
    /// The start revision is negative. A start revision that is really compacted does create a
    /// watch, which then ends with `WatchResponse::Compacted`.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The stream already has a watch with this id.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
}

/// A client cancelled a watch. The response has `canceled` set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cancelled {
    pub watch_id: i64,
    /// The newest revision, for the header.
    pub revision: i64,
}

/// The watch id of a progress notification for all watches of a stream.
pub const ALL_WATCHES: i64 = -1;

/// A watch response without its header.
#[derive(Debug, Clone)]
pub enum WatchResponse {
    Events {
        watch_id: i64,
        /// The revision for the header. With this response, the watch has received all events up to
        /// it.
        revision: i64,
        /// The events in order. All events of a revision are in one response, unless it is split
        /// into fragments.
        events: EventList,
        /// Whether more fragments of this response follow.
        fragment: bool,
    },
    /// A progress notification: there are no further events up to a revision.
    Progress {
        /// The id of the watch, or [`ALL_WATCHES`].
        watch_id: i64,
        /// The revision for the header. All events up to it were delivered.
        revision: i64,
    },
    /// The watch cannot continue, because its next revision is compacted. The response has
    /// `canceled` set and revision 0 in its header, as in etcd. The id stays in use until the
    /// client cancels the watch.
    Compacted {
        watch_id: i64,
        compact_revision: i64,
    },
    /// The watch was cancelled because the store failed.
    Cancelled {
        watch_id: i64,
        /// The newest revision, for the header.
        revision: i64,
        reason: String,
    },
}

impl WatchResponse {
    pub fn watch_id(&self) -> i64 {
        match self {
            Self::Events { watch_id, .. }
            | Self::Progress { watch_id, .. }
            | Self::Compacted { watch_id, .. }
            | Self::Cancelled { watch_id, .. } => *watch_id,
        }
    }
}
