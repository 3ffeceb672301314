//! The flags of `metastore grpc-proxy start`, and their checks. The names, the defaults and the
//! errors are etcd's, except for the hidden flag `--require-auth` and the rejection of
//! `--experimental-leasing-prefix`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{bail, ensure};
use clap::{ArgAction, Args};
use metastore_transport::tls::{TlsOptions, Version, cipher};

use crate::command::port::ConnectionOptions;
use crate::duration::GoDuration;

/// The timeout of a ping if `--dial-keepalive-timeout` or `--grpc-keepalive-timeout` is not
/// positive. This is the default of grpc-go.
pub(super) const DEFAULT_PING_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Args)]
pub(in crate::command) struct Start {
    /// Address to listen on.
    #[arg(long, default_value = "127.0.0.1:23790")]
    pub(super) listen_addr: String,
    /// DNS domain whose SRV records name the members; `--endpoints` is used if none of them is
    /// usable.
    #[arg(long, default_value = "")]
    pub(super) discovery_srv: String,
    /// Suffix of the services in those records.
    #[arg(long, default_value = "")]
    pub(super) discovery_srv_name: String,
    /// URL on which only the metrics and health endpoints are served.
    #[arg(long, default_value = "")]
    pub(super) metrics_addr: String,
    /// Also use the records of members without TLS, and of members that are unreachable at startup.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) insecure_discovery: bool,
    /// Client endpoints of the members, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379")]
    pub(super) endpoints: Vec<String>,
    /// Interval at which the endpoints are replaced by the client URLs of all members; 0 for never.
    #[arg(long, default_value = "0s", value_parser = GoDuration::parse)]
    pub(super) endpoints_auto_sync_interval: GoDuration,
    /// Idle time after which the members are pinged; 0 for the default of 30s.
    #[arg(long, default_value = "0s", value_parser = GoDuration::parse)]
    pub(super) dial_keepalive_time: GoDuration,
    /// Timeout for the response of a member to a ping.
    #[arg(long, default_value = "20s", value_parser = GoDuration::parse)]
    pub(super) dial_keepalive_timeout: GoDuration,
    /// Also ping the members while no request is in progress.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) permit_without_stream: bool,
    /// Address of this proxy that clients can reach.
    #[arg(long, default_value = "127.0.0.1:23790")]
    pub(super) advertise_client_url: String,
    /// Prefix of the keys under which all proxies are registered.
    #[arg(long, default_value = "")]
    pub(super) resolver_prefix: String,
    /// TTL of the proxy's registration, in seconds.
    #[arg(long, default_value_t = 0)]
    pub(super) resolver_ttl: i64,
    /// Prefix that is added to all keys.
    #[arg(long, default_value = "")]
    pub(super) namespace: String,
    /// Refuse clients while authentication is disabled. Only for the operator's password port,
    /// whose member has the same version.
    #[arg(long, env = "METASTORE_PROXY_REQUIRE_AUTH", hide = true)]
    pub(super) require_auth: bool,
    /// Serve profiles of the process under /debug/pprof/.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) enable_pprof: bool,
    /// Directory for the certificate of `--auto-tls`.
    #[arg(long, default_value = "default.proxy")]
    pub(super) data_dir: PathBuf,
    /// Maximum size of a request to a member.
    #[arg(long, default_value_t = 1_572_864)]
    pub(super) max_send_bytes: usize,
    /// Maximum size of a response of a member.
    #[arg(long, default_value_t = 2_147_483_647)]
    pub(super) max_recv_bytes: usize,
    /// Accepted without effect: clients may ping at any time.
    #[arg(long, default_value = "5s", value_parser = GoDuration::parse)]
    pub(super) grpc_keepalive_min_time: GoDuration,
    /// Idle time after which a client is pinged; 0 for never.
    #[arg(long, default_value = "2h", value_parser = GoDuration::parse)]
    pub(super) grpc_keepalive_interval: GoDuration,
    /// Timeout for the response of a client to a ping.
    #[arg(long, default_value = "20s", value_parser = GoDuration::parse)]
    pub(super) grpc_keepalive_timeout: GoDuration,
    /// Certificate for connections to the members. It must not have a common name.
    #[arg(long, default_value = "")]
    pub(super) cert: String,
    /// Its key.
    #[arg(long, default_value = "")]
    pub(super) key: String,
    /// CA certificates of the members.
    #[arg(long, default_value = "")]
    pub(super) cacert: String,
    /// Accept any certificate of a member (only for tests).
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) insecure_skip_tls_verify: bool,
    /// Certificate of the proxy for its clients.
    #[arg(long, default_value = "")]
    pub(super) cert_file: String,
    /// Its key.
    #[arg(long, default_value = "")]
    pub(super) key_file: String,
    /// CA certificates of clients, which must then present a certificate.
    #[arg(long, default_value = "")]
    pub(super) trusted_ca_file: String,
    /// TLS 1.2 cipher suites for clients, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pub(super) listen_cipher_suites: Vec<String>,
    /// Generate the certificate of the proxy.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) auto_tls: bool,
    /// Revoked certificates of clients.
    #[arg(long, default_value = "")]
    pub(super) client_crl_file: String,
    /// Validity of the generated certificate, in years.
    #[arg(long, default_value_t = 1)]
    pub(super) self_signed_cert_validity: u64,
    /// Lowest TLS version for clients: TLS1.2 or TLS1.3.
    #[arg(long, default_value = "TLS1.2")]
    pub(super) tls_min_version: String,
    /// Highest TLS version for clients: TLS1.2 or TLS1.3.
    #[arg(long, default_value = "")]
    pub(super) tls_max_version: String,
    /// Repeat a serializable read at the leader if its revision is lower than that of an earlier
    /// read.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) experimental_serializable_ordering: bool,
    /// Not supported: the proxy does not start with it.
    #[arg(long, default_value = "")]
    pub(super) experimental_leasing_prefix: String,
    /// Log each request.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) experimental_enable_grpc_logging: bool,
    /// Log at the level debug.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) debug: bool,
    /// Maximum number of concurrent requests and streams of a connection.
    #[arg(long, default_value_t = u32::MAX)]
    pub(super) max_concurrent_streams: u32,
}

