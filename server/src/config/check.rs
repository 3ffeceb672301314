//! Validates the values of the flags, before the module `load` has a configuration built from them.
//!
//! The checks are etcd's, and run in etcd's order, so that both report the same error first:
//! `Validate` in `server/embed/config.go`, then the checks of `StartEtcd` in
//! `server/embed/etcd.go`.

use std::net::IpAddr;

use metastore_transport::tls::cipher;
use metastore_transport::url::{Url, reject_passwords};

use super::source::Source;
use super::{ConfigError, compaction, discovery};
use crate::flag::values::Values;

const MAX_ELECTION_TIMEOUT_MS: u64 = 50_000;

/// Runs all checks.
///
/// # Errors
/// The error is the first reason to reject the configuration.
pub(super) fn check(values: &Values, source: Source) -> Result<(), ConfigError> {
    check_urls(values)?;
    check_bootstrap(values, source)?;
    check_timing(values)?;

    if source == Source::CommandLine
        && values.is_set("listen-client-urls")
        && !values.is_set("advertise-client-urls")
    {
        return Err(ConfigError::NoAdvertiseClientUrls);
    }

    match values.text("auto-compaction-mode") {
        "periodic" | "revision" => {}
        "" => return Err(ConfigError::NoCompactionMode),
        other => return Err(ConfigError::CompactionMode(other.to_owned())),
    }

    check_features(values)?;
    check_tls_versions(values)?;
    check_start(values)
}

/// Checks that the member can bind the URLs on which it listens, and that its advertised URLs have
/// a host.
fn check_urls(values: &Values) -> Result<(), ConfigError> {
    for name in [
        "listen-peer-urls",
        "listen-client-urls",
        "listen-client-http-urls",
        "listen-metrics-urls",
    ] {
        for url in &values.urls(name).urls {
            let bindable =
                url.is_unix() || url.host() == "localhost" || url.host().parse::<IpAddr>().is_ok();
            if !bindable {
                return Err(ConfigError::BindName(url.clone()));
            }
        }
    }

    // This returns all URLs of a flag as one text, and the first of them that has no host.
    let find_without_host = |name: &str| {
        let urls = &values.urls(name).urls;
        let texts: Vec<_> = urls.iter().map(Url::as_str).collect();
        urls.iter()
            .find(|url| !url.is_unix() && url.host().is_empty())
            .map(|url| (texts.join(","), url.clone()))
    };
    if let Some((urls, url)) = find_without_host("initial-advertise-peer-urls") {
        return Err(ConfigError::AdvertisePeerHost { urls, url });
    }
    if let Some((urls, url)) = find_without_host("advertise-client-urls") {
        return Err(ConfigError::AdvertiseClientHost { urls, url });
    }
    Ok(())
}

/// Checks the flags that say how the member learns the members of its cluster. At most one way may
/// be chosen: `--initial-cluster`, SRV records, or a registry, which etcd calls a discovery
/// service.
fn check_bootstrap(values: &Values, source: Source) -> Result<(), ConfigError> {
    let endpoints = values.texts("discovery-endpoints");
    let by_dns = values.some_text("discovery-srv").is_some();
    let by_service = !endpoints.is_empty();
    let by_flag = discovery::has_initial_cluster(values, source);

    let state = values.text("initial-cluster-state");
    if state != "new" && state != "existing" {
        return Err(ConfigError::ClusterState(state.to_owned()));
    }

    let ways = [by_flag, by_dns, by_service];
    if ways.into_iter().filter(|is_chosen| *is_chosen).count() > 1 {
        return Err(ConfigError::ConflictingBootstrap);
    }

    if values.some_text("discovery-token").is_some() != by_service {
        return Err(ConfigError::IncompleteDiscovery);
    }
    if endpoints.iter().any(|endpoint| endpoint.trim().is_empty()) {
        return Err(ConfigError::EmptyDiscoveryEndpoint);
    }
    for endpoint in endpoints {
        reject_passwords(endpoint).map_err(ConfigError::DiscoveryEndpoint)?;
    }
    Ok(())
}

