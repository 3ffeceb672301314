//! The headers with which a request between members names its cluster, its sender and its receiver.
//! The sender adds them with [`PeerHeaders`]. The receiver checks them with [`PeerHeaderCheck`],
//! and rejects a request for another cluster or member.

use std::net::IpAddr;
use std::sync::{Arc, Once};

use http::{Extensions, HeaderMap};
use metastore_member_id::MemberId;
use metastore_proto::peerpb::{CLUSTER_ID_KEY, RECEIVER_KEY, SENDER_KEY};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The header with the process ID of the sender. Earlier versions do not send it.
pub(crate) const PROCESS_KEY: &str = "x-metastore-process";

/// The ids under which this process calls other members.
#[derive(Clone, Copy, Debug)]
pub struct LocalIds {
    pub cluster: u64,
    pub member: MemberId,
    /// A random number that tells this process from others with the same member id.
    pub process: u64,
}

/// The process that has sent a request, as it names itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    pub member: MemberId,
    /// The process ID, which is 0 for all processes of earlier versions.
    pub process: u64,
    /// The address at the other end of the connection, if the server has put it into the request's
    /// extensions.
    pub source: Option<IpAddr>,
}

impl Sender {
    /// Reads the sender of a request. Returns `None` if the request names no member.
    pub fn of_request(headers: &HeaderMap, extensions: &Extensions) -> Option<Self> {
        Some(Self {
            member: MemberId::new(number(headers, SENDER_KEY)?),
            process: number(headers, PROCESS_KEY).unwrap_or(0),
            source: extensions.get().copied(),
        })
    }
}

pub(crate) fn number(headers: &HeaderMap, key: &str) -> Option<u64> {
    headers.get(key)?.to_str().ok()?.parse().ok()
}

/// Adds the ids of the cluster, the sender and the receiver to each request.
#[derive(Clone)]
pub struct PeerHeaders {
    cluster: MetadataValue<Ascii>,
    from: MetadataValue<Ascii>,
    to: MetadataValue<Ascii>,
    process: Option<MetadataValue<Ascii>>,
}

impl PeerHeaders {
    /// Creates headers without a process ID. They are enough for queries, which a member answers
    /// whichever process asks.
    pub fn new(cluster_id: u64, from: MemberId, to: MemberId) -> Self {
        Self {
            cluster: cluster_id.into(),
            from: from.get().into(),
            to: to.get().into(),
            process: None,
        }
    }

    /// Creates headers with the process ID, which are valid for all calls.
    pub(crate) fn of_process(local: LocalIds, to: MemberId) -> Self {
        Self {
            process: Some(local.process.into()),
            ..Self::new(local.cluster, local.member, to)
        }
    }
}

impl Interceptor for PeerHeaders {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER_ID_KEY, self.cluster.clone());
        metadata.insert(SENDER_KEY, self.from.clone());
        metadata.insert(RECEIVER_KEY, self.to.clone());
        if let Some(process) = &self.process {
            metadata.insert(PROCESS_KEY, process.clone());
        }
        Ok(request)
    }
}

/// Rejects requests from other clusters and for other members.
#[derive(Clone)]
pub struct PeerHeaderCheck {
    cluster_id: u64,
    member_id: MemberId,
    /// Only the first call from another cluster is logged, because its members repeat them.
    other_cluster: Arc<Once>,
}

impl PeerHeaderCheck {
    pub fn new(cluster_id: u64, member_id: MemberId) -> Self {
        Self {
            cluster_id,
            member_id,
            other_cluster: Arc::new(Once::new()),
        }
    }

    /// Returns why a request is rejected, or `None` if it is accepted. `number` returns the ID in
    /// the request's header with a given name. A missing header is accepted, because a caller may
    /// not know the IDs yet.
    pub fn mismatch(&self, number: impl Fn(&'static str) -> Option<u64>) -> Option<String> {
        match (number(CLUSTER_ID_KEY), number(RECEIVER_KEY)) {
            (Some(cluster), _) if cluster != self.cluster_id => Some(format!(
                "cluster ID mismatch: {cluster:x} is not {:x}",
                self.cluster_id
            )),
            (_, Some(to)) if to != self.member_id.get() => Some(format!(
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
