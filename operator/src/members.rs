//! The operator's gRPC client for the members of one cluster. The controllers use it to read the
//! membership and the state of each member, and to change the membership. It connects to the client
//! port.

mod connections;
mod failures;
mod maintenance;
mod tls;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use metastore_plan::MemberId;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    AuthStatusRequest, AuthStatusResponse, MemberAddRequest, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest,
    StatusRequest, StatusResponse,
};
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::tls::host_and_port;
pub(crate) use connections::ConnectionPool;
use failures::Failures;
pub(crate) use tls::ClientIdentity;
use tls::TlsClient;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which a request over an open connection is repeated over a new one. The connection
/// may lead to a node that has failed, while the member already runs on another one.
const RECONNECT_AFTER: Duration = Duration::from_secs(2);
/// The error with which a learner answers most requests.
const LEARNER_ERROR: &str = "etcdserver: rpc not supported for learner";

/// A client for the members of one cluster. It knows the client URLs of the members that have a
/// pod.
#[derive(Clone)]
pub(crate) struct MemberClient {
    urls: Vec<String>,
    /// The operator's client certificate and the CAs that it trusts; `None` without TLS.
    identity: Option<Arc<TlsClient>>,
    connections: ConnectionPool,
}

impl MemberClient {
    /// Creates a client for these URLs; without `identity` it uses plaintext. Read-only requests
    /// reuse the open `connections`.
    pub(crate) fn new(
        urls: Vec<String>,
        identity: Option<ClientIdentity>,
        connections: ConnectionPool,
    ) -> Self {
        Self {
            urls,
            identity: identity.map(|identity| connections.share_tls(TlsClient::new(identity))),
            connections,
        }
    }

    /// Returns the members according to a quorum; an error if no member reaches one.
    pub(crate) async fn list(&self) -> Result<MemberListResponse, Status> {
        let request = MemberListRequest { linearizable: true };
        let list = |channel| async move { ClusterClient::new(channel).member_list(request).await };
        Ok(self.read_any(list).await?.into_inner())
    }

    pub(crate) async fn status(&self, url: &str) -> Result<StatusResponse, Status> {
        let request = StatusRequest {};
        let status = |channel| async move { MaintenanceClient::new(channel).status(request).await };
        Ok(self.read(url, status).await?.into_inner())
    }

    /// Returns the state of one member, if possible of one with an open connection.
    pub(crate) async fn any_status(&self) -> Option<StatusResponse> {
        let open = self.urls.iter().find(|url| self.connections.is_open(url));
        self.status(open.or(self.urls.first())?).await.ok()
    }

    /// Closes the open connections to these members, except for the one that [`Self::any_status`]
    /// uses.
    pub(crate) fn close_surplus_connections(&self) {
        let open = self.urls.iter().filter(|url| self.connections.is_open(url));
        for url in open.skip(1) {
            self.connections.close(url);
        }
    }

    /// Returns the state of each member, in the order of the URLs; `None` for one that does not
    /// respond.
    pub(crate) async fn statuses(&self) -> Vec<Option<StatusResponse>> {
        let status = async |url: &String| self.status(url).await.ok();
        join_all(self.urls.iter().map(status)).await
    }

    pub(crate) async fn add_learner(&self, peer_url: &str) -> Result<(), Status> {
        let request = &MemberAddRequest {
            peer_urls: vec![peer_url.to_owned()],
            is_learner: true,
        };
        self.change_membership(
            |mut cluster| async move { cluster.member_add(request.clone()).await },
        )
        .await
    }

    pub(crate) async fn promote(&self, id: MemberId) -> Result<(), Status> {
        let request = MemberPromoteRequest { id: id.get() };
        self.change_membership(|mut cluster| async move { cluster.member_promote(request).await })
            .await
    }

    pub(crate) async fn remove(&self, id: MemberId) -> Result<(), Status> {
        let request = MemberRemoveRequest { id: id.get() };
        self.change_membership(|mut cluster| async move { cluster.member_remove(request).await })
            .await
    }

    pub(crate) async fn update(&self, id: MemberId, peer_url: &str) -> Result<(), Status> {
        let request = &MemberUpdateRequest {
            id: id.get(),
            peer_urls: vec![peer_url.to_owned()],
        };
        self.change_membership(
            |mut cluster| async move { cluster.member_update(request.clone()).await },
        )
        .await
    }

