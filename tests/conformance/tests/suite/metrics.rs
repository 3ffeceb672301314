//! `/metrics`: the names, types and labels of etcd, and the changes of the values.

mod documents;
mod failures;
mod load;
mod mixin;
pub(crate) mod page;
mod transfers;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use metastore_conformance::build::put;
use metastore_conformance::{Session, Setup, check_with};
use metastore_harness::eventually;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{AlarmType, SnapshotRequest};

use page::Page;

/// Metrics of etcd that MetaStore does not have, and the reason.
const ABSENT: [(&str, &str); 8] = [
    ("go_", "facts of Go's runtime"),
    ("promhttp_", "facts of Go's HTTP handler for metrics"),
    ("etcd_server_go_version", "there is no Go"),
    (
        "etcd_debugging_disk_backend_commit_",
        "phases of a bbolt commit",
    ),
    (
        "etcd_debugging_store_",
        "the v2 store, which etcd itself no longer has",
    ),
    (
        "etcd_debugging_snap_save_marshalling_",
        "the snapshot file of etcd's raft",
    ),
    (
        "etcd_debugging_snap_save_total_",
        "the snapshot file of etcd's raft",
    ),
    (
        "etcd_grpc_proxy_",
        "facts of the gRPC proxy, which runs elsewhere",
    ),
];

/// Prefixes of the metrics that are compared. Others depend on the binary.
const OURS: [&str; 4] = ["etcd_", "grpc_", "process_", "os_"];

/// Additional metrics of members in a cluster.
const OF_PEERS: [&str; 4] = [
    "etcd_network_active_peers gauge Local Remote",
    "etcd_network_peer_received_bytes_total counter From",
    "etcd_network_peer_round_trip_time_seconds histogram To le",
    "etcd_network_peer_sent_bytes_total counter To",
];

/// Metrics that appear after the first event, which depends on the start of the members. Alarms also appear in etcd
/// only after they were raised.
const PERHAPS: [&str; 5] = [
    "etcd_debugging_server_alarms gauge alarm_type server_id",
    "etcd_network_disconnected_peers_total counter Local Remote",
    "etcd_network_peer_received_failures_total counter From",
    "etcd_network_peer_sent_failures_total counter To",
    "etcd_network_server_stream_failures_total counter API Type",
];

/// Parses lines that contain a name and its description.
fn parse_families<'a>(
    lines: impl IntoIterator<Item = &'a str>,
) -> Result<BTreeMap<&'a str, &'a str>> {
    let split = |line: &'a str| line.split_once(' ').context("a name and what it is");
    lines.into_iter().map(split).collect()
}

/// Returns the metrics of a single member of etcd 3.7.5.
fn single_member_families() -> Result<BTreeMap<&'static str, &'static str>> {
    parse_families(include_str!("metrics.txt").lines())
}

/// Compares a page with the expected metrics, and records the buckets of its histograms.
fn compare_families(
    t: &Session,
    page: &Page,
    expected: &BTreeMap<&str, &str>,
    optional: &BTreeMap<&str, &str>,
) -> Result<()> {
    let mut actual = page.families();
    actual.retain(|name, _| OURS.iter().any(|start| name.starts_with(start)));
    actual.retain(|name, _| !ABSENT.iter().any(|(start, _)| name.starts_with(start)));
    let mut differences = Vec::new();
    for (name, expected) in expected {
        match actual.remove(*name) {
            None => differences.push(format!("missing: {name} {expected}")),
            Some(family) if family.to_string() != *expected => {
                differences.push(format!("{name}: wanted {expected}, got {family}"));
            }
            Some(family) if !family.bounds.is_empty() => {
                t.record(format!("buckets of {name}"), format!("{:?}", family.bounds));
            }
            Some(_) => {}
        }
    }
    for (name, family) in actual {
        match optional.get(name.as_str()) {
            Some(expected) if family.to_string() == *expected => {}
            _ => differences.push(format!("not one of etcd's: {name} {family}")),
        }
    }
    ensure!(
        differences.is_empty(),
        "{} metrics differ:\n{}",
        differences.len(),
        differences.join("\n")
    );
    Ok(())
}

#[test]
fn all_metrics_of_etcd_exist_with_their_types_and_labels() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let _watching = load::run(t).await?;
        let page = Page::get(t).await?;
        compare_families(
            t,
            &page,
            &single_member_families()?,
            &parse_families(PERHAPS)?,
        )
    })
}

#[test]
fn extensive_metrics_contain_durations_of_each_method() -> Result<()> {
    let setup = Setup::single().flags(&["--metrics=extensive"]);
    check_with(&setup, async |t| {
        t.put(put("a", "1")).await?;
        let page = Page::get(t).await?;
        let families = page.families();
        let family = families.get("grpc_server_handling_seconds");
        let family = family.context("etcd times its methods")?;
        t.record("the family", family.to_string());
        t.record("its buckets", format!("{:?}", family.bounds));
        let puts = page.value("grpc_server_handling_seconds", "grpc_method=\"Put\"");
        t.record("puts", puts.to_string());
        Ok(())
    })
}

