//! The server side of TLS: builds the configuration of a listener from its flags, and performs the
//! handshake of each accepted connection. It follows `ServerConfig` in etcd's
//! `client/pkg/transport/listener.go`.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, SupportedProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::cipher;
use super::error::Error;
use super::files::{self, RevocationList};
use super::handshake::{HANDSHAKE_TIMEOUT, handshake_text, with_handshake_text};
use super::names::AllowedNames;
use super::options::{TlsOptions, Version};
use super::passthrough;
use super::san;
use super::self_signed;
use super::verify::{ChainRules, ClientVerifier, IdentityRules, ReloadedRevocations};
use crate::reload::ReloadedFiles;
use crate::url::Url;

/// Whether clients or other members connect to a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointKind {
    Client,
    Peer,
}

/// The TLS configuration of a listener. Its clones share the loaded files.
#[derive(Clone)]
pub struct ServerTls {
    config: Arc<ReloadedFiles<Arc<ServerConfig>, Error>>,
    /// Whether the names in a peer's certificate must match the address from which it connects.
    check_san: bool,
    min_version: Option<Version>,
    host_matcher: Arc<san::HostMatcher>,
}

impl ServerTls {
    /// Reads the files that the options name. If the options ask for a generated certificate, it is
    /// created for the hosts of `urls` in the directory `fixtures`. `what` names the port in the
    /// log.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn open(
        what: &'static str,
        options: &TlsOptions,
        urls: &[Url],
        fixtures: &Path,
    ) -> Result<Self, Error> {
        let (cert, key) = server_files(options, urls, fixtures)?;
        // The key pair for outgoing connections is not needed here. As in etcd, it is read at the
        // start all the same, so that an invalid one is detected.
        if let Some((cert, key)) = client_files(options)? {
            files::read_key_pair(&cert, &key, &cipher::provider())?;
        }

        let mut paths = vec![cert.clone(), key.clone()];
        paths.extend(options.trusted_ca_file.clone());
        let revocations = revocations(options)?;
        let check_san = !options.skip_client_san_verification;
        let min_version = options.min_version;
        let options = options.clone();
        let load = move || server_config(&options, &cert, &key, revocations.clone()).map(Arc::new);
        let config = ReloadedFiles::new(what, paths, Box::new(load))?;
        Ok(Self {
            config: Arc::new(config),
            check_san,
            min_version,
            host_matcher: Arc::default(),
        })
    }

    /// Returns the configuration for a new handshake. It offers `h2` and `http/1.1`.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config.current())
    }

    /// Performs the handshake, and checks that the names in the certificate of a peer match its
    /// address. Logs a rejection as etcd does.
    ///
    /// # Errors
    /// Fails if the handshake fails or the names do not match. The connection must not be used
    /// then.
    pub(crate) async fn accept<S>(
        &self,
        kind: EndpointKind,
        socket: S,
        remote: SocketAddr,
    ) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let accepted = tokio::time::timeout(
            HANDSHAKE_TIMEOUT,
            TlsAcceptor::from(self.config()).accept(socket),
        )
        .await;
        let accepted = accepted
            .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "i/o timeout")))
            .map_err(with_handshake_text);
        let stream = match accepted {
            Ok(stream) => stream,
            Err(error) => {
                log_rejection(kind, remote, "", &handshake_text(&error), &[]);
                return Err(error);
            }
        };

        let (_, connection) = stream.get_ref();
        let leaf = connection.peer_certificates().and_then(<[_]>::first);
        // Only the peer port makes this check. etcd makes it on its metrics ports too, but with
        // MetaStore, scrapers rely on it not being made there.
        if self.check_san
            && kind == EndpointKind::Peer
            && let Some(leaf) = leaf
            && let Err(mismatch) = san::check(leaf, remote.ip(), &self.host_matcher).await
        {
            let name = connection.server_name().unwrap_or_default();
            log_rejection(kind, remote, name, &mismatch.reason, &mismatch.names);
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                mismatch.reason,
            ));
        }
        Ok(stream)
    }

    /// Lets `server` perform the handshake of a client, and copies between them until both close.
    ///
    /// # Errors
    /// Fails if the connection is broken or was rejected. A rejection is already logged.
    pub(crate) async fn pass(
        &self,
        client: impl AsyncRead + AsyncWrite,
        server: impl AsyncRead + AsyncWrite,
        remote: SocketAddr,
    ) -> io::Result<()> {
        let passed = passthrough::pass(client, server, self.min_version).await;
        if let Err(error) = &passed
            && error.kind() == io::ErrorKind::PermissionDenied
        {
            log_rejection(EndpointKind::Client, remote, "", &error.to_string(), &[]);
        }
        passed
    }
}

