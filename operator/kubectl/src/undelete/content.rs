//! The content of an object: what its copy has, and how two objects differ.
//!
//! A copy is created without owners, because the garbage collector deletes an object whose owner
//! has another UID. Until it has them again, an annotation marks it as an unfinished copy. No
//! object without this mark is ever patched.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use kube::ResourceExt as _;
use kube::core::DynamicObject;
use serde_json::{Map, Value, json};

use super::kind::{ObjectId, Origin};
use super::state::{Live, PastObject, is_being_deleted};

pub(super) const FIELD_MANAGER: &str = "kubectl-metastore-undelete";
/// The past UID follows in the name of the annotation. As its value it would be overwritten,
/// because a Deployment copies its annotations to its ReplicaSet.
const MARK_PREFIX: &str = "undelete.metastore.io/";
/// Annotations that describe the old object. With the first two, a new claim would count as lost.
const OUTDATED_ANNOTATIONS: [&str; 3] = [
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "kubernetes.io/service-account.uid",
];
const PROVISIONING_ANNOTATIONS: [&str; 3] = [
    "volume.kubernetes.io/selected-node",
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
];

/// Returns the object to create, with the mark.
pub(super) fn marked_copy(past: &PastObject) -> DynamicObject {
    let mut copy = content(&past.object);
    copy.types = Some(kube::core::TypeMeta {
        api_version: past.kind.resource.api_version.clone(),
        kind: past.kind.resource.kind.clone(),
    });
    copy.annotations_mut()
        .insert(mark(&past.object), "unfinished".to_owned());

    // Kubernetes computes the status of its own kinds. With its old one, a CronJob would catch up
    // on a schedule that may have run between the past and the deletion.
    if past.kind.origin != Origin::BuiltIn
        && let Some(status) = past.object.data.get("status")
    {
        copy.data["status"] = status.clone();
    }
    copy
}

/// Returns what users have written, without what belongs to this one incarnation of the object.
fn content(object: &DynamicObject) -> DynamicObject {
    let mut annotations = object.annotations().clone();
    annotations.retain(|name, _| {
        !name.starts_with(MARK_PREFIX) && !OUTDATED_ANNOTATIONS.contains(&name.as_str())
    });

    let mut data = object.data.clone();
    remove_fields(&mut data, &["status"]);
    // The old token names the old UID of its account. Kubernetes fills an empty Secret again.
    if data["type"] == "kubernetes.io/service-account-token" {
        remove_fields(&mut data, &["data"]);
    }

    DynamicObject {
        types: None,
        metadata: ObjectMeta {
            name: object.metadata.name.clone(),
            generate_name: object.metadata.generate_name.clone(),
            namespace: object.metadata.namespace.clone(),
            labels: Some(object.labels().clone()),
            annotations: Some(annotations),
            finalizers: object.metadata.finalizers.clone(),
            ..ObjectMeta::default()
        },
        data,
    }
}

/// Lets a claim get a new volume.
pub(super) fn remove_volume(claim: &mut DynamicObject) {
    remove_fields(&mut claim.data["spec"], &["volumeName"]);
    let annotations = claim.annotations_mut();
    annotations.retain(|name, _| !PROVISIONING_ANNOTATIONS.contains(&name.as_str()));
}

/// Lets a Service get new addresses and node ports. A headless one stays headless.
pub(super) fn remove_addresses(service: &mut DynamicObject) {
    let spec = &mut service.data["spec"];
    if spec["clusterIP"] != "None" {
        remove_fields(spec, &["clusterIP", "clusterIPs"]);
    }
    remove_fields(spec, &["healthCheckNodePort"]);
    let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten() {
        remove_fields(port, &["nodePort"]);
    }
}

fn remove_fields(value: &mut Value, names: &[&str]) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !names.contains(&name.as_str()));
    }
}

