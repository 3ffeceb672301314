//! Decides from hashes whether the members have consistent data, and which of them are corrupt. The
//! functions do no I/O: `background/consistency_check.rs` fetches the hashes and acts on the
//! result. They follow etcd's `server/etcdserver/corrupt.go`.
//!
//! A hash belongs to a revision and depends on the last compaction, so only hashes with the same
//! compaction revision are compared.

use std::collections::BTreeMap;

use metastore_member_id::MemberId;
use metastore_mvcc::HashKv;

/// The ID and the hash of each reachable member, all for the same revision.
pub(crate) type MemberHashes = [(MemberId, HashKv)];

/// The reason why a member counts as corrupt. For a follower, the value is that follower's hash.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Mismatch<'a> {
    /// The leader has computed two different hashes of the same data.
    Leader,
    /// A follower has a newer revision than the leader.
    Revision(&'a HashKv),
    /// A follower has compacted further than the leader.
    CompactRevision(&'a HashKv),
    /// A follower has other data than the leader.
    Hash(&'a HashKv),
}

/// Returns the first corrupt member, if there is one (etcd: `PeriodicCheck`). `before` is the
/// leader's own hash, at whose revision it has then asked the others for `peer_hashes`. `after` is
/// the leader's hash of its newest data after a read barrier.
pub(crate) fn find_corrupt_member<'a>(
    leader: MemberId,
    before: &HashKv,
    after: &HashKv,
    peer_hashes: &'a MemberHashes,
) -> Option<(MemberId, Mismatch<'a>)> {
    let same_moment = after.hash_revision == before.hash_revision
        && after.compact_revision == before.compact_revision;
    if same_moment && after.hash != before.hash {
        return Some((leader, Mismatch::Leader));
    }

    peer_hashes.iter().find_map(|(member, peer)| {
        // Because of the read barrier, `after` includes everything that the others had applied when
        // they answered. So no intact follower is ahead of it.
        let mismatch = if peer.current_revision > after.current_revision {
            Mismatch::Revision(peer)
        } else if peer.compact_revision > after.compact_revision {
            Mismatch::CompactRevision(peer)
        } else if peer.compact_revision == before.compact_revision && peer.hash != before.hash {
            Mismatch::Hash(peer)
        } else {
            return None;
        };
        Some((*member, mismatch))
    })
}

/// The result of comparing the hashes at a compaction.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CompactionHashCheck {
    /// All members have the same hash.
    Match,
    /// All available hashes are equal, but some are missing.
    Incomplete,
    /// The hashes of these members differ from that of the majority.
    Corrupt(Vec<MemberId>),
    /// The hashes differ, and no majority has the same one.
    NoMajority,
}

/// Compares the leader's hash at a compaction with those of the other members (etcd:
/// `checkPeerHashes`). `count` is the number of other members, including those that have returned
/// no hash.
pub(crate) fn check_compaction_hashes(
    leader: MemberId,
    local_hash: &HashKv,
    peer_hashes: &MemberHashes,
    count: usize,
) -> CompactionHashCheck {
    let mut by_hash = BTreeMap::from([(local_hash.hash, vec![leader])]);
    let comparable = |peer_hash: &HashKv| peer_hash.compact_revision == local_hash.compact_revision;
    let mut compared = 0;
    for (member, peer_hash) in peer_hashes
        .iter()
        .filter(|(_, peer_hash)| comparable(peer_hash))
    {
        by_hash.entry(peer_hash.hash).or_default().push(*member);
        compared += 1;
    }

    if by_hash.len() == 1 {
        return if compared == count {
            CompactionHashCheck::Match
        } else {
            CompactionHashCheck::Incomplete
        };
    }

    let members = count + 1;
    let quorum = members / 2 + 1;
    let majority = by_hash.iter().find(|(_, members)| members.len() >= quorum);
    let Some(majority) = majority.map(|(hash, _)| *hash) else {
        return CompactionHashCheck::NoMajority;
    };
    by_hash.remove(&majority);
    CompactionHashCheck::Corrupt(by_hash.into_values().flatten().collect())
}

