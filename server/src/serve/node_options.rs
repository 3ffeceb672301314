//! Translates the configuration into the options of the node, which runs raft and the store. This
//! module also creates the dialer with which a member connects to the others. The module `member`
//! calls both directly before it starts the node.

use std::sync::Arc;
use std::time::Duration;

use metastore_data_dir::DataDirectory;
use metastore_node::{Access, Limits, Options, PeerStream, Versions};
use metastore_transport::dial::{Dialer, Timeouts};
use metastore_transport::tls::PeerClientTls;
use metastore_transport::url::{self, Url};

use super::identity::{self, load_or_create_identity};
use crate::config::{Compaction, Config, parse_members};
use crate::version;

/// Interval between checkpoints of the leases' remaining TTLs (etcd: leaseCheckpointInterval).
const LEASE_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);

/// Returns the options of the node. At the first start this also determines and stores the member's
/// identity, for which it may call other members.
pub(super) async fn node_options(
    config: &Config,
    directory: &DataDirectory,
    dialer: Dialer,
) -> Result<Options, identity::Error> {
    let connect = connector(dialer);
    let identity = load_or_create_identity(config, &connect).await?;
    let engine_options = metastore_engine::Options {
        memory_budget_bytes: config.memory.store_sizes().engine_bytes,
        ..metastore_engine::Options::default()
    };

    Ok(Options {
        access: Access::ReadWrite,
        member_id: identity.member_id,
        cluster_id: identity.cluster_id,
        name: config.name.clone(),
        client_urls: url::to_strings(&config.advertise.client),
        peer_urls: url::to_strings(&config.advertise.peer),
        configured_urls: configured_urls(config),
        initial_members: identity.members,
        joins: identity.joins,
        force_new: config.cluster.force_new,
        revision_bump: config.cluster.revision_bump,
        state_directory: directory.state().to_owned(),
        log_directory: directory.log().to_owned(),
        engine: config.data.location.engine,
        engine_options,
        store_options: store_options(config),
        raft: config.raft,
        auto_compaction: config.compaction.auto,
        member_rules: config.cluster.member_rules,
        limits: Limits {
            max_request_bytes: config
                .limits
                .max_request_bytes
                .min(metastore_raft::MAX_COMMAND_BYTES),
            max_txn_ops: config.limits.max_txn_ops,
            // For the node, 0 means that there is no quota.
            quota_backend_bytes: config.limits.quota_backend_bytes.unwrap_or(0),
        },
        quota_rules: config.quota_rules.clone(),
        group_labels: config.group_labels,
        watch_progress_interval: config.watch_progress_interval,
        lease_checkpoint_interval: lease_checkpoint_interval(config),
        checks: config.checks,
        token_ttl: config.auth.token_ttl,
        versions: Versions {
            server: version::ETCD.to_owned(),
            metastore: version::METASTORE.to_owned(),
        },
        connect,
    })
}

/// Returns the peer URLs of the other members in `--initial-cluster`.
pub(super) fn configured_urls(config: &Config) -> Vec<String> {
    // A member with data starts even if the flag is invalid.
    let mut members = parse_members(&config.cluster.initial).unwrap_or_default();
    members.remove(&config.name);

    let mut urls: Vec<Url> = members.into_values().flatten().collect();
    urls.retain(|url| !config.advertise.peer.contains(url));
    url::to_strings(&urls)
}

fn lease_checkpoint_interval(config: &Config) -> Option<Duration> {
    let enabled = config.features.enabled("LeaseCheckpoint");
    enabled.then_some(LEASE_CHECKPOINT_INTERVAL)
}

fn store_options(config: &Config) -> metastore_mvcc::Options {
    let defaults = metastore_mvcc::Options::default();
    let Compaction {
        batch_limit,
        sleep_interval,
        ..
    } = config.compaction;
    let sizes = config.memory.store_sizes();

    metastore_mvcc::Options {
        value_cache_bytes: sizes.value_cache_bytes,
        pending_bytes: sizes.pending_bytes,
        grouping: metastore_mvcc::Grouping::Resources(config.data.group_depth),
        compaction_rows: batch_limit.unwrap_or(defaults.compaction_rows),
        compaction_pause: sleep_interval.unwrap_or(defaults.compaction_pause),
        // If the members compare their hashes of compactions, all values must be hashed, regardless
        // of the cost.
        hashed_bytes: match config.checks.compactions {
            Some(_) => u64::MAX,
            None => defaults.hashed_bytes,
        },
        ..defaults
    }
}

/// Creates the dialer for other members, with TLS if their URLs require it.
pub(super) fn dialer(config: &Config) -> anyhow::Result<Dialer> {
    // With discovery the dialer always supports TLS. After a restart the configuration does not
    // contain the discovered members, and they may have switched to TLS.
    let mut urls = config.listen.peer.iter().chain(&config.advertise.peer);
    let secure = urls.any(Url::is_secure)
        || config.cluster.initial.contains("https://")
        || config.cluster.discovery.is_some();
    let tls = if secure {
        Some(PeerClientTls::open(&config.peer_tls)?)
    } else {
        None
    };

    let timeouts = Timeouts {
        connect: Duration::from_secs(1) + config.raft.election,
        write: config.peer_dial.write_timeout,
    };
    Ok(Dialer::new(tls, config.peer_dial.local_address, timeouts))
}

