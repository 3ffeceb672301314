//! Opens the TLS connections of `MemberClient`. They are set up to need little memory, because the
//! operator may keep one open to each member of each cluster.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

use super::CONNECT_TIMEOUT;
use crate::tls::client_config;

/// What the operator presents to the members of a cluster, and the CAs that it trusts. All are PEM
/// texts.
#[derive(Hash)]
pub(crate) struct ClientIdentity {
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) ca_bundle: String,
}

/// An identity, with the TLS configuration that all connections to a cluster share.
pub(super) struct TlsClient {
    identity: ClientIdentity,
    /// Hash of the identity, by which the pool of connections recognizes it.
    pub(super) hash: u64,
    /// The TLS configuration. It is created when the first connection is opened.
    connector: OnceLock<TlsConnector>,
}

impl TlsClient {
    pub(super) fn new(identity: ClientIdentity) -> Self {
        let mut hasher = DefaultHasher::new();
        identity.hash(&mut hasher);
        Self {
            identity,
            hash: hasher.finish(),
            connector: OnceLock::new(),
        }
    }

    /// Returns a connector for the member with this host name.
    pub(super) fn connector(&self, host: &str) -> io::Result<MemberConnector> {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));

        let tls = match self.connector.get() {
            Some(tls) => tls,
            None => {
                let tls = self.new_connector().map_err(io::Error::other)?;
                self.connector.get_or_init(|| tls)
            }
        };

        Ok(MemberConnector {
            tcp,
            tls: tls.clone(),
            name: ServerName::try_from(host.to_owned()).map_err(io::Error::other)?,
        })
    }

    fn new_connector(&self) -> Result<TlsConnector, tokio_rustls::rustls::Error> {
        let identity = &self.identity;
        let mut config = client_config(&identity.ca_bundle, &identity.certificate, &identity.key)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        // Connections stay open, so stored sessions would only need memory.
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config).into())
    }
}

/// Connects to one member with TLS.
pub(super) struct MemberConnector {
    tcp: HttpConnector,
    tls: TlsConnector,
    name: ServerName<'static>,
}

impl Service<Uri> for MemberConnector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tcp.poll_ready(context).map_err(io::Error::other)
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let tls = self.tls.clone();
        let name = self.name.clone();
        let connected = self.tcp.call(address);
        async move {
            let socket = connected.await.map_err(io::Error::other)?;
            let stream = tls.connect(name, socket.into_inner()).await?;
            Ok(TokioIo::new(stream))
        }
        .boxed()
    }
}
