//! The alerts for members and for the operator, evaluated by Prometheus on series with their labels.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, OPERATOR, find, render, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

const JOB: &str = "e2e/alerts-etcd";

/// Alerts with the number of rules of that name, and series of a member that make all of these rules fire.
const FIRING_SERIES: &str = r#"
etcdHighNumberOfLeaderChanges 1
etcd_server_leader_changes_seen_total 0+1x60

etcdHighNumberOfFailedGRPCRequests 2
grpc_server_handled_total,grpc_code="OK" 0+60x60
grpc_server_handled_total,grpc_code="Unavailable" 0+60x60

etcdGRPCRequestsSlow 1
grpc_server_handling_seconds_bucket,grpc_type="unary",le="4" 0+0x60
grpc_server_handling_seconds_bucket,grpc_type="unary",le="+Inf" 0+60x60

etcdMemberCommunicationSlow 1
etcd_network_peer_round_trip_time_seconds_bucket,le="4" 0+0x60
etcd_network_peer_round_trip_time_seconds_bucket,le="+Inf" 0+60x60

etcdHighNumberOfFailedProposals 1
etcd_server_proposals_failed_total 0+600x60

etcdHighFsyncDurations 2
etcd_disk_wal_fsync_duration_seconds_bucket,le="4" 0+0x60
etcd_disk_wal_fsync_duration_seconds_bucket,le="+Inf" 0+60x60

etcdHighCommitDurations 1
etcd_disk_backend_commit_duration_seconds_bucket,le="4" 0+0x60
etcd_disk_backend_commit_duration_seconds_bucket,le="+Inf" 0+60x60

etcdExcessiveDatabaseGrowth 1
etcd_mvcc_db_total_size_in_bytes 0+1x60
etcd_server_quota_backend_bytes 100+0x60

etcdDatabaseHighFragmentationRatio 1
etcd_mvcc_db_total_size_in_bytes 900000000+0x60
etcd_mvcc_db_total_size_in_use_in_bytes 900000000+0x60
metastore_store_history_bytes 700000000+0x60

metastoreQuotaRejectsWrites 2
metastore_quota_rejections_total,quota="prefix" 0+1x60
metastore_quota_rejections_total,quota="store" 0+1x60

metastoreStorageErrors 1
metastore_store_write_errors_total 0+1x60

metastoreDataFilesDamaged 2
metastore_storage_damage_found_total 0+1x60
metastore_storage_damage 2+0x60

metastoreStorageStalls 1
metastore_engine_write_stall_seconds_total 0+30x60

metastoreSyncHangs 1
metastore_wal_running_sync_seconds 0+60x60

metastoreReplicationBlocked 1
metastore_raft_replication_blocked,From="1",To="2" 1+0x60

metastoreLogTooLong 1
metastore_raft_log_bytes 3000000000+0x60
"#;

#[test]
fn alerts_identify_members_by_their_pods() -> Result<()> {
    // The operator creates the alerts before the members.
    let spec = json!({ "replicas": 1, "hibernated": true, "monitoring": { "enabled": true } });
    let cluster = Cluster::create("alerts", spec)?;
    let name = format!("prometheusrule/{}-etcd", cluster.name());
    let rules = wait_until(&name, TIMEOUT, || find(&name))?["spec"].take();
    evaluate(
        &rules,
        &[cases(), storage_cases(), group_cases(), firing_cases()?].concat(),
    )
}

#[test]
fn alerts_of_the_operator_identify_clusters_by_name() -> Result<()> {
    let api_versions = "--api-versions=monitoring.coreos.com/v1";
    let objects = render(
        "monitoring.yaml",
        &["--set=monitoring.enabled=true", api_versions],
    )?;
    let mut objects = objects.iter();
    let rules = objects.find(|object| object["kind"] == "PrometheusRule");
    let cases = [operator_cases(), certificate_cases()].concat();
    evaluate(&rules.context("no rules")?["spec"], &cases)
}