/// Wraps a dialer in the function with which the node opens a connection to a peer URL.
pub(super) fn connector(dialer: Dialer) -> metastore_node::Connect {
    // The dialer remembers the addresses to which host names have resolved.
    let dialer = dialer.with_known_addresses();
    Arc::new(move |url: String| {
        let dialer = dialer.clone();
        Box::pin(async move { Ok(Box::new(dialer.connect(&url).await?) as Box<dyn PeerStream>) })
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use metastore_node::Node;
    use metastore_state_machine::Members;
    use metastore_transport::stream::Stream;

    use super::*;
    use crate::flag::command_line;

    fn config(arguments: &[&str]) -> Config {
        let line = command_line::parse(arguments).expect("a command line");
        let loaded = crate::config::load(line, &[], &mut Vec::new());
        loaded.expect("a configuration").0
    }

    #[test]
    fn feature_gates_enable_lease_checkpoints_and_the_local_address() {
        let peer = "--initial-advertise-peer-urls=http://10.0.0.9:2380";
        let without_gates = config(&[peer]);
        assert_eq!(lease_checkpoint_interval(&without_gates), None);
        assert_eq!(without_gates.peer_dial.local_address, None);
        let gates = "--feature-gates=LeaseCheckpoint=true,SetMemberLocalAddr=true";
        let gated = config(&[peer, gates]);
        assert_eq!(
            lease_checkpoint_interval(&gated),
            Some(LEASE_CHECKPOINT_INTERVAL)
        );
        let address = "10.0.0.9".parse().expect("an address");
        assert_eq!(gated.peer_dial.local_address, Some(address));
    }

    #[tokio::test]
    async fn an_unread_peer_connection_is_closed_after_raft_write_timeout() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("bound");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        for (flag, millis) in [
            ("--raft-write-timeout=7s", 7_000),
            ("--raft-write-timeout=1m", 60_000),
        ] {
            let dialer = dialer(&config(&[flag])).expect("a dialer");
            let Ok(Stream::Tcp(tcp)) = dialer.connect(&url).await else {
                panic!("a connection without TLS")
            };
            // The kernel then closes the connection.
            let set = rustix::net::sockopt::tcp_user_timeout(&tcp).expect("an option");
            assert_eq!(set, millis, "{flag}");
        }
    }

    #[test]
    fn the_store_has_the_bounds_of_the_flags() {
        let options = |arguments: &[&str]| store_options(&config(arguments));
        // The effect in the store is tested by `values_beyond_the_cache_are_read_from_the_engine`
        // in metastore-mvcc.
        assert_eq!(options(&["--value-cache-bytes=7"]).value_cache_bytes, 7);
        assert_eq!(
            options(&["--group-depth=3"]).grouping,
            metastore_mvcc::Grouping::Resources(3)
        );
        let compaction = options(&[
            "--compaction-batch-limit=8",
            "--compaction-sleep-interval=9ms",
        ]);
        assert_eq!(
            (compaction.compaction_rows, compaction.compaction_pause),
            (8, Duration::from_millis(9))
        );
        let defaults = metastore_mvcc::Options::default();
        assert_eq!(options(&[]).compaction_rows, defaults.compaction_rows);
    }

    /// Starts a member that reports the given version, on a copy of another member's data.
    async fn start(version: &str, flag: &str, data: &Path, source: Option<&Path>) -> Node {
        if let Some(source) = source {
            let copied = std::process::Command::new("cp")
                .arg("--recursive")
                .args([source, data])
                .status();
            assert!(copied.expect("cp").success());
        }
        let data = format!("--data-dir={}", data.display());
        let config = config(&[&data, "--storage-engine=memory", flag]);
        let directory = DataDirectory::open(&config.data.location).expect("a directory");
        let dialer = dialer(&config).expect("a dialer");
        let options = node_options(&config, &directory, dialer).await;
        let mut options = options.expect("options");
        options.versions.server = version.to_owned();
        let node = Node::start(options).await.expect("a member");
        node.wait_ready("default", &["http://here".to_owned()])
            .await;
        node
    }

    async fn wait_for(node: &Node, condition: impl Fn(&Members) -> bool) {
        let started = std::time::Instant::now();
        while !condition(&node.view().members()) {
            assert!(started.elapsed() < Duration::from_secs(60));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_downgrade_ends_when_every_member_runs_the_older_version() {
        let directory = tempfile::tempdir().expect("a directory");
        let data = |name| directory.path().join(name);
        let short_interval = "--downgrade-check-time=20ms";
        let newer = start("3.7.5", short_interval, &data("newer"), None).await;
        wait_for(&newer, |members| members.cluster_version() == Some("3.7.0")).await;
        newer.downgrade().enable("3.6").await.expect("enabled");
        wait_for(&newer, |members| members.cluster_version() == Some("3.6.0")).await;
        // The member still runs the newer version.
        tokio::time::sleep(Duration::from_millis(200)).await;
        let is_downgrading = |members: &Members| members.downgrade_target().is_some();
        assert!(is_downgrading(&newer.view().members()));
        newer.stop().await;
        let disabled = "--downgrade-check-time=0s";
        let older = start("3.6.9", disabled, &data("older"), Some(&data("newer"))).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(is_downgrading(&older.view().members()));
        older.stop().await;
        let older = start(
            "3.6.9",
            short_interval,
            &data("other"),
            Some(&data("newer")),
        )
        .await;
        wait_for(&older, |members| !is_downgrading(members)).await;
        let version = older.view().members().cluster_version().map(str::to_owned);
        assert_eq!(version.as_deref(), Some("3.6.0"));
    }
}
