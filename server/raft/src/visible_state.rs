//! Linearizable reads while a slow command is applied.
//!
//! A linearizable read needs a state with everything that clients have seen before. Usually it waits until this member has
//! applied all committed entries. But an entry that deletes millions of keys takes seconds on each member, and no client can
//! see its effects before the first member has applied it. So the read asks the other members how much their clients can see.
//! If it is not more than on this member, the read uses the state before the entry.
//!
//! Guarantees: a read never misses what a client of any member has seen before it. If a member does not respond, the read
//! waits for the entry. Does not depend on: how slow commands are recognized.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::join_all;
use metastore_mvcc::Store;
use metastore_peer::Kind;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::peerpb::{self, ReadIndexRequest, ReadIndexResponse};
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;
use crate::types::StoredMembership;

/// Time after which a read asks the other members. Most entries are applied earlier.
const ASK_DELAY: Duration = Duration::from_millis(10);
/// Time after which it asks again, and timeout for an answer in addition to two round trips.
const ASK_INTERVAL: Duration = Duration::from_millis(50);

/// How much of the log the clients of this member can see.
pub(crate) struct VisibleState {
    store: Store,
    /// Clients can see the effects of all entries below this index. They may also see the keys of a slow entry.
    index: AtomicU64,
    /// The index after the slow entry that is being applied; 0 if there is none.
    slow_entry: AtomicU64,
    /// Whether this member has applied everything that its clients saw before its last start.
    has_caught_up: AtomicBool,
    /// The last comparison with the other members. It is locked during a comparison.
    comparison: tokio::sync::Mutex<Option<Comparison>>,
}

/// A comparison of this member's state with those that the clients of the other members can see. All waiting reads and
/// renewals share its result, so their number does not increase the number of queries.
#[derive(Debug, Clone, Copy)]
struct Comparison {
    started: Instant,
    /// The index of the last entry in this member's log at the start. Up to there it knew all members.
    last_log: Option<u64>,
    /// Whether no client of another member could see more than those of this one.
    is_newest: bool,
}

impl Comparison {
    /// Returns whether a read can use the result, if it started at `since` and `index` was the last committed entry.
    fn is_valid_for(&self, index: u64, since: Instant) -> bool {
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

    /// Called before an entry is applied. A slow entry may only change what the store's revision covers.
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

    /// Records that this member has applied everything that the leader had committed at some time after its start.
    pub(crate) fn set_caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    /// Returns what the clients can see; none if they may have seen more before the last start.
    pub(crate) fn describe(&self) -> Option<peerpb::VisibleState> {
        let has_caught_up = self.has_caught_up.load(Ordering::Acquire);
        has_caught_up.then(|| peerpb::VisibleState {
            index: self.index.load(Ordering::Acquire),
            revision: self.store.revision(),
        })
    }

    /// Returns the index of the slow entry that is being applied. All earlier ones are applied.
    fn slow_entry(&self) -> Option<u64> {
        self.slow_entry.load(Ordering::Acquire).checked_sub(1)
    }
}

/// Returns whether all effects of a command that reads of keys can notice are covered by the store's revision.
pub(crate) fn changes_only_keys(command: &Command) -> bool {
    matches!(
        command.request,
        Some(Request::Put(_) | Request::DeleteRange(_) | Request::Txn(_) | Request::LeaseRevoke(_))
    )
}

impl Group {
    /// Resolves when the state of this member includes everything that a client of any member has seen before the call.
    /// `index` is the last entry that was committed then.
    pub(crate) async fn wait_readable(&self, index: u64) {
        let since = Instant::now();
        let mut wait = ASK_DELAY;
        loop {
            let applied = self.shared.wait_applied(index);
            if tokio::time::timeout(wait, applied).await.is_ok() {
                return;
            }
            // This is rare, and each stream of renewals has memory for this future.
            let is_readable = Box::pin(async {
                tokio::select! {
                    () = self.shared.wait_applied(index) => true,
                    is_newest = self.has_newest_visible_state(index, since) => is_newest,
                }
            });
            if is_readable.await {
                return;
            }
            wait = ASK_INTERVAL;
        }
    }

    /// Returns whether no client of another member can see more than those of this one, as of some time after `since`.
    async fn has_newest_visible_state(&self, index: u64, since: Instant) -> bool {
        let mut comparison = self.visible.comparison.lock().await;
        if let Some(last) = comparison.filter(|last| last.is_valid_for(index, since)) {
            return last.is_newest;
        }
        let started = Instant::now();
        let (last_log, membership) = self.last_log_and_membership();
        // Without the whole log up to `index`, this member may not know of all members.
        let is_newest = last_log >= Some(index) && self.compare_visible_states(&membership).await;
        *comparison = Some(Comparison {
            started,
            last_log,
            is_newest,
        });
        is_newest
    }

    /// Returns the index of the last entry in the log, and the membership as of that entry.
    fn last_log_and_membership(&self) -> (Option<u64>, Arc<StoredMembership>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.last_log_index, metrics.membership_config.clone())
    }

    /// Returns whether this member is applying a slow entry, and no client of another member can see more than its own.
    async fn compare_visible_states(&self, membership: &StoredMembership) -> bool {
        // Before its last start this member may have shown more to its clients.
        let (Some(slow_entry), Some(_)) = (self.visible.slow_entry(), self.visible.describe())
        else {
            return false;
        };
        // Members that were removed later may have applied the entry.
        if membership
            .log_id()
            .is_some_and(|changed| changed.index >= slow_entry)
        {
            return false;
        }
        let mut peers: BTreeSet<u64> = membership.membership().nodes().map(|(id, _)| *id).collect();
        peers.extend(self.shared.members().iter().map(|member| member.id));
        peers.remove(&self.shared.member_id);
        let visible = join_all(peers.into_iter().map(|id| self.visible_state_of(id))).await;
        let revision = self.visible.store.revision();
        visible.into_iter().all(|state| {
            state.is_some_and(|state| state.index <= slow_entry && state.revision <= revision)
        })
    }

    /// Returns what the clients of another member can see; none if it does not report it.
    async fn visible_state_of(&self, id: u64) -> Option<peerpb::VisibleState> {
        let control = self.links(id)?.control;
        let request = ReadIndexRequest { visible: true };
        let response = control.call(Kind::ReadIndex, &request);
        let limit = ASK_INTERVAL + self.peers.longest_round_trip() * 2;
        let response = tokio::time::timeout(limit, response).await.ok()?;
        let response: ReadIndexResponse = response.ok()?;
        response.visible
    }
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