    /// Transfers leadership. Only the leader can do that, so each member is tried until one
    /// succeeds.
    pub(crate) async fn move_leader(&self, to: MemberId) -> Result<(), Status> {
        let mut failures = Failures::default();
        for url in &self.urls {
            let response = async {
                let mut maintenance = MaintenanceClient::new(self.connect(url).await?);
                maintenance
                    .move_leader(MoveLeaderRequest {
                        target_id: to.get(),
                    })
                    .await
            };
            match response.await {
                Ok(_) => return Ok(()),
                Err(status) => failures.add(url, status),
            }
        }
        Err(failures.into_status())
    }

    /// Returns a client for users and roles on a reachable member, together with that member's
    /// answer whether authentication is enabled.
    pub(crate) async fn auth(&self) -> Result<(AuthClient<Channel>, AuthStatusResponse), Status> {
        self.read_any(|channel| async move {
            let mut auth = AuthClient::new(channel);
            let status = auth.auth_status(AuthStatusRequest {}).await?.into_inner();
            Ok((auth, status))
        })
        .await
    }

    /// Sends a read-only request to the members one by one until one responds, first to those with
    /// an open connection.
    async fn read_any<T, F: Future<Output = Result<T, Status>>>(
        &self,
        request: impl Fn(Channel) -> F,
    ) -> Result<T, Status> {
        let mut failures = Failures::default();
        let mut urls: Vec<_> = self.urls.iter().collect();
        urls.sort_by_key(|url| !self.connections.is_open(url));
        for url in urls {
            match self.read(url, &request).await {
                Ok(response) => return Ok(response),
                Err(status) => failures.add(url, status),
            }
        }
        Err(failures.into_status())
    }

    /// Sends a read-only request to a member over its open connection. If that fails, the request
    /// is repeated over a new connection, which then stays open.
    async fn read<T, F: Future<Output = Result<T, Status>>>(
        &self,
        url: &str,
        request: impl Fn(Channel) -> F,
    ) -> Result<T, Status> {
        let identity = self.identity.as_ref().map(|identity| identity.hash);
        if let Some(channel) = self.connections.get(url, identity) {
            if let Ok(Ok(response)) = tokio::time::timeout(RECONNECT_AFTER, request(channel)).await
            {
                return Ok(response);
            }
            self.connections.close(url);
        }

        let channel = self.connect(url).await?;
        let response = request(channel.clone()).await?;
        self.connections.keep(url, identity, channel);
        Ok(response)
    }

    async fn change_membership<T, F: Future<Output = Result<T, Status>>>(
        &self,
        request: impl Fn(ClusterClient<Channel>) -> F,
    ) -> Result<(), Status> {
        let request = |channel| request(ClusterClient::new(channel));
        self.call_each(REQUEST_TIMEOUT, request).await.map(drop)
    }

    /// Sends a request to the members one by one, each over a new connection. It moves on to the
    /// next member only if one is unreachable, does not respond in time, or is a learner. Any other
    /// error is the cluster's answer, and is returned.
    async fn call_each<T, F: Future<Output = Result<T, Status>>>(
        &self,
        timeout: Duration,
        request: impl Fn(Channel) -> F,
    ) -> Result<T, Status> {
        let mut failures = Failures::default();
        for url in &self.urls {
            let response = match self.connect_for(url, timeout).await {
                Ok(channel) => request(channel).await,
                Err(status) => Err(status),
            };
            match response {
                Err(status) if should_try_next(&status) => failures.add(url, status),
                response => return response,
            }
        }
        Err(failures.into_status())
    }

    async fn connect(&self, url: &str) -> Result<Channel, Status> {
        self.connect_for(url, REQUEST_TIMEOUT).await
    }

