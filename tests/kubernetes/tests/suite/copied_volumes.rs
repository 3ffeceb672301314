//! A cluster is restored from a backup of its objects and volumes, as Velero does it: with new UIDs, and without owners and statuses.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{
    Cluster, NAMESPACE, apply, copy_volume, find, get, install_operator, kubectl, plugin, wait,
    wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Namespace of the original. Its copy is in that of the other cases.
const ORIGINAL: &str = "e2e-original";
const NAME: &str = "twin";
const CLUSTER: &str = "metastorecluster/twin";

#[test]
#[ignore = "needs the lab: it copies the directories of volumes"]
fn a_copy_beside_the_original_stays_stopped_until_it_is_detached() -> Result<()> {
    let manifest = Cluster::manifest("v1beta1", NAME, &json!({}))?;
    create_original(&manifest)?;
    etcdctl_of_original("put", &["put", "owner", "production"])?;
    let original = objects_of_original(CLUSTER)?;
    hibernate_original(true)?;
    let selector = format!("--selector=metastore.io/cluster={NAME}");
    in_original(&["wait", "pods", &selector, "--for=delete", "--timeout=300s"])?;
    copy_secrets_and_volumes()?;
    hibernate_original(false)?;

    apply(&manifest)?;
    let copy = Cluster::applied(NAME);
    let message = copy.wait_for_reason("Ready", "VolumeCopied", TIMEOUT)?;
    ensure!(
        message.contains(ORIGINAL) && message.contains("detach-copy"),
        "{message}"
    );
    copy.wait_for("jsonpath={.status.replicas}=0", TIMEOUT)?;
    in_original(&[
        "wait",
        CLUSTER,
        "--for=condition=Available",
        "--timeout=300s",
    ])?;
    etcdctl_of_original("later", &["put", "later", "production"])?;
    let copied_ca = copy.ca_bundle()?;

    let output = plugin(&["detach-copy", NAME]).with_context(|| events(NAMESPACE))?;
    ensure!(output.contains("is an independent cluster"), "{output}");
    copy.wait_until_settled(3, 2 * TIMEOUT)?;
    ensure!(
        copy.read("owner", TIMEOUT)? == "production\n",
        "the copied data is missing"
    );
    ensure!(
        copy.read("later", TIMEOUT)?.is_empty(),
        "the copy follows the original"
    );
    copy.etcdctl(&["put", "owner", "staging"])?;
    ensure!(
        copy.ca_bundle()? != copied_ca,
        "the copy has the CA of the original"
    );
    let members = copy.etcdctl(&["member", "list"])?;
    ensure!(!members.contains(ORIGINAL), "{members}");
    let id = &original["status"]["clusterId"];
    ensure!(
        copy.object()?["status"]["clusterId"] != *id,
        "both have the ID {id}"
    );

    let owner = etcdctl_of_original("get", &["get", "owner", "--print-value-only"])?;
    ensure!(owner == "production\n", "the original has {owner:?}");
    let members = etcdctl_of_original("members", &["member", "list"])?;
    ensure!(
        members.matches(&format!(".{ORIGINAL}.svc.")).count() == 6,
        "{members}"
    );
    kubectl(&["delete", "namespace", ORIGINAL, "--wait=false"]).map(drop)
}

#[test]
fn a_restore_into_the_same_namespace_continues_and_owns_its_secrets() -> Result<()> {
    let auth = json!({ "enabled": true });
    let storage = json!({ "size": "1Gi", "retention": "Retain" });
    let cluster = Cluster::create("reborn", json!({ "auth": auth, "storage": storage }))?;
    let user = json!({
        "apiVersion": "metastore.io/v1beta1",
        "kind": "MetaStoreUser",
        "metadata": { "name": "reborn-web" },
        "spec": { "clusterName": "reborn", "userName": "web", "certificateSecretName": "reborn-web" },
    });
    apply(&user)?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    wait("metastoreuser/reborn-web", "condition=Ready", TIMEOUT)?;
    let (members, ca) = (cluster.members()?, cluster.ca_bundle()?);
    let names = [
        "ca",
        "peer-ca",
        "server-tls",
        "peer-tls",
        "operator-tls",
        "client-tls",
        "root",
        "web",
    ];
    let names = names.map(|name| format!("secret/reborn-{name}"));
    let secrets = names
        .iter()
        .map(|name| get(name))
        .collect::<Result<Vec<_>>>()?;

    kubectl(&["delete", "metastorecluster/reborn", "--cascade=foreground"])?;
    kubectl(&["delete", "metastoreuser/reborn-web"])?;
    for (name, secret) in names.iter().zip(&secrets) {
        wait_until(&format!("the deletion of {name}"), TIMEOUT, || {
            Ok(find(name)?.is_none().then_some(()))
        })?;
        apply(&restored(secret))?;
    }
    apply(&Cluster::manifest(
        "v1beta1",
        "reborn",
        &json!({ "auth": auth }),
    )?)?;
    apply(&user)?;

    cluster.wait_until_settled(3, TIMEOUT)?;
    wait("metastoreuser/reborn-web", "condition=Ready", TIMEOUT)?;
    ensure!(
        cluster.members()? == members,
        "the members are not those of the volumes"
    );
    ensure!(cluster.ca_bundle()? == ca, "the CA was replaced");
    for name in &names {
        let owner = if name.ends_with("-web") {
            get("metastoreuser/reborn-web")?
        } else {
            cluster.object()?
        };
        let owners = get(name)?["metadata"]["ownerReferences"].take();
        ensure!(
            owners[0]["uid"] == owner["metadata"]["uid"],
            "{name} has the owners {owners}"
        );
    }
    kubectl(&["delete", "metastoreuser/reborn-web", "--wait=false"]).map(drop)
}

