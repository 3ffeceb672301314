//! Builds the typed [`Config`] from the values of the flags. The module `load` calls this after the
//! module `check` has validated the values. Most functions here build one field of the
//! configuration.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use metastore_data_dir::Location;
use metastore_node::{ConsistencyChecks, MemberRules, RaftSettings};
use metastore_transport::tls::{self, TlsOptions};

use super::source::Source;
use super::{
    Advertise, Auth, Cluster, ClusterState, Compaction, Config, ConfigError, DataStorage,
    Discovery, Grpc, Http, Keepalive, Limits, Listen, Members, PeerDial, Tracing, advertise, auth,
    backup, bootstrap, compaction, discovery, quota,
};
use crate::flag::values::Values;
use crate::logging::DeferredEvent;
use crate::memory_limit::{CacheSize, MemoryBudget, MemoryLimit};

const DEFAULT_QUOTA: u64 = 2 << 30;
const DEFAULT_WATCH_PROGRESS: Duration = Duration::from_secs(600);
const DEFAULT_WARNING_UNARY: Duration = Duration::from_millis(300);
/// etcd raises shorter connection timeouts to this value.
const MIN_RAFT_TIMEOUT: Duration = Duration::from_secs(5);

/// Builds the configuration, and appends warnings to `events`.
///
/// # Errors
/// The options of tokens, quotas or backups are invalid, which no earlier check detects.
pub(super) fn build(
    values: &Values,
    source: Source,
    events: &mut Vec<DeferredEvent>,
) -> Result<Config, ConfigError> {
    let name = values.text("name").to_owned();
    let addresses = advertise::resolve(values, events);
    let gates = values.gates("feature-gates").clone();
    let positive =
        |flag: &str, default: Duration| values.duration(flag).positive().unwrap_or(default);
    let memory = memory(values);
    let data = data(values, &name, events);
    let limits = limits(values);

    Ok(Config {
        backups: backup::options(values, &data.location, limits.quota_backend_bytes)?,
        data,
        raft: raft(values, &memory, events),
        peer_dial: peer_dial(values, &addresses.advertise, events),
        listen: listen(values),
        cluster: cluster(values, source, &addresses),
        advertise: addresses.advertise,
        client_tls: client_tls(values, source),
        peer_tls: peer_tls(values, source),
        limits,
        quota_rules: quota::rules(values, events)?,
        group_labels: quota::group_labels(values),
        grpc: grpc(values),
        http: http(values),
        auth: Auth {
            token: auth::token(values.text("auth-token"))?,
            bcrypt_cost: auth::bcrypt_cost(values.unsigned("bcrypt-cost"), events),
            token_ttl: auth::token_ttl(values.unsigned("auth-token-ttl")),
            client_cert: values.bool("client-cert-auth"),
        },
        compaction: Compaction {
            auto: compaction::parse(
                values.text("auto-compaction-mode"),
                values.text("auto-compaction-retention"),
            )?,
            batch_limit: above_zero(values.signed("compaction-batch-limit")),
            sleep_interval: values.duration("compaction-sleep-interval").positive(),
        },
        checks: ConsistencyChecks {
            data: values.duration("corrupt-check-time").positive(),
            compactions: if gates.enabled("CompactHashCheck") {
                values.duration("compact-hash-check-time").positive()
            } else {
                None
            },
            on_start: gates.enabled("InitialCorruptCheck"),
            downgrade: values.duration("downgrade-check-time").positive(),
        },
        watch_progress_interval: positive("watch-progress-notify-interval", DEFAULT_WATCH_PROGRESS),
        warning_unary_request: positive("warning-unary-request-duration", DEFAULT_WARNING_UNARY),
        tracing: tracing(values),
        profiles: values.bool("enable-pprof") || values.text("log-level") == "debug",
        features: gates,
        lock_memory: values.bool("memory-mlock"),
        huge_pages: values.bool("transparent-huge-pages"),
        memory,
        name,
    })
}

fn above_zero(number: i64) -> Option<usize> {
    usize::try_from(number).ok().filter(|number| *number > 0)
}

fn size(values: &Values, flag: &str) -> usize {
    usize::try_from(values.unsigned(flag)).unwrap_or(usize::MAX)
}

fn path(values: &Values, flag: &str) -> Option<PathBuf> {
    values.some_text(flag).map(PathBuf::from)
}