    /// Opens a connection to a member. `timeout` applies to each request over it.
    async fn connect_for(&self, url: &str, timeout: Duration) -> Result<Channel, Status> {
        let unavailable = |error: &dyn Error| Status::unavailable(format!("{url}: {error}"));
        // tonic is told to connect with plaintext, and the connector adds TLS.
        let address = format!("http://{}", host_and_port(&address(url)));
        let endpoint = Endpoint::from_shared(address).map_err(|error| unavailable(&error))?;
        let endpoint = endpoint.timeout(timeout);

        // While TLS is being introduced, the members of a cluster with certificates are still
        // reached with plaintext.
        let identity = if url.starts_with("https://") {
            self.identity.as_ref()
        } else {
            None
        };
        let connected = match identity {
            None => {
                let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT);
                async move { endpoint.connect().await }.boxed()
            }
            Some(identity) => {
                let origin: Uri = url.parse().map_err(|error| unavailable(&error))?;
                let connector = identity.connector(origin.host().unwrap_or_default());
                let connector = connector.map_err(|error| unavailable(&error))?;
                let endpoint = endpoint.origin(origin);
                async move { endpoint.connect_with_connector(connector).await }.boxed()
            }
        };

        // The connect timeout covers only the TCP handshake. The kernel completes that even for a
        // frozen member, which would never answer the TLS handshake.
        match tokio::time::timeout(REQUEST_TIMEOUT, connected).await {
            Ok(connected) => connected.map_err(|error| unavailable(&error)),
            Err(_) => Err(Status::unavailable(format!("{url}: no response"))),
        }
    }
}

/// Returns the URL at which a member is reached. That is its own URL, except in tests.
#[cfg(not(test))]
pub(crate) fn address(url: &str) -> String {
    url.to_owned()
}

/// Ports on the loopback interface at which a test serves the members of all clusters, by ordinal.
#[cfg(test)]
pub(crate) static TEST_PORTS: std::sync::OnceLock<Vec<u16>> = std::sync::OnceLock::new();

#[cfg(test)]
pub(crate) fn address(url: &str) -> String {
    let port = || {
        let member = url.split('.').next()?.rsplit('-').next()?;
        TEST_PORTS.get()?.get(member.parse::<usize>().ok()?)
    };
    port().map_or_else(
        || url.to_owned(),
        |port| format!("https://127.0.0.1:{port}"),
    )
}

/// Returns whether another member may be able to respond, because this one is unreachable, has not
/// responded in time, or is a learner.
fn should_try_next(status: &Status) -> bool {
    let unreachable = [Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled];
    unreachable.contains(&status.code()) || status.message() == LEARNER_ERROR
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use crate::stopped_clock::stop_clock;

    fn client_with_certificate() -> MemberClient {
        let now = std::time::SystemTime::now();
        let ca = crate::tls::issue_ca("operator", now).unwrap();
        let identity = ClientIdentity {
            ca_bundle: ca.certificate.clone(),
            certificate: ca.certificate,
            key: ca.key,
        };
        MemberClient::new(Vec::new(), Some(identity), ConnectionPool::default())
    }

    #[tokio::test]
    async fn the_url_of_a_member_determines_whether_tls_is_used() {
        let _clock = stop_clock();
        const START_OF_HTTP2: &[u8] = b"PRI ";
        const START_OF_TLS: &[u8] = &[22, 3, 1];
        for (scheme, expected) in [("http", START_OF_HTTP2), ("https", START_OF_TLS)] {
            let member = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("{scheme}://{}", member.local_addr().unwrap());
            let request = tokio::spawn(async move { client_with_certificate().status(&url).await });
            let (mut connection, _) = member.accept().await.unwrap();
            let mut received = vec![0; expected.len()];
            connection.read_exact(&mut received).await.unwrap();
            assert_eq!(received, expected);
            request.abort();
        }
    }

    #[tokio::test]
    async fn a_frozen_member_does_not_delay_requests() {
        let clock = stop_clock();
        let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", frozen.local_addr().unwrap());
        let members = client_with_certificate();
        let status = tokio::time::timeout(2 * REQUEST_TIMEOUT, members.status(&url));
        // The member has the connection, but never reads from it.
        let connection = async {
            let (connection, _) = frozen.accept().await.unwrap();
            connection.readable().await.unwrap();
            drop(clock);
            connection
        };
        let (result, _connection) = tokio::join!(status, connection);
        assert_eq!(result.unwrap().unwrap_err().code(), Code::Unavailable);
    }
}
