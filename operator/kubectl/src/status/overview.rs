//! Formats the table of `kubectl metastore status --all-namespaces`, which has one line for each
//! cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use metastore_crd::{ConditionType, MetaStoreCluster};

use super::format::{head, or_dash, table};
use super::page::needs_attention;

const COLUMNS: [&str; 9] = [
    "NAMESPACE",
    "NAME",
    "READY",
    "VERSION",
    "AVAILABLE",
    "STATUS",
    "FAULT-TOLERANT",
    "BACKUP-HEALTHY",
    "PROBLEMS",
];

pub(super) fn format_overview(clusters: &[MetaStoreCluster]) -> String {
    table([head(&COLUMNS)].into_iter().chain(clusters.iter().map(row)))
}

fn row(cluster: &MetaStoreCluster) -> Vec<String> {
    let status = cluster.status.clone().unwrap_or_default();
    let conditions = &status.conditions;
    let value = |type_: ConditionType| Some(type_.find_in(conditions)?.status.clone());
    let progressing = ConditionType::Progressing.find_in(conditions);

    let fields = [
        cluster.namespace(),
        Some(cluster.name_any()),
        status.ready,
        status.version,
        value(ConditionType::Available),
        progressing.map(|condition| condition.reason.clone()),
        value(ConditionType::FaultTolerant),
        value(ConditionType::BackupHealthy),
        problems(conditions),
    ];
    fields.map(or_dash).to_vec()
}

/// Returns the column `PROBLEMS`: the reasons of the conditions that report a problem and have no
/// column of their own.
fn problems(conditions: &[Condition]) -> Option<String> {
    let faults = [
        ConditionType::QuorumLost,
        ConditionType::Degraded,
        ConditionType::Stalled,
    ];
    let faults = faults
        .into_iter()
        .filter_map(|type_| type_.find_in(conditions))
        .filter(|condition| condition.status == "True");
    let certificates = ConditionType::CertificatesReady
        .find_in(conditions)
        .filter(|condition| needs_attention(condition));
    let volumes = ConditionType::VolumesProtected
        .find_in(conditions)
        .filter(|condition| condition.status == "False");

    let mut reasons: Vec<_> = faults
        .chain(certificates)
        .chain(volumes)
        .map(|condition| condition.reason.as_str())
        .collect();
    reasons.sort_unstable();
    reasons.dedup();
    (!reasons.is_empty()).then(|| reasons.join(","))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{cluster, condition};

    #[test]
    fn each_cluster_has_one_line_that_shows_its_problems() {
        let healthy = json!({ "ready": "3/3", "version": "1.0.0", "conditions": [
            condition("Available", "True", "AsWanted", ""),
            condition("Progressing", "False", "AsWanted", ""),
            condition("Degraded", "False", "AsWanted", ""),
            condition("FaultTolerant", "True", "AsWanted", ""),
            condition("BackupHealthy", "True", "AsWanted", ""),
            condition("CertificatesReady", "True", "AsWanted", ""),
        ]});
        let full = json!({ "ready": "3/3", "version": "1.0.0", "conditions": [
            condition("Available", "True", "AsWanted", ""),
            condition("Progressing", "False", "AsWanted", ""),
            condition("Degraded", "True", "StoreFull", ""),
            condition("FaultTolerant", "False", "SharedNode", ""),
            condition("CertificatesReady", "True", "CertificateEnding", ""),
            condition("Stalled", "True", "StoreFull", ""),
            condition("VolumesProtected", "False", "NodesRemovable", ""),
        ]});
        expect![[r#"
            NAMESPACE   NAME     READY   VERSION   AVAILABLE   STATUS     FAULT-TOLERANT   BACKUP-HEALTHY   PROBLEMS
            -           orders   3/3     1.0.0     True        AsWanted   True             True             -
            -           orders   3/3     1.0.0     True        AsWanted   False            -                CertificateEnding,NodesRemovable,StoreFull
            -           orders   -       -         -           -          -                -                -
        "#]].assert_eq(&format_overview(&[healthy, full, Value::Null].map(cluster)));
    }
}