/// Returns an object as it is restored into the namespace of the cases.
fn restored(object: &Value) -> Value {
    let (mut restored, metadata) = (object.clone(), &object["metadata"]);
    restored["metadata"] = json!({ "name": metadata["name"] });
    for field in ["labels", "annotations"]
        .into_iter()
        .filter(|field| metadata[*field].is_object())
    {
        restored["metadata"][field] = metadata[field].clone();
    }
    if let Some(fields) = restored.as_object_mut() {
        fields.remove("status");
    }
    restored
}

/// Copies the Secrets, and the volumes as snapshots do: the new claims have no annotations.
fn copy_secrets_and_volumes() -> Result<()> {
    let secrets = objects_of_original("secrets")?;
    for secret in secrets["items"].as_array().into_iter().flatten() {
        if secret["metadata"]["labels"]["metastore.io/cluster"] == NAME {
            apply(&restored(secret))?;
        }
    }
    for ordinal in 0..3 {
        let claim = objects_of_original(&format!("pvc/data-{NAME}-{ordinal}"))?;
        let host = format!("{NAME}-{ordinal}.{NAME}-peer.{ORIGINAL}.svc.cluster.local");
        ensure!(
            claim["metadata"]["annotations"]["metastore.io/host"] == host,
            "{claim}"
        );
        let volume = claim["spec"]["volumeName"]
            .as_str()
            .context("an unbound claim")?;
        let mut copy = restored(&claim);
        copy["metadata"]["annotations"] = json!({});
        copy["spec"]["volumeName"] = json!(copy_volume(volume, &format!("data-{NAME}-{ordinal}"))?);
        apply(&copy)?;
    }
    Ok(())
}

fn create_original(manifest: &Value) -> Result<()> {
    kubectl(&["create", "namespace", ORIGINAL])?;
    // The CRDs belong to the other operator's chart.
    install_operator(&[
        "--set=crds.create=false",
        &format!("--namespace={ORIGINAL}"),
    ])?;
    let mut original = manifest.clone();
    original["metadata"]["namespace"] = json!(ORIGINAL);
    apply(&original)?;
    in_original(&["wait", CLUSTER, "--for=condition=Ready", "--timeout=300s"]).map(drop)
}

fn hibernate_original(hibernated: bool) -> Result<()> {
    let patch = json!({ "spec": { "hibernated": hibernated } }).to_string();
    in_original(&["patch", CLUSTER, "--type=merge", "--patch", &patch]).map(drop)
}

/// Returns the output of etcdctl in a pod with this name.
fn etcdctl_of_original(pod: &str, arguments: &[&str]) -> Result<String> {
    let endpoints = format!("--endpoints=https://{NAME}:2379");
    let tls = [
        "--cacert=/tls/ca.crt",
        "--cert=/tls/tls.crt",
        "--key=/tls/tls.key",
    ];
    let timeouts = ["--dial-timeout=60s", "--command-timeout=60s"];
    let command = [&["etcdctl", &endpoints][..], &tls, &timeouts, arguments].concat();
    apply(&json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": pod, "namespace": ORIGINAL },
        "spec": {
            "restartPolicy": "Never",
            "containers": [{
                "name": "etcdctl",
                "image": "lab/etcd:1",
                "command": command,
                "volumeMounts": [{ "name": "tls", "mountPath": "/tls", "readOnly": true }],
            }],
            "volumes": [{ "name": "tls", "secret": { "secretName": format!("{NAME}-client-tls") } }],
        },
    }))?;
    let phase = wait_until("the end of etcdctl in a pod", TIMEOUT, || {
        let phase = objects_of_original(&format!("pod/{pod}"))?["status"]["phase"].take();
        Ok((phase == "Succeeded" || phase == "Failed").then_some(phase))
    })?;
    let output = in_original(&["logs", pod])?;
    ensure!(phase == "Succeeded", "etcdctl failed: {output}");
    Ok(output)
}

fn objects_of_original(name: &str) -> Result<Value> {
    Ok(serde_json::from_str(&in_original(&[
        "get",
        name,
        "--output=json",
    ])?)?)
}

fn in_original(arguments: &[&str]) -> Result<String> {
    let namespace = format!("--namespace={ORIGINAL}");
    kubectl(&[&[&*namespace], arguments].concat()).with_context(|| events(ORIGINAL))
}

fn events(namespace: &str) -> String {
    let events = kubectl(&["get", "events", &format!("--namespace={namespace}")]);
    events.unwrap_or_else(|error| error.to_string())
}
