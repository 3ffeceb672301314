//! Objects that the operator has created are restored after they were changed or deleted, but not while the cluster is
//! paused.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, OPERATOR, apply, find, get, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Returns the content of an object without the fields that Kubernetes adds; `None` if it does not exist.
fn content(object: &str) -> Result<Option<Value>> {
    let current = find(object)?;
    Ok(current.map(|current| json!([current["spec"], current["data"]])))
}

/// Returns objects of another owner: a Service, and a StatefulSet without pods.
fn foreign_objects(name: &str) -> [Value; 2] {
    let labels = json!({ "app": "another" });
    let pod = json!({
        "metadata": { "labels": labels },
        "spec": { "containers": [{ "name": "another", "image": "another" }] },
    });
    let object = |api: &str, kind: &str, spec: Value| {
        let metadata = json!({ "name": name });
        json!({ "apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec })
    };
    let service = json!({ "selector": labels, "ports": [{ "port": 80 }] });
    let set = json!({
        "replicas": 0,
        "serviceName": name,
        "selector": { "matchLabels": labels },
        "template": pod,
    });
    [
        object("v1", "Service", service),
        object("apps/v1", "StatefulSet", set),
    ]
}

#[test]
fn a_cluster_waits_for_names_of_other_owners_without_changing_them() -> Result<()> {
    let name = "occupied";
    for other in foreign_objects(name) {
        apply(&other)?;
    }
    let objects = [format!("service/{name}"), format!("statefulset/{name}")];
    let read_objects = || {
        let values = objects.iter().map(|object| get(object));
        let values = values.collect::<Result<Vec<_>>>()?;
        let compared_fields = |value: &Value| {
            let metadata = &value["metadata"];
            json!([
                value["spec"],
                metadata["labels"],
                metadata["ownerReferences"]
            ])
        };
        Ok::<_, anyhow::Error>(values.iter().map(compared_fields).collect::<Vec<_>>())
    };
    let before = read_objects()?;

    let cluster = Cluster::create(name, json!({ "replicas": 1 }))?;
    let message = cluster.wait_for_reason("Progressing", "ObjectInTheWay", TIMEOUT)?;
    for kind in ["Service", "StatefulSet"] {
        ensure!(message.contains(&format!("{kind} {name}")), "{message}");
    }
    let events = get("events")?;
    let mut events = events["items"].as_array().into_iter().flatten();
    ensure!(
        events.any(|event| event["involvedObject"]["name"] == name
            && event["reason"] == "ObjectInTheWay"
            && event["message"] == message.as_str()),
        "no event says: {message}"
    );
    for created in [format!("service/{name}-peer"), format!("secret/{name}-ca")] {
        ensure!(find(&created)?.is_none(), "{created} was made");
    }
    let after = read_objects()?;
    ensure!(after == before, "{before:?} became {after:?}");

    kubectl(&["delete", &objects[0], &objects[1]])?;
    cluster.wait_until_settled(1, TIMEOUT)
}

#[test]
fn a_rejected_service_does_not_block_the_members() -> Result<()> {
    // Policies of Kyverno return messages of this length.
    let (name, denial) = ("refused", ["one service too many"; 20].join(", "));
    let object = |kind: &str, spec: Value| {
        let api = "admissionregistration.k8s.io/v1";
        json!({ "apiVersion": api, "kind": kind, "metadata": { "name": name }, "spec": spec })
    };
    let services = json!({
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "operations": ["CREATE"],
        "resources": ["services"],
    });
    let policy = json!({
        "matchConstraints": { "resourceRules": [services] },
        "validations": [{ "expression": format!("object.metadata.name != '{name}'"), "message": denial }],
    });
    apply(&object("ValidatingAdmissionPolicy", policy))?;
    let binding = json!({ "policyName": name, "validationActions": ["Deny"] });
    apply(&object("ValidatingAdmissionPolicyBinding", binding))?;
    wait_until("a policy that counts", TIMEOUT, || {
        let service = ["create", "service", "clusterip", name, "--tcp=2379"];
        let error = kubectl(&[&service[..], &["--dry-run=server"]].concat()).err();
        let is_denied = error.is_some_and(|error| error.to_string().contains(&denial));
        Ok(is_denied.then_some(()))
    })?;

    let cluster = Cluster::create(name, json!({ "replicas": 1 }))?;
    cluster.wait_for("condition=Available", TIMEOUT)?;
    let condition_message = cluster.wait_for_reason("UpToDate", "ObjectRefused", TIMEOUT)?;
    ensure!(condition_message.contains(&denial), "{condition_message}");
    wait_until("an event with the whole answer", TIMEOUT, || {
        let events = get("events")?;
        let mut events = events["items"].as_array().into_iter().flatten();
        let is_reported = events.any(|event| {
            let message = event["message"].as_str().unwrap_or_default();
            event["reason"] == "ObjectRefused" && message.contains(&denial)
        });
        Ok(is_reported.then_some(()))
    })?;

    kubectl(&["delete", "validatingadmissionpolicybinding", name])?;
    kubectl(&["delete", "validatingadmissionpolicy", name])?;
    cluster.wait_until_settled(1, TIMEOUT)
}

#[test]
fn the_operator_uses_its_field_manager_for_all_writes() -> Result<()> {
    let cluster = Cluster::start("named", json!({ "replicas": 1 }))?;
    let (name, member) = (cluster.name(), cluster.member(0));
    for object in [
        format!("service/{name}"),
        format!("statefulset/{name}"),
        format!("secret/{name}-ca"),
        format!("metastorecluster/{name}"),
        format!("pod/{member}"),
        format!("pvc/data-{member}"),
    ] {
        let path = "--output=jsonpath={.metadata.managedFields[*].manager}";
        let managers = wait_until(&format!("{object} with its name"), TIMEOUT, || {
            let managers = kubectl(&["get", &object, path])?;
            let mut all = managers.split_whitespace();
            Ok(all.any(|manager| manager == OPERATOR).then_some(managers))
        })?;
        ensure!(
            !managers.contains("unknown"),
            "{object} was written by {managers}"
        );
    }
    Ok(())
}

#[test]
fn changed_or_deleted_objects_are_restored() -> Result<()> {
    let spec = json!({ "replicas": 1, "monitoring": { "enabled": true } });
    let cluster = Cluster::create("guarded", spec)?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    let name = cluster.name();
    let (clients, members) = (format!("service/{name}"), format!("service/{name}-peer"));
    let budget = format!("poddisruptionbudget/{name}");
    let dashboard = format!("configmap/{name}-etcd-dashboard");
    let all = [&clients, &members, &budget, &dashboard];
    let before =
        all.map(|object| content(object).and_then(|current| current.context(object.clone())));
    let before = before.into_iter().collect::<Result<Vec<_>>>()?;
    let expect_restored = |action: &str| {
        for (object, before) in all.iter().zip(&before) {
            wait_until(&format!("{object} after it was {action}"), TIMEOUT, || {
                Ok((content(object)?.as_ref() == Some(before)).then_some(()))
            })?;
        }
        cluster.wait_until_settled(1, TIMEOUT)
    };

    let changes = [
        json!({ "spec": { "selector": { "app": "another" }, "publishNotReadyAddresses": true } }),
        json!({ "spec": { "publishNotReadyAddresses": false } }),
        // A budget can have only one of the two fields, so the operator has to remove this one.
        json!({ "spec": { "minAvailable": null, "maxUnavailable": 1 } }),
        json!({ "data": null }),
    ];
    for (object, change) in all.iter().zip(&changes) {
        let change = change.to_string();
        kubectl(&["patch", object, "--type=merge", "--patch", &change])?;
    }
    expect_restored("changed")?;

    // The client service is not deleted, because it would get another port of the node.
    for object in [&members, &budget, &dashboard] {
        kubectl(&["delete", object])?;
    }
    expect_restored("deleted")
}

#[test]
fn objects_deleted_during_a_pause_are_restored_afterwards() -> Result<()> {
    let cluster = Cluster::start("paused", json!({ "replicas": 1 }))?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    cluster.change(&json!({ "paused": true }))?;
    let service = format!("service/{}", cluster.name());
    kubectl(&["delete", &service])?;
    // This returns after the operator has reconciled the cluster again and updated the status.
    cluster.change(&json!({ "clientService": { "annotations": { "seen": "again" } } }))?;
    cluster.wait_for_reason("Progressing", "Paused", TIMEOUT)?;
    ensure!(find(&service)?.is_none(), "{service} is back already");

    cluster.change(&json!({ "paused": false }))?;
    wait_until(&service, TIMEOUT, || find(&service))?;
    let read = cluster.read("greeting", TIMEOUT)?;
    ensure!(read == "hello\n", "afterwards there is {read:?}");
    Ok(())
}
