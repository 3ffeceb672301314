//! Namespaces with the objects of `undelete/shop.yaml`, and the check that they have returned.

use std::collections::BTreeMap;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{ApiServer, LoopbackCluster, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

pub(super) const DEFINITIONS: &str = include_str!("../../../../undelete/definitions.yaml");
const MANIFESTS: &str = include_str!("../../../../undelete/shop.yaml");
const KINDS: &str = "secrets,configmaps,serviceaccounts,persistentvolumeclaims,services,roles,\
    rolebindings,networkpolicies,resourcequotas,deployments,replicasets,statefulsets,cronjobs,jobs,\
    pods,databases.v1.example.com";

/// The objects of a namespace, by `Kind/name`.
type Objects = BTreeMap<String, Value>;

#[derive(Clone, Copy)]
pub(super) struct Shop(pub(super) &'static str);

pub(super) struct Report {
    pub(super) json: Value,
    has_succeeded: bool,
}

pub(super) fn create_all(server: &ApiServer, shops: &[Shop]) -> Result<()> {
    server.apply("default", DEFINITIONS)?;
    server.kubectl(&["wait", "crd", "--all", "--for=condition=Established"])?;
    for shop in shops {
        shop.create(server)?;
    }
    for shop in shops {
        wait_until("pods and a bound claim", TIMEOUT, || {
            Ok(is_running(&shop.objects(server)?, 4).then_some(()))
        })?;
    }
    Ok(())
}

pub(super) fn delete_all(server: &ApiServer, shops: &[Shop]) -> Result<()> {
    let names: Vec<_> = shops.iter().map(|shop| shop.0).collect();
    server.kubectl(&[&["delete", "--timeout=5m", "namespace"], &names[..]].concat())?;
    let released = "--for=jsonpath={.status.phase}=Released";
    let wait = ["wait", "--timeout=5m", released, "persistentvolume"];
    server.kubectl(&[&wait, &names[..]].concat()).map(drop)
}

impl Shop {
    /// Creates the namespace with only its Database, as a GitOps tool would.
    pub(super) fn create_database(self, server: &ApiServer) -> Result<()> {
        server.kubectl(&["create", "namespace", self.0])?;
        let database = json!({
            "apiVersion": "example.com/v1",
            "kind": "Database",
            "metadata": { "name": "db" },
            "spec": { "size": 1 },
        });
        server.apply(self.0, &database.to_string())
    }

    fn create(self, server: &ApiServer) -> Result<()> {
        self.create_database(server)?;
        let patch = r#"--patch={ "status": { "isInitialized": true } }"#;
        let command = ["patch", "database/db", "--type=merge", patch];
        let flags = ["--subresource=status", "--output=jsonpath={.metadata.uid}"];
        let uid = self.kubectl(server, &[&command[..], &flags].concat())?;
        let manifests = MANIFESTS.replace("NAMESPACE", self.0);
        server.apply(self.0, &manifests.replace("DATABASE_UID", &uid))
    }

    pub(super) fn kubectl(self, server: &ApiServer, arguments: &[&str]) -> Result<String> {
        server.kubectl(&[&["--namespace", self.0], arguments].concat())
    }

    pub(super) fn objects(self, server: &ApiServer) -> Result<Objects> {
        let list = self.kubectl(server, &["get", KINDS, "--output=json"])?;
        let list: Value = serde_json::from_str(&list)?;
        let objects = items(&list["items"]).map(|object| {
            let name = format!(
                "{}/{}",
                text(&object["kind"]),
                text(&object["metadata"]["name"])
            );
            (name, object.clone())
        });
        Ok(objects.collect())
    }

    pub(super) fn undelete(
        self,
        cluster: &LoopbackCluster,
        past: &ApiServer,
        flags: &[&str],
    ) -> Result<Report> {
        let common = ["--namespace", self.0, "--output=json"];
        let output = cluster.undelete(past, &[&common, flags].concat())?;
        let json = serde_json::from_slice(&output.stdout);
        Ok(Report {
            json: json.with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?,
            has_succeeded: output.status.success(),
        })
    }

    pub(super) fn wait_returned(self, live: &ApiServer, past: &ApiServer) -> Result<()> {
        self.wait_returned_except(live, past, &[])
    }

    /// Checks that all objects have their past content and owners, and that no Job exists.
    pub(super) fn wait_returned_except(
        self,
        live: &ApiServer,
        past: &ApiServer,
        exceptions: &[&str],
    ) -> Result<()> {
        let live = wait_until("pods and a bound claim", TIMEOUT, || {
            let objects = self.objects(live)?;
            Ok(is_running(&objects, 3).then_some(objects))
        })?;
        let past = self.objects(past)?;
        let is_compared = |name: &&String| !name.starts_with("Pod/");
        let expected = past.keys().filter(|name| *name != "Job/migrate");
        let expected: Vec<_> = expected.filter(is_compared).collect();
        let actual: Vec<_> = live.keys().filter(is_compared).collect();
        ensure!(actual == expected, "{actual:?} instead of {expected:?}");

        for name in expected {
            for owner in items(&live[name]["metadata"]["ownerReferences"]) {
                let object = &live[&format!("{}/{}", text(&owner["kind"]), text(&owner["name"]))];
                ensure!(owner["uid"] == object["metadata"]["uid"], "{name}: {owner}");
            }
            // Kubernetes has written a new token.
            if name == "Secret/token" || exceptions.contains(&name.as_str()) {
                continue;
            }
            let expected = content(&past[name]);
            let actual = content(&live[name]);
            ensure!(actual == expected, "{actual} instead of {expected}");
        }
        Ok(())
    }

    /// Checks that the tool that has applied an object can still change it without a conflict.
    pub(super) fn apply_a_change(self, server: &ApiServer) -> Result<()> {
        let settings = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": "settings" },
            "data": { "color": "red" },
        });
        server.apply(self.0, &settings.to_string())
    }
}

