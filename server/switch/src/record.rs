//! What a waiting member stores, and reports to the others. Both use JSON.

use std::collections::BTreeSet;
use std::ops::Not;

use metastore_proto::etcdserverpb;
use serde::{Deserialize, Serialize};

/// A member in the format of etcd's endpoint `/members`, with its order of the fields.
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
    /// The last log entry that the imported database includes.
    pub applied_index: u64,
    /// The voters of the import, with which this member would campaign.
    pub voters: BTreeSet<u64>,
    /// Whether the imported log has a change of the voters that the database lacks.
    pub has_pending_change: bool,
    /// All members that this one has heard of, by ascending id, including those that have been removed.
    pub members: Vec<Member>,
    /// Whether this member has seen a running etcd in this cluster, which may have acknowledged writes that the import lacks.
    pub has_seen_etcd: bool,
}