fn log_rejection(
    kind: EndpointKind,
    remote: SocketAddr,
    server_name: &str,
    error: &str,
    names: &[String],
) {
    let message = match kind {
        EndpointKind::Client => "rejected connection on client endpoint",
        EndpointKind::Peer => "rejected connection on peer endpoint",
    };
    // A client that just closes the connection, such as a TCP probe, causes no warning.
    if error == "unexpected eof" || error == "tls handshake eof" {
        tracing::debug!(remote_addr = %remote, error, "{message}");
    } else {
        tracing::warn!(remote_addr = %remote, server_name, names = ?names, error, "{message}");
    }
}

/// Returns the key pair of the port.
fn server_files(
    options: &TlsOptions,
    urls: &[Url],
    fixtures: &Path,
) -> Result<(PathBuf, PathBuf), Error> {
    if options.is_self_signed() {
        return self_signed::load_or_generate(fixtures, urls, options.auto_validity_years);
    }
    match (&options.cert_file, &options.key_file) {
        (Some(cert), Some(key)) => Ok((cert.clone(), key.clone())),
        (cert, key) => Err(Error::IncompleteKeyPair {
            key: display_path(key),
            cert: display_path(cert),
        }),
    }
}

/// Returns the key pair for outgoing connections, if it is not the port's.
pub(super) fn client_files(options: &TlsOptions) -> Result<Option<(PathBuf, PathBuf)>, Error> {
    match (&options.client_cert_file, &options.client_key_file) {
        (Some(cert), Some(key)) => Ok(Some((cert.clone(), key.clone()))),
        (None, None) => Ok(None),
        (cert, key) => Err(Error::IncompleteClientKeyPair {
            key: display_path(key),
            cert: display_path(cert),
        }),
    }
}

pub(super) fn display_path(path: &Option<PathBuf>) -> String {
    path.as_ref()
        .map(|path| path.display().to_string())
        .unwrap_or_default()
}

/// Returns the cipher suites and the versions of TLS that the options allow.
pub(super) fn provider(
    options: &TlsOptions,
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), Error> {
    let cipher_suites = cipher::suites(&options.cipher_suites);
    let is_supported = |version| {
        let tls13 = version == Version::Tls13;
        options.allows(version)
            && cipher_suites
                .iter()
                .any(|suite| suite.tls13().is_some() == tls13)
    };

    let mut versions = Vec::new();
    if is_supported(Version::Tls13) {
        versions.push(&rustls::version::TLS13);
    }
    if is_supported(Version::Tls12) {
        versions.push(&rustls::version::TLS12);
    }
    if versions.is_empty() {
        return Err(Error::NoCipherSuite(options.cipher_suites.clone()));
    }

    Ok((
        Arc::new(CryptoProvider {
            cipher_suites,
            ..cipher::provider()
        }),
        versions,
    ))
}

/// Returns the revocation list, if there is one and the port checks certificates. The list is
/// reloaded on its own, so that it applies even while another file is invalid.
pub(super) fn revocations(options: &TlsOptions) -> Result<Option<ReloadedRevocations>, Error> {
    let Some(path) = options.crl_file.clone() else {
        return Ok(None);
    };
    if !options.requires_client_certificates() {
        return Ok(None);
    }

    let paths = vec![path.clone()];
    let load = Box::new(move || RevocationList::load(&path));
    let files = ReloadedFiles::new("revocation list", paths, load)?;
    Ok(Some(Arc::new(files)))
}

/// Reads the files and builds the configuration, at the start and after each change of a file.
fn server_config(
    options: &TlsOptions,
    cert: &Path,
    key: &Path,
    revocations: Option<ReloadedRevocations>,
) -> Result<ServerConfig, Error> {
    let (provider, versions) = provider(options)?;
    let identity = files::read_key_pair(cert, key, &provider)?;

    let files_with_dates = [
        Some(cert),
        options.client_cert_file.as_deref(),
        options.trusted_ca_file.as_deref(),
    ];
    for path in files_with_dates.into_iter().flatten() {
        files::log_invalid_dates(path);
    }

    let identity_rules = IdentityRules {
        names: AllowedNames::from_options(options)?,
        revocations,
    };
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions)?;
    let builder = if options.requires_client_certificates() {
        let trusted = files::read_ca_certificates(options.trusted_ca_file.as_deref())?;
        let chain_rules = ChainRules {
            trusted: trusted.certificates,
            algorithms: provider.signature_verification_algorithms,
        };
        let chain = if trusted.anchors.is_empty() {
            None
        } else {
            let builder = WebPkiClientVerifier::builder_with_provider(trusted.anchors, provider);
            Some(builder.build()?)
        };
        builder.with_client_cert_verifier(Arc::new(ClientVerifier {
            chain,
            chain_rules,
            identity_rules,
        }))
    } else {
        builder.with_no_client_auth()
    };

    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    if options.requires_client_certificates() {
        // A resumed session would bypass the current checks of certificates.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}
