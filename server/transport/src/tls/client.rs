//! The client side of TLS, which the dialer uses for connections to other members and to other
//! clusters. It follows `ClientConfig` in etcd's `client/pkg/transport/listener.go`.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::error::Error;
use super::handshake::with_handshake_text;
use super::names::{AllowedNames, common_name};
use super::options::TlsOptions;
use super::server::{client_files, display_path, provider, revocations};
use super::verify::{
    ChainRules, IdentityRules, NoCertificateVerification, ReloadedRevocations, ServerVerifier,
};
use super::{files, hostname};
use crate::reload::ReloadedFiles;

/// The TLS configuration for outgoing connections. Its clones share the loaded files.
#[derive(Clone)]
pub struct PeerClientTls {
    loaded: Arc<ReloadedFiles<Loaded, Error>>,
    server_name: Option<String>,
}

/// The configuration that results from the current content of the files.
struct Loaded {
    /// The configuration for rustls, which offers the protocol `h2`.
    config: ClientConfig,
    /// The verifier of `config`; `None` if it accepts any certificate.
    verifier: Option<Arc<ServerVerifier>>,
}

impl PeerClientTls {
    /// Reads the files that the options name. This is needed only if a peer URL is `https` or
    /// `unixs`.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn open(options: &TlsOptions) -> Result<Self, Error> {
        let pair = client_key_pair(options)?;
        let mut paths: Vec<PathBuf> = pair
            .iter()
            .flat_map(|(cert, key)| [cert.clone(), key.clone()])
            .collect();
        paths.extend(options.trusted_ca_file.clone());

        let server_name = options.server_name.clone();
        let revocations = revocations(options)?;
        let options = options.clone();
        let load = Box::new(move || load_files(&options, pair.as_ref(), revocations.clone()));
        Ok(Self {
            loaded: Arc::new(ReloadedFiles::new("peer client TLS", paths, load)?),
            server_name,
        })
    }

    /// Performs the handshake with the member at `host` over an open connection. A server name in
    /// the options replaces `host`.
    ///
    /// # Errors
    /// Fails if the member's certificate is rejected.
    pub async fn connect<S>(&self, host: &str, socket: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let host = self.server_name.as_deref().unwrap_or(host);
        let name = hostname::address(host).map(ServerName::from);
        let name = name.or_else(|| ServerName::try_from(host.to_owned()).ok());
        // If rustls rejects the name, a dummy address replaces it. The handshake then contains no
        // name, and the verifier still checks `host`.
        let name = name.unwrap_or_else(|| IpAddr::from(Ipv4Addr::UNSPECIFIED).into());

        TlsConnector::from(self.config_for(host))
            .connect(name, socket)
            .await
            .map_err(with_handshake_text)
    }

    /// Returns a configuration that verifies `host` as it is written. The server name of the
    /// handshake is not used for that, because rustls removes a dot at its end, and rejects names
    /// that Go accepts, such as `etcd.1`.
    fn config_for(&self, host: &str) -> Arc<ClientConfig> {
        let loaded = self.loaded.current();
        let mut config = loaded.config.clone();
        if let Some(verifier) = &loaded.verifier {
            let verifier = ServerVerifier {
                host: Some(host.to_owned()),
                ..ServerVerifier::clone(verifier)
            };
            config
                .dangerous()
                .set_certificate_verifier(Arc::new(verifier));
        }
        Arc::new(config)
    }
}

/// Returns the certificate and key files to present: those for outgoing connections if there are
/// any, otherwise those of the port. If the port has no files, or a generated certificate, nothing
/// is presented, even if there are files for outgoing connections.
fn client_key_pair(options: &TlsOptions) -> Result<Option<(PathBuf, PathBuf)>, Error> {
    if options.is_self_signed() {
        return Ok(None);
    }

    let server_pair = match (&options.cert_file, &options.key_file) {
        (Some(cert), Some(key)) => Some((cert.clone(), key.clone())),
        (None, None) => None,
        (cert, key) => {
            return Err(Error::IncompleteKeyPair {
                key: display_path(key),
                cert: display_path(cert),
            });
        }
    };

    let client_pair = client_files(options)?;
    if server_pair.is_none() {
        return Ok(None);
    }
    Ok(client_pair.or(server_pair))
}

/// Reads the key pair to present, at the start and after each renewal.
fn read_identity(
    options: &TlsOptions,
    cert: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, Error> {
    let identity = files::read_key_pair(cert, key, provider)?;
    let name = common_name(identity.end_entity_cert()?).unwrap_or_default();
    // A proxy must present no common name, because etcd would take it as the user of all requests.
    if options.forbids_common_name && !name.is_empty() {
        let path = cert.to_owned();
        return Err(Error::CommonName { name, path });
    }
    Ok(identity)
}

/// Reads the files and builds the configuration, at the start and after each change of a file.
fn load_files(
    options: &TlsOptions,
    pair: Option<&(PathBuf, PathBuf)>,
    revocations: Option<ReloadedRevocations>,
) -> Result<Loaded, Error> {
    let (provider, versions) = provider(options)?;
    let identity = pair
        .map(|(cert, key)| read_identity(options, cert, key, &provider))
        .transpose()?;

    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions)?;
    let algorithms = provider.signature_verification_algorithms;
    let verifier = if options.is_self_signed() || options.insecure_skip_verify {
        None
    } else {
        let trusted = files::read_ca_certificates(options.trusted_ca_file.as_deref())?;
        Some(Arc::new(ServerVerifier {
            anchors: trusted.anchors,
            host: None,
            chain_rules: ChainRules {
                trusted: trusted.certificates,
                algorithms,
            },
            identity_rules: IdentityRules {
                names: AllowedNames::from_options(options)?,
                revocations,
            },
        }))
    };

    let builder = builder.dangerous();
    let builder = match verifier.clone() {
        Some(verifier) => builder.with_custom_certificate_verifier(verifier),
        None => builder
            .with_custom_certificate_verifier(Arc::new(NoCertificateVerification { algorithms })),
    };
    let mut config = match identity {
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
        None => builder.with_no_client_auth(),
    };

    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Loaded { config, verifier })
}
