//! Decides when a waiting member stops waiting, from what runs at the peer ports of the other
//! members. The functions do no I/O: `wait.rs` probes the peers twice a second, and calls
//! [`decide`] with their answers and with the member's own record. That record (`WaitRecord`) has
//! the voters and the applied index of the member's import, and all members that it has heard of.

use std::collections::{BTreeMap, BTreeSet};

use crate::record::{Member, WaitRecord};

/// What runs at the peer port of another member of this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// etcd, with the members that it lists.
    Etcd { members: Vec<Member> },
    /// MetaStore, which waits like this member.
    Waiting(WaitRecord),
    /// MetaStore, which takes part in raft with its import.
    Started {
        members: Vec<Member>,
        /// The IDs of the members that this peer knows to have started with MetaStore, too.
        switched: Vec<u64>,
    },
    /// MetaStore, which began with an empty directory. It has either joined after the switch, or
    /// founded another cluster with the same IDs.
    WithoutImport {
        members: Vec<Member>,
        switched: Vec<u64>,
    },
    /// MetaStore, which has imported into another storage engine than this member. The value is the
    /// name of that engine.
    OtherEngine(String),
}

/// The other members that have answered, by id.
pub type Peers = BTreeMap<u64, Peer>;

/// How a wait ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A majority of the voters runs MetaStore.
    Start,
    /// etcd has removed this member from the cluster.
    Removed,
    /// The imported log has a change of the voters that the imported database lacks, and etcd still
    /// has a quorum. etcd may change the voters again while this member waits, and the member could
    /// then campaign with voters that are two changes old. Majorities are only certain to overlap
    /// across one change. So the member exits, and must run etcd once more.
    PendingChange,
    /// This member has started raft with MetaStore before, and has then returned to the data of
    /// etcd. It has so forgotten the votes and entries from that time.
    Returned(PartialReturn),
    /// Another member has switched before this one, with another storage engine. `wait.rs` finds
    /// this in its first round of probes; `decide` never returns it.
    OtherEngine(EngineMismatch),
}

/// The error for members with different storage engines. They cannot exchange snapshots, so they
/// would form a majority that never serves.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{member} has switched with --storage-engine={engine}, and all members need the same engine"
)]
pub struct EngineMismatch {
    member: String,
    engine: String,
}

/// The error for a member that has returned to the data of etcd, while another one has not. Raft
/// would keep the writes of only one of them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "only some members have returned to etcd: {returned} has, but {witness} still has the data from when both ran \
     MetaStore. Choose whose writes to keep, and stop and replace either all members that have run etcd since, or all \
     others. A minority continues only with --force-new-cluster"
)]
pub struct PartialReturn {
    returned_id: u64,
    /// The names of the member that has returned and of the witness that has not. The error has
    /// names, because the cluster may be unable to list its members.
    returned: String,
    witness: String,
}

/// Returns how the wait ends; none if it goes on.
pub fn decide(own: &WaitRecord, peers: &Peers) -> Option<Outcome> {
    let is_listed = |members: &[Member]| members.iter().any(|member| member.id == own.member_id);
    // Only an etcd with a quorum can still change the members.
    let has_etcd_quorum = tolerated_faults(peers).is_some();

    if own.has_pending_change && has_etcd_quorum {
        Some(Outcome::PendingChange)
    } else if has_etcd_quorum && !etcd_lists(peers).any(is_listed) {
        Some(Outcome::Removed)
    } else if let Some(found) = find_partial_return(own, peers) {
        if found.returned_id == own.member_id {
            Some(Outcome::Returned(found))
        } else {
            // Another member seems to have returned to etcd, so this member does not start, even
            // with a majority. It does not exit either: the other member may not have returned at
            // all, but have started between its own answer and that of the witness. The next round
            // of probes shows that.
            None
        }
    } else if has_majority(own, peers) && find_engine_mismatch(own, peers).is_none() {
        Some(Outcome::Start)
    } else {
        None
    }
}

pub(crate) fn find_engine_mismatch(own: &WaitRecord, peers: &Peers) -> Option<EngineMismatch> {
    peers.iter().find_map(|(id, peer)| match peer {
        Peer::OtherEngine(engine) => Some(EngineMismatch {
            member: own.name_of(*id),
            engine: engine.clone(),
        }),
        _ => None,
    })
}