impl Start {
    /// Checks the flags as `checkArgs` in etcd's `server/etcdmain/grpc_proxy.go` does.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let prefix = &self.resolver_prefix;
        let ttl = self.resolver_ttl;
        ensure!(prefix.is_empty() || ttl >= 1, "invalid resolver-ttl {ttl}");
        ensure!(
            !prefix.is_empty() || ttl <= 0,
            "invalid resolver-prefix {prefix:?}"
        );
        ensure!(
            prefix.is_empty() || !self.advertise_client_url.is_empty(),
            "invalid advertise-client-url \"\""
        );

        ensure!(
            !self.auto_tls || self.self_signed_cert_validity > 0,
            "selfSignedCertValidity is invalid,it should be greater than 0"
        );

        let min = &self.tls_min_version;
        let max = &self.tls_max_version;
        for (flag, name) in [("tls-min-version", min), ("tls-max-version", max)] {
            let is_known = name.is_empty() || Version::named(name).is_some();
            ensure!(
                is_known,
                "{flag} is invalid: unexpected TLS version {name:?} (must be one of: TLS1.2, TLS1.3)"
            );
        }
        // An empty minimum passes, because it becomes `None`, which is less than any version.
        ensure!(
            max.is_empty() || Version::named(min) <= Version::named(max),
            "min version ({min}) is greater than max version ({max})"
        );

        ensure!(
            min != "TLS1.3" || self.listen_cipher_suites.is_empty(),
            "cipher suites cannot be configured when only TLS1.3 is enabled"
        );
        if let Some(name) = self
            .listen_cipher_suites
            .iter()
            .find(|name| !cipher::is_known(name))
        {
            bail!("unexpected TLS cipher suite {name:?}");
        }

