//! From a deletion to its revision, and back to its keys.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use metastore_harness::Target;
use metastore_harness::requests::{IntoOp, all, delete, delete_range, put, txn};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use serde_json::{Value, json};

use super::scene::{METASTORE, Scene};

async fn contents(scene: &Scene) -> Result<Vec<String>> {
    let keys = scene
        .clients()
        .await?
        .kv
        .range(all())
        .await?
        .into_inner()
        .kvs;
    let pairs = keys.iter();
    let pairs = pairs.map(|it| format!("{}={}", it.key.escape_ascii(), it.value.escape_ascii()));
    Ok(pairs.collect())
}

/// Returns the keys that `metastore undelete` names, each with its outcome.
fn undelete(scene: &Scene, flags: &str) -> Result<Vec<String>> {
    let output = scene.output(&format!("undelete -w json --prefix=/app/ {flags}"))?;
    let describe = |line| {
        let line: Value = serde_json::from_str(line)?;
        Ok(format!("{} {}", line["key"], line["outcome"]).replace('"', ""))
    };
    output.lines().map(describe).collect()
}

async fn undelete_keys(target: Target) -> Result<()> {
    let mut scene = Scene::start(target).await?;
    let mut clients = scene.clients().await?;
    clients
        .lease
        .lease_grant(LeaseGrantRequest { id: 7, ttl: 3600 })
        .await?;
    let lock = put("/app/lock", "held");
    clients.kv.put(PutRequest { lease: 7, ..lock }).await?;
    for key in ["/app/again", "/app/empty", "/app/stays", "/other"] {
        scene.put(key, "").await?;
    }
    let before = scene.put("/app/binary", &b"\0\xff\n"[..]).await?;

    clients
        .kv
        .delete_range(delete_range("/app/", "/app/s"))
        .await?;
    clients.kv.delete_range(delete("/other")).await?;
    scene.put("/app/again", "later").await?;
    scene.put("/app/stays", "later").await?;
    let newest = scene.archive().await?;

    let bursts = scene.history("--deleted --prefix=/app/")?;
    let summary = |it: &Value| json!([it["goBackTo"], it["prefix"], it["keys"]]);
    let bursts = Vec::from_iter(bursts.iter().map(summary));
    ensure!(bursts == [json!([before, "/app/", 4])], "{bursts:?}");

    let flags = format!("--until-revision={before}");
    let outcomes = |binary: &str, empty: &str| {
        [
            "/app/again existsAgain".to_owned(),
            format!("/app/binary {binary}"),
            format!("/app/empty {empty}"),
            "/app/lock hadLease".to_owned(),
        ]
    };
    ensure!(undelete(&scene, &flags)? == outcomes("missing", "missing"));
    ensure!(scene.revision().await? == newest);

    // An interrupted run has created one of the keys.
    scene.output(&format!("undelete --prefix=/app/b {flags} --yes"))?;
    let flags = format!("{flags} --yes");
    ensure!(undelete(&scene, &flags)? == outcomes("existsAgain", "created"));
    ensure!(undelete(&scene, &flags)? == outcomes("existsAgain", "existsAgain"));
    let expected = [
        "/app/again=later",
        r"/app/binary=\x00\xff\n",
        "/app/empty=",
        "/app/stays=later",
    ];
    ensure!(contents(&scene).await? == expected);
    ensure!(scene.revision().await? == newest + 2);

    let line = format!("undelete --prefix=/none/ {flags}");
    scene.expect_error(&line, &scene.backups, "has no key with the prefix")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_missing_keys_without_a_lease_are_created() -> Result<()> {
    undelete_keys(METASTORE).await?;
    undelete_keys(Target::Etcd).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_runs_write_each_key_once() -> Result<()> {
    let mut scene = Scene::start(METASTORE).await?;
    let mut clients = scene.clients().await?;
    // Together the values exceed a page of the command.
    for batch in 0..3 {
        let puts = (0..100).map(|it| put(format!("/app/{batch}/{it}"), vec![0; 4096]).op());
        clients.kv.txn(txn([], puts, [])).await?;
    }
    let line = format!(
        "undelete --prefix= --yes --until-revision={}",
        scene.revision().await?
    );
    clients
        .kv
        .delete_range(delete_range("/app/", "/app0"))
        .await?;
    let deleted = scene.archive().await?;

    let start = || {
        anyhow::Ok(
            scene
                .command(&line, &scene.backups)?
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?,
        )
    };
    for mut run in [start()?, start()?] {
        ensure!(run.wait()?.success());
    }
    ensure!(contents(&scene).await?.len() == 300 && scene.revision().await? == deleted + 300);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_kubernetes_is_listed_by_marks_and_never_written() -> Result<()> {
    let object = |kind: &str, mark: Value| {
        json!({"kind": kind, "metadata": {"deletionTimestamp": mark}}).to_string()
    };
    let mut scene = Scene::start(METASTORE).await?;
    let plain = scene.put("/app/key", "value").await?;
    scene
        .put("/own/secrets/shop/password", "k8s:enc:kms:v2:")
        .await?;
    scene
        .put("/own/namespaces/shop", object("Namespace", Value::Null))
        .await?;
    let before = scene
        .put(
            "/own/namespaces/kube-system",
            object("Namespace", Value::Null),
        )
        .await?;
    scene
        .put("/own/namespaces/shop", object("Namespace", json!("now")))
        .await?;
    for key in [
        "/own/secrets/shop/password",
        "/own/namespaces/shop",
        "/app/key",
    ] {
        scene.clients().await?.kv.delete_range(delete(key)).await?;
    }
    scene.archive().await?;

    let bursts = scene.history("--deleted --namespace=shop")?;
    let burst = bursts.first().filter(|_| bursts.len() == 1);
    let burst = burst.with_context(|| format!("{bursts:?}"))?;
    ensure!(
        burst["kind"] == "namespace" && burst["goBackTo"] == before,
        "{burst}"
    );
    ensure!(
        burst["unreadable"] == json!({"secrets": "encrypted"}),
        "{burst}"
    );

    let advice = "kubectl metastore undelete";
    let line = |revision| format!("undelete --prefix=/app/ --yes --until-revision={revision}");
    scene.expect_error(&line(plain), &scene.backups, advice)?;
    // Now only the past shows it.
    let mut clients = scene.clients().await?;
    clients
        .kv
        .delete_range(delete("/own/namespaces/kube-system"))
        .await?;
    scene.expect_error(&line(before), &scene.backups, advice)?;
    ensure!(contents(&scene).await?.is_empty());
    Ok(())
}
