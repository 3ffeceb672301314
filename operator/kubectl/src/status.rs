//! Prints the status of clusters.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use metastore_crd::{CertificateStatus, ConditionType, MemberStatus, MetaStoreCluster, Operation};
use metastore_plan::Reason;
use serde_json::{Value, json};

use crate::kubernetes::{KubeClient, api_error_message};
use crate::operator::warn_if_unobserved;
use crate::print_line;

#[derive(clap::Args)]
pub(crate) struct StatusArgs {
    /// Name of the cluster; all clusters of the namespace if absent.
    cluster: Option<String>,
    /// Show the clusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "cluster")]
    all_namespaces: bool,
    /// Output format. JSON has the name, the namespace and the fields of the status; without a name it is an array.
    #[arg(short, long, value_name = "FORMAT", value_parser = ["table", "json"], default_value = "table")]
    output: String,
}

pub(crate) async fn print_status(kubernetes: &KubeClient, args: &StatusArgs) -> anyhow::Result<()> {
    let mut clusters = match &args.cluster {
        Some(name) => vec![kubernetes.cluster(name).await?],
        None => list_clusters(kubernetes, args.all_namespaces).await?,
    };
    sort(&mut clusters);
    clusters.iter().for_each(warn_if_unobserved);
    if args.output == "json" {
        let all: Value = clusters.iter().map(to_json).collect();
        let value = if args.cluster.is_some() {
            &all[0]
        } else {
            &all
        };
        return Ok(print_line(&format!("{value:#}"))?);
    }
    for cluster in &clusters {
        print_line(&format_cluster(cluster, Timestamp::now()))?;
    }
    Ok(())
}

async fn list_clusters(
    kubernetes: &KubeClient,
    all_namespaces: bool,
) -> anyhow::Result<Vec<MetaStoreCluster>> {
    let (api, scope) = if all_namespaces {
        (kubernetes.all_namespaces(), "any namespace".to_owned())
    } else {
        (
            kubernetes.api(),
            format!("the namespace {}", kubernetes.namespace),
        )
    };
    let list = api.list(&ListParams::default()).await;
    let clusters = list.map_err(api_error_message)?.items;
    if clusters.is_empty() {
        eprintln!("no cluster in {scope}");
    }
    Ok(clusters)
}

/// Sorts clusters and their members by name. An ordinal has one digit.
fn sort(clusters: &mut [MetaStoreCluster]) {
    clusters.sort_by_key(|cluster| (cluster.namespace(), cluster.name_any()));
    for status in clusters.iter_mut().flat_map(|cluster| &mut cluster.status) {
        status.members.sort_by_key(|member| member.name.clone());
    }
}

fn to_json(cluster: &MetaStoreCluster) -> Value {
    let mut value = json!(cluster.status);
    value["name"] = json!(cluster.name_any());
    value["namespace"] = json!(cluster.namespace());
    value
}

