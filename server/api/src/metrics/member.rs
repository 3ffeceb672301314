//! Collects the metrics of the member when they are requested.

use metastore_mvcc::Store;
use metastore_node::{Node, PeerCounters, RaftCounters, TransferCounters};
use metastore_proto::etcdserverpb::AlarmType;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, Registry};

use super::family::FamilyValues;
use super::table::MEMBER;

/// A feature gate and its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: String,
    /// The maturity of the feature in etcd: `ALPHA`, `BETA` or empty.
    pub stage: String,
    /// Whether it is enabled.
    pub enabled: bool,
}

struct MemberCollector {
    node: Node,
    features: Vec<Feature>,
    connections: IntGauge,
    descriptions: Vec<Desc>,
}

/// Registers the metrics of the member. `connections` is the number of client connections.
pub(crate) fn register_member(
    node: Node,
    features: Vec<Feature>,
    connections: IntGauge,
    registry: &Registry,
) -> Result<(), prometheus::Error> {
    let descriptions = MEMBER.iter().map(|descriptor| descriptor.desc());
    let collector = MemberCollector {
        node,
        features,
        connections,
        descriptions: descriptions.collect::<Result<_, _>>()?,
    };
    registry.register(Box::new(collector))
}

impl Collector for MemberCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let (node, raft) = (&self.node, self.node.raft_counters());
        let mut families = FamilyValues::of(MEMBER);
        identity(&mut families, node, &self.features);
        server(&mut families, node, &raft);
        apply(&mut families, node);
        leases(&mut families, node);
        store(&mut families, node);
        compaction(&mut families, node);
        watches(&mut families, node);
        disk(&mut families, node, &raft);
        members(&mut families, node);
        let local = hex(node.status().member_id);
        for peer in &raft.peers {
            network(&mut families, &local, peer);
        }
        metastore_metrics(&mut families, node, &raft);
        let required = required_memory(node, &self.connections);
        families.add_value("metastore_memory_required_bytes", &[], required as f64);
        families.finish()
    }
}

/// Returns the memory in bytes that the member needs for its present content and clients.
pub(crate) fn required_memory(node: &Node, connections: &IntGauge) -> u64 {
    let connections = u64::try_from(connections.get()).unwrap_or(0);
    node.memory_demand(connections).bytes()
}

/// Returns the bytes of old revisions and deletions, which a compaction at the current revision frees.
pub(crate) fn history_bytes(store: &Store) -> u64 {
    store.logical_bytes().saturating_sub(store.in_use_bytes())
}

/// Formats an id like etcd.
fn hex(id: u64) -> String {
    format!("{id:x}")
}

fn flag(is: bool) -> f64 {
    f64::from(u8::from(is))
}

fn identity(families: &mut FamilyValues, node: &Node, features: &[Feature]) {
    let (versions, members) = (node.versions(), node.view().members());
    families.add_value("etcd_server_version", &[&versions.server], 1.0);
    let id = hex(node.status().member_id);
    families.add_value("etcd_server_id", &[&id], 1.0);
    if let Some(version) = members.cluster_version() {
        // etcd shows only major and minor.
        let version = version.rsplit_once('.').map_or(version, |(minor, _)| minor);
        families.add_value("etcd_cluster_version", &[version], 1.0);
    }
    for feature in features {
        let labels = [feature.name.as_str(), feature.stage.as_str()];
        families.add_value(
            "etcd_server_feature_enabled",
            &labels,
            flag(feature.enabled),
        );
    }
    let auth = node.view().auth();
    families.add_value("etcd_debugging_auth_revision", &[], auth.revision() as f64);
}

fn server(families: &mut FamilyValues, node: &Node, raft: &RaftCounters) {
    let status = node.status();
    let indexes = node.reported_indexes(&status);
    let quota = match node.limits().quota_backend_bytes {
        0 => -1.0,
        bytes => bytes as f64,
    };
    for (name, value) in [
        ("etcd_server_has_leader", flag(status.has_leader())),
        ("etcd_server_is_leader", flag(status.is_leader())),
        ("etcd_server_is_learner", flag(status.is_learner)),
        (
            "etcd_server_leader_changes_seen_total",
            raft.leader_changes as f64,
        ),
        (
            "etcd_server_learner_promote_successes",
            node.metrics().learners_promoted() as f64,
        ),
        (
            "etcd_server_heartbeat_send_failures_total",
            raft.late_heartbeats as f64,
        ),
        (
            "etcd_server_snapshot_apply_in_progress_total",
            flag(raft.installing),
        ),
        (
            "etcd_server_proposals_committed_total",
            indexes.committed as f64,
        ),
        (
            "etcd_server_proposals_applied_total",
            indexes.applied as f64,
        ),
        (
            "etcd_server_proposals_pending",
            node.pending_proposals() as f64,
        ),
        (
            "etcd_server_proposals_failed_total",
            raft.failed_proposals as f64,
        ),
        ("etcd_server_quota_backend_bytes", quota),
        (
            "etcd_server_slow_read_indexes_total",
            raft.slow_read_indexes as f64,
        ),
        (
            "etcd_server_read_indexes_failed_total",
            raft.failed_read_indexes as f64,
        ),
        (
            "etcd_server_slow_apply_total",
            node.metrics().slow_applies() as f64,
        ),
    ] {
        families.add_value(name, &[], value);
    }
    for alarm in node.view().alarms(AlarmType::None) {
        let labels = [alarm.alarm().as_str_name(), &hex(alarm.member_id)];
        families.add_value("etcd_debugging_server_alarms", &labels, 1.0);
    }
}

