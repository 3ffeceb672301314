//! Every request names the cluster, its sender and its receiver. The receiver rejects requests with other ids.

use std::sync::{Arc, Once};

use metastore_proto::peerpb::{CLUSTER_ID_KEY, RECEIVER_KEY, SENDER_KEY};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// Adds the ids of the cluster, the sender and the receiver to each request.
#[derive(Clone)]
pub struct PeerHeaders {
    cluster: MetadataValue<Ascii>,
    from: MetadataValue<Ascii>,
    to: MetadataValue<Ascii>,
}

impl PeerHeaders {
    pub fn new(cluster_id: u64, from: u64, to: u64) -> Self {
        Self {
            cluster: cluster_id.into(),
            from: from.into(),
            to: to.into(),
        }
    }
}

impl Interceptor for PeerHeaders {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER_ID_KEY, self.cluster.clone());
        metadata.insert(SENDER_KEY, self.from.clone());
        metadata.insert(RECEIVER_KEY, self.to.clone());
        Ok(request)
    }
}

/// Rejects requests from other clusters and for other members.
#[derive(Clone)]
pub struct PeerHeaderCheck {
    cluster_id: u64,
    member_id: u64,
    /// Only the first call from another cluster is logged, because its members repeat them.
    other_cluster: Arc<Once>,
}

impl PeerHeaderCheck {
    pub fn new(cluster_id: u64, member_id: u64) -> Self {
        Self {
            cluster_id,
            member_id,
            other_cluster: Arc::new(Once::new()),
        }
    }

    /// Returns why a request with these ids (by metadata key) is rejected; none if it is accepted.
    pub fn mismatch(&self, number: impl Fn(&'static str) -> Option<u64>) -> Option<String> {
        match (number(CLUSTER_ID_KEY), number(RECEIVER_KEY)) {
            (Some(cluster), _) if cluster != self.cluster_id => Some(format!(
                "cluster ID mismatch: {cluster:x} is not {:x}",
                self.cluster_id
            )),
            (_, Some(to)) if to != self.member_id => Some(format!(
                "member ID mismatch: {to:x} is not {:x}",
                self.member_id
            )),
            _ => None,
        }
    }
}

impl Interceptor for PeerHeaderCheck {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata();
        let number = |key| metadata.get(key)?.to_str().ok()?.parse::<u64>().ok();
        if let Some(cluster) = number(CLUSTER_ID_KEY).filter(|id| *id != self.cluster_id) {
            self.other_cluster.call_once(|| {
                tracing::warn!(
                    local_member_id = format_args!("{:x}", self.member_id),
                    local_member_cluster_id = format_args!("{:x}", self.cluster_id),
                    remote_peer_cluster_id = format_args!("{cluster:x}"),
                    "request cluster ID mismatch"
                );
            });
        }
        match self.mismatch(number) {
            Some(reason) => Err(Status::failed_precondition(reason)),
            None => Ok(request),
        }
    }
}
