//! A client of another etcd or MetaStore cluster. It uses one member after another, with TLS if the URL requires it,
//! and authenticates as a user.
//!
//! Guarantees that an unreachable member is detected.

use std::io;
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

use crate::dial::{Dialer, Timeouts};
use crate::http2;
use crate::tls::{PeerClientTls, TlsOptions};

/// More than a server of etcd sends in one message.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The response of a cluster without authentication to a login.
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterAccess {
    /// Client URLs of its members.
    pub endpoints: Vec<String>,
    pub tls: TlsOptions,
    /// Name and password, if authentication is enabled.
    pub user: Option<(String, String)>,
    pub timeouts: ClientTimeouts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientTimeouts {
    /// Timeout for connecting, including the TLS handshake.
    pub connect: Duration,
    pub request: Duration,
    /// Idle time after which a ping is sent while a response is pending; `None` for never.
    pub keepalive_interval: Option<Duration>,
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
    dialer: Dialer,
    at: usize,
    channel: Channel,
}

/// The token of a user's request.
pub type Token = Option<MetadataValue<Ascii>>;

impl ClusterClient {
    /// Creates a client, which connects on first use. To be called within a runtime.
    ///
    /// # Errors
    /// There is no endpoint, or a TLS file is invalid.
    pub fn new(access: ClusterAccess) -> anyhow::Result<Self> {
        let is_secure = |url: &String| {
            ["https:", "unixs:"]
                .iter()
                .any(|scheme| url.starts_with(scheme))
        };
        let secure = access.endpoints.iter().any(is_secure);
        let tls = if secure {
            Some(PeerClientTls::open(&access.tls)?)
        } else {
            None
        };
        let timeouts = Timeouts {
            connect: access.timeouts.connect,
            write: access.timeouts.keepalive_interval.unwrap_or_default() + access.timeouts.ping,
        };
        let dialer = Dialer::new(tls, None, timeouts);
        let first = access.endpoints.first().context("no endpoint")?;
        Ok(Self {
            channel: channel(&dialer, first, access.timeouts),
            access,
            dialer,
            at: 0,
        })
    }

    /// Returns the number of endpoints.
    pub fn members(&self) -> usize {
        self.access.endpoints.len()
    }

    /// Switches to the next endpoint. To be called within a runtime.
    pub fn use_next_endpoint(&mut self) {
        let ClusterAccess {
            endpoints,
            timeouts,
            ..
        } = &self.access;
        self.at = (self.at + 1) % endpoints.len();
        self.channel = channel(&self.dialer, &endpoints[self.at], *timeouts);
    }

    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Logs in and returns a token; none if authentication is disabled. Tokens expire after some minutes, so each call
    /// needs its own.
    ///
    /// # Errors
    /// The member does not respond, or rejects the credentials.
    pub async fn authenticate(&self) -> anyhow::Result<Token> {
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

    /// Creates a request with a single response.
    pub fn unary_request<T>(&self, token: &Token, message: T) -> Request<T> {
        let mut request = stream_request(token, message);
        request.set_timeout(self.access.timeouts.request);
        request
    }
}

/// Creates a request whose response stream may never end.
pub fn stream_request<T>(token: &Token, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.clone());
    }
    request
}

fn channel(dialer: &Dialer, url: &str, timeouts: ClientTimeouts) -> Channel {
    let (dialer, url) = (dialer.clone(), url.to_owned());
    // The dialer chooses the address; the endpoint only needs a valid authority.
    let endpoint = Endpoint::from_static("http://remote.metastore");
    let mut endpoint = http2::configure_client(endpoint).keep_alive_timeout(timeouts.ping);
    if let Some(interval) = timeouts.keepalive_interval {
        endpoint = endpoint.http2_keep_alive_interval(interval);
    }
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let (dialer, url) = (dialer.clone(), url.clone());
        async move { io::Result::Ok(TokioIo::new(dialer.connect(&url).await?)) }
    }))
}
