//! Waits until raft no longer counts the vote of a removed member, which must not exit before that.
//!
//! The table of members in the state removes the member first, and raft's own membership follows.
//! If the member exited between these two steps, the others could lose their quorum forever. The
//! entry that removes its vote is not sent to the removed member, so it asks the others. Raft runs
//! on meanwhile, and the member can still vote. If no other member responds any more, it exits
//! anyway; after a restart it would ask again.

use std::time::Duration;

use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_proto::peerpb::HelloResponse;
use tokio::time::Instant;

use crate::peer_check::hello::call_hello;
use crate::replica::Replica;

/// How often a removed member asks the others.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a remaining member looks at its own membership.
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The others count as permanently unreachable when none has responded for this time. (etcd exits
/// one second after its removal in any case.)
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// With two voters, the other voter can do nothing without this member's vote. So its host gets
/// time to restart.
const UNREACHABLE_TIMEOUT_TWO_VOTERS: Duration = Duration::from_secs(300);

/// Waits until raft no longer counts the vote of the removed member `id`. Returns false if `id` is
/// this member, and all others are unreachable.
pub(crate) async fn wait_vote_removed(replica: &Replica, id: MemberId) -> bool {
    if id != replica.shared.member_id {
        while replica.may_vote(id) {
            tokio::time::sleep(MEMBERSHIP_POLL_INTERVAL).await;
        }
        return true;
    }

    let query_members = move || async move {
        let peers = replica.other_members();
        let calls = peers.iter().map(|id| call_hello(replica, *id));
        join_all(calls).await
    };
    // The timeout is computed again for each round, because another voter can be removed meanwhile.
    let timeout = || {
        let voters: Vec<MemberId> = replica.membership().voter_ids().collect();
        unreachable_timeout(&voters, id)
    };
    is_removal_confirmed(query_members, timeout).await
}

/// Returns how long the member `local_id` waits while no other member responds.
fn unreachable_timeout(voters: &[MemberId], local_id: MemberId) -> Duration {
    if voters.len() == 2 && voters.contains(&local_id) {
        UNREACHABLE_TIMEOUT_TWO_VOTERS
    } else {
        UNREACHABLE_TIMEOUT
    }
}

/// Asks until a member confirms the removal, or there is no member to ask. Returns false if none
/// has responded for `timeout`.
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

/// Returns whether a response shows that this member, the asker, was removed and has lost its vote.
/// One such response is enough, because it reflects committed entries. The responses of other
/// members may not show it, because these lag behind, or have been removed too.
pub(crate) fn confirms_removal(response: &HelloResponse) -> bool {
    response.asker_removed && !response.asker_votes
}

#[cfg(test)]
mod tests {
    use super::*;

    const M1: MemberId = MemberId::new(1);
    const M2: MemberId = MemberId::new(2);
    const M3: MemberId = MemberId::new(3);

    fn response(asker_removed: bool, asker_votes: bool) -> HelloResponse {
        HelloResponse {
            asker_removed,
            asker_votes,
            ..HelloResponse::default()
        }
    }

    #[test]
    fn removal_is_confirmed_when_the_vote_does_not_count() {
        assert!(confirms_removal(&response(true, false)));
        assert!(!confirms_removal(&response(true, true)), "it still votes");
        assert!(!confirms_removal(&response(false, false)), "lagging");
    }

    /// Waits with another member that is down at first, and then lags behind. Returns the result
    /// and the time it took.
    async fn confirm_removal(down_for: Duration, timeout: Duration) -> (bool, Duration) {
        let since = Instant::now();
        let query = || {
            let up_for = since.elapsed().checked_sub(down_for);
            let response = up_for.map(|up_for| response(true, up_for < UNREACHABLE_TIMEOUT));
            std::future::ready(vec![response])
        };
        let is_confirmed = is_removal_confirmed(query, || timeout).await;
        (is_confirmed, since.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_removed_member_exits_when_no_other_member_is_reachable() {
        let timeout = UNREACHABLE_TIMEOUT;
        let (is_confirmed, took) = confirm_removal(timeout / 2, timeout).await;
        assert!(is_confirmed && took >= timeout * 3 / 2, "{took:?}");
        let (is_confirmed, took) = confirm_removal(timeout * 2, timeout).await;
        assert!(!is_confirmed);
        assert!((timeout..timeout * 2).contains(&took), "{took:?}");
    }

    /// Without the removed member's vote, the other one could not remove it from the voters.
    #[tokio::test(start_paused = true)]
    async fn a_removed_member_of_two_waits_for_a_restart_of_the_other_host() {
        let (timeout, restart) = (unreachable_timeout(&[M1, M2], M2), Duration::from_secs(240));
        let (is_confirmed, took) = confirm_removal(restart, timeout).await;
        assert!(is_confirmed);
        assert!(took >= restart + UNREACHABLE_TIMEOUT, "{took:?}");
        // The wait is limited.
        let limit = UNREACHABLE_TIMEOUT_TWO_VOTERS;
        let (is_confirmed, took) = confirm_removal(limit * 2, timeout).await;
        assert!(!is_confirmed);
        assert!(
            took >= limit && took < limit + UNREACHABLE_TIMEOUT,
            "{took:?}"
        );
    }

    #[test]
    fn only_a_voter_of_two_waits_longer() {
        for voters in [&[M1, M2, M3][..], &[M1, M3], &[M2]] {
            let timeout = unreachable_timeout(voters, M2);
            assert_eq!(timeout, UNREACHABLE_TIMEOUT, "{voters:?}");
        }
    }
}
