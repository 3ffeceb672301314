//! The reasons for which a configuration is rejected. `main` reports them, together with a hint.
//!
//! The messages are etcd's, including their spelling (`server/embed/config.go`,
//! `server/embed/etcd.go`, `server/config/config.go`).

use metastore_transport::url::{self, Url};

use crate::duration;
use crate::flag::{environment, file, hint};
use crate::logging;

/// The valid forms of `--auth-token`.
pub const AUTH_TOKEN_FORMS: &str = "expected --auth-token=simple, or \
    jwt,sign-method=RS256,priv-key=FILE,ttl=10m: the method is case-sensitive, and the ttl needs a unit";

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{:?} is not a valid flag", url::redact_passwords(.0))]
    NotAFlag(String),
    #[error(transparent)]
    Environment(#[from] environment::Error),
    #[error(transparent)]
    File(#[from] file::Error),
    #[error(transparent)]
    Logging(#[from] logging::Error),
    #[error("v2 proxy is deprecated, and --discovery-fallback can't be configured as \"proxy\"")]
    DiscoveryProxy,
    #[error("invalid value {value:?} for --{flag}: {reason}")]
    InvalidValue {
        flag: &'static str,
        value: String,
        reason: &'static str,
    },
    #[error("expected IP in URL for binding ({0})")]
    BindName(Url),
    #[error(
        "--initial-advertise-peer-urls {urls:?} must be \"host:port\" (unexpected empty host ({url}))"
    )]
    AdvertisePeerHost { urls: String, url: Url },
    #[error(
        "--advertise-client-urls {urls:?} must be in the format \"host:port\", \"unix:/path/to/socket\" or \
         \"unixs:/path/to/socket\" (unexpected empty host ({url}))"
    )]
    AdvertiseClientHost { urls: String, url: Url },
    #[error("unexpected clusterState {0:?}")]
    ClusterState(String),
    #[error(
        "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
         \"discovery-endpoints\" or \"discovery-srv\""
    )]
    ConflictingBootstrap,
    #[error("both --discovery-token and --discovery-endpoints must be set")]
    IncompleteDiscovery,
    #[error("--discovery-endpoints must not contain empty endpoints")]
    EmptyDiscoveryEndpoint,
    #[error("--discovery-endpoints: {0}")]
    DiscoveryEndpoint(url::Error),
    #[error("--heartbeat-interval must be >0 (set to 0ms)")]
    NoHeartbeat,
    #[error("--election-timeout must be >0 (set to 0ms)")]
    NoElection,
    #[error(
        "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
    )]
    ElectionTooShort { election: u64, heartbeat: u64 },
    #[error("--election-timeout[{0}ms] is too long, and should be set less than 50000ms")]
    ElectionTooLong(u64),
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    NoAdvertiseClientUrls,
    #[error("undefined auto-compaction-mode")]
    NoCompactionMode,
    #[error("unknown auto-compaction-mode {0:?}")]
    CompactionMode(String),
    #[error("error parsing CompactionRetention: {0}")]
    CompactionRetention(#[from] duration::Error),
    #[error(
        "distributed tracing configurition is not valid: (tracing sampling rate must be positive)"
    )]
    NegativeSampling,
    #[error(
        "distributed tracing configurition is not valid: (tracing sampling rate must be less than 1000000)"
    )]
    SamplingRateTooHigh,
    #[error(
        "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"
    )]
    PersistWithoutCheckpoint,
    #[error("--compact-hash-check-time must be >0 (set to {0})")]
    CompactHashCheckTime(duration::GoDuration),
    #[error("unexpected TLS version {0:?} (must be one of: TLS1.2, TLS1.3)")]
    TlsVersion(String),
    #[error("min version ({min}) is greater than max version ({max})")]
    TlsVersions { min: String, max: String },
    #[error("cipher suites cannot be configured when only TLS1.3 is enabled")]
    CipherSuitesOfTls13,
    #[error("unexpected TLS cipher suite {0:?}")]
    CipherSuite(String),
    #[error("selfSignedCertValidity is invalid,it should be greater than 0")]
    SelfSignedValidity,
    #[error(
        "TLS key/cert (--cert-file, --key-file) must be provided for client url {0} with HTTPS scheme"
    )]
    ClientTls(Url),
    #[error("cannot listen on TLS for {0}: KeyFile and CertFile are not presented")]
    PeerTls(String),
    #[error(
        "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
    )]
    MetricsTls,
    #[error(
        "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {0}"
    )]
    SharedClientUrl(Url),
    #[error("auth: invalid auth options")]
    AuthOptions,
    #[error("error setting up initial cluster: {0}")]
    InitialCluster(url::Error),
    #[error("couldn't find local name {0:?} in the initial cluster configuration")]
    NameNotInCluster(String),
    #[error("discovery URL should not be set when joining existing initial cluster")]
    DiscoveryOfExisting,
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(String),
    #[error(
        "--initial-cluster has {missing} but missing from --initial-advertise-peer-urls={advertised} ({reason})"
    )]
    NotAdvertised {
        missing: String,
        advertised: String,
        reason: String,
    },
    #[error(
        "--initial-advertise-peer-urls has {missing} but missing from --initial-cluster={cluster}"
    )]
    NotInCluster { missing: String, cluster: String },
    #[error("failed to resolve {advertised} to match --initial-cluster={cluster} ({reason})")]
    NotResolved {
        advertised: String,
        cluster: String,
        reason: String,
    },
}

impl ConfigError {
    /// Returns the valid forms of a value, if etcd's message lacks them.
    pub fn hint(&self) -> Option<String> {
        let forms = match self {
            Self::Environment(error) => return error.hint(),
            Self::File(file::Error::Value { key, value, error }) => {
                return hint::for_value(key, value, error);
            }
            Self::Logging(logging::Error::UnknownLevel(_)) => {
                "expected debug, info, warn, error, panic or fatal"
            }
            Self::ClusterState(_) => "expected new or existing",
            Self::NoCompactionMode | Self::CompactionMode(_) => "expected periodic or revision",
            Self::CompactionRetention(_) => {
                "expected a number, or a duration such as 30m or 72h; hours are the largest unit"
            }
            Self::AuthOptions => AUTH_TOKEN_FORMS,
            _ => return None,
        };
        Some(forms.to_owned())
    }
}
