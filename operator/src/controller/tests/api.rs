//! An API server in this process that counts requests. It stores what the operator writes, and sends changes to watches.

use std::collections::{BTreeMap, HashMap};
use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use metastore_plan::ClusterObject;
use metastore_plan::build::stateful_set;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::sleep;

use super::members::{CLUSTER_ID, MEMBERS};
use crate::observe::cluster;
use crate::testing::{failure, from_json, is_collection, merge};

const LONG_AGO: &str = "2026-01-01T00:00:00Z";

struct ApiState {
    /// The objects as text, by path.
    objects: BTreeMap<String, String>,
    /// The paths of all objects, by the version of the last change. As in Kubernetes, a later change of any object has a
    /// higher version, and a watch begins after the version of a list.
    changes: BTreeMap<u64, String>,
    newest: watch::Sender<u64>,
    /// Whether the operator may list and watch Secrets, as with `watchSecrets` in its chart.
    allows_secrets: bool,
    /// Requests since they were last taken, except for watches.
    requests: Vec<String>,
}

#[derive(Clone)]
pub(super) struct RecordedApi(Arc<Mutex<ApiState>>);

impl RecordedApi {
    pub(super) async fn start(allows_secrets: bool) -> (Self, SocketAddr) {
        let api = Self(Arc::new(Mutex::new(ApiState {
            objects: BTreeMap::new(),
            changes: BTreeMap::new(),
            newest: watch::Sender::new(1),
            allows_secrets,
            requests: Vec::new(),
        })));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, served) = (listener.local_addr().unwrap(), api.clone());
        let serve = move |method: Method, uri: Uri, body: Bytes| {
            ready(served.respond(&method, &uri, &body))
        };
        let routes = Router::new().fallback(serve);
        tokio::spawn(async { axum::serve(listener, routes).await });
        (api, address)
    }

    /// Returns the requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().requests)
    }

    pub(super) fn secret(&self, namespace: &str, name: &str) -> Option<Secret> {
        let path = format!("/api/v1/namespaces/{namespace}/secrets/{name}");
        let text = self.0.lock().objects.get(&path)?.clone();
        serde_json::from_str(&text).ok()
    }

    /// Changes an object as its kubelet or a user does.
    pub(super) fn touch(&self, path: &str) {
        let mut state = self.0.lock();
        let object = serde_json::from_str(&state.objects[path]).unwrap();
        state.store(path, object);
    }

    /// Adds a cluster with three members, and the objects that Kubernetes creates for it. The operator creates the others.
    pub(super) fn add_cluster(&self, namespace: &str) {
        let object = json!({
            "apiVersion": "metastore.io/v1alpha1",
            "kind": "MetaStoreCluster",
            "metadata": {
                "name": "orders",
                "namespace": namespace,
                "uid": format!("{namespace}-cluster"),
                "generation": 1,
                "creationTimestamp": LONG_AGO,
            },
            "spec": { "version": "1.0.0", "replicas": MEMBERS },
            "status": {
                "observedGeneration": 1,
                "clusterId": format!("{CLUSTER_ID:016x}"),
                "members": (0..MEMBERS).map(|ordinal| json!({ "name": format!("orders-{ordinal}") })).collect::<Vec<_>>(),
            },
        });
        let cluster = cluster(&from_json(object.clone()), "metastore");
        let mut set = stateful_set(&cluster, MEMBERS);
        set["metadata"]["uid"] = json!(format!("{namespace}-set"));
        set["metadata"]["generation"] = json!(1);
        let path = |group: &str, kind: &str, name: &str| {
            format!("/{group}/namespaces/{namespace}/{kind}/{name}")
        };
        let mut state = self.0.lock();
        for ordinal in 0..MEMBERS {
            let name = format!("orders-{ordinal}");
            state.store(&path("api/v1", "pods", &name), pod(&cluster, &set, ordinal));
            let claim = claim(&cluster, &name);
            let name = format!("data-{name}");
            state.store(&path("api/v1", "persistentvolumeclaims", &name), claim);
        }
        state.store(&path("apis/apps/v1", "statefulsets", "orders"), set);
        let group = "apis/metastore.io/v1alpha1";
        state.store(&path(group, "metastoreclusters", "orders"), object);
    }

    fn respond(&self, method: &Method, uri: &Uri, body: &Bytes) -> Response {
        let (path, query) = (uri.path(), query(uri));
        if query.contains_key("watch") {
            return self.watch(path, &query);
        }
        let mut state = self.0.lock();
        state.requests.push(format!("{method} {path}"));
        if path.ends_with("/selfsubjectaccessreviews") {
            let is_secret = String::from_utf8_lossy(body).contains(r#""secrets""#);
            let is_allowed = state.allows_secrets || !is_secret;
            let review = json!({ "spec": {}, "status": { "allowed": is_allowed } });
            return review.to_string().into_response();
        }
        match *method {
            Method::GET => match state.objects.get(path) {
                Some(text) => text.clone().into_response(),
                None if is_collection(path) => state.list(path, &query),
                None => failure(StatusCode::NOT_FOUND, "").into_response(),
            },
            _ => state.write(method, path, serde_json::from_slice(body).unwrap()),
        }
    }

    /// Sends all changes after a version, until the time that the request allows.
    fn watch(&self, path: &str, query: &HashMap<&str, &str>) -> Response {
        let seconds = number(query, "timeoutSeconds").unwrap_or(u64::MAX);
        let last = number(query, "resourceVersion").unwrap_or(0);
        let newest = self.0.lock().newest.subscribe();
        let start = (self.clone(), path.to_owned(), newest, last);
        let lines = stream::unfold(start, |(api, path, mut newest, mut last)| async move {
            loop {
                newest.borrow_and_update();
                let lines = api.0.lock().changes_after(&path, &mut last);
                if !lines.is_empty() {
                    return Some((io::Result::Ok(lines), (api, path, newest, last)));
                }
                newest.changed().await.ok()?;
            }
        });
        let end = Box::pin(sleep(Duration::from_secs(seconds)));
        Body::from_stream(lines.take_until(end)).into_response()
    }
}