fn format_cluster(cluster: &MetaStoreCluster, now: Timestamp) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let alarm = status
        .conditions
        .iter()
        .find(|condition| is_alarm(condition));
    let operation = status.operation.map(|operation| describe(&operation, now));
    let progressing = ConditionType::Progressing.find_in(&status.conditions);
    let state = progressing.map(|condition| format!("{}: {}", condition.reason, condition.message));
    let summary = [
        ("cluster", Some(cluster.name_any())),
        ("namespace", cluster.namespace()),
        ("status", state),
        ("ready", status.ready),
        ("version", status.version),
        ("endpoints", status.endpoints),
        (
            "alarm",
            alarm.map(|condition| condition.reason.to_uppercase()),
        ),
        ("at work", operation),
    ];
    let summary = summary.map(|(name, value)| vec![name.to_owned(), or_dash(value)]);
    let has_quorum = ConditionType::Available.is_true_in(&status.conditions) != Some(false);
    let members = status.members.iter();
    let members = members.map(|member| row(member, has_quorum, now));
    let conditions = status.conditions.iter().map(|condition| {
        let since = age(Some(&condition.last_transition_time), now);
        let fields = [
            &condition.type_,
            &condition.status,
            &since,
            &condition.message,
        ];
        fields.map(String::clone).to_vec()
    });
    let member_columns = [
        "MEMBER",
        "ROLE",
        "VERSION",
        "SIZE",
        "BEHIND",
        "DEFRAGMENTED",
        "NODE",
        "ZONE",
    ];
    let condition_columns = ["CONDITION", "STATUS", "SINCE", "MESSAGE"];
    let mut tables = vec![
        table(summary),
        table([head(&member_columns)].into_iter().chain(members)),
        table([head(&condition_columns)].into_iter().chain(conditions)),
    ];
    if !status.certificates.is_empty() {
        let rows = status
            .certificates
            .iter()
            .map(|certificate| certificate_row(certificate, now));
        let columns = head(&["SECRET", "CERTIFICATE", "EXPIRES", "LEFT"]);
        tables.push(table([columns].into_iter().chain(rows)));
    }
    tables.join("\n")
}

fn certificate_row(certificate: &CertificateStatus, now: Timestamp) -> Vec<String> {
    let end = certificate.not_after.0;
    let left = if end > now {
        age(Some(&Time(now)), end)
    } else {
        "expired".into()
    };
    vec![
        certificate.secret.clone(),
        certificate.file.clone(),
        end.to_string(),
        left,
    ]
}

/// Returns the purpose of an operation and its duration.
fn describe(operation: &Operation, now: Timestamp) -> String {
    let mut reasons = Reason::ALL.iter();
    let reason = reasons.find(|reason| reason.name() == operation.kind);
    // A newer operator may have other reasons.
    let purpose = reason.map_or(operation.kind.as_str(), |reason| reason.sentence());
    format!("for {}: {purpose}", age(Some(&operation.started_at), now))
}

