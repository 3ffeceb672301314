//! Pods on a Kubernetes that assigns the IDs of their users, such as OpenShift.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::Job;
use metastore_plan::ClusterObject;
use metastore_plan::build::backup_jobs::restore;
use metastore_plan::build::{stateful_set, template_hash};
use serde_json::{Value, json};

use crate::checks::check_round_trip;
use crate::common::{archive, cluster};
use crate::fixtures::source;
use crate::text::RESTORED;

/// Returns the security context of the pods in a workload.
fn context(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["securityContext"]
}

#[test]
fn members_and_jobs_have_fixed_ids_unless_kubernetes_assigns_them() {
    let fixed = cluster(RESTORED);
    let assigned = ClusterObject {
        has_assigned_ids: true,
        ..fixed.clone()
    };
    let assigned_context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    let mut fixed_context = assigned_context.clone();
    for field in ["runAsUser", "runAsGroup", "fsGroup"] {
        fixed_context[field] = json!(65532);
    }
    for (cluster, expected) in [(&fixed, fixed_context), (&assigned, assigned_context)] {
        let set = stateful_set(cluster, 3);
        check_round_trip::<StatefulSet>(&set);
        assert_eq!(*context(&set), expected);
        let [_, job] = restore(cluster, source(cluster), &archive(), "metastore-operator");
        check_round_trip::<Job>(&job);
        assert_eq!(*context(&job), expected);
    }
    assert_ne!(template_hash(&fixed), template_hash(&assigned));
}
