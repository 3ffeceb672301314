//! Interprets the `--discovery-` flags. They say where a founder finds the other members of its
//! cluster if `--initial-cluster` does not name them. The crate's module `discovery` performs the
//! search.

use std::path::PathBuf;
use std::time::Duration;

use metastore_transport::remote::{ClientTimeouts, ClusterAccess};
use metastore_transport::tls::TlsOptions;

use super::source::Source;
use crate::flag::values::Values;

/// gRPC for Go never sends pings more often than this, and an etcd server closes the connections of
/// clients that do.
const MIN_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// This timeout stands for an unlimited one. It is longer than any member runs, and still fits in a
/// gRPC header.
const UNLIMITED: Duration = Duration::from_secs(u32::MAX as u64);
/// The default timeout of gRPC for Go.
const DEFAULT_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// The source of the member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// The SRV records of a domain list the members.
    Dns(Dns),
    /// The members register in another etcd or MetaStore cluster.
    Registry(Registry),
}

impl Discovery {
    /// Returns the name for the log: `dns` or `registry`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Dns(_) => "dns",
            Self::Registry(_) => "registry",
        }
    }
}

/// The SRV records of a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dns {
    /// --discovery-srv.
    pub domain: String,
    /// --discovery-srv-name, a suffix for the names of the services. It may be empty.
    pub service: String,
}

/// A cluster in which the members register, each with one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registry {
    /// --discovery-token.
    pub token: String,
    /// How to connect to that cluster, according to the other --discovery- flags.
    pub access: ClusterAccess,
}

/// Returns whether `--initial-cluster` names the members. The default of that flag is ignored if
/// discovery is requested.
pub(super) fn has_initial_cluster(values: &Values, source: Source) -> bool {
    let has_text = |flag: &str| values.some_text(flag).is_some();
    let discovers = has_text("discovery-srv") || !values.texts("discovery-endpoints").is_empty();
    // On the command line, the flag has its default if it is not set. In a file, it also counts as
    // the default if it is set to the default's value.
    let is_default_ignored = match source {
        Source::CommandLine => {
            (discovers || has_text("discovery-srv-name")) && !values.is_set("initial-cluster")
        }
        Source::File => {
            discovers && values.text("initial-cluster") == "default=http://localhost:2380"
        }
    };
    has_text("initial-cluster") && !is_default_ignored
}

/// Returns the kind of discovery that the flags request, if any.
pub(super) fn read(values: &Values) -> Option<Discovery> {
    let text = |flag: &str| values.text(flag).to_owned();
    if !values.texts("discovery-endpoints").is_empty() {
        return Some(Discovery::Registry(Registry {
            token: text("discovery-token"),
            access: access(values),
        }));
    }
    values.some_text("discovery-srv").map(|domain| {
        Discovery::Dns(Dns {
            domain: domain.to_owned(),
            service: text("discovery-srv-name"),
        })
    })
}

/// Returns the options for connecting to the registry. This follows `NewClientConfig` in etcd's
/// `client/v3/config.go`.
fn access(values: &Values) -> ClusterAccess {
    let path = |flag: &str| values.some_text(flag).map(PathBuf::from);
    let tls = TlsOptions {
        cert_file: path("discovery-cert"),
        key_file: path("discovery-key"),
        trusted_ca_file: path("discovery-cacert"),
        insecure_skip_verify: values.bool("discovery-insecure-skip-tls-verify"),
        ..TlsOptions::default()
    };
    let secure = !values.bool("discovery-insecure-transport") || tls != TlsOptions::default();

    let endpoints = values.texts("discovery-endpoints").iter();
    let limit = |flag: &str| values.duration(flag).positive();
    ClusterAccess {
        endpoints: endpoints.map(|endpoint| url_of(endpoint, secure)).collect(),
        tls,
        user: user(
            values.text("discovery-user"),
            values.text("discovery-password"),
        ),
        token: None,
        timeouts: ClientTimeouts {
            connect: limit("discovery-dial-timeout").unwrap_or(UNLIMITED),
            request: limit("discovery-request-timeout").unwrap_or_default(),
            keepalive_interval: limit("discovery-keepalive-time")
                .map(|time| time.max(MIN_KEEPALIVE_INTERVAL)),
            ping: limit("discovery-keepalive-timeout").unwrap_or(DEFAULT_KEEPALIVE_TIMEOUT),
        },
    }
}

/// Returns the URL of an endpoint. If the endpoint is a URL, only its scheme, host and port are
/// used. If it is a bare address, `secure` selects the scheme.
fn url_of(endpoint: &str, secure: bool) -> String {
    let endpoint = endpoint.trim();
    if endpoint.starts_with("unix:") || endpoint.starts_with("unixs:") {
        return endpoint.to_owned();
    }

    let scheme = if secure { "https" } else { "http" };
    let (scheme, rest) = endpoint.split_once("://").unwrap_or((scheme, endpoint));
    let address = rest.split('/').next().unwrap_or(rest);
    format!("{scheme}://{address}")
}

/// Returns the name and the password of the user, or none if one of them is missing, as in etcd.
/// `name` may contain both as `name:password`, as etcd's help describes.
fn user(name: &str, password: &str) -> Option<(String, String)> {
    let (name, password) = match password {
        "" => name.split_once(':')?,
        password => (name, password),
    };
    let has_credentials = !name.is_empty() && !password.is_empty();
    has_credentials.then(|| (name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::command_line;

    fn registry(arguments: &[&str]) -> Registry {
        let values = command_line::values(&[&["--discovery-token=t"], arguments].concat());
        match read(&values) {
            Some(Discovery::Registry(registry)) => registry,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_scheme_of_an_endpoint_overrides_the_flags() {
        let urls = |flag: &str| {
            let endpoints = "--discovery-endpoints=a:1,http://b:2/x,https://c:3,unix:d:4";
            registry(&[endpoints, flag]).access.endpoints
        };
        let plain = ["http://a:1", "http://b:2", "https://c:3", "unix:d:4"];
        let secure = ["https://a:1", "http://b:2", "https://c:3", "unix:d:4"];
        assert_eq!(urls("--discovery-insecure-transport"), plain);
        for flag in [
            "--discovery-insecure-transport=false",
            "--discovery-insecure-skip-tls-verify",
            "--discovery-cacert=ca.crt",
        ] {
            assert_eq!(urls(flag), secure, "{flag}");
        }
    }

    #[test]
    fn the_keepalive_time_is_at_least_ten_seconds() {
        let keepalive = |flag: &str| {
            let registry = registry(&["--discovery-endpoints=a:1", flag]);
            registry
                .access
                .timeouts
                .keepalive_interval
                .map(|time| time.as_secs())
        };
        assert_eq!(keepalive("--discovery-keepalive-time=2s"), Some(10));
        assert_eq!(keepalive("--discovery-keepalive-time=11s"), Some(11));
        assert_eq!(keepalive("--discovery-keepalive-time=0s"), None);
    }

    #[test]
    fn a_user_needs_a_password() {
        let pair = |name: &str, password: &str| Some((name.to_owned(), password.to_owned()));
        assert_eq!(user("a", "b:c"), pair("a", "b:c"));
        assert_eq!(user("a:b", "c"), pair("a:b", "c"));
        assert_eq!(user("a:b:c", ""), pair("a", "b:c"));
        for (name, password) in [("", ""), ("a", ""), ("a:", ""), ("", "b")] {
            assert_eq!(user(name, password), None);
        }
    }
}
