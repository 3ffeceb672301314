//! Builds the copy that `undelete` creates for a past object, and the patches that complete this
//! copy. It also tells in which fields a live object differs from the past one.
//!
//! A copy is created without owners. Its owners get new UIDs, and the garbage collector deletes an
//! object whose owner has another UID than the reference says. Until the copy has its owners again,
//! an annotation, the *mark*, shows that it is unfinished. The patches of this module are made only
//! for objects with that mark.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use kube::ResourceExt as _;
use kube::core::DynamicObject;
use serde_json::{Map, Value, json};

use super::kind::{Definition, ObjectId};
use super::state::{Live, PastObject, is_being_deleted};

pub(super) const FIELD_MANAGER: &str = "kubectl-metastore-undelete";
/// The name of the mark is this prefix, followed by the UID of the past object. With one name for
/// all marks and the UID as the value, a Deployment would overwrite the mark of its ReplicaSet, to
/// which it copies its annotations.
const MARK_PREFIX: &str = "undelete.metastore.io/";
/// Annotations that are true only for the old object. With the first two, Kubernetes would consider
/// a new claim lost.
const OUTDATED_ANNOTATIONS: [&str; 3] = [
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "kubernetes.io/service-account.uid",
];
/// Annotations that say where and by what the old volume of a claim was provisioned.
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

    // Only a custom resource keeps its status, because Kubernetes computes that of its own kinds.
    // With its old status, a CronJob would catch up on a schedule that may have run between the
    // past and the deletion.
    if past.kind.definition != Definition::BuiltIn
        && let Some(status) = past.object.data.get("status")
    {
        copy.data["status"] = status.clone();
    }
    copy
}

/// Returns what users have written into an object. It leaves out what belongs only to this
/// instance, such as its UID, its owners and its status.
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

/// Removes the old volume from the copy of a claim, so that the claim gets a new one.
pub(super) fn remove_volume(claim: &mut DynamicObject) {
    remove_fields(&mut claim.data["spec"], &["volumeName"]);
    let annotations = claim.annotations_mut();
    annotations.retain(|name, _| !PROVISIONING_ANNOTATIONS.contains(&name.as_str()));
}

/// Removes the addresses and node ports from the copy of a Service, so that it gets new ones. A
/// headless Service stays headless.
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

/// Returns an owner of the past object that is missing or being deleted in the live cluster. The
/// copy stays unfinished until there is none. A pod or a Job does not count, because `undelete`
/// never creates those.
pub(super) fn missing_owner(past: &DynamicObject, live: &Live) -> Option<ObjectId> {
    let mut owners = past.owner_references().iter().map(ObjectId::of_owner);
    owners.find(|id| !id.is_pod_or_job() && live.objects.get(id).is_none_or(is_being_deleted))
}

/// Returns the patch that gives the unfinished copy of a custom resource its past status. Only a
/// kind with a status subresource needs it, because the API server stores the status of other kinds
/// when it creates the object. There is no patch if any client has written the copy's status
/// already.
pub(super) fn status_patch(past: &PastObject, copy: &DynamicObject) -> Option<Value> {
    let with_subresource = Definition::Custom {
        has_status_subresource: true,
    };

    let mut writers = copy.managed_fields().iter();
    if past.kind.definition != with_subresource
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

/// Returns the field managers for a finished copy: those of the past object instead of this
/// command, and those that have written since the copy was created. Otherwise the next server-side
/// apply of Helm or Flux would conflict with this command.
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
