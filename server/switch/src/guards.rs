//! Decides which requests a waiting member lets through to etcd, according to the member's own
//! flags. The module does no I/O.
//!
//! Guarantees: if the member can read a connection, its client reaches no endpoint of another
//! member that this member would not serve. A connection whose TLS passes to etcd unchanged cannot
//! be read; for these, the module can name the flags that do not apply.

use metastore_transport::access::AccessControl;
use metastore_transport::tls::TlsOptions;

/// The HTTP endpoints that are forwarded besides the gateway, which is etcd's API as JSON. The
/// other endpoints of etcd are for profiles and traces, or unknown to MetaStore.
const FORWARDED_PATHS: [&str; 2] = ["/version", "/debug/vars"];
const GATEWAY_PREFIXES: [&str; 2] = ["/v3/", "/v3beta/"];

/// What the flags of the member demand of its client ports.
#[derive(Debug, Default)]
pub struct Guards {
    /// The allowed hosts and origins: `--host-whitelist` and `--cors`.
    pub access: AccessControl,
    pub tls: TlsOptions,
    pub has_gateway: bool,
    pub has_profiles: bool,
}

impl Guards {
    /// Returns whether an HTTP request for `path` may be forwarded. The lists name what is allowed
    /// and not what is forbidden, because etcd decodes paths, so that a forbidden one has many
    /// spellings.
    pub(crate) fn can_forward(&self, path: &str) -> bool {
        let is_for_gateway = GATEWAY_PREFIXES
            .iter()
            .any(|prefix| path.starts_with(prefix));
        FORWARDED_PATHS.contains(&path) || (is_for_gateway && self.has_gateway)
    }

    /// Returns the flags of this member that restrict clients, but do not apply to a client whose
    /// TLS passes to etcd unchanged.
    pub(crate) fn unenforced_in_passthrough(&self) -> Vec<&'static str> {
        let tls = &self.tls;
        let flags = [
            ("--client-cert-auth", tls.client_cert_auth),
            ("--trusted-ca-file", tls.trusted_ca_file.is_some()),
            ("--client-crl-file", tls.crl_file.is_some()),
            ("--client-cert-allowed-cn", !tls.allowed_cns.is_empty()),
            (
                "--client-cert-allowed-hostname",
                !tls.allowed_hostnames.is_empty(),
            ),
            ("--cipher-suites", !tls.cipher_suites.is_empty()),
            ("--tls-max-version", tls.max_version.is_some()),
            ("--cors", !self.access.allows_all_origins()),
            ("--enable-grpc-gateway=false", !self.has_gateway),
            ("--enable-pprof=false", !self.has_profiles),
        ];

        let in_effect = flags.into_iter().filter(|(_, is_set)| *is_set);
        in_effect.map(|(flag, _)| flag).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_endpoints_are_forwarded() {
        let mut guards = Guards {
            has_profiles: true,
            ..Guards::default()
        };
        assert!(guards.can_forward("/version"));
        for path in ["/v3/kv/put", "/v3beta/kv/put", "/%763/kv/put"] {
            assert!(!guards.can_forward(path), "{path}");
        }

        guards.has_gateway = true;
        assert!(guards.can_forward("/v3/kv/put"));
        assert!(guards.can_forward("/v3beta/kv/put"));
        for path in ["/debug/pprof/", "/debug/%70prof/", "/debug/requests"] {
            assert!(!guards.can_forward(path), "{path}");
        }
    }

    #[test]
    fn only_flags_that_restrict_clients_are_named() {
        let mut guards = Guards {
            has_gateway: true,
            has_profiles: true,
            ..Guards::default()
        };
        assert!(guards.unenforced_in_passthrough().is_empty());

        guards.tls.crl_file = Some("revoked.crl".into());
        assert_eq!(guards.unenforced_in_passthrough(), ["--client-crl-file"]);
    }
}