fn check_timing(values: &Values) -> Result<(), ConfigError> {
    let heartbeat = values.unsigned("heartbeat-interval");
    let election = values.unsigned("election-timeout");

    if heartbeat == 0 {
        return Err(ConfigError::NoHeartbeat);
    }
    if election == 0 {
        return Err(ConfigError::NoElection);
    }

    if heartbeat.saturating_mul(5) > election {
        return Err(ConfigError::ElectionTooShort {
            election,
            heartbeat,
        });
    }
    if election > MAX_ELECTION_TIMEOUT_MS {
        return Err(ConfigError::ElectionTooLong(election));
    }
    Ok(())
}

fn check_features(values: &Values) -> Result<(), ConfigError> {
    if values.bool("enable-distributed-tracing") {
        match values.signed("distributed-tracing-sampling-rate") {
            ..0 => return Err(ConfigError::NegativeSampling),
            0..=1_000_000 => {}
            _ => return Err(ConfigError::SamplingRateTooHigh),
        }
    }

    let gates = values.gates("feature-gates");
    if gates.enabled("LeaseCheckpointPersist") && !gates.enabled("LeaseCheckpoint") {
        return Err(ConfigError::PersistWithoutCheckpoint);
    }

    let time = values.duration("compact-hash-check-time");
    if time.0 <= 0 {
        return Err(ConfigError::CompactHashCheckTime(time));
    }
    Ok(())
}

fn check_tls_versions(values: &Values) -> Result<(), ConfigError> {
    // The rank is the minor version of TLS, or 0 if the flag is empty.
    let rank = |name: &str| match values.text(name) {
        "" => Ok(0),
        "TLS1.2" => Ok(2),
        "TLS1.3" => Ok(3),
        other => Err(ConfigError::TlsVersion(other.to_owned())),
    };
    let min = rank("tls-min-version")?;
    let max = rank("tls-max-version")?;

    if max != 0 && min > max {
        let text = |name: &str| values.text(name).to_owned();
        return Err(ConfigError::TlsVersions {
            min: text("tls-min-version"),
            max: text("tls-max-version"),
        });
    }

    if min == 3 && !values.list("cipher-suites").is_empty() {
        return Err(ConfigError::CipherSuitesOfTls13);
    }
    Ok(())
}

/// Runs the checks that etcd makes only in `StartEtcd`, mostly when it opens its listeners.
fn check_start(values: &Values) -> Result<(), ConfigError> {
    if let Some(name) = values
        .list("cipher-suites")
        .iter()
        .find(|name| !cipher::is_known(name))
    {
        return Err(ConfigError::CipherSuite(name.clone()));
    }

    let has_tls = |cert: &str, key: &str, auto: &str| {
        values.some_text(cert).is_some() || values.some_text(key).is_some() || values.bool(auto)
    };
    let peer_tls = has_tls("peer-cert-file", "peer-key-file", "peer-auto-tls");
    let client_tls = has_tls("cert-file", "key-file", "auto-tls");
    if values.unsigned("self-signed-cert-validity") == 0
        && (values.bool("auto-tls") || values.bool("peer-auto-tls"))
    {
        return Err(ConfigError::SelfSignedValidity);
    }

    // This returns the first URL of a flag that needs TLS although the port has no certificate.
    let unprotected = |name: &str, has_certificate: bool| {
        let urls = &values.urls(name).urls;
        urls.iter().find(|url| url.is_secure() && !has_certificate)
    };
    if let Some(url) = unprotected("listen-peer-urls", peer_tls) {
        return Err(ConfigError::PeerTls(url.authority().to_owned()));
    }
    for name in ["listen-client-urls", "listen-client-http-urls"] {
        if let Some(url) = unprotected(name, client_tls) {
            return Err(ConfigError::ClientTls(url.clone()));
        }
    }

    let clients = &values.urls("listen-client-urls").urls;
    let address = |url: &Url| (url.authority().to_owned(), url.socket_path());
    for url in &values.urls("listen-client-http-urls").urls {
        if clients.iter().any(|client| address(client) == address(url)) {
            return Err(ConfigError::SharedClientUrl(url.clone()));
        }
    }

    compaction::parse(
        values.text("auto-compaction-mode"),
        values.text("auto-compaction-retention"),
    )?;
    if unprotected("listen-metrics-urls", client_tls).is_some() {
        return Err(ConfigError::MetricsTls);
    }
    Ok(())
}
