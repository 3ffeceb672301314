//! Finds the client endpoints of a cluster in the SRV records of a domain. The gateway, the gRPC
//! proxy and the client commands use it for `--discovery-srv`.

use anyhow::bail;
use metastore_transport::dns::{self, Resolver, Srv};
use metastore_transport::tls::{PeerClientTls, TlsOptions};

use crate::tcp_proxy::{self, Endpoint};

/// Says which records are used. The lookup follows `GetClient` in etcd's `client/pkg/srv/srv.go`,
/// and `discoverEndpoints` in `server/etcdmain/util.go`.
pub(super) struct ClientDiscovery<'a> {
    /// The domain. It is empty if discovery is not requested.
    pub(super) domain: &'a str,
    /// The suffix of the service names in the records, from `--discovery-srv-name`.
    pub(super) service: &'a str,
    /// Whether members without TLS, and unreachable ones, are used too.
    pub(super) insecure: bool,
    /// The file with the CA certificates of the members. As in etcd, it must be readable, but no
    /// member is verified with it.
    pub(super) trusted_ca_file: &'a str,
}

/// A member that a record names.
pub(super) struct DiscoveredEndpoint {
    pub(super) endpoint: Endpoint,
    pub(super) is_secure: bool,
}

impl ClientDiscovery<'_> {
    /// Returns the members that the records name. Unless `insecure` is set, this connects to each
    /// member with TLS, and returns only those that are reachable. The list is empty if discovery
    /// is not requested.
    ///
    /// # Errors
    /// The domain has no records.
    pub(super) async fn find(&self) -> anyhow::Result<Vec<DiscoveredEndpoint>> {
        let domain = self.domain;
        if domain.is_empty() {
            return Ok(Vec::new());
        }

        let resolver = Resolver::from_system_config();
        let suffix = match self.service {
            "" => String::new(),
            name => format!("-{name}"),
        };
        let secure = resolver
            .srv(&format!("etcd-client-ssl{suffix}"), domain)
            .await;
        let insecure = resolver.srv(&format!("etcd-client{suffix}"), domain).await;
        if let (Err(secure), Err(insecure)) = (&secure, &insecure) {
            bail!("dns lookup errors: {secure} and {insecure}");
        }

        let secure = endpoints(secure, true);
        let insecure = endpoints(insecure, false);
        if self.insecure {
            return Ok(secure.chain(insecure).collect());
        }

        // Only members with TLS that accept a connection now are used.
        let ca_file = Some(self.trusted_ca_file).filter(|file| !file.is_empty());
        let tls = TlsOptions {
            trusted_ca_file: ca_file.map(Into::into),
            ..TlsOptions::default()
        };
        // The result of `open` is not used. The call only checks that the file of CAs is valid.
        if let Err(error) = PeerClientTls::open(&tls) {
            tracing::warn!(%error, "failed to validate discovered endpoints");
            return Ok(Vec::new());
        }

        let mut reachable = Vec::new();
        for discovered in secure {
            let address = discovered.endpoint.address();
            match tcp_proxy::dial(&address).await {
                Ok(_) => reachable.push(discovered),
                Err(error) => {
                    tracing::warn!(address, %error, "failed to validate discovered endpoints");
                }
            }
        }

        for discovered in insecure {
            let address = discovered.endpoint.address();
            tracing::warn!(address, "a discovered endpoint is insecure and left out");
        }
        Ok(reachable)
    }
}

fn endpoints(
    records: Result<Vec<Srv>, dns::Error>,
    is_secure: bool,
) -> impl Iterator<Item = DiscoveredEndpoint> {
    let records = records.unwrap_or_default().into_iter();
    records.map(move |record| DiscoveredEndpoint {
        endpoint: Endpoint {
            host: record.host,
            port: record.port,
            priority: record.priority,
            weight: record.weight,
        },
        is_secure,
    })
}