/// Finds a member that runs etcd or waits, although a peer knows that it has started with
/// MetaStore. If there are several, this member itself takes precedence.
pub(crate) fn find_partial_return(own: &WaitRecord, peers: &Peers) -> Option<PartialReturn> {
    let others = peers.iter().filter_map(|(id, peer)| {
        matches!(peer, Peer::Etcd { .. } | Peer::Waiting(_)).then_some(*id)
    });
    std::iter::once(own.member_id).chain(others).find_map(|id| {
        let (&witness, _) = peers.iter().find(|(_, peer)| peer.knows_as_switched(id))?;
        Some(PartialReturn {
            returned_id: id,
            returned: own.name_of(id),
            // The name may be that of a former member, if the witness has replaced it and answers
            // at its URL.
            witness: own.name_of(witness),
        })
    })
}

/// Returns whether a majority of the voters runs MetaStore. The voters are either those that a
/// started member knows, or those in the newest import among the waiting members.
pub fn has_majority(own: &WaitRecord, peers: &Peers) -> bool {
    // A started member that lists no member but itself has run with `--force-new-cluster`. It has
    // so left this cluster, and does not count.
    let has_started =
        |peer: &Peer| matches!(peer, Peer::Started { members, .. } if members.len() > 1);
    let runs_metastore = |id: &&u64| match peers.get(id) {
        Some(Peer::Waiting(_)) => true,
        Some(peer @ Peer::Started { .. }) => has_started(peer),
        // A member without an import has either joined after a majority has switched, or founded
        // another cluster with the same IDs. So it counts only if some peer has started with an
        // import.
        Some(Peer::WithoutImport { .. }) => peers.values().any(has_started),
        // An ID without an answer counts only if it is this member's own, which is never among the
        // peers.
        Some(Peer::Etcd { .. } | Peer::OtherEngine(_)) | None => **id == own.member_id,
    };

    let is_majority =
        |voters: &BTreeSet<u64>| voters.iter().filter(runs_metastore).count() > voters.len() / 2;

    let mut newest = own;
    for peer in peers.values() {
        match peer {
            Peer::Started { members, .. } if is_majority(&voters(members)) => return true,
            Peer::Waiting(other) if other.applied_index > newest.applied_index => newest = other,
            _ => {}
        }
    }
    is_majority(&newest.voters)
}

/// Returns this member's record, updated with what the peers have reported. No member is removed
/// from it, because the list of any peer may be outdated.
pub fn updated_record(own: &WaitRecord, peers: &Peers) -> WaitRecord {
    let by_id = |member: &Member| (member.id, member.clone());
    let mut members: BTreeMap<u64, Member> = own.members.iter().map(by_id).collect();
    for member in peers.values().flat_map(Peer::members) {
        members.entry(member.id).or_insert_with(|| member.clone());
    }
    // The lists of etcd replace the known members, because only etcd changes the URLs of a member
    // during the wait.
    members.extend(etcd_lists(peers).flatten().map(by_id));

    WaitRecord {
        members: members.into_values().collect(),
        has_seen_etcd: own.has_seen_etcd || etcd_lists(peers).next().is_some(),
        ..own.clone()
    }
}

/// Returns the members as etcd knows them. The list is empty if no etcd has answered.
pub(crate) fn members_of_etcd(peers: &Peers) -> &[Member] {
    etcd_lists(peers).next().unwrap_or_default()
}

/// Returns the voters that run etcd.
pub(crate) fn etcd_voters(peers: &Peers) -> impl Iterator<Item = &Member> {
    let runs_etcd = |member: &&Member| matches!(peers.get(&member.id), Some(Peer::Etcd { .. }));
    let voters = members_of_etcd(peers)
        .iter()
        .filter(|member| !member.is_learner);
    voters.filter(runs_etcd)
}

/// Returns how many more members etcd can lose; none if it has no quorum.
pub(crate) fn tolerated_faults(peers: &Peers) -> Option<usize> {
    let quorum = voters(members_of_etcd(peers)).len() / 2 + 1;
    etcd_voters(peers).count().checked_sub(quorum)
}

/// Returns the list of members that each peer with etcd has reported.
fn etcd_lists(peers: &Peers) -> impl Iterator<Item = &[Member]> {
    let etcd = peers
        .values()
        .filter(|peer| matches!(peer, Peer::Etcd { .. }));
    etcd.map(Peer::members)
}

fn voters(members: &[Member]) -> BTreeSet<u64> {
    let voters = members.iter().filter(|member| !member.is_learner);
    voters.map(|member| member.id).collect()
}

impl Peer {
    fn members(&self) -> &[Member] {
        match self {
            Self::Etcd { members } | Self::Started { members, .. } => members,
            Self::Waiting(record) => &record.members,
            // A peer without an import may list the members of another cluster with the same IDs.
            Self::WithoutImport { .. } | Self::OtherEngine(_) => &[],
        }
    }

