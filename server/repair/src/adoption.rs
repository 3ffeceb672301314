//! Decides whether a process without an identity, such as one with an empty data directory, is the
//! member that a cluster calls with an offer. The repair service needs this decision for each
//! offer, before it considers a repair. This module does no I/O.
//!
//! The cluster calls an address, which may belong to another machine by now. The flags alone cannot
//! tell, because a member's flags are outdated as soon as its cluster has changed. So a process is
//! taken for a different machine only if its name differs from that of the called member, or if a
//! peer in its flags says that it belongs to another cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use metastore_proto::peerpb::{MembersResponse, OfferRequest};

/// How long a peer that does not respond delays a repair.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the flags of this process say about its member.
#[derive(Debug, Clone, Default)]
pub struct Flags {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The id of the cluster that this process founds if it has no data; none if it joins one.
    pub founded_cluster: Option<u64>,
    /// The peer URLs of the other members in `--initial-cluster`.
    pub initial_peers: Vec<String>,
}

/// What the peers in the flags have said about their own clusters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Statements {
    /// The last response from each peer URL. A founder that has not begun yet lists no members.
    pub(crate) by_url: BTreeMap<String, MembersResponse>,
    /// The time since the peers were first asked.
    pub(crate) waited: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Adoption {
    /// This process is the called member, and may be repaired.
    Allowed,
    /// A peer in the flags has not responded yet, and may still do so.
    Undecided,
    /// This process is not the called member, for the given reason. But its flags would found a
    /// cluster with the id of the calling one, so it must not go on as a founder.
    Refused(String),
    /// This process belongs to another cluster, for the given reason, and goes on as if it had not
    /// been called.
    Foreign(String),
}

/// Decides whether this process is the member to which `offer` is addressed.
pub(crate) fn decide(flags: &Flags, statements: &Statements, offer: &OfferRequest) -> Adoption {
    // This is true if the flags would found a cluster with the id of the calling cluster.
    let has_flags_of_caller = flags.founded_cluster == Some(offer.cluster_id);

    if let Some(listed) = find_other_name(flags, offer) {
        let reason = format!(
            "the cluster {:x} has the member {listed:?} at this address, but --name is {:?}",
            offer.cluster_id, flags.name
        );
        if has_flags_of_caller {
            return Adoption::Refused(reason);
        }
        return Adoption::Foreign(reason);
    }

    for (url, statement) in &statements.by_url {
        if claims_this_process(flags, url, statement, offer) {
            return Adoption::Foreign(format!(
                "the cluster {:x} has a member at this address, but {url} says that this process belongs to the cluster {:x}",
                offer.cluster_id, statement.cluster_id
            ));
        }
    }

    // A peer that has not responded yet may still say that this process belongs to another cluster,
    // so it gets some time. That wait is skipped if the flags themselves lead to the id of the
    // calling cluster.
    let has_responded = |url: &String| statements.by_url.contains_key(url);
    let is_any_silent = !flags.initial_peers.iter().all(has_responded);
    if is_any_silent && !has_flags_of_caller && statements.waited < SILENCE_TIMEOUT {
        return Adoption::Undecided;
    }
    Adoption::Allowed
}

/// Returns the name of the called member, if it has one that is not the name of this process.
fn find_other_name<'a>(flags: &Flags, offer: &'a OfferRequest) -> Option<&'a str> {
    let called = offer
        .members
        .iter()
        .find(|member| member.id == offer.receiver)?;
    if called.name.is_empty() || called.name == flags.name {
        return None;
    }
    Some(&called.name)
}

