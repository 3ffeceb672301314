//! Finds out why a pod of a cluster is missing, as part of the observation. The API server may
//! refuse the pod or its claim, for example because of a quota or a policy. Only Kubernetes'
//! StatefulSet controller receives that response, so the operator asks for it with a dry run.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::serde::Serialize;
use kube::ResourceExt as _;
use metastore_plan::{
    ClusterObject, ConflictCause, ObjectConflict, ObservedCluster, Ordinal, Pod, StatefulSetState,
};

use super::readable::Readable;
use super::reader::Reader;
use crate::observe::interpret::next_objects::{next_claim, next_pod};

/// Returns a conflict for each pod that the StatefulSet should have created by now and that the API
/// server refuses, and for each such claim. Sends no request if no pod is overdue.
pub(crate) async fn refused_pods(
    reader: &Reader,
    observed: &ObservedCluster,
) -> kube::Result<Vec<ObjectConflict>> {
    let missing = missing_pods(observed.set.as_ref(), &observed.pods);
    let overdue = reader.overdue_pods(&observed.cluster.uid, &missing);
    if overdue.is_empty() {
        return Ok(Vec::new());
    }

    let unclaimed = overdue
        .iter()
        .filter(|ordinal| !observed.claims.contains_key(ordinal));
    let unclaimed: Vec<_> = unclaimed.copied().collect();
    check_pods(reader, &observed.cluster, &overdue, &unclaimed).await
}

/// Returns the ordinals for which the StatefulSet wants a pod and has none. During a recovery it
/// wants no pods below that of the survivor.
fn missing_pods(set: Option<&StatefulSetState>, pods: &BTreeMap<Ordinal, Pod>) -> Vec<Ordinal> {
    let Some(set) = set else {
        return Vec::new();
    };
    let wanted = set.first..set.replicas;
    wanted
        .filter(|ordinal| !pods.contains_key(ordinal))
        .collect()
}

/// Checks the pods with these `ordinals`, and the claims of those that are `unclaimed`.
async fn check_pods(
    reader: &Reader,
    cluster: &ClusterObject,
    ordinals: &[Ordinal],
    unclaimed: &[Ordinal],
) -> kube::Result<Vec<ObjectConflict>> {
    // The StatefulSet is read from the API server, because the caches do not have its whole
    // template.
    let reader = reader.without_caches();
    let set = reader
        .get::<StatefulSet>(&cluster.namespace, &cluster.name)
        .await?;
    let Some(set) = set.filter(|set| set.metadata.deletion_timestamp.is_none()) else {
        return Ok(Vec::new());
    };

    let mut refused = Vec::new();
    for ordinal in ordinals {
        refused.extend(check(&reader, next_pod(&set, *ordinal)).await?);
    }
    for ordinal in unclaimed {
        refused.extend(check(&reader, next_claim(&set, *ordinal)).await?);
    }
    Ok(refused)
}

/// Returns a conflict if the API server would refuse to create the object.
async fn check<K: Readable + Serialize>(
    reader: &Reader,
    object: Option<K>,
) -> kube::Result<Option<ObjectConflict>> {
    let Some(object) = object else {
        return Ok(None);
    };
    Ok(reader
        .rejection(&object)
        .await?
        .map(|error| ObjectConflict {
            kind: K::kind(&()).into_owned(),
            name: object.name_any(),
            cause: ConflictCause::Rejected(error),
        }))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::http::{Method, StatusCode};
    use metastore_plan::build::stateful_set;
    use serde_json::json;

    use super::*;
    use crate::observe::interpret::stateful_set::stateful_set_state;
    use crate::testing::{default_cluster, failure, fake_api, ok};

    fn set() -> StatefulSet {
        let mut set = stateful_set(&default_cluster(), 3);
        set["metadata"]["uid"] = json!("set");
        serde_json::from_value(set).unwrap()
    }

    #[test]
    fn pods_below_the_survivor_are_not_missing() {
        let missing = |set: &StatefulSetState| missing_pods(Some(set), &BTreeMap::new());
        let mut set = stateful_set_state(&set());
        assert_eq!(missing(&set), [0, 1, 2]);

        set.first = 2;
        assert_eq!(missing(&set), [2]);
    }

    #[test]
    fn the_checked_pod_is_that_of_the_stateful_set() {
        let set = set();
        let pod = json!(next_pod(&set, 1).unwrap());
        let (metadata, spec) = (&pod["metadata"], &pod["spec"]);
        assert_eq!(metadata["name"], "orders-1");
        assert_eq!(metadata["namespace"], "shop");
        assert_eq!(metadata["ownerReferences"][0]["uid"], "set");
        let template = json!(set.spec.unwrap().template);
        for (label, value) in template["metadata"]["labels"].as_object().unwrap() {
            assert_eq!(metadata["labels"][label], *value);
        }
        assert_eq!(metadata["annotations"], template["metadata"]["annotations"]);
        assert_eq!(spec["containers"], template["spec"]["containers"]);
        let data =
            json!({ "name": "data", "persistentVolumeClaim": { "claimName": "data-orders-1" } });
        assert!(spec["volumes"].as_array().unwrap().contains(&data));
    }

    /// Returns what is reported if the API server responds with `code` to the dry run for a pod.
    async fn conflicts(code: StatusCode, message: &'static str) -> Vec<ObjectConflict> {
        let client = fake_api(move |method, uri, pod| {
            let is_dry_run = uri.query().unwrap_or_default().contains("dryRun=All");
            match method {
                Method::GET => ok(&json!(set())),
                _ if !is_dry_run => failure(StatusCode::BAD_REQUEST, "the request is no dry run"),
                _ if code.is_success() => (code, pod.to_string()),
                _ => failure(code, message),
            }
        });
        let reader = Reader::current(client, Arc::default());
        check_pods(&reader, &default_cluster(), &[1], &[])
            .await
            .unwrap()
    }

    #[tokio::test]
    async fn only_a_refusal_is_a_conflict() {
        let quota = "pods \"orders-1\" is forbidden: exceeded quota: team";
        let expected = ObjectConflict {
            kind: "Pod".into(),
            name: "orders-1".into(),
            cause: ConflictCause::Rejected(quota.into()),
        };
        assert_eq!(conflicts(StatusCode::FORBIDDEN, quota).await, [expected]);
        for code in [
            StatusCode::CREATED,
            // Its StatefulSet has created it meanwhile.
            StatusCode::CONFLICT,
            StatusCode::INTERNAL_SERVER_ERROR,
        ] {
            assert!(conflicts(code, "").await.is_empty(), "{code}");
        }
    }
}
