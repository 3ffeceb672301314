//! A snapshot file alone has all revisions since its compaction.

use std::process::Command;

use anyhow::{Result, ensure};
use metastore_harness::requests::{all, delete, delete_range, physical_compaction, put};
use metastore_harness::{Cluster, Spec, Target, metastore_binary};
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest,
};
use serde_json::{Value, json};

use super::hash;
use super::scene::{METASTORE, Scene, revision_of};

const LEASE: i64 = 7;

async fn undelete_from_snapshot(target: Target) -> Result<()> {
    let scene = Scene::start(target).await?;
    let mut live = scene.clients().await?;
    scene.put("/app/key", "compacted").await?;
    let compacted = scene.put("/app/key", "first").await?;
    live.kv.compact(physical_compaction(compacted)).await?;
    let grant = LeaseGrantRequest {
        id: LEASE,
        ttl: 3600,
    };
    live.lease.lease_grant(grant).await?;
    let lock = put("/app/lock", "held");
    live.kv
        .put(PutRequest {
            lease: LEASE,
            ..lock
        })
        .await?;
    let before = scene.put("/app/key", "second").await?;
    let keys_before = live.kv.range(all()).await?.into_inner().kvs;
    let hash_before = hash(&mut live, 0).await?;

    live.kv.delete_range(delete_range("/app/", "/app0")).await?;
    live.lease
        .lease_revoke(LeaseRevokeRequest { id: LEASE })
        .await?;
    let newest = scene.put("/app/later", "").await?;
    let file = scene.save_snapshot()?;
    let run = |line: &str| {
        let output = scene.command(line, &file)?.output()?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };

    let report: Value = serde_json::from_str(&run("history --deleted -w json")?)?;
    ensure!(report["items"][0]["goBackTo"] == before, "{report}");
    ensure!(
        report["revisions"] == json!([[compacted, newest]]),
        "{report}"
    );
    let versions = run(&format!(
        "history --key=/app/key --value --until-revision={compacted}"
    ))?;
    ensure!(versions.trim_end().ends_with("first"), "{versions}");

    let flag = format!("--until-revision={before}");
    let (_server, mut past) = scene.serve(&file, &flag).await?;
    ensure!(revision_of(&mut past).await? == before);
    ensure!(past.kv.range(all()).await?.into_inner().kvs == keys_before);
    ensure!(hash(&mut past, 0).await? == hash_before);
    let request = LeaseTimeToLiveRequest {
        id: LEASE,
        keys: true,
    };
    ensure!(past.lease.lease_time_to_live(request).await?.get_ref().keys == ["/app/lock"]);

    let lines = run(&format!("undelete --prefix=/app/ --yes {flag}"))?;
    let words = Vec::from_iter(lines.split_whitespace()).join(" ");
    ensure!(
        words == "created /app/key skip, had a lease /app/lock",
        "{lines}"
    );
    let keys = live.kv.range(all()).await?.into_inner().kvs;
    ensure!(keys.len() == 2 && keys[0].value == "second", "{keys:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_return_from_a_snapshot_that_was_saved_after_their_deletion() -> Result<()> {
    undelete_from_snapshot(METASTORE).await?;
    undelete_from_snapshot(Target::Etcd).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_refused_for_other_revisions_and_for_a_past_of_kubernetes() -> Result<()> {
    let scene = Scene::start(METASTORE).await?;
    let mut live = scene.clients().await?;
    let system = "/own/namespaces/kube-system";
    scene.put("/app/key", "").await?;
    let compacted = scene.put(system, "").await?;
    live.kv.compact(physical_compaction(compacted)).await?;
    // Neither the live store nor the last revision of the snapshot shows Kubernetes.
    live.kv.delete_range(delete(system)).await?;
    live.kv.delete_range(delete("/app/key")).await?;
    let file = scene.save_snapshot()?;

    for (flag, text) in [
        ("--until-revision=3", "kubectl metastore undelete"),
        (
            "--until-revision=2",
            "only the revisions 3 to 5, and revision 2 needs an earlier",
        ),
        ("--until-revision=6", "needs a later one"),
        ("--until-time=1s", "takes --until-revision"),
    ] {
        scene.expect_error(
            &format!("undelete --prefix=/app/ --yes {flag}"),
            &file,
            text,
        )?;
    }
    ensure!(live.kv.range(all()).await?.get_ref().count == 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cluster_is_named_and_a_rejected_key_does_not_stop_the_others() -> Result<()> {
    let scene = Scene::start(METASTORE).await?;
    scene.put("/app/big", vec![0; 8192]).await?;
    let binary = put(&b"/app/\xff"[..], "small");
    scene.clients().await?.kv.put(binary).await?;
    let file = scene.save_snapshot()?;
    let versions = scene.command(r"history --key=/app/\xff", &file)?.output()?;
    ensure!(String::from_utf8(versions.stdout)?.contains("created"));

    let spec = Spec::new(METASTORE, 1).with_flags(["--max-request-bytes=4096"]);
    let other = Cluster::start(&spec).await?;
    let url = other.members()[0].client_url();
    let mut command = Command::new(metastore_binary()?);
    command.args(["undelete", "--prefix=/app/", "--yes", "--reserve-bytes=0"]);
    command.args(["--from", url]).env("TMPDIR", &scene.temp);
    let output = command.arg(&file).output()?;

    let lines = String::from_utf8(output.stdout)?;
    let words = Vec::from_iter(lines.split_whitespace()).join(" ");
    ensure!(words == r"rejected /app/big created /app/\xff", "{lines}");
    let messages = String::from_utf8(output.stderr)?;
    for text in [
        url,
        "this is another cluster",
        "too large",
        "has rejected 1 keys",
    ] {
        ensure!(messages.contains(text), "{messages}");
    }
    ensure!(output.status.code() == Some(1));
    Ok(())
}