/// Checks the rules with promtool and the series of the cases.
fn evaluate(rules: &Value, cases: &[Value]) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let write =
        |name: &str, value: &Value| std::fs::write(directory.path().join(name), value.to_string());
    write("rules.yaml", rules)?;
    write(
        "tests.yaml",
        &json!({ "rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": cases }),
    )?;
    let output = Command::new("promtool")
        .args(["test", "rules", "tests.yaml"])
        .current_dir(directory.path())
        .output()
        .context("starting promtool")?;
    let printed = [output.stdout, output.stderr].concat();
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&printed)
    );
    Ok(())
}

/// Returns a series of a member, with the labels from the PodMonitor.
fn series(metric: &str, member: u32, extra_labels: &str, values: &str) -> Value {
    let pod = format!("alerts-{member}");
    let labels = format!(
        r#"job="{JOB}",namespace="e2e",pod="{pod}",instance="{pod}",container="metastore",endpoint="metrics"{extra_labels}"#
    );
    json!({ "series": format!("{metric}{{{labels}}}"), "values": values })
}

/// Returns the series of three members, of which this number have a pod.
fn member_series(up: u32) -> Vec<Value> {
    let mut all = Vec::new();
    for member in 0..up {
        all.push(series("up", member, "", "1+0x60"));
        all.push(series("metastore_raft_voters", member, "", "3+0x60"));
        for other in 1..=3 {
            let remote = format!(r#",Local="1",Remote="{other}""#);
            all.push(series(
                "etcd_network_known_peers",
                member,
                &remote,
                "1+0x60",
            ));
        }
    }
    all
}

/// `fires` is true or false, or the number of rules with the name of the alert that fire.
fn case(name: &str, series: Vec<Value>, alert: &str, fires: impl Into<u8>) -> Value {
    // The query counts the alerts, so that the case does not depend on their annotations.
    let query = format!(r#"count(ALERTS{{alertname="{alert}",alertstate="firing"}}) or vector(0)"#);
    let count: u8 = fires.into();
    json!({
        "name": name,
        "interval": "1m",
        "input_series": series,
        "promql_expr_test": [{
            "expr": query,
            "eval_time": "50m",
            "exp_samples": [{ "labels": "{}", "value": count }],
        }],
    })
}

fn cases() -> Vec<Value> {
    let quota = |used: &str| {
        vec![
            series("etcd_mvcc_db_total_size_in_bytes", 0, "", used),
            series("etcd_server_quota_backend_bytes", 0, "", "100+0x60"),
        ]
    };
    let all_down = (0..3).map(|member| series("up", member, "", "0+0x60"));
    let all_down = all_down.collect();
    let leaders = |values: &str| vec![series("etcd_server_has_leader", 2, "", values)];
    vec![
        case("all are up", member_series(3), "etcdMembersDown", false),
        case("a pod is gone", member_series(2), "etcdMembersDown", true),
        case(
            "two serve",
            member_series(2),
            "etcdInsufficientMembers",
            false,
        ),
        case(
            "one is left",
            member_series(1),
            "etcdInsufficientMembers",
            true,
        ),
        case(
            "no member serves",
            all_down,
            "etcdInsufficientMembers",
            true,
        ),
        case("a leader", leaders("1+0x60"), "etcdNoLeader", false),
        case("no leader", leaders("0+0x60"), "etcdNoLeader", true),
        case("room", quota("90+0x60"), "etcdDatabaseQuotaLowSpace", false),
        case(
            "no room",
            quota("96+0x60"),
            "etcdDatabaseQuotaLowSpace",
            true,
        ),
        case(
            "without a quota",
            vec![
                series("etcd_mvcc_db_total_size_in_bytes", 0, "", "90+9x60"),
                series("etcd_server_quota_backend_bytes", 0, "", "-1+0x60"),
            ],
            "etcdExcessiveDatabaseGrowth",
            false,
        ),
    ]
}

fn storage_cases() -> Vec<Value> {
    let constant = |metric: &str, value: f64| series(metric, 0, "", &format!("{value}+0x60"));
    // Members of earlier versions do not report the history.
    let sizes = |in_use: f64, history: Option<f64>| {
        let mut all = vec![
            constant("etcd_mvcc_db_total_size_in_bytes", 9e8),
            constant("etcd_mvcc_db_total_size_in_use_in_bytes", in_use),
        ];
        all.extend(history.map(|bytes| constant("metastore_store_history_bytes", bytes)));
        all
    };
    let ratio = "etcdDatabaseHighFragmentationRatio";
    let syncs = vec![constant("metastore_wal_running_sync_seconds", 1.3)];
    vec![
        case("little history", sizes(9e8, Some(2e8)), ratio, false),
        case("few current data", sizes(9e8, Some(8.5e8)), ratio, false),
        case("earlier, much history", sizes(2e8, None), ratio, true),
        case("earlier, little history", sizes(7e8, None), ratio, false),
        case("slow syncs return", syncs, "metastoreSyncHangs", false),
    ]
}

/// Returns cases with a group that changes and one that does not. Each alert must fire for the first at most.
fn group_cases() -> Vec<Value> {
    let groups = |bytes: &str, history: &str, size: u32, quota: i32| {
        let constant = |metric: &str, value: i64| series(metric, 0, "", &format!("{value}+0x60"));
        let (busy, idle) = (r#",group="/busy/""#, r#",group="/idle/""#);
        vec![
            series("metastore_group_bytes", 0, busy, bytes),
            series("metastore_group_history_bytes", 0, busy, history),
            series("metastore_group_bytes", 0, idle, "50+0x60"),
            series("metastore_group_history_bytes", 0, idle, "0+0x60"),
            constant("etcd_mvcc_db_total_size_in_bytes", size.into()),
            constant("etcd_server_quota_backend_bytes", quota.into()),
            constant("metastore_group_quota_bytes", (quota / 2).into()),
        ]
    };
    let (growing, above) = ("metastoreGroupGrowing", "metastoreGroupAboveShare");
    let (none, slow, fast, large) = ("0+0x60", "0+1x60", "0+10x60", "300+0x60");
    let compacted = ["100+20x4"; 12].join(" ");
    vec![
        case("slow growth", groups(slow, none, 600, 1000), growing, false),
        case("creations", groups(fast, none, 600, 1000), growing, true),
        case("updates", groups(none, fast, 600, 1000), growing, true),
        case(
            "compacted",
            groups(none, &compacted, 990, 1000),
            growing,
            false,
        ),
        case(
            "in the reserve",
            groups(fast, none, 1050, 1000),
            growing,
            true,
        ),
        case("no quota", groups(fast, none, 600, -1), growing, false),
        case(
            "within its share",
            groups(large, none, 350, 1000),
            above,
            false,
        ),
        case(
            "with its history",
            groups(large, large, 650, 1000),
            above,
            true,
        ),
        case("no share", groups(large, large, 650, -1), above, false),
    ]
}

/// Returns a case for every alert in [`FIRING_SERIES`].
fn firing_cases() -> Result<Vec<Value>> {
    let parse_case = |text: &str| -> Result<Value> {
        let fields: Vec<_> = text.split_whitespace().collect();
        let parse_series = |pair: &[&str]| {
            let (metric, more) = pair[0].split_at(pair[0].find(',').unwrap_or(pair[0].len()));
            series(metric, 0, more, pair[1])
        };
        let series = fields[2..].chunks(2).map(parse_series).collect();
        let count: u8 = fields[1].parse()?;
        Ok(case(fields[0], series, fields[0], count))
    };
    FIRING_SERIES.split("\n\n").map(parse_case).collect()
}

/// Returns a series of the operator for a cluster.
fn cluster_series(metric: &str, extra_labels: &str, values: &str) -> Vec<Value> {
    let job = format!("e2e/{OPERATOR}");
    let labels = format!(r#"job="{job}",namespace="shop",name="orders"{extra_labels}"#);
    vec![json!({ "series": format!("{metric}{{{labels}}}"), "values": values })]
}

fn condition(name: &str, value: &str) -> Vec<Value> {
    let extra_labels = format!(r#",condition="{name}""#);
    cluster_series("metastore_operator_cluster_condition", &extra_labels, value)
}

/// Returns the cases for the alerts of the operator's chart on clusters.
fn operator_cases() -> Vec<Value> {
    let unreachable_members = |members: &str| {
        let extra_labels = r#",state="unreachable""#;
        cluster_series("metastore_operator_members", extra_labels, members)
    };
    let last_reconcile = |time: &str| {
        let metric = "metastore_operator_last_successful_reconcile_timestamp_seconds";
        cluster_series(metric, "", time)
    };
    let holds_lease = |pod: &str, lease: &str| {
        let extra_labels = format!(r#",pod="{pod}""#);
        cluster_series("metastore_operator_holds_lease", &extra_labels, lease)
    };
    let backup_deadline = |time: &str| {
        let metric = "metastore_operator_backup_deadline_timestamp_seconds";
        cluster_series(metric, "", time)
    };
    let (yes, no) = ("1+0x60", "0+0x60");
    let (down, unavailable) = ("MetaStoreOperatorDown", "MetaStoreClusterUnavailable");
    let (unreachable, stale) = ("MetaStoreMemberSilent", "MetaStoreClusterNotLookedAt");
    let (lost, backup) = ("MetaStoreQuorumLost", "MetaStoreBackupUnhealthy");
    let (waiting, degraded) = ("MetaStoreOperatorWaiting", "MetaStoreClusterDegraded");
    let (one_active, all_standby) = (
        [holds_lease("a", yes), holds_lease("b", no)].concat(),
        [holds_lease("a", no), holds_lease("b", no)].concat(),
    );
    let one_unreachable = [condition("Degraded", yes), unreachable_members(yes)].concat();
    let rolled_back = [condition("Degraded", yes), unreachable_members(no)].concat();
    let fragile = "MetaStoreNotFaultTolerant";
    let single_point = |unreachable| {
        let metric = "metastore_operator_single_point_of_failure";
        [
            cluster_series(metric, r#",failure="node""#, yes),
            unreachable_members(unreachable),
        ]
        .concat()
    };
    let overdue = "MetaStoreBackupOverdue";
    vec![
        case("an operator", cluster_series("up", "", yes), down, false),
        case("no operator", cluster_series("up", "", no), down, true),
        case("one works", one_active, waiting, false),
        case("all wait", all_standby, waiting, true),
        case("available", condition("Available", yes), unavailable, false),
        case("away", condition("Available", no), unavailable, true),
        case("a quorum", condition("QuorumLost", no), lost, false),
        case("no quorum", condition("QuorumLost", yes), lost, true),
        case("all answer", unreachable_members(no), unreachable, false),
        case("one is silent", unreachable_members(yes), unreachable, true),
        case("looked at", last_reconcile("0+60x60"), stale, false),
        case("not looked at", last_reconcile(no), stale, true),
        case("saved", condition("BackupHealthy", yes), backup, false),
        case("not saved", condition("BackupHealthy", no), backup, true),
        case("soon", backup_deadline("3600+0x60"), overdue, false),
        case("too late", backup_deadline("1200+0x60"), overdue, true),
        case("on one node", single_point(no), fragile, true),
        case("fragile by silence", single_point(yes), fragile, false),
        case("degraded by silence", one_unreachable, degraded, false),
        case("a change taken back", rolled_back, degraded, true),
    ]
}

/// The series start in 1970, and the alerts are evaluated after 50 minutes.
fn certificate_cases() -> Vec<Value> {
    let certificate = |days: u32, days_left: u32| {
        let extra_labels = r#",secret="orders-server-tls",file="tls.crt""#;
        let metric_series = |name: &str, days: u32| {
            let metric = format!("metastore_operator_certificate_{name}_seconds");
            cluster_series(&metric, extra_labels, &format!("{}+0x60", days * 24 * 3600))
        };
        let (expiry, lifetime) = ("expiry_timestamp", "lifetime");
        [
            metric_series(expiry, days_left),
            metric_series(lifetime, days),
        ]
        .concat()
    };
    let (ready, missing) = ("CertificatesReady", "MetaStoreCertificatesMissing");
    let ending = "MetaStoreCertificateEnding";
    vec![
        case("all there", condition(ready, "1+0x60"), missing, false),
        case("one lacks", condition(ready, "0+0x60"), missing, true),
        case("two weeks left", certificate(90, 14), ending, true),
        case("more than that", certificate(90, 15), ending, false),
        case("new for a day", certificate(1, 1), ending, false),
        case("one of a week", certificate(7, 1), ending, true),
    ]
}
