//! Checks whether an existing object belongs to a cluster. Another object in the namespace may
//! already have a name that the cluster needs, and the operator must not use or overwrite that
//! object.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::backup_jobs::restore_name;
use super::{
    CLUSTER_KIND, CaKind, ca_secret, certificates, cluster_object, object_meta, root_secret,
    token_secret,
};
use crate::names::{CLUSTER_LABEL, peer_service};
use crate::{ClusterObject, ConflictCause};

/// Returns whether an existing object is the desired one.
pub fn is_same_object(desired: &Value, actual: &ObjectMeta) -> bool {
    ownership_conflict(desired, actual).is_none()
}

/// Returns why an existing object is not the desired one; `None` if it is.
///
/// It is the desired object if it has the same owner, or the label of the same cluster. The label
/// outlives the owner, so objects that were retained on purpose, or restored with the cluster, are
/// adopted. An object that is still owned by a deleted cluster of the same name is not adopted,
/// because Kubernetes will delete it.
pub fn ownership_conflict(desired: &Value, actual: &ObjectMeta) -> Option<ConflictCause> {
    let desired = &desired["metadata"];
    let owner = desired["ownerReferences"][0]["uid"].as_str();
    let owners = || actual.owner_references.iter().flatten();
    if owners().any(|reference| owner == Some(reference.uid.as_str())) {
        return None;
    }

    let labels = actual.labels.as_ref();
    let cluster = labels.and_then(|labels| labels.get(CLUSTER_LABEL));
    if cluster.is_none_or(|name| desired["labels"][CLUSTER_LABEL] != *name) {
        return Some(ConflictCause::NameTaken);
    }

    // The object has the cluster's label, but not the desired owner. If another MetaStoreCluster
    // owns it, that is a deleted one with the same name. This check is skipped for an object that
    // the operator creates without an owner, because such an object may have got the current
    // cluster as its owner later.
    let is_former = owner.is_some() && owners().any(|reference| reference.kind == CLUSTER_KIND);
    if is_former {
        return Some(ConflictCause::Terminating);
    }
    None
}

/// Returns whether an object belongs to a cluster.
pub fn is_owned_by(cluster: &ClusterObject, actual: &ObjectMeta) -> bool {
    is_same_object(&json!({ "metadata": object_meta(cluster, "") }), actual)
}

/// Returns the merge patch that makes the cluster the owner of one of its objects; `None` if the
/// object has an owner already. Tools such as Velero restore objects without their owners.
pub(crate) fn owner_patch(cluster: &ClusterObject, actual: &ObjectMeta) -> Option<Value> {
    let has_owner = actual.owner_references.iter().flatten().next().is_some();
    if has_owner || !is_owned_by(cluster, actual) {
        return None;
    }

    let owners = object_meta(cluster, "").owner_references;
    Some(json!({ "metadata": { "uid": actual.uid, "ownerReferences": owners } }))
}

/// Returns the objects that a new cluster, or its StatefulSet, is about to create, without their
/// contents. None of these names may be in use.
pub fn expected_objects(cluster: &ClusterObject) -> Vec<Value> {
    let name = &cluster.name;
    let spec = &cluster.spec;
    let mut all = vec![
        ("v1", "ServiceAccount", name.clone()),
        ("v1", "Service", name.clone()),
        ("v1", "Service", peer_service(cluster)),
        ("policy/v1", "PodDisruptionBudget", name.clone()),
        ("apps/v1", "StatefulSet", name.clone()),
    ];
    if spec.network_policy.enabled {
        all.push(("networking.k8s.io/v1", "NetworkPolicy", name.clone()));
    }
    if spec.bootstrap.is_some() {
        all.push(("batch/v1", "Job", restore_name(cluster)));
    }

    let mut secrets = Vec::new();
    // cert-manager manages its own Secrets, and users manage those that they provide.
    if spec.tls.enabled && spec.tls.secrets.is_none() && spec.tls.cert_manager.is_none() {
        secrets.extend(CaKind::ALL.map(|kind| ca_secret(cluster, kind)));
        secrets.extend(
            certificates(cluster)
                .into_iter()
                .map(|certificate| certificate.secret),
        );
    }
    if spec.auth.enabled && spec.auth.root_secret_name.is_none() {
        secrets.push(root_secret(cluster));
    }
    let jwt = spec.auth.jwt.as_ref();
    if jwt.is_some_and(|jwt| jwt.secret_name.is_none()) {
        secrets.extend(token_secret(cluster));
    }
    all.extend(secrets.into_iter().map(|name| ("v1", "Secret", name)));

    // A StatefulSet adopts existing claims with these names.
    let claim = |ordinal| format!("data-{}", cluster.name_of(ordinal));
    let claims = (0..spec.replicas).map(claim);
    all.extend(claims.map(|name| ("v1", "PersistentVolumeClaim", name)));

    let all = all.into_iter();
    all.map(|(api, kind, name)| cluster_object(cluster, api, kind, &name, json!({})))
        .collect()
}
