//! Lets linearizable reads and lease renewals continue while a slow entry is applied.
//!
//! A linearizable read needs a state with everything that clients have seen before. Usually it
//! waits until this member has applied all committed entries. But an entry that deletes millions of
//! keys takes seconds on each member, and no client can see its effects before the first member has
//! applied it. So the read asks the other members how much their clients can see. If that is not
//! more than on this member, the read uses the state before the entry.
//!
//! Guarantees: a read never misses what a client of any member has seen before it. If a member does
//! not respond, the read waits for the entry.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_peer::Kind;
use metastore_proto::peerpb::{self, ReadIndexRequest, ReadIndexResponse};
use openraft::async_runtime::WatchReceiver;

use crate::apply::visible_state::{ASK_INTERVAL, Comparison};
use crate::replica::Replica;
use crate::types::StoredMembership;

/// Time after which a read asks the other members. Most entries are applied earlier.
const ASK_DELAY: Duration = Duration::from_millis(10);

/// Resolves when the state of this member includes everything that a client of any member has seen
/// before the call. `index` is the last entry that was committed then.
pub(crate) async fn wait_readable(replica: &Replica, index: u64) {
    let since = Instant::now();
    let mut wait = ASK_DELAY;
    loop {
        let applied = replica.shared.wait_applied(index);
        if tokio::time::timeout(wait, applied).await.is_ok() {
            return;
        }

        // This case is rare. The future is boxed, because it would otherwise enlarge the future of
        // each client's keep-alive stream.
        let is_readable = Box::pin(async {
            tokio::select! {
                () = replica.shared.wait_applied(index) => true,
                is_newest = has_newest_visible_state(replica, index, since) => is_newest,
            }
        });
        if is_readable.await {
            return;
        }
        wait = ASK_INTERVAL;
    }
}

/// Returns true if no client of another member can see more than the clients of this member, as of
/// some time after `since`. False also means that this is unknown, or that no slow entry is being
/// applied.
async fn has_newest_visible_state(replica: &Replica, index: u64, since: Instant) -> bool {
    let mut comparison = replica.visible.comparison.lock().await;
    // Concurrent reads share the last comparison. A positive result is valid only if it began after
    // `since`, with the log up to `index`. A negative one only makes the read wait, so it is valid
    // for `ASK_INTERVAL`.
    if let Some(last) = comparison.filter(|last| last.is_valid_for(index, since)) {
        return last.is_newest;
    }

    let started = Instant::now();
    let (last_log, membership) = last_log_and_membership(replica);
    // Without the whole log up to `index`, this member may not know of all members.
    let is_newest = last_log >= Some(index) && compare_visible_states(replica, &membership).await;
    *comparison = Some(Comparison {
        started,
        last_log,
        is_newest,
    });
    is_newest
}

/// Returns the index of the last entry in the log, and the membership as of that entry.
fn last_log_and_membership(replica: &Replica) -> (Option<u64>, Arc<StoredMembership>) {
    let metrics = replica.raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.last_log_index, metrics.membership_config.clone())
}

/// Returns whether this member is applying a slow entry, and no client of another member can see
/// more than the clients of this member.
async fn compare_visible_states(replica: &Replica, membership: &StoredMembership) -> bool {
    let Some(slow_entry) = replica.visible.slow_entry() else {
        return false;
    };
    // Before its last start this member may have shown more to its clients than it has applied now.
    // `describe` returns none until it has caught up with that.
    if replica.visible.describe().is_none() {
        return false;
    }

    // If the membership has changed since the entry, a member that is no longer in it may have
    // applied the entry.
    if membership
        .log_id()
        .is_some_and(|changed| changed.index >= slow_entry)
    {
        return false;
    }

    // While a member is added or removed, raft's membership and the table of members differ, so
    // both count. A member that raft does not know yet cannot be asked, which makes the read wait.
    let mut peers: BTreeSet<MemberId> = membership.nodes().map(|(id, _)| *id).collect();
    for member in replica.shared.members().iter() {
        peers.insert(MemberId::new(member.id));
    }
    peers.remove(&replica.shared.member_id);
    let visible = join_all(peers.into_iter().map(|id| visible_state_of(replica, id))).await;

    let revision = replica.visible.store.revision();
    // The clients of another member can see the entries below that member's `index`, which
    // therefore must not be past the slow entry. They can also see the changed keys of the slow
    // entry before `index` advances. The member's revision is then higher than that of this one.
    visible.into_iter().all(|state| {
        state.is_some_and(|state| state.index <= slow_entry && state.revision <= revision)
    })
}

/// Returns what the clients of another member can see; none if it does not report it.
async fn visible_state_of(replica: &Replica, id: MemberId) -> Option<peerpb::VisibleState> {
    let control = replica.links(id)?.control;
    let request = ReadIndexRequest {
        visible: true,
        ..ReadIndexRequest::default()
    };
    let response = control.call(Kind::ReadIndex, &request);
    let limit = ASK_INTERVAL + replica.peers.longest_round_trip() * 2;
    let response = tokio::time::timeout(limit, response).await.ok()?;
    let response: ReadIndexResponse = response.ok()?;
    response.visible
}