impl ApiState {
    /// Stores an object with the next version, and notifies the watches.
    fn store(&mut self, path: &str, mut object: Value) -> String {
        let version = *self.newest.borrow() + 1;
        let metadata = &mut object["metadata"];
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(path);
            metadata["creationTimestamp"] = json!(Timestamp::now().strftime("%FT%TZ").to_string());
        }
        if let Some(former) = metadata["resourceVersion"].as_str() {
            self.changes.remove(&former.parse().unwrap());
        }
        metadata["resourceVersion"] = json!(version.to_string());
        let text = object.to_string();
        self.objects.insert(path.to_owned(), text.clone());
        self.changes.insert(version, path.to_owned());
        self.newest.send_replace(version);
        text
    }

    /// Creates or changes an object. A write that changes nothing leaves its version as it is.
    fn write(&mut self, method: &Method, path: &str, written: Value) -> Response {
        let (path, is_status) = match path.strip_suffix("/status") {
            Some(path) => (path, true),
            None => (path, false),
        };
        let name = written["metadata"]["name"].as_str().unwrap_or_default();
        let path = match *method {
            Method::POST => format!("{path}/{name}"),
            _ => path.to_owned(),
        };
        let stored = self.objects.get(&path);
        let stored: Value = stored.map_or(json!({}), |text| serde_json::from_str(text).unwrap());
        let version = stored["metadata"]["resourceVersion"].clone();
        let mut merged = stored.clone();
        match *method {
            // The lists of a server-side apply are always complete here.
            Method::PATCH => merge(&mut merged, &written),
            Method::POST if version.is_null() => merged = written,
            Method::PUT if version == written["metadata"]["resourceVersion"] => {
                if is_status {
                    merged["status"] = written["status"].clone()
                } else {
                    merged = written
                }
            }
            Method::POST | Method::PUT => return failure(StatusCode::CONFLICT, "").into_response(),
            _ => return failure(StatusCode::METHOD_NOT_ALLOWED, "").into_response(),
        }
        merged["metadata"]["resourceVersion"] = version;
        if merged == stored {
            return stored.to_string().into_response();
        }
        if is_status {
            let time = Timestamp::now().strftime("%FT%TZ").to_string();
            merged["metadata"]["managedFields"] =
                json!([{ "subresource": "status", "time": time }]);
        }
        self.store(&path, merged).into_response()
    }

    /// Returns a line for each object of a collection that has changed after `last`, which becomes the newest version.
    fn changes_after(&self, collection: &str, last: &mut u64) -> Bytes {
        let changes = self.changes.range(*last + 1..);
        let mut lines = String::new();
        for (_, path) in changes.filter(|(_, path)| is_part(collection, path)) {
            let object = &self.objects[path];
            lines.push_str(&format!("{{\"type\":\"MODIFIED\",\"object\":{object}}}\n"));
        }
        *last = *self.newest.borrow();
        lines.into()
    }

    /// Returns one page of a collection. All pages have the version of the first one.
    fn list(&self, path: &str, query: &HashMap<&str, &str>) -> Response {
        // All stored objects have the label of a cluster, and none has another label that the operator selects.
        let label = query.get("labelSelector").copied().unwrap_or_default();
        let has_label = label.is_empty() || label.starts_with("metastore.io");
        let (group, _) = path.rsplit_once('/').unwrap();
        let objects = self.objects.range(group.to_owned()..);
        let objects = objects.take_while(|(object_path, _)| object_path.starts_with(group));
        let objects = objects.filter(|(object_path, _)| has_label && is_part(path, object_path));
        let next = query.get("continue").and_then(|next| next.split_once('-'));
        let (version, start) = next.map_or((*self.newest.borrow(), 0), |(version, start)| {
            (version.parse().unwrap(), start.parse().unwrap())
        });
        let limit = number(query, "limit").map_or(usize::MAX, |limit| limit as usize);
        let mut objects = objects.skip(start).map(|(_, text)| text.as_str());
        let page: Vec<_> = objects.by_ref().take(limit).collect();
        let next = match objects.next() {
            Some(_) => format!("{version}-{}", start + limit),
            None => String::new(),
        };
        let (metadata, items) = (
            json!({ "resourceVersion": version.to_string(), "continue": next }),
            page.join(","),
        );
        format!(r#"{{"kind":"List","apiVersion":"v1","metadata":{metadata},"items":[{items}]}}"#)
            .into_response()
    }
}

