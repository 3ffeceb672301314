//! Requests the versions and hashes of other members, so that the node can compare them with its
//! own, and sends the offers of a repair. A member can do this before it takes part in raft.
//!
//! These requests are rare, so each uses its own connection and delays no other message. Neither an
//! election nor a write waits for them.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_mvcc::{Error, HashKv, Store};
use metastore_peer::{CallChannel, Connect, PeerHeaders, hello_request};
use metastore_proto::etcdserverpb::Member;
use metastore_proto::peerpb::peer_client::PeerClient;
use metastore_proto::peerpb::repair_client::RepairClient;
use metastore_proto::peerpb::{HashKvRequest, HashKvResponse, OfferRequest, OfferResponse};
use tokio::runtime::Handle;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Status};

type Client = PeerClient<InterceptedService<CallChannel, PeerHeaders>>;

/// Sends such requests on behalf of one member.
#[derive(Clone)]
pub struct PeerQuery {
    pub connect: Connect,
    pub cluster_id: u64,
    /// The requesting member.
    pub member_id: MemberId,
    /// How long a connection may receive nothing before it is closed.
    pub idle_timeout: Duration,
    /// Timeout for a new connection and a Hello request.
    pub hello_timeout: Duration,
    pub hash_timeout: Duration,
}

/// Why another member has returned no hash.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    #[error("required revision has been compacted")]
    Compacted,
    #[error("required revision is a future revision")]
    FutureRevision,
    /// The member has not responded, or the request failed.
    #[error("{0}")]
    Unknown(String),
}

impl PeerQuery {
    /// Returns the version of each of `members` except for the requesting one; none for a member
    /// that does not respond.
    pub async fn versions(
        &self,
        members: impl Iterator<Item = &Member>,
    ) -> Vec<(MemberId, Option<String>)> {
        join_all(self.other_members(members).map(async |member| {
            let id = MemberId::new(member.id);
            let version = self.hello(&mut self.client(member)).await;
            (id, version.ok())
        }))
        .await
    }

    /// Returns etcd's hash at a revision for each of `members` except for the requesting one.
    pub async fn hashes(
        &self,
        members: impl Iterator<Item = &Member>,
        revision: i64,
    ) -> Vec<(MemberId, Result<HashKv, HashError>)> {
        join_all(self.other_members(members).map(async |member| {
            let id = MemberId::new(member.id);
            let mut client = self.client(member);
            // Hashing takes long, so unreachable members are detected first.
            if let Err(error) = self.hello(&mut client).await {
                return (id, Err(HashError::Unknown(error)));
            }
            let request = client.hash_kv(HashKvRequest { revision });
            let response = match tokio::time::timeout(self.hash_timeout, request).await {
                Ok(response) => response.map(|response| hash(&response.into_inner())),
                Err(_) => Err(Status::deadline_exceeded("no response in time")),
            };
            (id, response.map_err(HashError::from))
        }))
        .await
    }

    /// Sends an offer to the process at the peer URLs of a member, whatever id that process has.
    /// Returns none if it does not answer offers.
    pub async fn offer_repair(
        &self,
        member: &Member,
        offer: OfferRequest,
    ) -> Option<OfferResponse> {
        let mut client = RepairClient::with_interceptor(self.channel(member), self.headers(member));
        let response = tokio::time::timeout(self.hello_timeout, client.offer(offer)).await;
        Some(response.ok()?.ok()?.into_inner())
    }

    /// Returns the version of a member, or why it has not responded.
    async fn hello(&self, client: &mut Client) -> Result<String, String> {
        let request = hello_request(self.cluster_id, self.member_id);
        let response = tokio::time::timeout(self.hello_timeout, client.hello(request)).await;
        let response = response.map_err(|_| "no response")?;
        let response = response.map_err(|status| status.message().to_owned())?;
        Ok(response.into_inner().version)
    }

    fn other_members<'m>(
        &self,
        members: impl Iterator<Item = &'m Member>,
    ) -> impl Iterator<Item = &'m Member> {
        members.filter(|member| member.id != self.member_id.get())
    }

    fn client(&self, member: &Member) -> Client {
        PeerClient::with_interceptor(self.channel(member), self.headers(member))
    }

    fn headers(&self, member: &Member) -> PeerHeaders {
        PeerHeaders::new(self.cluster_id, self.member_id, MemberId::new(member.id))
    }

    fn channel(&self, member: &Member) -> CallChannel {
        let urls = Arc::new(ArcSwap::from_pointee(member.peer_urls.clone()));
        CallChannel::new(
            self.connect.clone(),
            urls,
            self.idle_timeout,
            Handle::current(),
        )
    }
}

impl From<Status> for HashError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::NotFound => Self::Compacted,
            Code::OutOfRange => Self::FutureRevision,
            _ => Self::Unknown(status.message().to_owned()),
        }
    }
}

fn hash(response: &HashKvResponse) -> HashKv {
    HashKv {
        hash: response.hash,
        compact_revision: response.compact_revision,
        hash_revision: response.hash_revision,
        current_revision: response.current_revision,
    }
}

/// Returns this member's hash at a revision, for the request of another member.
pub(crate) async fn hash_kv_response(
    store: Store,
    revision: i64,
) -> Result<HashKvResponse, Status> {
    let hashed = metastore_blocking::spawn_blocking(move || store.hash_kv(revision)).await;
    let hashed = hashed.map_err(|error| Status::internal(error.to_string()))?;
    let hash = hashed.map_err(|error| match error {
        Error::Compacted { .. } => Status::not_found(error.to_string()),
        Error::FutureRevision { .. } => Status::out_of_range(error.to_string()),
        error => Status::internal(error.to_string()),
    })?;
    Ok(HashKvResponse {
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.hash_revision,
        current_revision: hash.current_revision,
    })
}