fn head(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// Returns whether a condition reports an active alarm. The cluster rejects writes until the alarm is disarmed.
fn is_alarm(condition: &Condition) -> bool {
    let alarms = [Reason::NoSpace.name(), Reason::Corrupt.name()];
    condition.type_ == ConditionType::Degraded.name() && alarms.contains(&condition.reason.as_str())
}

fn row(member: &MemberStatus, has_quorum: bool, now: Timestamp) -> Vec<String> {
    // Without a quorum, the status has no role for a member that runs, either.
    let no_role = if has_quorum { "unreachable" } else { "unknown" };
    let role = member.role.map(|role| format!("{role:?}"));
    vec![
        member.name.clone(),
        role.unwrap_or_else(|| no_role.into()),
        or_dash(member.version.clone()),
        or_dash(member.db_size_bytes.map(size)),
        or_dash(member.lag.map(|entries| entries.to_string())),
        age(member.last_defragment_time.as_ref(), now),
        or_dash(member.node.clone()),
        or_dash(member.zone.clone()),
    ]
}

fn or_dash(value: Option<String>) -> String {
    value.unwrap_or_else(|| "-".into())
}

fn size(bytes: i64) -> String {
    let kibibytes = bytes as f64 / 1024.0;
    if kibibytes < 1024.0 {
        format!("{kibibytes:.0} KiB")
    } else if kibibytes < 1024.0 * 1024.0 {
        format!("{:.1} MiB", kibibytes / 1024.0)
    } else {
        format!("{:.1} GiB", kibibytes / 1024.0 / 1024.0)
    }
}

/// Returns the time since an event in kubectl's format.
fn age(time: Option<&Time>, now: Timestamp) -> String {
    let Some(time) = time else {
        return or_dash(None);
    };
    let seconds = (now.as_second() - time.0.as_second()).max(0);
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Returns rows with aligned columns.
fn table(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let rows: Vec<_> = rows.into_iter().collect();
    let width = |column: usize| {
        let fields = rows.iter().filter_map(|row| row.get(column));
        fields.map(|field| field.chars().count()).max().unwrap_or(0)
    };
    let mut text = String::new();
    for row in &rows {
        let fields = row.iter().enumerate();
        let line: String = fields
            .map(|(column, field)| format!("{field:<width$}   ", width = width(column)))
            .collect();
        text += line.trim_end();
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{cluster, condition};

    #[test]
    fn the_status_has_members_alarms_and_conditions() {
        let leader = json!({
            "name": "orders-0",
            "role": "Leader",
            "version": "1.0.0",
            "dbSizeBytes": 25_270_682,
            "lag": 0,
            "node": "worker-7",
            "zone": "north",
            "lastDefragmentTime": "2026-12-04T01:00:00Z",
        });
        let operation = json!({
            "kind": "NoSpace",
            "step": "Defragment",
            "member": "orders-0",
            "startedAt": "2026-12-04T02:59:15Z",
        });
        let mut orders = cluster(json!({
            "ready": "1/2",
            "version": "1.0.0",
            "endpoints": "https://orders.shop.svc:2379",
            "operation": operation,
            "members": [{ "name": "orders-1", "version": "1.0.0" }, leader],
            "certificates": [
                { "secret": "orders-peer-tls", "file": "tls.crt", "notAfter": "2026-12-03T00:00:00Z" },
                { "secret": "orders-peer-tls", "file": "ca.crt", "notAfter": "2027-01-04T03:00:00Z" },
            ],
            "conditions": [
                condition("Available", "False", "NoQuorum", "no quorum of members answers"),
                condition("Progressing", "True", "OutOfMemory", "orders-1 was killed"),
                condition("Degraded", "True", "NoSpace", "writes are refused"),
            ],
        }));
        sort(std::slice::from_mut(&mut orders));
        expect![[r#"
            cluster     orders
            namespace   -
            status      OutOfMemory: orders-1 was killed
            ready       1/2
            version     1.0.0
            endpoints   https://orders.shop.svc:2379
            alarm       NOSPACE
            at work     for 45s: The data has reached the quota, so writes are rejected.

            MEMBER     ROLE      VERSION   SIZE       BEHIND   DEFRAGMENTED   NODE       ZONE
            orders-0   Leader    1.0.0     24.1 MiB   0        2h             worker-7   north
            orders-1   unknown   1.0.0     -          -        -              -          -

            CONDITION     STATUS   SINCE   MESSAGE
            Available     False    3d      no quorum of members answers
            Progressing   True     3d      orders-1 was killed
            Degraded      True     3d      writes are refused

            SECRET            CERTIFICATE   EXPIRES                LEFT
            orders-peer-tls   tls.crt       2026-12-03T00:00:00Z   expired
            orders-peer-tls   ca.crt        2027-01-04T03:00:00Z   31d
        "#]]
        .assert_eq(&format_cluster(
            &orders,
            "2026-12-04T03:00:00Z".parse().unwrap(),
        ));
    }

    #[test]
    fn beside_a_quorum_a_member_without_a_role_is_unreachable() {
        let orders = cluster(json!({
            "members": [{ "name": "orders-1" }],
            "conditions": [condition("Available", "True", "AsWanted", "2 of 3 serve")],
        }));
        let text = format_cluster(&orders, Timestamp::UNIX_EPOCH);
        assert!(text.contains("orders-1   unreachable"), "{text}");
    }

    #[test]
    fn a_cluster_that_was_never_reconciled_has_a_status() {
        let text = format_cluster(&cluster(Value::Null), Timestamp::UNIX_EPOCH);
        let start = "cluster     orders\nnamespace   -\nstatus      -\nready       -\n";
        assert!(text.starts_with(start), "{text}");
        assert_eq!(to_json(&cluster(Value::Null))["name"], "orders");
    }
}
