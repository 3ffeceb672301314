//! Builds the StatefulSet of a cluster. The StatefulSet keeps pods and their volumes together, and
//! decides nothing else: a pod is updated only when the operator deletes it (`OnDelete`), and all
//! pods may start at the same time (`Parallel`).

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::template::template_with_hash;
use super::{
    HALTED_ANNOTATION, INCARNATION_ANNOTATION, add_extra_metadata, cluster_object, selector,
};
use crate::ClusterObject;
use crate::names::{CLUSTER_LABEL, peer_service};

/// Annotation of a claim with the requested storage class, because an admission controller may
/// replace the class itself.
pub const STORAGE_CLASS_ANNOTATION: &str = "metastore.io/storage-class";

/// Makes the pods of a StatefulSet use the data of this incarnation. The template's hash does not
/// include the incarnation, so that no pod restarts because of it.
pub fn set_incarnation(set: &mut Value, incarnation: i64) {
    if incarnation > 0 {
        set["spec"]["template"]["metadata"]["annotations"][INCARNATION_ANNOTATION] =
            json!(incarnation.to_string());
    }
}

/// Makes the pod with this name wait before its member starts; with `None`, no pod waits. The
/// template's hash does not include the name, so that no other pod restarts because of it.
pub fn set_halted_pod(set: &mut Value, pod: Option<String>) {
    let annotations = &mut set["spec"]["template"]["metadata"]["annotations"];
    // A template to which a rollout was reverted may contain the name of an earlier halted pod.
    if let Some(former) = annotations.as_object_mut() {
        former.remove(HALTED_ANNOTATION);
    }
    if let Some(pod) = pod {
        annotations[HALTED_ANNOTATION] = json!(pod);
    }
}

/// Returns the StatefulSet with this number of pods.
pub fn stateful_set(cluster: &ClusterObject, replicas: i32) -> Value {
    let storage = &cluster.spec.storage;
    let mut metadata = ObjectMeta {
        name: Some("data".into()),
        labels: Some([(CLUSTER_LABEL.to_owned(), cluster.name.clone())].into()),
        ..ObjectMeta::default()
    };
    add_extra_metadata(&mut metadata, &cluster.spec.extra_metadata.claims);
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": storage.size } },
        },
    });
    if let Some(class) = &storage.class_name {
        claim["metadata"]["annotations"][STORAGE_CLASS_ANNOTATION] = json!(class);
        claim["spec"]["storageClassName"] = json!(class);
    }

    let body = json!({ "spec": {
        "replicas": replicas,
        "serviceName": peer_service(cluster),
        "podManagementPolicy": "Parallel",
        "updateStrategy": { "type": "OnDelete" },
        "revisionHistoryLimit": 3,
        // The operator deletes and recreates the StatefulSet of a running cluster, and the volumes
        // must survive that.
        "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" },
        "selector": { "matchLabels": selector(cluster) },
        "template": template_with_hash(cluster),
        "volumeClaimTemplates": [claim],
    }});
    cluster_object(cluster, "apps/v1", "StatefulSet", &cluster.name, body)
}
