//! The handlers of the Cluster service, which list, add, remove, update and promote members. They
//! follow etcd's `server/etcdserver/api/v3rpc/member.go`.
//!
//! The node checks and executes each change. Only root may request one, which is checked before the
//! handler runs.

use std::sync::Arc;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, decode};
use metastore_member_id::MemberId;
use metastore_node::Node;
use metastore_proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};
use metastore_state_machine::Members;

use super::reply::Reply;
use crate::caller::{Authorizer, Credentials};
use crate::damage::check_can_catch_up;
use crate::error::{self, RpcError};
use crate::metrics::Metrics;

/// Parses the peer URLs of a member like etcd. Returns None if there are none, or one is invalid.
pub type ReadPeerUrls = fn(&[String]) -> Option<Vec<String>>;

pub(super) struct ClusterService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) metrics: Arc<Metrics>,
    pub(super) read_peer_urls: ReadPeerUrls,
}

impl ClusterService {
    /// Lists the members. As in etcd, the header of this and all other responses of the service has
    /// the revision 0.
    pub(super) async fn member_list(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: MemberListRequest = decode(message)?;
        // The only voter, whose files are gone, is the last copy of the data. Raft has stopped
        // there, and the state cannot change any more, so no read barrier is needed. Any other
        // member that is too damaged to apply entries fails at once, because its barrier would
        // never end.
        if request.linearizable && !self.node.is_last_copy() {
            check_can_catch_up(&self.node)?;
            self.node.read_barrier().await?;
        }

        self.authorizer.require_authenticated(credentials).await?;
        Ok(EncodedMessage::encode(&MemberListResponse {
            header: Some(self.node.header(0)),
            members: encode_members(&self.node.view().members()),
        }))
    }

    pub(super) async fn member_add(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: MemberAddRequest = decode(message)?;
        let peer_urls = self.peer_urls(&request.peer_urls)?;
        let membership = self.node.membership();
        let (id, members) = membership.add_member(peer_urls, request.is_learner).await?;
        Ok(EncodedMessage::encode(&MemberAddResponse {
            header: Some(self.node.header(0)),
            member: members.get(id.get()).cloned(),
            members: encode_members(&members),
        }))
    }

    pub(super) async fn member_remove(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: MemberRemoveRequest = decode(message)?;
        let members = self
            .node
            .membership()
            .remove_member(MemberId::new(request.id))
            .await?;
        Ok(EncodedMessage::encode(&MemberRemoveResponse {
            header: Some(self.node.header(0)),
            members: encode_members(&members),
        }))
    }

    /// Changes the peer URLs of a member. Invalid URLs are rejected here; in etcd only the clients
    /// check them.
    pub(super) async fn member_update(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: MemberUpdateRequest = decode(message)?;
        let peer_urls = match self.peer_urls(&request.peer_urls) {
            // As in etcd, an unknown member is reported first.
            Err(_) if self.node.view().members().get(request.id).is_none() => {
                return Err(error::MEMBER_NOT_FOUND);
            }
            peer_urls => peer_urls?,
        };

        let membership = self.node.membership();
        let members = membership
            .update_member(MemberId::new(request.id), peer_urls)
            .await?;
        Ok(EncodedMessage::encode(&MemberUpdateResponse {
            header: Some(self.node.header(0)),
            members: encode_members(&members),
        }))
    }

    pub(super) async fn member_promote(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: MemberPromoteRequest = decode(message)?;
        let result = self
            .node
            .membership()
            .promote_member(MemberId::new(request.id))
            .await;
        let members = result.map_err(|error| {
            let rpc_error = RpcError::from(error);
            let failures = &self.metrics.promotion_failures;
            failures.with([rpc_error.text()]).inc();
            rpc_error
        })?;

        Ok(EncodedMessage::encode(&MemberPromoteResponse {
            header: Some(self.node.header(0)),
            members: encode_members(&members),
        }))
    }

    fn peer_urls(&self, urls: &[String]) -> Result<Vec<String>, RpcError> {
        (self.read_peer_urls)(urls).ok_or(error::MEMBER_BAD_URLS)
    }
}

fn encode_members(members: &Members) -> Vec<Member> {
    members.iter().cloned().collect()
}
