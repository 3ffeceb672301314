//! A gRPC client of a running etcd or MetaStore cluster. The subcommands that connect to a cluster
//! use it, such as `status`, `migrate` and `backup`.
//!
//! The client talks to one member at a time, until its caller switches to the next one. It uses TLS
//! if the URL requires it, and can log in as a user. Guarantees that an unreachable member is
//! detected.

mod connect;
mod explain;
mod greeting;
mod member_list;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use hyper_util::rt::TokioIo;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthenticateRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio_stream::StreamExt;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Request, Streaming};

use crate::dial::Timeouts;
use crate::http2;
use crate::stream::Stream;
use crate::tls::{PeerClientTls, TlsOptions};
use connect::Connector;
pub use connect::{Cause, ConnectError, has_scheme};
pub use explain::{connect_error, explain, is_auth_error};
pub use member_list::Listed;

/// The limit for a received message. It is more than an etcd server sends in one message.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The error with which a cluster without authentication responds to a login.
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// All that a client needs to connect to a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterAccess {
    /// The client URLs of the members. An address without a scheme uses plain text if the member
    /// speaks it, and otherwise TLS.
    pub endpoints: Vec<String>,
    pub tls: TlsOptions,
    /// The name and the password of a user, for a cluster with authentication.
    pub user: Option<(String, String)>,
    /// A token that is used instead of a login.
    pub token: Option<String>,
    pub timeouts: ClientTimeouts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientTimeouts {
    /// The timeout for connecting, including the TLS handshake.
    pub connect: Duration,
    /// The timeout of a request with a single response.
    pub request: Duration,
    /// The idle time after which a ping is sent while a response is pending, or `None` for never.
    pub keepalive_interval: Option<Duration>,
    /// The timeout for the response to a ping.
    pub ping: Duration,
}

impl Default for ClientTimeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            request: Duration::from_secs(5),
            keepalive_interval: Some(Duration::from_secs(10)),
            ping: Duration::from_secs(5),
        }
    }
}

/// A client of one member, which can switch to the next one.
pub struct ClusterClient {
    access: ClusterAccess,
    /// One connector for each endpoint.
    connectors: Vec<Arc<Connector>>,
    /// The index of the current endpoint.
    at: usize,
    channel: Channel,
}

/// The token that authenticates a request, or `None` for a request without a user.
pub type Token = Option<MetadataValue<Ascii>>;

impl ClusterClient {
    /// Creates a client, which connects on first use. The caller must be within a tokio runtime.
    ///
    /// # Errors
    /// There is no endpoint, or a TLS file is invalid.
    pub fn new(access: ClusterAccess) -> anyhow::Result<Self> {
        let is_secure = |url: &String| {
            ["https:", "unixs:"]
                .iter()
                .any(|scheme| url.starts_with(scheme))
        };
        let may_use_tls = |url: &String| is_secure(url) || !has_scheme(url);
        // Invalid TLS files fail at once only if a URL certainly needs them. For an address without
        // a scheme, the error is kept until the member turns out to speak TLS.
        let tls = if access.endpoints.iter().any(is_secure) {
            Ok(PeerClientTls::open(&access.tls)?)
        } else if access.endpoints.iter().any(may_use_tls) {
            PeerClientTls::open(&access.tls).map_err(|error| error.to_string())
        } else {
            Err("TLS is not set up".to_owned())
        };

        let timeouts = Timeouts {
            connect: access.timeouts.connect,
            write: access.timeouts.keepalive_interval.unwrap_or_default() + access.timeouts.ping,
        };

        let connector =
            |url: &String| Arc::new(Connector::new(url, tls.clone(), &access.tls, timeouts));
        let connectors = Vec::from_iter(access.endpoints.iter().map(connector));
        let first = connectors.first().context("no endpoint")?;
        Ok(Self {
            channel: channel(first, access.timeouts),
            access,
            connectors,
            at: 0,
        })
    }

    /// Returns the URL of the current endpoint. An address without a scheme gets `http`, or `https`
    /// once its member has turned out to speak TLS.
    pub fn url(&self) -> String {
        self.connectors[self.at].url()
    }

    /// Opens another connection to the current endpoint, for a request that is not gRPC.
    ///
    /// # Errors
    /// The member does not respond, or a certificate is rejected.
    pub async fn connect(&self) -> Result<Stream, ConnectError> {
        self.connectors[self.at].connect_without_greeting().await
    }

    /// Returns the number of endpoints.
    pub fn members(&self) -> usize {
        self.access.endpoints.len()
    }

    /// Switches to the next endpoint, or from the last one to the first. The caller must be within
    /// a tokio runtime.
    pub fn use_next_endpoint(&mut self) {
        self.at = (self.at + 1) % self.connectors.len();
        self.channel = channel(&self.connectors[self.at], self.access.timeouts);
    }

    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Logs in and returns a token. If the user has given a token, that one is returned without a
    /// login. Returns `None` if no user is named, or if authentication is disabled. Tokens expire
    /// after some minutes, so a caller must not keep one for long.
    ///
    /// # Errors
    /// The member does not respond, or rejects the credentials.
    pub async fn authenticate(&self) -> anyhow::Result<Token> {
        if let Some(token) = &self.access.token {
            return Ok(Some(token.parse().context("the token is invalid")?));
        }
        let Some((name, password)) = &self.access.user else {
            return Ok(None);
        };

        let request = AuthenticateRequest {
            name: name.clone(),
            password: password.clone(),
        };
        let result = AuthClient::new(self.channel())
            .authenticate(self.unary_request(&None, request))
            .await;
        match result {
            Ok(response) => Ok(Some(response.into_inner().token.parse()?)),
            Err(status) if status.message() == AUTH_NOT_ENABLED => Ok(None),
            Err(status) => Err(status.into()),
        }
    }

    /// Watches keys until the member becomes unreachable.
    ///
    /// # Errors
    /// The member does not respond, or the user has no permission.
    pub async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> anyhow::Result<Streaming<WatchResponse>> {
        let token = self.authenticate().await?;
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        // The request stream must stay open while the watch runs.
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let response = WatchClient::new(self.channel())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .watch(stream_request(&token, requests))
            .await?;
        Ok(response.into_inner())
    }

    /// Creates a request that expects a single response, and so has a timeout.
    pub fn unary_request<T>(&self, token: &Token, message: T) -> Request<T> {
        let mut request = stream_request(token, message);
        request.set_timeout(self.access.timeouts.request);
        request
    }
}

/// Creates a request without a timeout, because its response stream may never end.
pub fn stream_request<T>(token: &Token, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.clone());
    }
    request
}

fn channel(connector: &Arc<Connector>, timeouts: ClientTimeouts) -> Channel {
    let connector = connector.clone();
    // The connector chooses the address, so tonic's endpoint only needs some valid authority.
    let endpoint = Endpoint::from_static("http://remote.metastore");
    let mut endpoint = http2::configure_client(endpoint).keep_alive_timeout(timeouts.ping);
    if let Some(interval) = timeouts.keepalive_interval {
        endpoint = endpoint.http2_keep_alive_interval(interval);
    }

    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let connector = connector.clone();
        async move { connector.connect().await.map(TokioIo::new) }
    }))
}
