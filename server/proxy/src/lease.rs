//! The Lease service of the proxy (`server/proxy/grpcproxy/lease.go`).
//!
//! The renewals of all clients go through [`Renewals`], which combines those of the same lease.
//! Every other request is forwarded to a member.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::lease_server::Lease;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::caller::{Caller, forwarded};
use crate::leader::LeaderState;
use crate::member_channel::MemberChannel;
use crate::namespace::Namespace;
use crate::renewals::Renewals;
use crate::request_check::take_requests;
use crate::status::plain;

/// Maximum number of leases that one stream renews at the same time.
const MAX_CONCURRENT_RENEWALS: usize = 64;

pub(crate) struct LeaseProxy {
    pub(crate) members: LeaseClient<MemberChannel>,
    pub(crate) namespace: Namespace,
    pub(crate) renewals: Arc<Renewals>,
    pub(crate) leader: LeaderState,
    /// The token that is cancelled when the proxy stops. It ends the streams of renewals.
    pub(crate) stopping: CancellationToken,
}

#[tonic::async_trait]
impl Lease for LeaseProxy {
    type LeaseKeepAliveStream = BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let mut members = self.members.clone();
        let result = members.lease_grant(forwarded(&metadata, request)).await;
        Ok(Response::new(result.map_err(plain)?.into_inner()))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let mut members = self.members.clone();
        let result = members.lease_revoke(forwarded(&metadata, request)).await;
        // Later renewals must not reuse a response from before the revocation.
        self.renewals.forget(request.id);
        Ok(Response::new(result.map_err(plain)?.into_inner()))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (metadata, extensions, _) = request.into_parts();
        // The middleware `request_check` has taken the messages out of the body that tonic sees,
        // and passes them in the extensions.
        let requests = take_requests::<LeaseKeepAliveRequest>(&extensions);
        let caller = Caller::new(&metadata);
        let renewals = self.renewals.clone();

        let responses = requests
            .map(move |request| {
                let renewals = renewals.clone();
                let caller = caller.clone();
                async move { renewals.renew(request?.id, &caller).await }
            })
            .buffer_unordered(MAX_CONCURRENT_RENEWALS)
            .take_until(self.stopping.clone().cancelled_owned());

        // If the client requires a leader, its stream ends when the cluster has none.
        let responses = self.leader.guard(&metadata, responses.boxed())?;
        Ok(Response::new(responses))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let mut members = self.members.clone();
        let result = members
            .lease_time_to_live(forwarded(&metadata, request))
            .await;
        let mut response = result.map_err(plain)?.into_inner();
        response.keys = self.namespace.keys_within(response.keys);
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let mut members = self.members.clone();
        let result = members.lease_leases(forwarded(&metadata, request)).await;
        Ok(Response::new(result.map_err(plain)?.into_inner()))
    }
}
