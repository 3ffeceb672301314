//! Waits until raft no longer counts the vote of a removed member, which must not exit before.
//!
//! The table of members removes the member first, and raft's own membership follows. If the member exited between the
//! two, the others could lose their quorum forever. The entry that removes its vote is not sent to it, so it asks the
//! others. Raft runs on meanwhile, and the member can still vote. If no other member responds any more, it exits
//! anyway; after a restart it would ask again.

use std::time::Duration;

use futures::future::join_all;
use metastore_proto::peerpb::HelloResponse;
use tokio::time::Instant;

use crate::replica::Replica;

/// Interval between two rounds of requests.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which raft's membership on this member is checked.
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The others count as permanently unreachable when none has responded for this time. (etcd exits one second after its
/// removal in any case.)
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// With two voters, the other one can do nothing without this member's vote. So its host gets time to restart.
const UNREACHABLE_TIMEOUT_TWO_VOTERS: Duration = Duration::from_secs(300);

/// Waits until raft no longer counts the vote of the removed member `id`. Returns false if that is this member, and all
/// others are unreachable.
pub(crate) async fn wait_vote_removed(replica: &Replica, id: u64) -> bool {
    if id != replica.shared.member_id {
        while replica.may_vote(id) {
            tokio::time::sleep(MEMBERSHIP_POLL_INTERVAL).await;
        }
        return true;
    }
    let query_members = move || async move {
        let peers = other_members(replica);
        let calls = peers.iter().map(|id| replica.call_hello(*id));
        join_all(calls).await
    };
    // Another voter can be removed meanwhile.
    let timeout = || {
        let voters: Vec<u64> = replica.membership().membership().voter_ids().collect();
        unreachable_timeout(&voters, id)
    };
    is_removal_confirmed(query_members, timeout).await
}

/// Returns how long the member `local_id` waits while no other member responds.
fn unreachable_timeout(voters: &[u64], local_id: u64) -> Duration {
    if voters.len() == 2 && voters.contains(&local_id) {
        UNREACHABLE_TIMEOUT_TWO_VOTERS
    } else {
        UNREACHABLE_TIMEOUT
    }
}

/// Asks until a member confirms the removal, or there is no member to ask. Returns false if none has responded for
/// `timeout`.
async fn is_removal_confirmed<F>(query: impl Fn() -> F, timeout: impl Fn() -> Duration) -> bool
where
    F: Future<Output = Vec<Option<HelloResponse>>>,
{
    let mut last_response = Instant::now();
    while last_response.elapsed() < timeout() {
        let responses = query().await;
        if responses.is_empty() || responses.iter().flatten().any(confirms_removal) {
            return true;
        }
        if responses.iter().any(Option::is_some) {
            last_response = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

/// One confirmation is enough, because it reflects committed entries. Other members may lag behind, or have been
/// removed too.
fn confirms_removal(response: &HelloResponse) -> bool {
    response.asker_removed && !response.asker_votes
}

/// Returns all other members that take part in raft.
fn other_members(replica: &Replica) -> Vec<u64> {
    let now = replica.membership();
    let ids = now.membership().nodes().map(|(id, _)| *id);
    ids.filter(|id| *id != replica.shared.member_id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_is_confirmed_when_the_vote_does_not_count() {
        let response = |asker_removed, asker_votes| HelloResponse {
            asker_removed,
            asker_votes,
            ..HelloResponse::default()
        };
        assert!(confirms_removal(&response(true, false)));
        assert!(
            !confirms_removal(&response(true, true)),
            "raft has not followed yet"
        );
        assert!(
            !confirms_removal(&response(false, false)),
            "one that lags behind"
        );
    }

    /// The responses of another member: none while it is down, then those of a member that lags behind.
    async fn respond_after(
        since: Instant,
        unreachable_for: Duration,
    ) -> Vec<Option<HelloResponse>> {
        let reachable_for = since.elapsed().checked_sub(unreachable_for);
        vec![reachable_for.map(|reachable_for| HelloResponse {
            asker_removed: true,
            asker_votes: reachable_for < UNREACHABLE_TIMEOUT,
            ..HelloResponse::default()
        })]
    }

    #[tokio::test(start_paused = true)]
    async fn a_removed_member_exits_when_no_other_member_is_reachable() {
        let since = Instant::now();
        assert!(
            is_removal_confirmed(
                || respond_after(since, UNREACHABLE_TIMEOUT / 2),
                || UNREACHABLE_TIMEOUT
            )
            .await
        );
        let took = since.elapsed();
        assert!(took >= UNREACHABLE_TIMEOUT * 3 / 2, "gone after {took:?}");
        let since = Instant::now();
        assert!(
            !is_removal_confirmed(
                || respond_after(since, UNREACHABLE_TIMEOUT * 2),
                || UNREACHABLE_TIMEOUT
            )
            .await
        );
        let took = since.elapsed();
        assert!(
            took >= UNREACHABLE_TIMEOUT && took < UNREACHABLE_TIMEOUT * 2,
            "gone after {took:?}"
        );
    }

    /// Without the removed member's vote, the other one could not remove it from the voters.
    #[tokio::test(start_paused = true)]
    async fn a_removed_member_of_two_waits_for_a_restart_of_the_other_host() {
        let (of_two, since) = (unreachable_timeout(&[1, 2], 2), Instant::now());
        let restart = Duration::from_secs(240);
        assert!(is_removal_confirmed(|| respond_after(since, restart), || of_two).await);
        let took = since.elapsed();
        assert!(took >= restart + UNREACHABLE_TIMEOUT, "gone after {took:?}");
        // The wait is limited.
        let since = Instant::now();
        assert!(
            !is_removal_confirmed(
                || respond_after(since, UNREACHABLE_TIMEOUT_TWO_VOTERS * 2),
                || of_two
            )
            .await
        );
        let took = since.elapsed();
        let is_due = took >= UNREACHABLE_TIMEOUT_TWO_VOTERS
            && took < UNREACHABLE_TIMEOUT_TWO_VOTERS + UNREACHABLE_TIMEOUT;
        assert!(is_due, "gone after {took:?}");
    }

    #[test]
    fn only_a_voter_of_two_waits_longer() {
        assert_eq!(unreachable_timeout(&[1, 2, 3], 2), UNREACHABLE_TIMEOUT);
        assert_eq!(
            unreachable_timeout(&[1, 3], 2),
            UNREACHABLE_TIMEOUT,
            "its vote is gone"
        );
        assert_eq!(unreachable_timeout(&[2], 2), UNREACHABLE_TIMEOUT);
    }
}
