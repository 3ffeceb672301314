//! Formats the page that `kubectl metastore status` prints for one cluster. It has three tables: a
//! summary, the members and the conditions.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_crd::{
    CertificateStatus, ConditionType, MemberStatus, MetaStoreCluster, MetaStoreClusterStatus,
    Operation,
};
use metastore_plan::Reason;

use super::format::{age, head, or_dash, size, table};
use super::repetition::PrintedMessages;

pub(super) fn format_cluster(cluster: &MetaStoreCluster, now: Timestamp) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let mut printed = PrintedMessages::default();

    let summary = summary_table(cluster, &mut printed, now);
    let members = member_table(&status, now);
    let conditions = condition_table(&status.conditions, &mut printed, now);
    [summary, members, conditions].join("\n")
}

/// Returns the first table. Its message is recorded in `printed`, so that the table of conditions
/// can refer to it instead of repeating it.
fn summary_table(
    cluster: &MetaStoreCluster,
    printed: &mut PrintedMessages,
    now: Timestamp,
) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let progressing = ConditionType::Progressing.find_in(&status.conditions);
    let state = progressing.map(|condition| {
        let message = printed.add("status", &condition.message);
        format!("{}: {message}", condition.reason)
    });
    let permanent = [
        ("cluster", Some(cluster.name_any())),
        ("namespace", cluster.namespace()),
        ("status", state),
        ("ready", status.ready),
        ("version", status.version),
        ("endpoints", status.endpoints),
    ];

    // These rows appear only if they have a value.
    let alarm = status
        .conditions
        .iter()
        .find(|condition| is_alarm(condition));
    let occasional = [
        ("certificates", certificate_summary(cluster, now)),
        (
            "alarm",
            alarm.map(|condition| condition.reason.to_uppercase()),
        ),
        (
            "operation",
            status.operation.map(|operation| describe(&operation, now)),
        ),
    ];
    let occasional = occasional.into_iter().filter(|(_, value)| value.is_some());

    let rows = permanent.into_iter().chain(occasional);
    table(rows.map(|(name, value)| vec![name.to_owned(), or_dash(value)]))
}

/// Returns one line about the state of all certificates. It names the next expiry only if the user
/// provides the certificates. Where they are renewed automatically that time would mislead, because
/// the operator's own certificate never has more than a day left.
fn certificate_summary(cluster: &MetaStoreCluster, now: Timestamp) -> Option<String> {
    let status = cluster.status.as_ref()?;
    let certificates = &status.certificates;
    let first = certificates
        .iter()
        .min_by_key(|certificate| certificate.not_after.0)?;
    let name = |certificate: &CertificateStatus| {
        format!("{} in the Secret {}", certificate.file, certificate.secret)
    };

    let expired = certificates
        .iter()
        .filter(|certificate| certificate.not_after.0 <= now);
    let expired: Vec<_> = expired.map(name).collect();
    if !expired.is_empty() {
        return Some(format!("EXPIRED: {}", expired.join(", ")));
    }

    let valid = format!("{} are valid", certificates.len());
    let condition = ConditionType::CertificatesReady.find_in(&status.conditions);
    if condition.is_some_and(needs_attention) {
        return Some(format!("{valid}, but see the condition CertificatesReady"));
    }
    if cluster.spec.tls.secrets.is_some() {
        // With swapped arguments, `age` returns the time from now until the expiry.
        let left = age(Some(&Time(now)), first.not_after.0);
        return Some(format!(
            "{valid}; the first to expire is {}, in {left}",
            name(first)
        ));
    }
    Some(valid)
}

/// Returns whether the condition `CertificatesReady` reports something that a user has to do. Its
/// status alone does not show that, because it remains true as long as the members can work.
pub(super) fn needs_attention(certificates: &Condition) -> bool {
    let warnings = [
        Reason::CertificateEnding,
        Reason::IssuerUnapproved,
        Reason::SharedCa,
    ];
    certificates.status == "False"
        || warnings
            .iter()
            .any(|reason| reason.name() == certificates.reason)
}

/// Returns the kind, the duration and the last step of the operation that the operator has in
/// progress, such as a rollout.
fn describe(operation: &Operation, now: Timestamp) -> String {
    let duration = age(Some(&operation.started_at), now);
    let text = format!(
        "{} for {duration}; last step: {}",
        operation.kind, operation.step
    );
    match &operation.member {
        Some(member) => format!("{text} ({member})"),
        None => text,
    }
}

fn member_table(status: &MetaStoreClusterStatus, now: Timestamp) -> String {
    let columns = [
        "MEMBER",
        "ROLE",
        "VERSION",
        "SIZE",
        "BEHIND",
        "DEFRAGMENTED",
        "NODE",
        "ZONE",
    ];
    // A member without a role is usually unreachable. But without a quorum, the status has no role
    // for any member, even for one that runs.
    let has_quorum = status.members.iter().any(|member| member.role.is_some());
    let no_role = if has_quorum { "unreachable" } else { "unknown" };

    let rows = status
        .members
        .iter()
        .map(|member| member_row(member, no_role, now));
    table([head(&columns)].into_iter().chain(rows))
}