/// Metrics with equal changes for any storage and timing: the amount by which the load changes them.
const EXACT: [&str; 18] = [
    "etcd_mvcc_put_total",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_txn_total",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_db_compaction_keys_total",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_events_total",
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "etcd_debugging_mvcc_watcher_total",
    "etcd_debugging_mvcc_watch_stream_total",
    "etcd_debugging_lease_granted_total",
    "etcd_debugging_lease_renewed_total",
    "etcd_debugging_lease_revoked_total",
    "etcd_debugging_lease_ttl_total",
    "etcd_debugging_server_lease_expired_total",
    "etcd_disk_backend_defrag_duration_seconds",
    "etcd_mvcc_hash_duration_seconds",
];

/// Metrics that the load does not change reliably, and the reason. [`failures`] tests some of them.
const UNSTEADY: [(&str, &str); 12] = [
    (
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd's file grows by pages and shrinks when it is defragmented",
    ),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", "as above"),
    ("etcd_mvcc_db_open_read_transactions", "those of the moment"),
    (
        "etcd_debugging_mvcc_pending_events_total",
        "those of the moment",
    ),
    ("etcd_server_proposals_pending", "those of the moment"),
    (
        "etcd_server_heartbeat_send_failures_total",
        "a slow machine",
    ),
    ("etcd_server_slow_apply_total", "a slow machine"),
    ("os_fd_used", "etcd looks every ten minutes"),
    ("process_open_fds", "connections and files of the moment"),
    ("process_resident_memory_bytes", "the allocator's matter"),
    ("process_virtual_memory_bytes", "the allocator's matter"),
    (
        "process_cpu_seconds_total",
        "counted in hundredths, of which a small load may need none",
    ),
];

const FIXED: [(&str, f64); 6] = [
    ("etcd_server_has_leader", 1.0),
    ("etcd_server_is_leader", 1.0),
    ("etcd_server_is_learner", 0.0),
    ("etcd_server_leader_changes_seen_total", 1.0),
    ("etcd_server_quota_backend_bytes", 2_147_483_648.0),
    ("etcd_server_feature_enabled", 2.0),
];

/// Methods whose requests are counted by code.
const METHODS: [(&str, &str); 8] = [
    ("KV", "Put"),
    ("KV", "Range"),
    ("KV", "DeleteRange"),
    ("KV", "Txn"),
    ("KV", "Compact"),
    ("Lease", "LeaseGrant"),
    ("Lease", "LeaseRevoke"),
    ("Maintenance", "HashKV"),
];

#[test]
fn metrics_change_with_the_same_requests_as_in_etcd() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let names = single_member_families()?;
        eventually("the cluster should have a version", async || {
            Ok(Page::get(t).await?.value("etcd_cluster_version", "3.7") > 0.0)
        })
        .await?;
        let before = Page::get(t).await?;
        let _watching = load::run(t).await?;
        // Commits are written to the backend with a delay.
        let commit = "etcd_disk_backend_commit_duration_seconds";
        eventually("the backend should commit", async || {
            Ok(Page::get(t).await?.value(commit, "") > before.value(commit, ""))
        })
        .await?;
        let after = Page::get(t).await?;
        let change =
            |name: &str, labels: &str| after.value(name, labels) - before.value(name, labels);
        for name in names.keys() {
            if UNSTEADY.iter().any(|(unsteady, _)| unsteady == name) {
                continue;
            }
            let difference = change(name, "");
            let description = match difference {
                difference if EXACT.contains(name) => format!("by {difference}"),
                difference if difference > 0.0 => "up".to_owned(),
                difference if difference < 0.0 => "down".to_owned(),
                _ => "not".to_owned(),
            };
            t.record(format!("{name} moved"), description);
        }
        for (service, method) in METHODS {
            for code in ["OK", "OutOfRange"] {
                let labels = format!(
                    "grpc_code=\"{code}\",grpc_method=\"{method}\",grpc_service=\"etcdserverpb.{service}\""
                );
                let difference = change("grpc_server_handled_total", &labels);
                t.record(
                    format!("{service}.{method} with {code}"),
                    difference.to_string(),
                );
            }
        }
        for operation in ["Put", "Txn", "LeaseGrant", "Compaction", "Alarm"] {
            let labels = format!("op=\"{operation}\",success=\"true\"");
            let difference = change("etcd_server_apply_duration_seconds", &labels);
            t.record(format!("{operation} applied"), difference.to_string());
        }
        let is_unexpected = |(name, expected): &&(&str, f64)| {
            (after.value(name, "") - expected).abs() > f64::EPSILON
        };
        let unexpected: Vec<_> = FIXED.iter().filter(is_unexpected).collect();
        if !unexpected.is_empty() {
            bail!("these are not what they should be: {unexpected:?}");
        }
        Ok(())
    })
}

