//! Every request names the cluster, its sender and its receiver. The receiver rejects requests with other ids.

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
    pub cluster_id: u64,
    pub member_id: u64,
}

impl PeerHeaderCheck {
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
        match self.mismatch(number) {
            Some(reason) => Err(Status::failed_precondition(reason)),
            None => Ok(request),
        }
    }
}