    /// Returns whether this peer knows that the member `id` has started with MetaStore.
    fn knows_as_switched(&self, id: u64) -> bool {
        match self {
            Self::Started { members, switched } | Self::WithoutImport { members, switched } => {
                // A removed member causes no conflict, because the peer no longer works with it.
                switched.contains(&id) && members.iter().any(|member| member.id == id)
            }
            Self::Etcd { .. } | Self::Waiting(_) | Self::OtherEngine(_) => false,
        }
    }

    /// Returns whether this peer knows that `founder` has run as etcd: it lists the founder with
    /// client URLs, which a member publishes at its first start (`isMemberBootstrapped` in
    /// `server/etcdserver/cluster_util.go`). In the same cluster, the founder is also recognized by
    /// its peer URLs, because a member that was once replaced has another ID than its flags yield.
    pub(crate) fn knows_as_etcd(&self, founder: &Member, is_same_cluster: bool) -> bool {
        let is_founder = |member: &&Member| {
            member.id == founder.id || (is_same_cluster && member.peer_urls == founder.peer_urls)
        };
        let mut listed = self.members().iter().filter(is_founder);
        matches!(self, Self::Etcd { .. } | Self::Waiting(_))
            && listed.any(|member| !member.client_urls.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Member {
        Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://m{id}:2380")],
            client_urls: vec![format!("http://m{id}:2379")],
            ..Member::default()
        }
    }

    fn started(members: &[u64], switched: &[u64]) -> Peer {
        Peer::Started {
            members: members.iter().copied().map(member).collect(),
            switched: switched.to_vec(),
        }
    }

    #[test]
    fn members_without_an_import_count_only_beside_one_that_has_started() {
        let own = WaitRecord {
            member_id: 1,
            voters: (1..=5).collect(),
            ..WaitRecord::default()
        };
        let without_import = Peer::WithoutImport {
            members: (1..=5).map(member).collect(),
            switched: Vec::new(),
        };
        let mut peers = Peers::from([2, 3, 4].map(|id| (id, without_import.clone())));
        assert_eq!(decide(&own, &peers), None);
        peers.insert(5, started(&[1, 2, 3, 4, 5], &[]));
        assert_eq!(decide(&own, &peers), Some(Outcome::Start));
    }

    #[test]
    fn no_member_starts_beside_a_witness_of_a_return_to_etcd() {
        let own = WaitRecord {
            member_id: 1,
            voters: (1..=3).collect(),
            members: (1..=3).map(member).collect(),
            ..WaitRecord::default()
        };
        let all = [1, 2, 3];
        let members = all.map(member).to_vec();
        let found = PartialReturn {
            returned_id: 1,
            returned: "m1".to_owned(),
            witness: "m3".to_owned(),
        };
        for second in [Peer::Etcd { members }, Peer::Waiting(own.clone())] {
            let beside = |third| decide(&own, &Peers::from([(2, second.clone()), (3, third)]));
            assert_eq!(
                beside(started(&all, &all)),
                Some(Outcome::Returned(found.clone()))
            );
            let replacement = Peer::WithoutImport {
                members: [1, 2, 4].map(member).to_vec(),
                switched: vec![1, 2, 4],
            };
            assert_eq!(beside(replacement), Some(Outcome::Returned(found.clone())));
            assert_eq!(beside(started(&all, &[2, 3])), None);
            assert_eq!(beside(started(&all, &[3])), Some(Outcome::Start));
            let after_removal = started(&[1, 3], &[2, 3]);
            assert_eq!(beside(after_removal), Some(Outcome::Start));
        }
    }

    #[test]
    fn no_member_starts_beside_one_with_another_engine() {
        let own = WaitRecord {
            member_id: 1,
            voters: (1..=3).collect(),
            ..WaitRecord::default()
        };
        let mut peers = Peers::from([(2, Peer::Waiting(own.clone()))]);
        assert_eq!(decide(&own, &peers), Some(Outcome::Start));
        peers.insert(3, Peer::OtherEngine("memory".to_owned()));
        assert_eq!(decide(&own, &peers), None);
    }

    #[test]
    fn a_founder_is_known_by_its_id_or_in_its_cluster_by_its_urls() {
        let is_known = |listed: Member| {
            let etcd = Peer::Etcd {
                members: vec![listed],
            };
            [true, false].map(|is_same_cluster| etcd.knows_as_etcd(&member(1), is_same_cluster))
        };
        assert_eq!(is_known(member(1)), [true, true]);
        assert_eq!(is_known(Member { id: 9, ..member(1) }), [true, false]);
        assert_eq!(is_known(member(2)), [false, false]);
        let mut unstarted = member(1);
        unstarted.client_urls.clear();
        assert_eq!(is_known(unstarted), [false, false]);
    }
}
