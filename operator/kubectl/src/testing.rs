//! Builds custom resources and conditions from JSON, for the unit tests of this crate.

use kube::Resource;
use metastore_crd::MetaStoreCluster;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Returns an object named `orders`.
pub(crate) fn resource<K>(spec: Value, status: Value) -> K
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    let object = json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": { "name": "orders" },
        "spec": spec,
        "status": status,
    });
    serde_json::from_value(object).unwrap()
}

pub(crate) fn cluster(status: Value) -> MetaStoreCluster {
    resource(json!({ "version": "1.0.0" }), status)
}

pub(crate) fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
    let time = "2026-12-01T03:00:00Z";
    json!({ "type": type_, "status": status, "reason": reason, "message": message, "lastTransitionTime": time })
}