/// Returns the members whose data differs from that of this member, which is starting (etcd:
/// `InitialCheck`).
pub(crate) fn mismatching_members(
    local_hash: &HashKv,
    peer_hashes: &MemberHashes,
) -> Vec<MemberId> {
    let differs = |peer_hash: &HashKv| {
        peer_hash.compact_revision == local_hash.compact_revision
            && peer_hash.hash != local_hash.hash
    };
    let mismatching = peer_hashes
        .iter()
        .filter(|(_, peer_hash)| differs(peer_hash));
    mismatching.map(|(member, _)| *member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const M1: MemberId = MemberId::new(1);
    const M2: MemberId = MemberId::new(2);
    const M3: MemberId = MemberId::new(3);
    const M4: MemberId = MemberId::new(4);

    fn hash(hash: u32, compact_revision: i64, current_revision: i64) -> HashKv {
        HashKv {
            hash,
            compact_revision,
            hash_revision: 10,
            current_revision,
        }
    }

    #[test]
    fn reports_members_with_another_hash_or_a_newer_revision() {
        let before = hash(1, 5, 10);
        let after = hash(2, 5, 12);
        let after = HashKv {
            hash_revision: 12,
            ..after
        };
        let corrupt_member = |peer_hash| {
            find_corrupt_member(
                M1,
                &before,
                &after,
                &[(M2, hash(1, 5, 10)), (M3, peer_hash)],
            )
            .map(|(member, _)| member)
        };
        assert_eq!(corrupt_member(hash(1, 5, 12)), None);
        assert_eq!(corrupt_member(hash(9, 5, 10)), Some(M3));
        assert_eq!(corrupt_member(hash(9, 4, 10)), None, "compacted elsewhere");
        assert_eq!(
            corrupt_member(hash(1, 5, 13)),
            Some(M3),
            "ahead of the leader"
        );
        assert_eq!(
            corrupt_member(hash(1, 6, 10)),
            Some(M3),
            "compacted further"
        );
        let changed = hash(2, 5, 10);
        let found = find_corrupt_member(M1, &before, &changed, &[]);
        assert!(matches!(found, Some((M1, Mismatch::Leader))), "{found:?}");
    }

    #[test]
    fn reports_members_that_differ_from_the_majority() {
        let local_hash = hash(1, 5, 10);
        let check = |hashes: &[u32]| {
            let peer_hashes = hashes.iter().enumerate();
            let peer_hashes: Vec<_> = peer_hashes
                .map(|(index, &value)| (MemberId::new(index as u64 + 2), hash(value, 5, 10)))
                .collect();
            check_compaction_hashes(M1, &local_hash, &peer_hashes, peer_hashes.len())
        };
        assert_eq!(check(&[1, 1]), CompactionHashCheck::Match);
        assert_eq!(check(&[1, 7]), CompactionHashCheck::Corrupt(vec![M3]));
        assert_eq!(check(&[7, 7]), CompactionHashCheck::Corrupt(vec![M1]));
        assert_eq!(check(&[7, 8]), CompactionHashCheck::NoMajority);
        assert_eq!(check(&[7]), CompactionHashCheck::NoMajority);
        assert_eq!(
            check_compaction_hashes(M1, &local_hash, &[], 2),
            CompactionHashCheck::Incomplete
        );
        let other_compaction = [(M2, hash(9, 4, 10)), (M3, hash(1, 5, 10))];
        assert_eq!(
            check_compaction_hashes(M1, &local_hash, &other_compaction, 2),
            CompactionHashCheck::Incomplete
        );
    }

    #[test]
    fn a_starting_member_detects_other_hashes_at_the_same_compaction() {
        let local_hash = hash(1, 5, 10);
        let peer_hashes = [
            (M2, hash(1, 5, 11)),
            (M3, hash(9, 5, 10)),
            (M4, hash(9, 4, 10)),
        ];
        assert_eq!(mismatching_members(&local_hash, &peer_hashes), [M3]);
    }
}