fn query(uri: &Uri) -> HashMap<&str, &str> {
    let pairs = uri.query().unwrap_or_default().split('&');
    pairs.filter_map(|pair| pair.split_once('=')).collect()
}

fn number(query: &HashMap<&str, &str>, name: &str) -> Option<u64> {
    query.get(name)?.parse().ok()
}

/// Returns whether an object belongs to a collection.
fn is_part(collection: &str, object: &str) -> bool {
    let (parent, _) = object.rsplit_once('/').unwrap();
    let (group, kind) = collection.rsplit_once('/').unwrap();
    let is_kind = parent
        .strip_suffix(kind)
        .is_some_and(|rest| rest.ends_with('/'));
    parent == collection || !group.contains("/namespaces/") && is_kind && parent.starts_with(group)
}

fn claim(cluster: &ClusterObject, member: &str) -> Value {
    let size = json!({ "storage": cluster.spec.storage.size });
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": format!("data-{member}"),
            "namespace": cluster.namespace,
            "uid": format!("{}-data-{member}", cluster.namespace),
            "creationTimestamp": "2026-01-02T00:00:00Z",
            "labels": { "metastore.io/cluster": cluster.name },
        },
        "spec": { "resources": { "requests": size } },
        "status": { "capacity": size, "phase": "Bound" },
    })
}

/// Returns a pod that has run for a long time.
fn pod(cluster: &ClusterObject, set: &Value, ordinal: i32) -> Value {
    let mut pod = set["spec"]["template"].clone();
    let name = cluster.name_of(ordinal);
    let owner = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": set["metadata"]["uid"] });
    pod["apiVersion"] = json!("v1");
    pod["kind"] = json!("Pod");
    let metadata = &mut pod["metadata"];
    metadata["name"] = json!(name);
    metadata["namespace"] = json!(cluster.namespace);
    metadata["uid"] = json!(format!("{}-{name}", cluster.namespace));
    metadata["creationTimestamp"] = json!("2026-01-02T00:00:00Z");
    metadata["ownerReferences"] = json!([owner]);
    pod["spec"]["nodeName"] = json!(format!("node-{ordinal}"));
    let terminated = json!({ "exitCode": 0, "message": format!("used {:016x}", ordinal + 1) });
    let container = |name: &str, state: Value| json!({ "name": name, "image": "", "imageID": "", "ready": true, "restartCount": 0, "state": state });
    pod["status"] = json!({
        "phase": "Running",
        "conditions": [{ "type": "Ready", "status": "True", "lastTransitionTime": "2026-01-02T00:01:00Z" }],
        "initContainerStatuses": [container("volume", json!({ "terminated": terminated }))],
        "containerStatuses": [container("metastore", json!({ "running": { "startedAt": "2026-01-02T00:00:30Z" } }))],
    });
    pod
}
