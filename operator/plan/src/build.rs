//! Builds the Kubernetes objects of a cluster as JSON, in the form for server-side apply. Nothing
//! is sent from here: the operator applies the objects when it carries out a step or a write.
//!
//! The names of the objects derive from the cluster's name. For a cluster `orders`, the
//! StatefulSet, the client service, the service account and the disruption budget are all named
//! `orders`. The headless service for the members is `orders-peer`, and the first member's pod is
//! `orders-0`.

mod alerts;
pub mod backup_jobs;
mod cert_manager;
mod certificate;
mod claim_annotations;
mod container;
mod dashboard;
mod extra_metadata;
mod isolation;
mod monitoring;
mod ownership;
mod password_port;
mod pod;
mod pod_patch;
mod quota_flags;
mod security_context;
mod service;
mod stateful_set;
mod template;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use metastore_crd::{Engine, GROUP, MetaStoreClusterSpec, VERSION, VolumeRetention};
use serde_json::{Value, json};

use crate::budget::budget;
use crate::names::{CLUSTER_LABEL, peer_domain};
use crate::{ClusterObject, MemberId, ObservedCluster, Ordinal, PlanInput, Scheme};

pub(crate) use cert_manager::competing_certificate_objects;
pub use cert_manager::{certificate_issuer, certificate_objects, user_certificate_object};
pub use certificate::{
    CaKind, Certificate, MAX_LIFETIME, ca_secret, certificates, client_secret,
    client_secret_source, trust_secret,
};
pub use claim_annotations::{
    HOST_ANNOTATION, RETAINED_ANNOTATION, SIZE_ANNOTATION, USED_BY_ANNOTATION,
    claim_annotation_patches, own_host_patch,
};
pub(crate) use extra_metadata::metadata_patch;
pub use extra_metadata::{EXTRA_METADATA_ANNOTATION, add_extra_metadata, recorded_metadata};
pub use isolation::{isolation_pod, isolation_pod_name};
pub use monitoring::monitoring_objects;
pub(crate) use ownership::owner_patch;
pub use ownership::{expected_objects, is_owned_by, is_same_object, ownership_conflict};
pub use password_port::PASSWORD_PORT_LABEL;
pub use pod::{
    ASSIGNED_VOLUME_ANNOTATION, HALTED_ANNOTATION, INCARNATION_ANNOTATION,
    INITIAL_CLUSTER_ANNOTATION, INITIAL_CLUSTER_STATE_ANNOTATION, TEMPLATE_ANNOTATION,
    VERSION_LABEL, initial_cluster,
};
pub use pod_patch::patch_error;
pub use security_context::USER_ID;
pub use stateful_set::{STORAGE_CLASS_ANNOTATION, set_halted_pod, set_incarnation, stateful_set};
pub use template::{pod_template, template_hash};

/// Client port. While some clients do not use TLS yet, it accepts both TLS and plaintext.
const CLIENT_PORT: u16 = 2379;
/// Additional client port that accepts only plaintext. It exists while the client port accepts both
/// TLS and plaintext.
const PLAINTEXT_PORT: u16 = 2378;
const PEER_PORT: u16 = 2380;
/// Port of metrics and health checks, plain HTTP.
const METRICS_PORT: u16 = 2381;
/// Kind of the cluster's custom resource, for owner references.
pub const CLUSTER_KIND: &str = "MetaStoreCluster";
/// Label with the name of the binary that a pod runs.
const NAME_LABEL: &str = "app.kubernetes.io/name";

/// Returns the objects that every reconcile pass applies, whatever the step: all but the
/// StatefulSet.
pub fn desired_objects(observed: &ObservedCluster) -> Vec<Value> {
    let cluster = &observed.cluster;
    let mut objects = vec![
        service::service_account(cluster),
        service::headless_service(cluster),
        service::client_service(cluster),
        service::disruption_budget(observed, None),
    ];
    if cluster.spec.network_policy.enabled {
        objects.push(service::network_policy(cluster));
    }
    objects
}

/// Returns the disruption budget to apply before this member is removed; `None` if it equals the
/// current budget. The result is also `None` if the API server has just rejected the budget,
/// because repairs must not wait for it.
pub fn budget_after_removal<'a>(
    input: impl Into<PlanInput<'a>>,
    member: MemberId,
) -> Option<Value> {
    let input @ PlanInput { observed, .. } = input.into();
    let is_same = budget(observed, Some(member)) == budget(observed, None);
    let budget = service::disruption_budget(observed, Some(member));

    let mut conflicts = input.conflicts();
    let is_rejected = conflicts.any(|conflict| budget["kind"] == conflict.kind.as_str());
    if is_same || is_rejected {
        return None;
    }
    Some(budget)
}

/// Returns objects that an earlier spec may have requested and the current one does not, so that
/// they are deleted.
pub fn obsolete_objects(cluster: &ClusterObject) -> Vec<Value> {
    // The spec with the opposite setting yields the monitoring objects exactly if monitoring is
    // disabled now.
    let mut other = cluster.clone();
    let spec = &mut other.spec;
    spec.monitoring.enabled = !spec.monitoring.enabled;
    let mut objects = monitoring_objects(&other, "");

    if !cluster.spec.network_policy.enabled {
        objects.push(service::network_policy(cluster));
    }
    objects
}