fn apply(families: &mut FamilyValues, node: &Node) {
    for applying in node.metrics().apply_durations() {
        let success = if applying.success { "true" } else { "false" };
        let labels = [applying.operation, success, "v3"];
        families.add_histogram(
            "etcd_server_apply_duration_seconds",
            &labels,
            &applying.time,
        );
    }
}

fn leases(families: &mut FamilyValues, node: &Node) {
    let metrics = node.metrics();
    for (name, value) in [
        (
            "etcd_debugging_lease_granted_total",
            metrics.leases_granted(),
        ),
        (
            "etcd_debugging_lease_renewed_total",
            metrics.leases_renewed(),
        ),
        (
            "etcd_debugging_lease_revoked_total",
            metrics.leases_revoked(),
        ),
        (
            "etcd_debugging_server_lease_expired_total",
            metrics.leases_expired(),
        ),
    ] {
        families.add_value(name, &[], value as f64);
    }
    families.add_histogram("etcd_debugging_lease_ttl_total", &[], &metrics.lease_ttl());
}

fn store(families: &mut FamilyValues, node: &Node) {
    let store = node.store();
    let (counters, times) = (store.counters(), store.durations());
    let size = store.logical_bytes() as f64;
    for (name, value) in [
        ("etcd_mvcc_put_total", counters.puts as f64),
        ("etcd_mvcc_delete_total", counters.deletions as f64),
        ("etcd_mvcc_range_total", counters.ranges as f64),
        ("etcd_mvcc_txn_total", counters.transactions as f64),
        (
            "etcd_mvcc_db_open_read_transactions",
            counters.open_reads as f64,
        ),
        ("etcd_mvcc_db_total_size_in_bytes", size),
        // A compaction frees space at once, so nothing waits for a defragmentation.
        ("etcd_mvcc_db_total_size_in_use_in_bytes", size),
        (
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            counters.put_bytes as f64,
        ),
        ("etcd_debugging_mvcc_keys_total", store.key_count() as f64),
        (
            "etcd_debugging_mvcc_current_revision",
            store.revision() as f64,
        ),
        (
            "etcd_debugging_mvcc_compact_revision",
            store.compact_revision() as f64,
        ),
    ] {
        families.add_value(name, &[], value);
    }
    families.add_histogram(
        "etcd_mvcc_hash_duration_seconds",
        &[],
        &times.hash.snapshot(),
    );
    families.add_histogram(
        "etcd_mvcc_hash_rev_duration_seconds",
        &[],
        &times.hash_kv.snapshot(),
    );
    families.add_histogram(
        "etcd_disk_backend_commit_duration_seconds",
        &[],
        &times.commit.snapshot(),
    );
    families.add_histogram(
        "etcd_snap_fsync_duration_seconds",
        &[],
        &times.flush.snapshot(),
    );
}

fn compaction(families: &mut FamilyValues, node: &Node) {
    let (counters, times) = (node.store().counters(), node.store().durations());
    let removed = counters.compacted_revisions as f64;
    families.add_value("etcd_debugging_mvcc_db_compaction_keys_total", &[], removed);
    let last = counters.last_compaction as f64;
    families.add_value("etcd_debugging_mvcc_db_compaction_last", &[], last);
    for (name, histogram) in [
        (
            "index_compaction_pause_duration_milliseconds",
            &times.index_pause,
        ),
        (
            "db_compaction_pause_duration_milliseconds",
            &times.compaction_step,
        ),
        (
            "db_compaction_total_duration_milliseconds",
            &times.compaction,
        ),
    ] {
        let name = format!("etcd_debugging_mvcc_{name}");
        families.add_histogram(&name, &[], &histogram.snapshot());
    }
}

fn watches(families: &mut FamilyValues, node: &Node) {
    let counts = node.watchable().counts();
    for (name, value) in [
        ("watch_stream_total", counts.streams as f64),
        ("watcher_total", counts.watchers as f64),
        ("slow_watcher_total", counts.slow_watchers as f64),
        ("events_total", counts.events as f64),
        ("pending_events_total", counts.pending_events as f64),
    ] {
        families.add_value(&format!("etcd_debugging_mvcc_{name}"), &[], value);
    }
}