/// Returns the fields in which two objects differ, such as `data.password`, but never their values.
pub(super) fn differences(past: &DynamicObject, live: &DynamicObject) -> Vec<String> {
    let comparable = |object| {
        let mut object = content(object);
        object.data["metadata"] = json!({
            "labels": object.metadata.labels,
            "annotations": object.metadata.annotations,
        });
        object.data
    };
    let past = comparable(past);
    let live = comparable(live);

    let mut paths = Vec::new();
    for name in differing_fields(&past, &live) {
        let inner = differing_fields(&past[name], &live[name]);
        if inner.is_empty() {
            paths.push(name.to_owned());
        }
        paths.extend(inner.iter().map(|inner| format!("{name}.{inner}")));
    }
    paths
}

fn differing_fields<'a>(one: &'a Value, other: &'a Value) -> BTreeSet<&'a str> {
    let objects = [one, other].into_iter().filter_map(Value::as_object);
    let names = objects.flat_map(Map::keys).map(String::as_str);
    names.filter(|name| one[name] != other[name]).collect()
}

fn mark(past: &DynamicObject) -> String {
    format!("{MARK_PREFIX}{}", past.uid().unwrap_or_default())
}

pub(super) fn is_unfinished_copy(past: &DynamicObject, live: &DynamicObject) -> bool {
    live.annotations().contains_key(&mark(past)) && !is_being_deleted(live)
}

/// Returns an owner that the copy has to wait for. Pods and Jobs never return.
pub(super) fn missing_owner(past: &DynamicObject, live: &Live) -> Option<ObjectId> {
    let mut owners = past.owner_references().iter().map(ObjectId::of_owner);
    owners.find(|id| !id.is_pod_or_job() && live.objects.get(id).is_none_or(is_being_deleted))
}

/// Returns the patch that gives the copy of a custom resource its status, unless it has got one.
pub(super) fn status_patch(past: &PastObject, copy: &DynamicObject) -> Option<Value> {
    let with_subresource = Origin::Custom {
        has_status_subresource: true,
    };
    let mut writers = copy.managed_fields().iter();
    if past.kind.origin != with_subresource
        || !is_unfinished_copy(&past.object, copy)
        || writers.any(|writer| writer.subresource.as_deref() == Some("status"))
    {
        return None;
    }
    let status = past.object.data.get("status")?;
    Some(json!({ "metadata": { "resourceVersion": copy.resource_version() }, "status": status }))
}

/// Returns the patch that gives a copy its owners and removes its mark, once all owners exist.
pub(super) fn final_patch(
    past: &DynamicObject,
    copy: &DynamicObject,
    live: &Live,
) -> Option<Value> {
    if !is_unfinished_copy(past, copy) || missing_owner(past, live).is_some() {
        return None;
    }

    // A controller may have adopted the copy already.
    let mut references = copy.owner_references().to_vec();
    for reference in past.owner_references() {
        let owner = live.objects.get(&ObjectId::of_owner(reference));
        if let Some(uid) = owner.and_then(DynamicObject::uid)
            && references.iter().all(|existing| existing.uid != uid)
        {
            let mut reference = reference.clone();
            reference.uid = uid;
            references.push(reference);
        }
    }

    let marks = copy.annotations().keys();
    let marks = marks.filter(|name| name.starts_with(MARK_PREFIX));
    let removed_marks: Map<_, _> = marks.map(|name| (name.clone(), Value::Null)).collect();
    Some(json!({ "metadata": {
        "resourceVersion": copy.resource_version(),
        "annotations": removed_marks,
        "ownerReferences": references,
        "managedFields": field_managers(past, copy),
    } }))
}

/// Returns the past managers in place of this command, and those that have written since. Otherwise
/// the next server-side apply of Helm or Flux would conflict with this command.
fn field_managers<'a>(
    past: &'a DynamicObject,
    copy: &'a DynamicObject,
) -> Vec<&'a ManagedFieldsEntry> {
    let later = copy.managed_fields().iter();
    let later = later.filter(|entry| entry.manager.as_deref() != Some(FIELD_MANAGER));
    let mut entries: Vec<_> = later.collect();
    for entry in past.managed_fields() {
        let has_written_since = entries.iter().any(|later| {
            later.manager == entry.manager
                && later.operation == entry.operation
                && later.subresource == entry.subresource
        });
        if !has_written_since {
            entries.push(entry);
        }
    }
    entries
}
