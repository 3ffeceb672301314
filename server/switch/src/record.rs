//! The record of a member that waits in a switch. The member stores it in its data directory, and
//! reports it to the other members on its peer port, both as JSON.

use std::collections::BTreeSet;
use std::ops::Not;

use metastore_proto::etcdserverpb;
use serde::{Deserialize, Serialize};

/// A member in the format of etcd's endpoint `/members`, with the same order of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    #[serde(rename = "isLearner", default, skip_serializing_if = "Not::not")]
    pub is_learner: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(rename = "clientURLs", default, skip_serializing_if = "Vec::is_empty")]
    pub client_urls: Vec<String>,
}

impl From<&etcdserverpb::Member> for Member {
    fn from(member: &etcdserverpb::Member) -> Self {
        Self {
            id: member.id,
            peer_urls: member.peer_urls.clone(),
            is_learner: member.is_learner,
            name: member.name.clone(),
            client_urls: member.client_urls.clone(),
        }
    }
}

/// The state of a waiting member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitRecord {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The index of the last log entry that the imported database includes.
    pub applied_index: u64,
    /// The voters according to the imported database. This member would ask them for votes if it
    /// started raft.
    pub voters: BTreeSet<u64>,
    /// Whether the imported log has a change of the voters that the database lacks.
    pub has_pending_change: bool,
    /// All members that this one has heard of, by ascending id, including those that have been
    /// removed.
    pub members: Vec<Member>,
    /// Whether this member has seen a running etcd in this cluster, which may have acknowledged
    /// writes that the import lacks.
    pub has_seen_etcd: bool,
}

impl WaitRecord {
    /// Returns the name of a member, or its id if the member is unknown.
    pub(crate) fn name_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id == id);
        member.map_or_else(|| format!("{id:x}"), |member| member.name.clone())
    }

    /// Returns whether this name and these peer URLs belong to another member than the one that has
    /// written the record, as when a directory was given to the wrong member. It returns false if
    /// they match that member too, because a member can share both with the member that it has
    /// replaced.
    pub fn is_other_member(&self, name: &str, is_peer_url: impl Fn(&str) -> bool) -> bool {
        let is_match = |member: &&Member| {
            member.name == name && member.peer_urls.iter().any(|url| is_peer_url(url))
        };
        let mut matches = self.members.iter().filter(is_match).peekable();
        matches.peek().is_some() && matches.all(|member| member.id != self.member_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_not_mistaken_for_the_one_that_it_has_replaced() {
        let member = |id, name: &str| Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("http://{name}")],
            ..Member::default()
        };
        let record = WaitRecord {
            member_id: 2,
            members: vec![member(1, "a"), member(2, "a"), member(3, "b")],
            ..WaitRecord::default()
        };
        let is_other = |name, own: &str| record.is_other_member(name, |url| url == own);
        assert!(!is_other("a", "http://a"));
        assert!(is_other("b", "http://b"));
        assert!(!is_other("b", "http://a"));
    }
}
