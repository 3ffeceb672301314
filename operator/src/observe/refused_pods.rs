//! Finds out why a pod of a cluster is missing, as part of the observation. The API server may
//! refuse the pod or its claim, for example because of a quota or a policy. Only Kubernetes'
//! StatefulSet controller receives that response, so the operator asks for it with a dry run.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, PodSpec, Volume,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::serde::Serialize;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use metastore_plan::{ClusterObject, ConflictCause, ObjectConflict, ObservedCluster, Ordinal};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::kinds::Readable;
use super::reader::Reader;

/// Time after which a missing pod is checked. Its StatefulSet usually creates it within a second,
/// but a quota still counts the former pod for a few seconds.
const CREATION_TIMEOUT: Duration = Duration::from_secs(30);
/// A cluster that was not observed for this time counts as deleted.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The pods that are missing, by UID of their cluster.
#[derive(Default)]
pub(super) struct MissingPods(Mutex<HashMap<String, Missing>>);

struct Missing {
    /// When the cluster was last observed.
    time: Instant,
    /// The times since which pods are missing.
    since: BTreeMap<Ordinal, Instant>,
}

impl MissingPods {
    /// Records which pods of the cluster with this UID are `missing` now. Returns those that have
    /// been missing for [`CREATION_TIMEOUT`].
    pub(super) fn overdue(&self, cluster: &str, missing: &[Ordinal], now: Instant) -> Vec<Ordinal> {
        let mut clusters = self.0.lock();
        let last = clusters.remove(cluster);
        let mut since = last.map(|last| last.since).unwrap_or_default();
        since.retain(|ordinal, _| missing.contains(ordinal));
        for ordinal in missing {
            since.entry(*ordinal).or_insert(now);
        }

        let is_overdue = |since: &Instant| now.duration_since(*since) >= CREATION_TIMEOUT;
        let overdue = since.iter().filter(|(_, since)| is_overdue(since));
        let overdue = overdue.map(|(ordinal, _)| *ordinal).collect();

        if !since.is_empty() {
            clusters.retain(|_, other| now.duration_since(other.time) < OBSERVATION_TIMEOUT);
            clusters.insert(cluster.to_owned(), Missing { time: now, since });
        }
        overdue
    }
}

/// Returns a conflict for each pod that the StatefulSet should have created by now and that the API
/// server refuses, and for each such claim. Sends no request if no pod is overdue.
pub(super) async fn refused_pods(
    reader: &Reader,
    observed: &ObservedCluster,
) -> kube::Result<Vec<ObjectConflict>> {
    let replicas = observed.set.as_ref().map_or(0, |set| set.replicas);
    let missing = (0..replicas).filter(|ordinal| !observed.pods.contains_key(ordinal));
    let missing: Vec<_> = missing.collect();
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

/// Returns the claim that the StatefulSet controller creates for an ordinal.
fn next_claim(set: &StatefulSet, ordinal: Ordinal) -> Option<PersistentVolumeClaim> {
    let templates = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let mut claim = templates.first()?.clone();
    claim.metadata.name = Some(format!("data-{}-{ordinal}", set.name_any()));
    claim.metadata.namespace = set.namespace();
    Some(claim)
}

/// Returns the pod that the StatefulSet controller creates for an ordinal, with all that quotas and
/// policies evaluate.
fn next_pod(set: &StatefulSet, ordinal: Ordinal) -> Option<Pod> {
    let name = format!("{}-{ordinal}", set.name_any());
    let set_spec = set.spec.as_ref()?;
    let template = set_spec.template.metadata.clone().unwrap_or_default();
    let mut labels = template.labels.unwrap_or_default();
    labels.extend([
        ("apps.kubernetes.io/pod-index".into(), ordinal.to_string()),
        ("statefulset.kubernetes.io/pod-name".into(), name.clone()),
    ]);

    let owner = OwnerReference {
        api_version: "apps/v1".into(),
        kind: "StatefulSet".into(),
        name: set.name_any(),
        uid: set.uid()?,
        controller: Some(true),
        // This stays unset, because some API servers allow it only to clients that may change the
        // finalizers of the StatefulSet.
        block_owner_deletion: None,
    };

    let claims = set_spec.volume_claim_templates.iter().flatten();
    let volume = |claim: String| Volume {
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: format!("{claim}-{name}"),
            read_only: None,
        }),
        name: claim,
        ..Volume::default()
    };
    let claims = claims.map(|claim| volume(claim.name_any()));
    let spec = set_spec.template.spec.clone()?;
    let volumes = spec.volumes.into_iter().flatten().chain(claims);

    Some(Pod {
        spec: Some(PodSpec {
            volumes: Some(volumes.collect()),
            hostname: Some(name.clone()),
            subdomain: set_spec.service_name.clone(),
            ..spec
        }),
        metadata: ObjectMeta {
            namespace: set.namespace(),
            labels: Some(labels),
            annotations: template.annotations,
            owner_references: Some(vec![owner]),
            name: Some(name),
            ..ObjectMeta::default()
        },
        status: None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::http::{Method, StatusCode};
    use metastore_plan::build::stateful_set;
    use serde_json::json;

    use super::*;
    use crate::testing::{default_cluster, failure, fake_api, ok};

    #[test]
    fn pods_are_overdue_only_if_they_are_missing_without_interruption() {
        let (pods, start) = (MissingPods::default(), Instant::now());
        let overdue = |missing: &[Ordinal], seconds: u64| {
            pods.overdue("6f1c", missing, start + Duration::from_secs(seconds))
        };
        assert!(overdue(&[0, 1], 0).is_empty());
        assert!(overdue(&[0, 1, 2], 29).is_empty());
        assert_eq!(overdue(&[0, 2], 30), [0]);
        // The second pod existed in between.
        assert_eq!(overdue(&[0, 1, 2], 59), [0, 2]);
        assert!(pods.overdue("other", &[0], start).is_empty());
        assert!(overdue(&[], 60).is_empty());
        assert_eq!(pods.0.lock().len(), 1);
    }

    #[test]
    fn deleted_clusters_are_forgotten() {
        let (pods, start) = (MissingPods::default(), Instant::now());
        pods.overdue("deleted", &[0], start);
        pods.overdue("current", &[0], start + OBSERVATION_TIMEOUT);
        assert_eq!(pods.0.lock().keys().collect::<Vec<_>>(), ["current"]);
    }

    fn set() -> StatefulSet {
        let mut set = stateful_set(&default_cluster(), 3);
        set["metadata"]["uid"] = json!("set");
        serde_json::from_value(set).unwrap()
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
