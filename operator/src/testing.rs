//! Fixtures of the unit tests: objects in the namespace `shop`, and API servers that respond within
//! the process.

use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::{Client, Resource};
use metastore_crd::MetaStoreCluster;
use metastore_plan::ClusterObject;
use metastore_plan::build::CaKind;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::observe;
use crate::tls::Ca;

pub(crate) fn from_json<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Applies a merge patch, but retains fields that are null.
pub(crate) fn merge(object: &mut Value, patch: &Value) {
    match (object, patch) {
        (Value::Object(object), Value::Object(patch)) => {
            for (name, value) in patch {
                merge(object.entry(name.clone()).or_insert(Value::Null), value);
            }
        }
        (object, patch) => *object = patch.clone(),
    }
}

/// Returns an object with these further fields.
pub(crate) fn resource<K>(name: &str, fields: Value) -> K
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    let metadata = json!({ "name": name, "namespace": "shop" });
    let mut object =
        json!({ "apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata });
    merge(&mut object, &fields);
    from_json(object)
}

/// Returns the cluster `orders` with these further fields.
pub(crate) fn orders(fields: Value) -> MetaStoreCluster {
    let mut object = json!({ "metadata": { "uid": "6f1c" }, "spec": { "version": "1.0.0" } });
    merge(&mut object, &fields);
    resource("orders", object)
}

pub(crate) fn cluster_with(spec: Value) -> ClusterObject {
    observe::cluster(&orders(json!({ "spec": spec })), "metastore")
}

pub(crate) fn default_cluster() -> ClusterObject {
    cluster_with(json!({}))
}

/// Returns a cluster whose certificates come from cert-manager's issuer `web`.
pub(crate) fn cert_manager_cluster() -> ClusterObject {
    let issuers = json!({ "clientIssuer": { "name": "web" }, "peerIssuer": { "name": "web" } });
    cluster_with(json!({ "tls": { "certManager": issuers } }))
}

/// Returns a Secret that cert-manager has filled with a certificate of this issuer.
pub(crate) fn issued_secret(issuer: &str, certificate: &str) -> Secret {
    let mut secret = secret(&[
        ("tls.crt", certificate),
        ("tls.key", "x"),
        ("ca.crt", certificate),
    ]);
    secret.metadata.annotations = from_json(json!({
        "cert-manager.io/issuer-name": issuer,
        "cert-manager.io/issuer-kind": "Issuer",
        "cert-manager.io/issuer-group": "cert-manager.io",
    }));
    secret
}

pub(crate) fn secret(files: &[(&str, &str)]) -> Secret {
    let file = |&(name, text): &(&str, &str)| (name.to_owned(), ByteString(text.into()));
    Secret {
        data: Some(files.iter().map(file).collect()),
        ..Secret::default()
    }
}

pub(crate) fn client_ca(now: SystemTime) -> Ca {
    Ca::create("orders-ca", CaKind::Client, None, now).unwrap()
}

pub(crate) fn condition(type_: &str, status: &str, reason: &str) -> Value {
    let time = "2026-01-01T00:00:00Z";
    json!({ "type": type_, "status": status, "reason": reason, "message": "", "lastTransitionTime": time })
}

pub(crate) fn at(second: i64) -> Time {
    Time(Timestamp::from_second(second).unwrap())
}

pub(crate) type Response = (StatusCode, String);

pub(crate) fn ok(body: &Value) -> Response {
    (StatusCode::OK, body.to_string())
}

pub(crate) fn failure(code: StatusCode, message: &str) -> Response {
    let reason = code.canonical_reason().unwrap().replace(' ', "");
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": message, "reason": reason, "code": code.as_u16(),
    });
    (code, status.to_string())
}

pub(crate) fn not_found() -> Response {
    failure(StatusCode::NOT_FOUND, "")
}

/// Returns a client whose requests are answered by `respond`, which gets their method, URI and
/// body.
pub(crate) fn fake_api(
    respond: impl Fn(Method, &Uri, Value) -> Response + Send + Sync + 'static,
) -> Client {
    let respond = Arc::new(respond);
    let serve = move |method: Method, uri: Uri, body: Bytes| {
        let body = serde_json::from_slice(&body).unwrap_or_default();
        std::future::ready(respond(method, &uri, body))
    };
    Client::new(Router::new().fallback(serve), "shop")
}

/// Returns a client of an API server that has only these objects, and the bodies of its writes. The
/// server echoes them, and does not store them.
pub(crate) fn api_with(objects: &[Value]) -> (Client, Arc<Mutex<Vec<Value>>>) {
    let objects = objects.to_vec();
    let written = Arc::<Mutex<Vec<Value>>>::default();
    let log = written.clone();
    let client = fake_api(move |method, uri, body| {
        if method == Method::GET {
            return read(&objects, uri.path());
        }
        log.lock().push(body.clone());
        ok(&body)
    });
    (client, written)
}

/// Responds to a GET for one of these objects, or for a collection of them, whatever their labels.
pub(crate) fn read(objects: &[Value], path: &str) -> Response {
    if is_collection(path) {
        let items: Vec<_> = objects
            .iter()
            .filter(|object| collection(object) == path)
            .collect();
        return ok(&json!({ "kind": "List", "apiVersion": "v1", "metadata": {}, "items": items }));
    }
    let (parent, name) = path.rsplit_once('/').unwrap();
    let is_requested =
        |object: &&Value| collection(object) == parent && object["metadata"]["name"] == name;
    objects.iter().find(is_requested).map_or_else(not_found, ok)
}

/// Returns whether a path is that of all objects of a kind, in one namespace or in all.
pub(crate) fn is_collection(path: &str) -> bool {
    let parts = path.split('/').filter(|part| !part.is_empty());
    let group = if path.starts_with("/apis/") { 3 } else { 2 };
    let rest: Vec<_> = parts.skip(group).collect();
    matches!(rest.as_slice(), [_] | ["namespaces", _, _])
}

/// Returns the path of an object's collection.
fn collection(object: &Value) -> String {
    let kind = object["kind"].as_str().unwrap().to_lowercase();
    let namespace = object["metadata"]["namespace"].as_str().unwrap();
    match object["apiVersion"].as_str().unwrap() {
        "v1" => format!("/api/v1/namespaces/{namespace}/{kind}s"),
        version => format!("/apis/{version}/namespaces/{namespace}/{kind}s"),
    }
}