        ensure!(
            self.experimental_leasing_prefix.is_empty(),
            "--experimental-leasing-prefix is not supported: remove it, and all reads are sent to the members"
        );
        Ok(())
    }

    /// Returns whether clients have to use TLS.
    pub(super) fn has_listener_tls(&self) -> bool {
        self.auto_tls
            || [&self.cert_file, &self.key_file, &self.trusted_ca_file]
                .iter()
                .any(|file| !file.is_empty())
    }

    /// Returns the TLS options of the port on which the proxy serves its clients.
    pub(super) fn listener_tls(&self) -> TlsOptions {
        TlsOptions {
            cert_file: path(&self.cert_file),
            key_file: path(&self.key_file),
            trusted_ca_file: path(&self.trusted_ca_file),
            crl_file: path(&self.client_crl_file),
            auto: self.auto_tls,
            auto_validity_years: self.self_signed_cert_validity,
            min_version: Version::named(&self.tls_min_version),
            max_version: Version::named(&self.tls_max_version),
            cipher_suites: self.listen_cipher_suites.clone(),
            ..TlsOptions::default()
        }
    }

    /// Returns whether the proxy uses TLS for members whose endpoints have no scheme.
    pub(super) fn has_member_tls(&self) -> bool {
        let files = [&self.cert, &self.key, &self.cacert];
        self.insecure_skip_tls_verify || files.iter().any(|file| !file.is_empty())
    }

    /// Returns the TLS options for connections to the members.
    pub(super) fn member_tls(&self) -> TlsOptions {
        TlsOptions {
            cert_file: path(&self.cert),
            key_file: path(&self.key),
            trusted_ca_file: path(&self.cacert),
            insecure_skip_verify: self.insecure_skip_tls_verify,
            // A member with `--client-cert-auth` treats the common name as the name of a user.
            // Every client of the proxy would then have the permissions of that user.
            forbids_common_name: true,
            ..TlsOptions::default()
        }
    }

    pub(super) fn connection_options(&self) -> ConnectionOptions {
        ConnectionOptions {
            max_concurrent_streams: self.max_concurrent_streams,
            keepalive_interval: self.grpc_keepalive_interval.positive(),
            keepalive_timeout: self
                .grpc_keepalive_timeout
                .positive()
                .unwrap_or(DEFAULT_PING_TIMEOUT),
            logs_requests: self.experimental_enable_grpc_logging,
        }
    }
}

/// Returns the path in a flag, or `None` if the flag is empty.
fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        start: Start,
    }

    fn parse(flags: &[&str]) -> Start {
        let arguments = std::iter::once("start").chain(flags.iter().copied());
        Flags::try_parse_from(arguments).expect("flags").start
    }

    #[test]
    fn invalid_combinations_are_rejected_with_the_errors_of_etcd() {
        assert!(parse(&[]).check().is_ok());
        assert!(
            parse(&["--resolver-prefix=a", "--resolver-ttl=1"])
                .check()
                .is_ok()
        );
        for (flags, expected) in [
            (&["--resolver-prefix=a"][..], "invalid resolver-ttl 0"),
            (&["--resolver-ttl=1"], "invalid resolver-prefix \"\""),
            (&["--tls-min-version=1"], "tls-min-version is invalid"),
            (
                &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
                "min version (TLS1.3)",
            ),
            (
                &["--listen-cipher-suites=a"],
                "unexpected TLS cipher suite \"a\"",
            ),
            (
                &["--auto-tls", "--self-signed-cert-validity=0"],
                "selfSignedCertValidity",
            ),
            (&["--experimental-leasing-prefix=a"], "not supported"),
        ] {
            let error = parse(flags).check().expect_err("invalid").to_string();
            assert!(error.contains(expected), "{flags:?}: {error}");
        }
    }

    #[test]
    fn switches_accept_a_value() {
        assert!(parse(&["--debug"]).debug && parse(&["--debug=true"]).debug);
        assert!(!parse(&["--debug=false"]).debug && !parse(&[]).debug);
    }
}
