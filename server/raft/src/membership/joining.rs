//! Fetches the id and the members of an existing cluster from one of its members. An empty member
//! does this before it joins that cluster.

use std::time::Duration;

use metastore_peer::{Connect, client_without_identity};
use metastore_proto::etcdserverpb::Member;
use metastore_proto::peerpb::MembersRequest;

/// Timeout for one member (etcd: GetClusterFromRemotePeers).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq)]
pub struct ExistingCluster {
    pub id: u64,
    /// The members of the cluster, by ascending id.
    pub members: Vec<Member>,
    /// The cluster version, `major.minor.patch`; empty if none has been set yet.
    pub version: String,
    /// Whether a leader has confirmed that this list of members is the latest one.
    pub is_newest: bool,
}

/// Asks the members at `peer_urls`, one after another, for their cluster. Returns none if no member
/// responds.
pub async fn fetch_existing_cluster(
    connect: &Connect,
    peer_urls: &[String],
) -> Option<ExistingCluster> {
    for url in peer_urls {
        let mut client = client_without_identity(connect.clone(), url.clone(), REQUEST_TIMEOUT);
        let result = tokio::time::timeout(REQUEST_TIMEOUT, client.members(MembersRequest {})).await;
        let reason = match result {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                if !response.members.is_empty() {
                    return Some(ExistingCluster {
                        id: response.cluster_id,
                        members: response.members,
                        version: response.cluster_version,
                        is_newest: response.newest,
                    });
                }
                "it knows of no members yet".to_owned()
            }
            Ok(Err(status)) => status.to_string(),
            Err(_) => "no response in time".to_owned(),
        };

        tracing::warn!(
            address = url,
            error = reason,
            "failed to get cluster response"
        );
    }
    None
}
