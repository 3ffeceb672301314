//! Tracks what the clients of this member can see while entries are applied.
//!
//! An entry that deletes millions of keys takes seconds to apply. A linearizable read need not wait
//! for such a slow entry if no client of another member can see more than the clients of this one.
//! `read/slow_entry.rs` makes that comparison, and the adapter of the state machine keeps this
//! state up to date.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metastore_mvcc::Store;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::peerpb;

/// The time after which a read asks the other members again. A member also has this time to answer,
/// in addition to two round trips.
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

/// A comparison of this member's state with the states that the clients of the other members can
/// see. All waiting reads and lease renewals share its result, so their number does not increase
/// the number of queries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Comparison {
    pub(crate) started: Instant,
    /// The index of the last entry in this member's log when the comparison started. The comparison
    /// has included all members that were added up to that entry.
    pub(crate) last_log: Option<u64>,
    /// Whether no client of another member could see more than the clients of this member.
    pub(crate) is_newest: bool,
}

impl Comparison {
    /// Returns whether a read can use this result. The read has started at `since`, when `index`
    /// was the last committed entry.
    pub(crate) fn is_valid_for(&self, index: u64, since: Instant) -> bool {
        // A positive result must be from after the start of the read, or the read could miss a
        // write. A negative one only makes the read wait, so any recent one will do.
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

    /// Records that an entry is about to be applied, whose effects clients may see at any time.
    pub(crate) fn entry_started(&self, index: u64) {
        self.index.store(index + 1, Ordering::Release);
    }

    /// Records that a slow entry is about to be applied. All its commands must satisfy
    /// [`changes_only_keys`], so that the store's revision tells whether clients can see it.
    pub(crate) fn slow_entry_started(&self, index: u64) {
        self.slow_entry.store(index + 1, Ordering::Release);
    }

    /// Records that an entry was applied. Its clients must not have got their responses yet.
    pub(crate) fn entry_applied(&self, index: u64) {
        self.index.store(index + 1, Ordering::Release);
        self.slow_entry.store(0, Ordering::Release);
    }

    /// Records that a snapshot is about to be installed, which contains all entries below
    /// `applied`.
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

    /// Returns what the clients can see, or none if they may have seen more before the last start.
    pub(crate) fn describe(&self) -> Option<peerpb::VisibleState> {
        if !self.has_caught_up() {
            return None;
        }
        Some(peerpb::VisibleState {
            index: self.index.load(Ordering::Acquire),
            revision: self.store.revision(),
        })
    }

    /// Returns the index of the slow entry that is being applied. All earlier ones are applied.
    pub(crate) fn slow_entry(&self) -> Option<u64> {
        self.slow_entry.load(Ordering::Acquire).checked_sub(1)
    }
}

/// Returns whether a read of keys can notice the command only by a higher revision of the store.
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