#[test]
fn the_snapshot_of_a_client_is_timed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let name = "etcd_disk_backend_snapshot_duration_seconds";
        let before = Page::get(t).await?.value(name, "");
        let mut client = MaintenanceClient::new(t.channel());
        let mut parts = client.snapshot(SnapshotRequest {}).await?.into_inner();
        while parts.message().await?.is_some() {}
        eventually("the snapshot should be counted", async || {
            Ok(Page::get(t).await?.value(name, "") > before)
        })
        .await
    })
}

#[test]
fn an_alarm_is_exported_while_it_is_raised() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for action in [AlarmAction::Activate, AlarmAction::Deactivate] {
            t.alarm(action, t.member_id(), AlarmType::Nospace).await?;
            let page = Page::get(t).await?;
            let labels = format!("alarm_type=\"NOSPACE\",server_id=\"{:x}\"", t.member_id());
            let raised = page.value("etcd_debugging_server_alarms", &labels);
            t.record(format!("after {action:?}"), raised.to_string());
        }
        Ok(())
    })
}

/// Returns the ids of the members in the format of the metrics, starting with this session's member.
async fn ids(t: &Session) -> Vec<String> {
    let cluster = t.cluster().await;
    let mut ids: Vec<String> = cluster
        .members()
        .iter()
        .map(|member| format!("{:x}", member.id()))
        .collect();
    ids.rotate_left(t.index());
    ids
}

#[test]
fn the_traffic_between_members_is_counted() -> Result<()> {
    check_with(&Setup::three().leader(), async |t| {
        let _watching = load::run(t).await?;
        let ids = ids(t).await;
        eventually("every member should have been timed", async || {
            let page = Page::get(t).await?;
            let has_round_trip =
                |id: &&String| page.value("etcd_network_peer_round_trip_time_seconds", id) > 0.0;
            Ok(ids[1..].iter().filter(has_round_trip).count() == 2)
        })
        .await?;
        let before = Page::get(t).await?;
        let mut expected = single_member_families()?;
        expected.extend(parse_families(OF_PEERS)?);
        compare_families(t, &before, &expected, &parse_families(PERHAPS)?)?;
        for number in 0..20 {
            let value = vec![b'x'; 10_000];
            t.unrecorded().put(put(format!("p{number}"), value)).await?;
        }
        let labels = |id: &str| format!("Local=\"{}\",Remote=\"{id}\"", ids[0]);
        eventually("the writes should reach every member", async || {
            let after = Page::get(t).await?;
            let change = |name: &str, id: &str| after.value(name, id) - before.value(name, id);
            Ok(ids[1..].iter().all(|id| {
                change("etcd_network_peer_sent_bytes_total", id) > 200_000.0
                    && change("etcd_network_peer_received_bytes_total", id) > 0.0
            }))
        })
        .await?;
        for id in &ids {
            let peers = before.value("etcd_network_known_peers", &labels(id));
            ensure!((peers - 1.0).abs() < f64::EPSILON, "{id} is known: {peers}");
        }
        let stopped = (t.index() + 1) % 3;
        t.cluster().await.member(stopped).stop().await?;
        eventually("the lost member should show, and only that", async || {
            let page = Page::get(t).await?;
            let active = ids[1..]
                .iter()
                .map(|id| page.value("etcd_network_active_peers", &labels(id)) as i64);
            let disconnections =
                page.value("etcd_network_disconnected_peers_total", &labels(&ids[1]));
            Ok(active.eq([0, 1]) && disconnections >= 1.0)
        })
        .await?;
        let failures = async || -> Result<f64> {
            let page = Page::get(t).await?;
            Ok(page.value("etcd_network_peer_sent_failures_total", &ids[1]))
        };
        let (before, started) = (failures().await?, Instant::now());
        tokio::time::sleep(Duration::from_secs(2)).await;
        let rate = (failures().await? - before) / started.elapsed().as_secs_f64();
        ensure!(
            rate < 100.0,
            "a lost member is called {rate} times a second"
        );
        Ok(())
    })
}

#[test]
fn leader_changes_are_counted() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let before = Page::get(t).await?;
        let metric = "etcd_server_leader_changes_seen_total";
        ensure!(before.value(metric, "") >= 1.0, "the first leader counts");
        let leader = t.cluster().await.leader().await?;
        t.cluster().await.member(leader).stop().await?;
        eventually("another leader should be seen", async || {
            let page = Page::get(t).await?;
            let has_leader = page.value("etcd_server_has_leader", "");
            Ok(page.value(metric, "") > before.value(metric, "") && has_leader > 0.0)
        })
        .await
    })
}
