//! The API server applies the validation rules of the custom resources, also if a field is removed.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, apply, find, get, kubectl, wait_until};
use serde_json::{Value, json};

use crate::TIMEOUT;

fn expect_rejection(result: Result<()>, reason: &str) -> Result<()> {
    let error = result
        .err()
        .with_context(|| format!("not refused: {reason}"))?;
    ensure!(error.to_string().contains(reason), "{error}");
    Ok(())
}

/// Returns the response of the API server to a change of a spec, without applying it.
fn try_change(object: &str, spec: &Value) -> Result<()> {
    let patch = json!({ "spec": spec }).to_string();
    let flags = ["--type=merge", "--dry-run=server", "--patch", &patch];
    kubectl(&[&["patch", object][..], &flags].concat()).map(drop)
}

#[test]
fn invalid_clusters_are_rejected() -> Result<()> {
    let cases = [
        ("ill.named", json!({}), "no dot"),
        ("1ll", json!({}), "begins with a letter"),
        ("ill", json!({ "replicas": 0 }), "spec.replicas"),
        (
            "ill",
            json!({ "storage": { "size": "much" } }),
            "not a size",
        ),
        (
            "ill",
            json!({ "extraArgs": { "data-dir": "/tmp" } }),
            "are set by the operator",
        ),
        (
            "ill",
            json!({ "extraArgs": { "strict-reconfig-check": "false" } }),
            "are set by the operator",
        ),
        (
            "ill",
            json!({ "tls": { "extraSans": ["my host"] } }),
            "a certificate has names",
        ),
        (
            "ill",
            json!({ "clientService": { "annotations": { "my team": "a" } } }),
            "a key is not a name",
        ),
        (
            "ill",
            json!({ "pod": { "labels": { "team": "a b" } } }),
            "a value of a label",
        ),
        (
            "ill",
            json!({ "auth": { "enabled": true }, "tls": { "enabled": false } }),
            "auth needs tls",
        ),
    ];
    for (name, spec, reason) in cases {
        expect_rejection(Cluster::create(name, spec).map(drop), reason)?;
    }
    Ok(())
}

#[test]
fn contradictory_tasks_and_roles_are_rejected() -> Result<()> {
    let object = |kind: &str, spec: Value| {
        let (api, metadata) = ("metastore.io/v1alpha1", json!({ "name": "ill" }));
        json!({ "apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec })
    };
    let task = json!({ "clusterName": "ill", "defragment": {}, "moveLeader": { "ordinal": 0 } });
    expect_rejection(apply(&object("MetaStoreTask", task)), "name one of")?;
    let permission = json!({ "grant": "Read", "key": "/a", "prefix": "/b" });
    let role = json!({ "clusterName": "ill", "permissions": [permission] });
    expect_rejection(
        apply(&object("MetaStoreRole", role)),
        "name a key or a prefix",
    )
}

#[test]
fn both_versions_have_the_same_objects_and_rules() -> Result<()> {
    let role = |version: &str, prefix: &str| {
        let permissions = json!([{ "grant": "Read", "prefix": prefix }]);
        json!({
            "apiVersion": format!("metastore.io/{version}"),
            "kind": "MetaStoreRole",
            "metadata": { "name": "versioned" },
            "spec": { "clusterName": "none", "permissions": permissions },
        })
    };
    apply(&role("v1alpha1", "/old"))?;
    apply(&role("v1beta1", "/new"))?;
    for version in ["v1alpha1", "v1beta1"] {
        let object = format!("metastoreroles.{version}.metastore.io/versioned");
        let read = get(&object)?;
        let expected = role(version, "/new");
        ensure!(
            read["apiVersion"] == expected["apiVersion"] && read["spec"] == expected["spec"],
            "{object} is {read}"
        );
        let empty = json!({ "permissions": [{ "grant": "Read" }] });
        expect_rejection(try_change(&object, &empty), "name a key or a prefix")?;
    }
    kubectl(&["delete", "metastorerole/versioned", "--wait=false"]).map(drop)
}

#[test]
fn unsupported_changes_are_rejected() -> Result<()> {
    let policy = json!({ "enabled": true, "clients": [{ "podSelector": {} }] });
    let spec = json!({
        "replicas": 1,
        "engine": "Memory",
        "networkPolicy": policy,
    });
    let cluster = Cluster::create("ruled", spec)?;
    // Until then the version and the domain can be corrected.
    cluster.wait_for("condition=Available", TIMEOUT)?;
    let change = |spec: &Value| try_change("metastorecluster/ruled", spec);
    let distant_version = format!("{}.99.0", env!("CARGO_PKG_VERSION_MAJOR"));
    let rejected = [
        (json!({ "engine": null }), "the engine cannot be changed"),
        (
            json!({ "clusterDomain": "example.org" }),
            "the cluster domain cannot be changed",
        ),
        (json!({ "version": "99.0.0" }), "no other major version"),
        (
            json!({ "version": distant_version }),
            "one minor version at a time",
        ),
        (
            json!({ "autoCompaction": { "mode": "Periodic", "retention": "1d" } }),
            "a day is 24h",
        ),
        (
            json!({ "autoCompaction": { "mode": "Periodic", "retention": "9999999h" } }),
            "a day is 24h",
        ),
        (
            json!({ "tls": { "enabled": false } }),
            "TLS cannot be turned off again",
        ),
        (
            json!({ "bootstrap": { "restore": { "backupName": "monday" } } }),
            "neither add nor remove it",
        ),
    ];
    for (spec, reason) in &rejected {
        expect_rejection(change(spec), reason)?;
    }
    change(&json!({ "storage": { "size": "2Gi" } }))?;
    cluster.create_task("lead", &json!({ "moveLeader": { "ordinal": 0 } }))?;
    let another = json!({ "moveLeader": { "ordinal": 1 } });
    expect_rejection(
        try_change("metastoretask/ruled-lead", &another),
        "a task is done once",
    )?;

    // The API server accepts it. Its enforcement depends on the network.
    let policy = format!("networkpolicy/{}", cluster.name());
    wait_until(&policy, TIMEOUT, || find(&policy)).map(drop)
}