fn disk(families: &mut FamilyValues, node: &Node, raft: &RaftCounters) {
    let metrics = node.metrics();
    families.add_value(
        "etcd_disk_wal_write_bytes_total",
        &[],
        raft.log.bytes as f64,
    );
    let defragmenting = flag(metrics.is_defragmenting());
    families.add_value("etcd_disk_defrag_inflight", &[], defragmenting);
    for (name, histogram) in [
        ("etcd_disk_wal_fsync_duration_seconds", &raft.log_times.sync),
        (
            "etcd_disk_wal_write_duration_seconds",
            &raft.log_times.write,
        ),
        (
            "etcd_disk_backend_defrag_duration_seconds",
            &metrics.defragmentation(),
        ),
        (
            "etcd_disk_backend_snapshot_duration_seconds",
            &raft.state_sending,
        ),
        ("etcd_snap_db_fsync_duration_seconds", &raft.state_sync),
        (
            "etcd_snap_db_save_total_duration_seconds",
            &raft.state_saving,
        ),
    ] {
        families.add_histogram(name, &[], histogram);
    }
}

fn members(families: &mut FamilyValues, node: &Node) {
    let local = hex(node.status().member_id);
    let members = node.view().members();
    let current = members.iter().map(|member| (member.id, 1.0));
    let removed = members.removed().map(|id| (id, 0.0));
    for (id, value) in current.chain(removed) {
        families.add_value("etcd_network_known_peers", &[&local, &hex(id)], value);
    }
}

/// As in etcd, failures and snapshot transfers are shown after the first one.
fn network(families: &mut FamilyValues, local: &str, peer: &PeerCounters) {
    let remote = hex(peer.id);
    let pair = [local, remote.as_str()];
    let id = [remote.as_str()];
    if peer.active || peer.disconnections > 0 {
        families.add_value("etcd_network_active_peers", &pair, flag(peer.active));
    }
    for (name, value) in [
        ("etcd_network_peer_sent_bytes_total", peer.sent_bytes),
        (
            "etcd_network_peer_received_bytes_total",
            peer.received_bytes,
        ),
        ("etcd_network_peer_sent_failures_total", peer.send_failures),
        (
            "etcd_network_peer_received_failures_total",
            peer.receive_failures,
        ),
    ] {
        if value > 0 {
            families.add_value(name, &id, value as f64);
        }
    }
    if peer.disconnections > 0 {
        let number = peer.disconnections as f64;
        families.add_value("etcd_network_disconnected_peers_total", &pair, number);
    }
    if peer.round_trip.count > 0 {
        families.add_histogram(
            "etcd_network_peer_round_trip_time_seconds",
            &id,
            &peer.round_trip,
        );
    }
    snapshot_transfers(families, "send", &remote, &peer.states_sent);
    snapshot_transfers(families, "receive", &remote, &peer.states_received);
}

fn snapshot_transfers(
    families: &mut FamilyValues,
    direction: &str,
    remote: &str,
    counters: &TransferCounters,
) {
    let name = |suffix: &str| format!("etcd_network_snapshot_{direction}_{suffix}");
    let TransferCounters {
        successes,
        failures,
        in_progress,
        time,
    } = counters;
    if *successes + *failures > 0 || *in_progress > 0 {
        families.add_value(&name("inflights_total"), &[remote], *in_progress as f64);
    }
    if *successes > 0 {
        families.add_value(&name("success"), &[remote], *successes as f64);
        families.add_histogram(&name("total_duration_seconds"), &[remote], time);
    }
    if *failures > 0 {
        families.add_value(&name("failures"), &[remote], *failures as f64);
    }
}

/// Metrics that etcd does not have.
fn metastore_metrics(families: &mut FamilyValues, node: &Node, raft: &RaftCounters) {
    let engine = node.store().engine();
    let counters = node.store().counters();
    let status = node.status();
    for (name, value) in [
        ("metastore_engine_disk_bytes", engine.disk_bytes() as f64),
        (
            "metastore_engine_memory_bytes",
            engine.memory_bytes() as f64,
        ),
        (
            "metastore_engine_write_stalls_total",
            engine.stalls() as f64,
        ),
        (
            "metastore_engine_write_stall_seconds_total",
            engine.stall_time().as_secs_f64(),
        ),
        ("metastore_raft_applied_index", status.applied_index as f64),
        (
            "metastore_raft_committed_index",
            status.committed_index as f64,
        ),
        ("metastore_raft_last_index", raft.last_index as f64),
        ("metastore_raft_last_term", raft.last_term as f64),
        ("metastore_raft_log_bytes", raft.retained_log_bytes as f64),
        ("metastore_raft_voters", raft.voters as f64),
        (
            "metastore_store_back_pressure_waits_total",
            counters.back_pressure_waits as f64,
        ),
        ("metastore_store_cached_bytes", counters.cached_bytes as f64),
        (
            "metastore_store_engine_reads_total",
            counters.engine_reads as f64,
        ),
        (
            "metastore_store_history_bytes",
            history_bytes(node.store()) as f64,
        ),
        (
            "metastore_store_pending_bytes",
            counters.pending_bytes as f64,
        ),
        (
            "metastore_store_write_errors_total",
            counters.write_errors as f64,
        ),
        (
            "metastore_wal_running_sync_seconds",
            raft.log.running_sync_time.as_secs_f64(),
        ),
    ] {
        families.add_value(name, &[], value);
    }
}
