//! What the clients of this member can see while an entry is applied. `read/slow_entry.rs` compares
//! it between members.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metastore_mvcc::Store;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::peerpb;

/// Time after which a read asks the other members again, and timeout for an answer in addition to
/// two round trips.
pub(crate) const ASK_INTERVAL: Duration = Duration::from_millis(50);

/// How much of the log the clients of this member can see.
pub(crate) struct VisibleState {
    pub(crate) store: Store,
    /// Clients can see the effects of all entries below this index. They may also see the keys of a
    /// slow entry.
    index: AtomicU64,
    /// The index after the slow entry that is being applied; 0 if there is none.
    slow_entry: AtomicU64,
    /// Whether this member has applied everything that its clients saw before its last start.
    has_caught_up: AtomicBool,
    /// The last comparison with the other members. It is locked during a comparison.
    pub(crate) comparison: tokio::sync::Mutex<Option<Comparison>>,
}

/// A comparison of this member's state with those that the clients of the other members can see.
/// All waiting reads and renewals share its result, so their number does not increase the number of
/// queries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Comparison {
    pub(crate) started: Instant,
    /// The index of the last entry in this member's log at the start. Up to there it knew all
    /// members.
    pub(crate) last_log: Option<u64>,
    /// Whether no client of another member could see more than those of this one.
    pub(crate) is_newest: bool,
}

impl Comparison {
    /// Returns whether a read can use the result, if it started at `since` and `index` was the last
    /// committed entry.
    pub(crate) fn is_valid_for(&self, index: u64, since: Instant) -> bool {
        if self.is_newest {
            self.started >= since && self.last_log >= Some(index)
        } else {
            self.started.elapsed() < ASK_INTERVAL
        }
    }
}

impl VisibleState {
    /// `applied` is the index after the last applied entry.
    pub(crate) fn new(store: Store, applied: u64) -> Self {
        Self {
            store,
            index: AtomicU64::new(applied),
            slow_entry: AtomicU64::new(0),
            has_caught_up: AtomicBool::new(false),
            comparison: tokio::sync::Mutex::default(),
        }
    }

    /// Called before an entry is applied. A slow entry may only change what the store's revision
    /// covers.
    pub(crate) fn entry_started(&self, index: u64, is_slow: bool) {
        if is_slow {
            self.slow_entry.store(index + 1, Ordering::Release);
        } else {
            self.index.store(index + 1, Ordering::Release);
        }
    }

    /// Called after an entry was applied, and before its clients get their responses.
    pub(crate) fn entry_applied(&self, index: u64) {
        self.index.store(index + 1, Ordering::Release);
        self.slow_entry.store(0, Ordering::Release);
    }

    /// Called before a snapshot is installed that contains all entries below `applied`.
    pub(crate) fn replacing_state(&self, applied: u64) {
        self.index.store(applied, Ordering::Release);
    }

    /// Records that this member has applied everything that the leader had committed at some time
    /// after its start.
    pub(crate) fn set_caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }

    /// Returns what the clients can see; none if they may have seen more before the last start.
    pub(crate) fn describe(&self) -> Option<peerpb::VisibleState> {
        self.has_caught_up().then(|| peerpb::VisibleState {
            index: self.index.load(Ordering::Acquire),
            revision: self.store.revision(),
        })
    }

    /// Returns the index of the slow entry that is being applied. All earlier ones are applied.
    pub(crate) fn slow_entry(&self) -> Option<u64> {
        self.slow_entry.load(Ordering::Acquire).checked_sub(1)
    }
}

/// Returns whether all effects of a command that reads of keys can notice are covered by the
/// store's revision.
pub(crate) fn changes_only_keys(command: &Command) -> bool {
    matches!(
        command.request,
        Some(Request::Put(_) | Request::DeleteRange(_) | Request::Txn(_) | Request::LeaseRevoke(_))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comparison_is_valid_for_earlier_reads_with_the_same_log() {
        let since = Instant::now();
        let minute = Duration::from_secs(60);
        let newest = Comparison {
            started: since + minute,
            last_log: Some(7),
            is_newest: true,
        };
        assert!(newest.is_valid_for(7, since));
        assert!(!newest.is_valid_for(8, since));
        assert!(!newest.is_valid_for(7, since + 2 * minute));
        let other = Comparison {
            is_newest: false,
            ..newest
        };
        assert!(other.is_valid_for(8, since + 2 * minute));
    }
}