fn condition_table(
    conditions: &[Condition],
    printed: &mut PrintedMessages,
    now: Timestamp,
) -> String {
    let mut rows = vec![head(&["CONDITION", "STATUS", "SINCE", "REASON", "MESSAGE"])];
    for condition in conditions {
        // This message adds nothing to the reason in the same row.
        let message = if condition.message == Reason::AsWanted.sentence() {
            String::new()
        } else {
            printed.add(&condition.type_, &condition.message)
        };

        rows.push(vec![
            condition.type_.clone(),
            condition.status.clone(),
            age(Some(&condition.last_transition_time), now),
            condition.reason.clone(),
            message,
        ]);
    }
    table(rows)
}

/// Returns whether a condition reports an active alarm. The cluster rejects writes until the alarm
/// is disarmed.
fn is_alarm(condition: &Condition) -> bool {
    let alarms = [Reason::NoSpace.name(), Reason::Corrupt.name()];
    condition.type_ == ConditionType::Degraded.name() && alarms.contains(&condition.reason.as_str())
}

fn member_row(member: &MemberStatus, no_role: &str, now: Timestamp) -> Vec<String> {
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

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{cluster, condition, resource};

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
        let cause = "orders-1 was killed for lack of memory";
        let orders = cluster(json!({
            "ready": "1/2",
            "version": "1.0.0",
            "endpoints": "https://orders.shop.svc:2379",
            "operation": operation,
            "members": [leader, { "name": "orders-1", "version": "1.0.0" }],
            "certificates": [
                { "secret": "orders-peer-tls", "file": "tls.crt", "notAfter": "2026-12-03T00:00:00Z" },
                { "secret": "orders-peer-tls", "file": "ca.crt", "notAfter": "2027-01-04T03:00:00Z" },
            ],
            "conditions": [
                condition("Available", "False", "NoQuorum", &format!("no quorum of members answers; {cause}")),
                condition("Progressing", "True", "OutOfMemory", cause),
                condition("Degraded", "True", "NoSpace", "writes are refused"),
                condition("Ready", "False", "OutOfMemory", cause),
            ],
        }));
        expect![[r#"
            cluster        orders
            namespace      -
            status         OutOfMemory: orders-1 was killed for lack of memory
            ready          1/2
            version        1.0.0
            endpoints      https://orders.shop.svc:2379
            certificates   EXPIRED: tls.crt in the Secret orders-peer-tls
            alarm          NOSPACE
            operation      NoSpace for 45s; last step: Defragment (orders-0)

            MEMBER     ROLE          VERSION   SIZE       BEHIND   DEFRAGMENTED   NODE       ZONE
            orders-0   Leader        1.0.0     24.1 MiB   0        2h             worker-7   north
            orders-1   unreachable   1.0.0     -          -        -              -          -

            CONDITION     STATUS   SINCE   REASON        MESSAGE
            Available     False    3d      NoQuorum      no quorum of members answers (see also status)
            Progressing   True     3d      OutOfMemory   (see status)
            Degraded      True     3d      NoSpace       writes are refused
            Ready         False    3d      OutOfMemory   (see status)
        "#]]
        .assert_eq(&format_cluster(
            &orders,
            "2026-12-04T03:00:00Z".parse().unwrap(),
        ));
    }

    #[test]
    fn beside_a_quorum_a_member_without_a_role_is_unreachable() {
        let orders = cluster(json!({
            "members": [{ "name": "orders-0", "role": "Leader" }, { "name": "orders-1" }],
            "conditions": [condition("Available", "False", "PodNotReady", "no pod is ready")],
        }));
        let text = format_cluster(&orders, Timestamp::UNIX_EPOCH);
        assert!(text.contains("orders-1   unreachable"), "{text}");
    }

    #[test]
    fn a_cluster_that_was_never_reconciled_has_a_status() {
        let text = format_cluster(&cluster(Value::Null), Timestamp::UNIX_EPOCH);
        let start = "cluster     orders\nnamespace   -\nstatus      -\nready       -\n";
        assert!(text.starts_with(start), "{text}");
    }

    #[test]
    fn without_a_quorum_the_role_of_a_member_is_unknown() {
        let orders = cluster(json!({ "members": [{ "name": "orders-1" }] }));
        let text = format_cluster(&orders, Timestamp::UNIX_EPOCH);
        assert!(text.contains("orders-1   unknown"), "{text}");
    }

    #[test]
    fn a_certificate_is_named_only_if_the_user_has_to_renew_it() {
        let summary = |spec: Value, reason: &str| {
            let status = json!({
                "certificates": [
                    { "secret": "operator", "file": "tls.crt", "notAfter": "1970-01-01T23:00:00Z" },
                    { "secret": "peer", "file": "ca.crt", "notAfter": "1980-01-01T00:00:00Z" },
                ],
                "conditions": [condition("CertificatesReady", "True", reason, "")],
            });
            certificate_summary(&resource(spec, status), Timestamp::UNIX_EPOCH).unwrap()
        };
        let automatic = json!({ "version": "1.0.0" });
        let secrets = json!({ "server": "server", "peer": "peer", "operator": "operator" });
        let provided = json!({ "version": "1.0.0", "tls": { "secrets": secrets } });

        expect!["2 are valid"].assert_eq(&summary(automatic.clone(), "AsWanted"));
        expect!["2 are valid, but see the condition CertificatesReady"]
            .assert_eq(&summary(automatic, "CertificateEnding"));
        expect!["2 are valid; the first to expire is tls.crt in the Secret operator, in 23h"]
            .assert_eq(&summary(provided, "AsWanted"));
    }
}
