//! A patch of the pod template, labels on claims, Secrets and Services, fixed ports of the node, and clients without a certificate.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, claim, find, get, kubectl, node_address, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

const PART_OF: &str = "app.kubernetes.io/part-of";

fn spec() -> Result<Value> {
    let gateway = ["etcd", "gateway", "start", "--endpoints=127.0.0.1:2379"];
    let template = json!({ "spec": {
        "securityContext": { "runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 1000 },
        "dnsConfig": { "options": [{ "name": "timeout", "value": "3" }] },
        "volumes": [{ "name": "logs", "emptyDir": {} }],
        "initContainers": [{ "name": "before", "image": "lab/etcd:1", "command": ["etcdctl", "version"] }],
        "containers": [
            { "name": "gateway", "image": "lab/etcd:1", "command": gateway },
            {
                "name": "metastore",
                "startupProbe": { "periodSeconds": 1 },
                "volumeMounts": [{ "name": "logs", "mountPath": "/logs" }],
            },
        ],
    }});
    Ok(json!({
        "replicas": 1,
        "auth": { "enabled": true },
        "tls": { "client": { "passwordPort": true }, "extraSans": [node_address()?] },
        "clientService": { "type": "NodePort", "nodePort": 30079, "passwordNodePort": 30077, "externalTrafficPolicy": "Local" },
        "pod": { "labels": { PART_OF: "shop" }, "template": template },
    }))
}

#[test]
fn a_customized_cluster_serves_passwords_and_survives_a_forbidden_patch() -> Result<()> {
    let cluster = Cluster::create("custom", spec()?)?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    let pod = get("pod/custom-0")?;
    let containers = &pod["spec"]["containers"];
    ensure!(containers[2]["name"] == "gateway", "{containers}");
    ensure!(pod["spec"]["securityContext"]["runAsUser"] == 1000, "{pod}");
    let service = get("service/custom")?["spec"].take();
    ensure!(service["ports"][0]["nodePort"] == 30079, "{service}");
    ensure!(service["externalTrafficPolicy"] == "Local", "{service}");

    let template = "--output=go-template={{ .data.password | base64decode }}";
    let root = format!(
        "--user=root:{}",
        kubectl(&["get", "secret/custom-root", template])?
    );
    wait_until("a write with a password", TIMEOUT, || {
        Ok(cluster
            .etcdctl_without_certificate(30077, &[&root, "put", "a", "b"])
            .ok())
    })?;
    let anonymous = cluster.etcdctl_without_certificate(30077, &["get", "a"]);
    let is_rejected = anonymous
        .as_ref()
        .is_err_and(|error| error.to_string().contains("user name is empty"));
    ensure!(is_rejected, "without a password: {anonymous:?}");
    expect_refusal_without_authentication(&cluster, &root)?;
    claim("custom-backups")?;
    cluster.back_up("custom", &json!({ "claim": { "name": "custom-backups" } }))?;

    let pods = cluster.pods()?;
    let hostname = |name: Value| json!({ "pod": { "template": { "spec": { "hostname": name } } } });
    cluster.change(&hostname(json!("other")))?;
    let message = cluster.wait_for_reason("Progressing", "PodTemplateInvalid", TIMEOUT)?;
    ensure!(message.contains("spec.hostname"), "{message}");
    cluster.change(&hostname(Value::Null))?;
    change_label(&cluster, &json!("shop"))?;
    change_label(&cluster, &Value::Null)?;
    cluster.wait_until_settled(1, TIMEOUT)?;
    ensure!(cluster.pods()? == pods, "the member has restarted");
    Ok(())
}

fn expect_refusal_without_authentication(cluster: &Cluster, root: &str) -> Result<()> {
    // Otherwise the operator would enable it again.
    cluster.change(&json!({ "paused": true }))?;
    cluster.etcdctl_without_certificate(30077, &[root, "auth", "disable"])?;
    let anonymous = cluster.etcdctl_without_certificate(30077, &["get", "a"]);
    let text = format!("{anonymous:?}");
    ensure!(text.contains("while authentication is disabled"), "{text}");
    cluster.change(&json!({ "paused": false }))?;
    wait_until("a read with a password", TIMEOUT, || {
        let value = cluster.etcdctl_without_certificate(30077, &[root, "get", "a"]);
        Ok(value.ok().map(drop))
    })
}

/// Sets or removes a label in the spec, and waits until the existing objects and the template of future claims follow.
fn change_label(cluster: &Cluster, value: &Value) -> Result<()> {
    let extra = json!({ "labels": { PART_OF: value } });
    let all = json!({ "claims": extra, "secrets": extra, "services": extra });
    cluster.change(&json!({ "extraMetadata": all }))?;
    for (object, pointer) in [
        ("pvc/data-custom-0", ""),
        ("secret/custom-ca", ""),
        ("secret/custom-root", ""),
        ("secret/custom-server-tls", ""),
        ("service/custom", ""),
        ("service/custom-peer", ""),
        ("statefulset/custom", "/spec/volumeClaimTemplates/0"),
    ] {
        wait_until(&format!("the label {value} on {object}"), TIMEOUT, || {
            let object = find(object)?.unwrap_or_default();
            let labels = object.pointer(&format!("{pointer}/metadata/labels"));
            Ok(labels.filter(|labels| labels[PART_OF] == *value).map(drop))
        })?;
    }
    Ok(())
}