fn memory(values: &Values) -> MemoryBudget {
    // A cache whose flag is set keeps that size. Otherwise the flag's default is scaled with the
    // memory limit.
    let cache_size = |flag| match size(values, flag) {
        bytes if values.is_set(flag) => CacheSize::Fixed(bytes),
        default => CacheSize::Proportional(default),
    };
    MemoryBudget {
        // A running member reads the limit again every few seconds, so a failure does no lasting
        // harm.
        limit: MemoryLimit::detect().unwrap_or_default(),
        value_cache: cache_size("value-cache-bytes"),
        engine: cache_size("engine-memory-bytes"),
        responses: Some(values.unsigned("response-memory-bytes")).filter(|bytes| *bytes > 0),
    }
}

fn data(values: &Values, name: &str, events: &mut Vec<DeferredEvent>) -> DataStorage {
    let directory = path(values, "data-dir").unwrap_or_else(|| {
        let directory = format!("{name}.etcd");
        events.push(
            DeferredEvent::warn("'data-dir' was empty; using default")
                .with("data-dir", directory.as_str()),
        );
        directory.into()
    });
    DataStorage {
        location: Location {
            directory,
            log_directory: path(values, "wal-dir"),
            engine: values
                .text("storage-engine")
                .parse()
                .expect("the table lists only valid engines"),
        },
        group_depth: size(values, "group-depth"),
    }
}

/// Returns the value of a flag for a timeout between members, raised to etcd's minimum.
fn raft_timeout(values: &Values, flag: &str, events: &mut Vec<DeferredEvent>) -> Duration {
    let duration = values.duration(flag).to_std().unwrap_or_default();
    if duration < MIN_RAFT_TIMEOUT {
        events.push(DeferredEvent::info(format!(
            "{flag} increased to minimum value: 5s"
        )));
    }
    duration.max(MIN_RAFT_TIMEOUT)
}

fn raft(values: &Values, memory: &MemoryBudget, events: &mut Vec<DeferredEvent>) -> RaftSettings {
    let heartbeat = values.unsigned("heartbeat-interval");
    // As in etcd, the election timeout is a whole number of heartbeats.
    let ticks = values.unsigned("election-timeout") / heartbeat;

    RaftSettings {
        heartbeat: Duration::from_millis(heartbeat),
        election: Duration::from_millis(heartbeat * ticks),
        pre_vote: values.bool("pre-vote"),
        early_election: values.bool("initial-election-tick-advance"),
        log_retention_bytes: values.unsigned("raft-log-retention-bytes"),
        max_queued_bytes: memory.write_queue_bytes(),
        fsync: !values.bool("unsafe-no-fsync"),
        peer_idle_timeout: raft_timeout(values, "raft-read-timeout", events),
        slow_apply: values
            .duration("warning-apply-duration")
            .to_std()
            .unwrap_or_default(),
    }
}

fn peer_dial(values: &Values, advertise: &Advertise, events: &mut Vec<DeferredEvent>) -> PeerDial {
    let write_timeout = raft_timeout(values, "raft-write-timeout", events);
    let local_address = if values.gates("feature-gates").enabled("SetMemberLocalAddr") {
        advertise::local_address(advertise, events)
    } else {
        None
    };
    PeerDial {
        write_timeout,
        local_address,
    }
}

fn listen(values: &Values) -> Listen {
    let urls = |flag: &str| values.urls(flag).urls.clone();
    Listen {
        peer: urls("listen-peer-urls"),
        client: urls("listen-client-urls"),
        client_http: urls("listen-client-http-urls"),
        metrics: urls("listen-metrics-urls"),
        reuse_port: values.bool("socket-reuse-port"),
    }
}

fn cluster(values: &Values, source: Source, addresses: &advertise::Addresses) -> Cluster {
    let discovery = discovery::read(values);
    let initial = match &discovery {
        // The list has only this member's own URLs. The others are discovered later.
        Some(Discovery::Registry(_)) => {
            let name = values.text("name").to_owned();
            let urls = addresses.advertise.peer.clone();
            bootstrap::format_members(&Members::from([(name, urls)]))
        }
        // Without a registry, the list is that of the flag.
        _ if discovery::has_initial_cluster(values, source) => addresses.initial_cluster.clone(),
        // The list stays empty if the flag is empty, or if SRV records are to provide it.
        _ => String::new(),
    };
    let token = match &discovery {
        Some(Discovery::Registry(registry)) => registry.token.clone(),
        Some(Discovery::Dns(_)) | None => values.text("initial-cluster-token").to_owned(),
    };

    Cluster {
        initial,
        discovery,
        token,
        state: match values.text("initial-cluster-state") {
            "existing" => ClusterState::Existing,
            _ => ClusterState::New,
        },
        force_new: values.bool("force-new-cluster"),
        revision_bump: values
            .is_set("force-new-cluster-bump-amount")
            .then(|| values.unsigned("force-new-cluster-bump-amount")),
        auto_repair: values.bool("auto-repair") && !values.bool("force-new-cluster"),
        member_rules: MemberRules {
            strict: values.bool("strict-reconfig-check"),
            learners_max: usize::try_from(values.signed("max-learners")).unwrap_or(0),
        },
    }
}