/// Returns patches, by ordinal, for claims whose owner does not match `storage.retention`. With
/// `Delete`, the cluster owns its claims, and Kubernetes deletes them with the cluster.
///
/// The cluster takes only the claims of its recorded members, which excludes claims with data of
/// another cluster of the same name. A cluster with `deletionProtection` owns no claim: if the CRD
/// is deleted, no admission policy can keep the cluster's object from being deleted, and its claims
/// would be deleted with it.
pub fn claim_owner_patches(observed: &ObservedCluster) -> Vec<(Ordinal, Value)> {
    let cluster = &observed.cluster;
    let should_own = cluster.spec.storage.retention == VolumeRetention::Delete
        && !cluster.spec.deletion_protection;
    let owners = if should_own {
        json!([owner(cluster)])
    } else {
        json!([])
    };

    let can_own = |ordinal: &Ordinal| !should_own || observed.record.members.contains(ordinal);
    let claims = observed.claims.iter();
    claims
        .filter(|(ordinal, claim)| claim.is_owned != should_own && can_own(ordinal))
        .map(|(ordinal, claim)| {
            let patch = json!({ "metadata": { "uid": claim.uid, "ownerReferences": owners } });
            (*ordinal, patch)
        })
        .collect()
}

/// Returns metadata for an object that the cluster owns.
pub fn object_meta(cluster: &ClusterObject, name: &str) -> ObjectMeta {
    let owner = OwnerReference {
        controller: Some(true),
        ..owner(cluster)
    };
    ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(cluster.namespace.clone()),
        labels: Some([(CLUSTER_LABEL.to_owned(), cluster.name.clone())].into()),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    }
}

/// Returns an object that the cluster owns, with the recommended labels of Kubernetes. `body` has
/// the other fields of the object, such as `spec`.
fn cluster_object(
    cluster: &ClusterObject,
    api: &str,
    kind: &str,
    name: &str,
    body: Value,
) -> Value {
    let mut metadata = json!(object_meta(cluster, name));
    metadata["labels"] = labels(cluster);
    let mut object = json!({ "apiVersion": api, "kind": kind, "metadata": metadata });
    let (Value::Object(fields), Value::Object(body)) = (&mut object, body) else {
        unreachable!("both are objects");
    };
    fields.extend(body);
    object
}

fn owner(cluster: &ClusterObject) -> OwnerReference {
    OwnerReference {
        api_version: format!("{GROUP}/{VERSION}"),
        kind: CLUSTER_KIND.into(),
        name: cluster.name.clone(),
        uid: cluster.uid.clone(),
        ..OwnerReference::default()
    }
}

fn labels(cluster: &ClusterObject) -> Value {
    json!({
        NAME_LABEL: "metastore",
        "app.kubernetes.io/instance": cluster.name,
        "app.kubernetes.io/managed-by": "metastore-operator",
        CLUSTER_LABEL: cluster.name,
    })
}

fn selector(cluster: &ClusterObject) -> Value {
    json!({ CLUSTER_LABEL: cluster.name })
}

/// Returns the value for `--storage-engine`.
fn engine(spec: &MetaStoreClusterSpec) -> &'static str {
    match spec.engine {
        Engine::RocksDB => "rocksdb",
        Engine::Memory => "memory",
    }
}

/// Returns the name of the Secret with root's password that the operator creates.
pub fn root_secret(cluster: &ClusterObject) -> String {
    format!("{}-root", cluster.name)
}

/// Returns the name of the Secret with the key for JWTs; `None` if the cluster uses simple tokens.
pub fn token_secret(cluster: &ClusterObject) -> Option<String> {
    let provided = &cluster.spec.auth.jwt.as_ref()?.secret_name;
    let default_name = || format!("{}-jwt", cluster.name);
    Some(provided.clone().unwrap_or_else(default_name))
}

fn url(cluster: &ClusterObject, name: &str, scheme: Scheme, port: u16) -> String {
    let scheme = match scheme {
        Scheme::Http => "http",
        Scheme::Https => "https",
    };
    format!("{scheme}://{name}.{}:{port}", peer_domain(cluster))
}

/// Returns the URL at which other members reach a new member.
pub fn peer_url(cluster: &ClusterObject, name: &str) -> String {
    url(cluster, name, cluster.scheme(), PEER_PORT)
}

/// Returns the URL at which other members reach a member with TLS.
pub fn secure_peer_url(cluster: &ClusterObject, name: &str) -> String {
    url(cluster, name, Scheme::Https, PEER_PORT)
}

/// Returns the URL at which clients reach a member.
pub fn client_url(cluster: &ClusterObject, name: &str) -> String {
    url(cluster, name, cluster.scheme(), CLIENT_PORT)
}

/// Returns the URL of a member's metrics, which needs no certificate.
pub fn metrics_url(cluster: &ClusterObject, name: &str) -> String {
    url(cluster, name, Scheme::Http, METRICS_PORT)
}