fn is_running(objects: &Objects, pods: usize) -> bool {
    let field = |name: &str, path| objects.get(name).and_then(|object| object.pointer(path));
    let names = objects.keys();
    names.filter(|name| name.starts_with("Pod/")).count() >= pods
        && field("PersistentVolumeClaim/data-db-0", "/status/phase") == Some(&json!("Bound"))
        && field("Secret/token", "/data/token").is_some()
}

/// Returns an object without what every new one has of its own.
fn content(object: &Value) -> Value {
    let mut object = object.clone();
    for field in ["uid", "resourceVersion", "creationTimestamp", "generation"] {
        object["metadata"][field] = Value::Null;
    }
    let owners = object["metadata"]["ownerReferences"].as_array_mut();
    for owner in owners.into_iter().flatten() {
        owner["uid"] = Value::Null;
    }
    if object["kind"] != "Database" {
        object["status"] = Value::Null;
    }
    // This says that the claim did not name its volume when it was created.
    if let Some(annotations) = object["metadata"]["annotations"].as_object_mut() {
        annotations.remove("pv.kubernetes.io/bound-by-controller");
    }
    object
}

impl Report {
    pub(super) fn objects(&self, action: &str) -> Vec<String> {
        let entries = items(&self.json["objects"]).filter(|entry| entry["action"] == action);
        let names = entries.map(|entry| text(&entry["object"]).to_owned());
        names.collect()
    }

    pub(super) fn expect(&self, action: &str, object: &str, reason: &str) -> Result<()> {
        let is_found = items(&self.json["objects"]).any(|entry| {
            entry["action"] == action
                && entry["object"] == object
                && text(&entry["reason"]).contains(reason)
        });
        ensure!(is_found, "no {action} {object} ({reason}): {}", self.json);
        Ok(())
    }

    pub(super) fn expect_success(&self) -> Result<()> {
        ensure!(self.has_succeeded, "{}", self.json);
        Ok(())
    }

    pub(super) fn expect_failure(&self) -> Result<()> {
        ensure!(!self.has_succeeded, "{}", self.json);
        Ok(())
    }
}

pub(super) fn expect_error(output: &Output, expected: &str) -> Result<()> {
    let error = String::from_utf8_lossy(&output.stderr);
    let is_expected = output.status.code() == Some(1) && error.contains(expected);
    ensure!(is_expected, "{}: {error}", output.status);
    Ok(())
}

/// Returns the target of an audit event as the plugin names it.
pub(super) fn audited_name(target: &Value) -> String {
    let plural = text(&target["resource"]).replace("policies", "policys");
    let kind = plural.strip_suffix('s').unwrap_or(&plural);
    let name = text(&target["name"]);
    match target["apiGroup"].as_str() {
        Some(group) => format!("{kind}.{group}/{name}"),
        None => format!("{kind}/{name}"),
    }
}

/// Waits until the garbage collector has deleted an object whose owner is gone.
pub(super) fn wait_for_garbage_collector(server: &ApiServer) -> Result<()> {
    let owner =
        json!({ "apiVersion": "example.com/v1", "kind": "Database", "name": "x", "uid": "x" });
    let metadata = json!({ "name": "orphan", "ownerReferences": [owner] });
    let orphan = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata });
    server.apply("default", &orphan.to_string())?;
    let wait = ["wait", "configmap/orphan", "--for=delete", "--timeout=5m"];
    server.kubectl(&wait).map(drop)
}

pub(super) fn list_everything(server: &ApiServer) -> Result<()> {
    let kinds = server.kubectl(&["api-resources", "--verbs=list", "--output=name"])?;
    // Its list asks the usual ports of the controllers and the scheduler.
    let kinds = kinds.lines().filter(|kind| *kind != "componentstatuses");
    let kinds = kinds.collect::<Vec<_>>().join(",");
    let list = ["get", &kinds, "--all-namespaces", "--output=name"];
    server.kubectl(&list).map(drop)
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