fn client_tls(values: &Values, source: Source) -> TlsOptions {
    TlsOptions {
        cert_file: path(values, "cert-file"),
        key_file: path(values, "key-file"),
        client_cert_file: path(values, "client-cert-file"),
        client_key_file: path(values, "client-key-file"),
        client_cert_auth: values.bool("client-cert-auth"),
        trusted_ca_file: path(values, "trusted-ca-file"),
        crl_file: path(values, "client-crl-file"),
        allowed_cns: allowed(values.list("client-cert-allowed-cn"), source),
        allowed_hostnames: allowed(values.list("client-cert-allowed-hostname"), source),
        auto: values.bool("auto-tls"),
        ..shared_tls(values)
    }
}

fn peer_tls(values: &Values, source: Source) -> TlsOptions {
    TlsOptions {
        cert_file: path(values, "peer-cert-file"),
        key_file: path(values, "peer-key-file"),
        client_cert_file: path(values, "peer-client-cert-file"),
        client_key_file: path(values, "peer-client-key-file"),
        client_cert_auth: values.bool("peer-client-cert-auth"),
        trusted_ca_file: path(values, "peer-trusted-ca-file"),
        crl_file: path(values, "peer-crl-file"),
        allowed_cns: allowed(values.list("peer-cert-allowed-cn"), source),
        allowed_hostnames: allowed(values.list("peer-cert-allowed-hostname"), source),
        auto: values.bool("peer-auto-tls"),
        skip_client_san_verification: values.bool("peer-skip-client-san-verification"),
        ..shared_tls(values)
    }
}

/// Returns the TLS options that are the same for clients and for other members.
fn shared_tls(values: &Values) -> TlsOptions {
    TlsOptions {
        auto_validity_years: values.unsigned("self-signed-cert-validity"),
        min_version: tls::Version::named(values.text("tls-min-version")),
        max_version: tls::Version::named(values.text("tls-max-version")),
        cipher_suites: values.list("cipher-suites").to_vec(),
        ..TlsOptions::default()
    }
}

/// Returns the allowed names, of which a certificate must have at least one. `--flag=` on the
/// command line yields one empty name, which no certificate has. That value counts as an empty
/// list, which allows every name.
fn allowed(names: &[String], source: Source) -> Vec<String> {
    if source == Source::CommandLine && names == [""] {
        Vec::new()
    } else {
        names.to_vec()
    }
}

fn limits(values: &Values) -> Limits {
    Limits {
        max_request_bytes: size(values, "max-request-bytes"),
        max_txn_ops: size(values, "max-txn-ops"),
        max_concurrent_streams: u32::try_from(values.unsigned("max-concurrent-streams"))
            .unwrap_or(u32::MAX),
        quota_backend_bytes: match values.signed("quota-backend-bytes") {
            // A negative value means that the store has no quota.
            ..0 => None,
            0 => Some(DEFAULT_QUOTA),
            quota => Some(quota.unsigned_abs()),
        },
    }
}

fn tracing(values: &Values) -> Option<Tracing> {
    let text = |flag: &str| values.text(flag).to_owned();
    let rate = values.signed("distributed-tracing-sampling-rate");
    values.bool("enable-distributed-tracing").then(|| Tracing {
        address: text("distributed-tracing-address"),
        service_name: text("distributed-tracing-service-name"),
        instance_id: values
            .some_text("distributed-tracing-instance-id")
            .map(str::to_owned),
        sampled_per_million: u32::try_from(rate).unwrap_or(0),
    })
}

fn grpc(values: &Values) -> Grpc {
    let interval = values.duration("grpc-keepalive-interval").positive();
    let timeout = values.duration("grpc-keepalive-timeout").positive();
    Grpc {
        keepalive: interval
            .zip(timeout)
            .map(|(interval, timeout)| Keepalive { interval, timeout }),
        gateway: values.bool("enable-grpc-gateway"),
    }
}

fn http(values: &Values) -> Http {
    let allowed = |names: &BTreeSet<String>| {
        if names.is_empty() || names.contains("*") {
            BTreeSet::from(["*".to_owned()])
        } else {
            names.clone()
        }
    };
    Http {
        origins: allowed(&values.urls("cors").texts),
        hosts: allowed(values.texts("host-whitelist")),
        extensive_metrics: values.text("metrics") == "extensive",
    }
}
