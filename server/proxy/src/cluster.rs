//! The Cluster service of the proxy (`server/proxy/grpcproxy/cluster.go`).
//!
//! Changes of the membership are forwarded to a member. If the proxy advertises an address,
//! `MemberList` returns the proxies instead of the members, so that clients which update their
//! endpoints from that list keep using proxies.

use std::sync::Arc;
use std::time::Duration;

use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::cluster_server::Cluster;
use metastore_proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, ResponseHeader,
};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::caller::forwarded;
use crate::member_channel::MemberChannel;
use crate::registry::Registry;
use crate::status::plain;

/// How long `MemberList` waits for a member, from whose response it takes the header.
const HEADER_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) struct ClusterProxy {
    pub(crate) members: ClusterClient<MemberChannel>,
    pub(crate) host_name: String,
    /// The address at which clients reach this proxy. If it is empty, clients learn the addresses
    /// of the members.
    pub(crate) address: String,
    /// The list of all proxies, if this proxy registers in one.
    pub(crate) registry: Option<Arc<Registry>>,
}

impl ClusterProxy {
    /// Returns the header of a member's response to `MemberList`. If the member fails, the header
    /// is empty, because clients need the addresses of the proxies in that case, too.
    async fn member_header(&self, metadata: &MetadataMap) -> ResponseHeader {
        let request = forwarded(metadata, MemberListRequest::default());
        let mut members = self.members.clone();
        match timeout(HEADER_TIMEOUT, members.member_list(request)).await {
            Ok(Ok(response)) => response.into_inner().header.unwrap_or_default(),
            Ok(Err(_)) | Err(_) => ResponseHeader::default(),
        }
    }
}

/// Sends a request to a member with the client's metadata, and returns the member's response.
/// `plain` removes the metadata of that response from an error.
macro_rules! forward {
    ($self:ident, $request:ident, $method:ident) => {{
        let (metadata, _, request) = $request.into_parts();
        let mut members = $self.members.clone();
        let answer = members.$method(forwarded(&metadata, request)).await;
        Ok(Response::new(answer.map_err(plain)?.into_inner()))
    }};
}

#[tonic::async_trait]
impl Cluster for ClusterProxy {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        forward!(self, request, member_add)
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        forward!(self, request, member_remove)
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        forward!(self, request, member_update)
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        forward!(self, request, member_promote)
    }

    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        if self.address.is_empty() {
            return forward!(self, request, member_list);
        }

        let registered = self.registry.as_ref().map(|registry| registry.proxies());
        let mut members = registered.unwrap_or_default();
        // If this proxy knows no list of proxies, or the list is empty, it names only itself.
        if members.is_empty() {
            members.push(Member {
                name: self.host_name.clone(),
                client_urls: vec![self.address.clone()],
                ..Member::default()
            });
        }

        Ok(Response::new(MemberListResponse {
            header: Some(self.member_header(request.metadata()).await),
            members,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_proxy_lists_itself_while_no_member_responds() {
        let proxy = ClusterProxy {
            members: ClusterClient::new(MemberChannel::unreachable()),
            host_name: "host".to_owned(),
            address: "proxy:1".to_owned(),
            registry: None,
        };
        let request = Request::new(MemberListRequest::default());
        let list = proxy.member_list(request).await.unwrap().into_inner();
        assert_eq!(list.header, Some(ResponseHeader::default()));
        assert_eq!(list.members[0].client_urls, ["proxy:1"]);
    }
}