/// Returns whether the peer at `url` founds another cluster together with this process, or belongs
/// to another cluster that lists this process.
fn claims_this_process(
    flags: &Flags,
    url: &String,
    statement: &MembersResponse,
    offer: &OfferRequest,
) -> bool {
    if statement.cluster_id == offer.cluster_id {
        return false;
    }

    if statement.members.is_empty() {
        // The peer is a founder that has not begun yet. If the calling cluster lists it, it is
        // another emptied member with the same outdated flags, and proves nothing.
        let is_called_too = offer
            .members
            .iter()
            .any(|member| member.peer_urls.contains(url));
        return !is_called_too && flags.founded_cluster == Some(statement.cluster_id);
    }

    let mut listed_urls = statement
        .members
        .iter()
        .flat_map(|member| &member.peer_urls);
    listed_urls.any(|listed| flags.peer_urls.contains(listed))
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::Member;

    use super::*;

    const CALLER: u64 = 1;
    const OTHER_CLUSTER: u64 = 2;

    fn url(host: u64) -> String {
        format!("http://host{host}:2380")
    }

    fn members(hosts: &[u64]) -> Vec<Member> {
        let member = |host: &u64| Member {
            id: *host,
            name: format!("m{host}"),
            peer_urls: vec![url(*host)],
            ..Member::default()
        };
        hosts.iter().map(member).collect()
    }

    /// A cluster of the hosts 1 to 3 calls host 3, whose flags found another cluster with `peer`.
    struct Case {
        flags: Flags,
        statements: Statements,
        offer: OfferRequest,
    }

    impl Case {
        fn with_peer(peer: u64) -> Self {
            Self {
                flags: Flags {
                    name: "m3".to_owned(),
                    peer_urls: vec![url(3)],
                    founded_cluster: Some(OTHER_CLUSTER),
                    initial_peers: vec![url(peer)],
                },
                statements: Statements::default(),
                offer: OfferRequest {
                    cluster_id: CALLER,
                    receiver: 3,
                    members: members(&[1, 2, 3]),
                    ..OfferRequest::default()
                },
            }
        }

        fn peer_says(mut self, cluster_id: u64, hosts: &[u64]) -> Self {
            let statement = MembersResponse {
                cluster_id,
                members: members(hosts),
                ..MembersResponse::default()
            };
            let url = self.flags.initial_peers[0].clone();
            self.statements.by_url.insert(url, statement);
            self
        }

        fn decide(&self) -> Adoption {
            decide(&self.flags, &self.statements, &self.offer)
        }
    }

    #[test]
    fn a_process_with_another_name_is_not_adopted() {
        let mut case = Case::with_peer(1).peer_says(CALLER, &[1, 2, 3]);
        case.flags.name = "staging".to_owned();
        assert!(matches!(case.decide(), Adoption::Foreign(_)));

        case.flags.founded_cluster = Some(CALLER);
        assert!(matches!(case.decide(), Adoption::Refused(_)));

        case.offer.members[2].name.clear();
        assert_eq!(case.decide(), Adoption::Allowed);
    }

    #[test]
    fn a_process_that_another_cluster_claims_is_not_adopted() {
        for case in [
            Case::with_peer(4).peer_says(OTHER_CLUSTER, &[]),
            Case::with_peer(4).peer_says(OTHER_CLUSTER, &[3, 4]),
            Case::with_peer(2).peer_says(OTHER_CLUSTER, &[2, 3]),
        ] {
            assert!(matches!(case.decide(), Adoption::Foreign(_)));
        }
    }

    #[test]
    fn outdated_flags_are_no_reason_to_refuse() {
        for case in [
            Case::with_peer(1).peer_says(CALLER, &[1, 2, 3]),
            // The peer has lost its data, too.
            Case::with_peer(2).peer_says(OTHER_CLUSTER, &[]),
            // The address of a former member now belongs to an unrelated cluster.
            Case::with_peer(4).peer_says(7, &[]),
            Case::with_peer(4).peer_says(7, &[4, 5]),
        ] {
            assert_eq!(case.decide(), Adoption::Allowed);
        }
    }

    #[test]
    fn a_silent_peer_delays_the_decision_only_briefly() {
        let mut case = Case::with_peer(4);
        assert_eq!(case.decide(), Adoption::Undecided);

        case.statements.waited = SILENCE_TIMEOUT;
        assert_eq!(case.decide(), Adoption::Allowed);
    }
}
