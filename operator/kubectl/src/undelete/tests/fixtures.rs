//! The namespace `shop`, and what remains of it.

use kube::ResourceExt as _;
use kube::core::DynamicObject;
use serde_json::{Value, json};

use crate::undelete::kind::{Definition, Kind, ObjectId, Scope};
use crate::undelete::state::{Live, Past, PastObject};

pub(super) fn kind(name: &str) -> Kind {
    let api_version = match name {
        "Deployment" | "ReplicaSet" | "StatefulSet" | "ControllerRevision" => "apps/v1",
        "Job" | "CronJob" => "batch/v1",
        "NetworkPolicy" => "networking.k8s.io/v1",
        "Lease" => "coordination.k8s.io/v1",
        "Database" | "Workflow" => "example.com/v1",
        _ => "v1",
    };
    let plural = format!("{}s", name.to_lowercase());
    let mut kind = Kind::built_in(api_version, name, &plural, Scope::Namespace);
    if api_version == "example.com/v1" {
        kind.definition = Definition::Custom {
            has_status_subresource: true,
        };
    }
    kind
}

/// Takes `Kind/name`.
pub(super) fn id(text: &str) -> ObjectId {
    let (kind_name, name) = text.split_once('/').unwrap();
    kind(kind_name).id(name)
}

/// Applies a JSON merge patch.
pub(super) fn merge(target: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        *target = patch.clone();
        return;
    };
    for (name, value) in fields {
        if value.is_null() {
            target.as_object_mut().map(|target| target.remove(name));
        } else {
            merge(&mut target[name], value);
        }
    }
}

pub(super) fn object(text: &str, fields: &Value) -> DynamicObject {
    let metadata = json!({
        "name": id(text).name,
        "namespace": "shop",
        "uid": format!("old-{}", text.replace('/', "-")),
        "resourceVersion": "1",
    });
    let mut object = json!({ "metadata": metadata });
    merge(&mut object, fields);
    serde_json::from_value(object).unwrap()
}

pub(super) fn add(past: &mut Past, text: &str, fields: Value) {
    let id = id(text);
    let object = PastObject {
        kind: kind(&id.kind),
        object: object(text, &fields),
    };
    past.objects.insert(id, object);
}

/// Adds an object that another client has created in the live cluster.
pub(super) fn add_live(live: &mut Live, text: &str, fields: Value) {
    let mut object = object(text, &fields);
    object.metadata.uid = Some(format!("other-{}", object.name_any()));
    live.objects.insert(id(text), object);
}

pub(super) fn owned_by(owner: &str, mut fields: Value) -> Value {
    let id = id(owner);
    fields["metadata"]["ownerReferences"] = json!([{
        "apiVersion": kind(&id.kind).resource.api_version,
        "kind": id.kind,
        "name": id.name,
        "uid": object(owner, &json!({})).uid(),
        "controller": true,
    }]);
    fields
}

pub(super) fn mounting(claim: &str) -> Value {
    let volume = json!({ "persistentVolumeClaim": { "claimName": claim } });
    json!({ "spec": { "template": { "spec": { "volumes": [volume] } } } })
}

pub(super) fn shop() -> Past {
    let database = |fields| owned_by("Database/db", fields);
    let templates = json!([{ "metadata": { "name": "data" } }]);
    let bound = json!({ "annotations": { "pv.kubernetes.io/bind-completed": "yes" } });
    let objects = json!({
        "Namespace/shop": {},
        "Database/db": { "spec": { "size": 1 }, "status": { "isInitialized": true } },
        "Secret/password": database(json!({ "data": { "password": "c2VjcmV0" } })),
        "StatefulSet/db": database(json!({ "spec": { "volumeClaimTemplates": templates } })),
        "PersistentVolumeClaim/data-db-0": { "metadata": bound, "spec": { "volumeName": "disk" } },
        "Deployment/web": { "spec": { "replicas": 2 } },
        "ReplicaSet/web-1": owned_by("Deployment/web", json!({})),
        "Service/web": { "spec": { "clusterIP": "10.0.0.9", "ports": [{ "nodePort": 30009 }] } },
        "NetworkPolicy/deny": {},
        "CronJob/bill": { "status": { "lastScheduleTime": "2027-01-01T00:00:00Z" } },
        "Job/bill-1": owned_by("CronJob/bill", json!({})),
    });

    let mut past = Past::default();
    for (text, fields) in objects.as_object().unwrap() {
        add(&mut past, text, fields.clone());
    }
    past
}

/// Returns a cluster with only the volume of [`shop`], which is retained unless `changes` differ.
pub(super) fn with_volume(changes: Value) -> Live {
    let claim = json!({ "namespace": "shop", "name": "data-db-0", "uid": "old" });
    let mut volume = json!({
        "spec": { "claimRef": claim, "persistentVolumeReclaimPolicy": "Retain" },
        "status": { "phase": "Released" },
    });
    merge(&mut volume, &changes);

    let mut live = Live::default();
    add_live(&mut live, "PersistentVolume/disk", volume);
    live
}
