//! `metastore top` with running members, and with their snapshot.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::requests::physical_compaction;
use metastore_harness::{Clients, Cluster, Engine, Spec, Target, Terminal, metastore_binary};
use metastore_mvcc::{EMPTY_STORE_BYTES, MAX_GROUPS};
use metastore_proto::etcdserverpb::SnapshotRequest;
use metastore_proto::requests::{IntoOp, delete, get, put, txn, watch_prefix};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};

const PODS: &str = "/registry/pods/";
/// Default limit of the operations in a transaction.
const MAX_TXN_OPS: usize = 128;

/// Returns the JSON that the command prints, or its error.
fn top(arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new(metastore_binary()?);
    let output = command.args(["top", "-w=json"]).args(arguments).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{error}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Returns the figures that both members and files have.
fn store_figures(report: &Value) -> Result<Value> {
    let groups = report["groups"].as_array().context("groups")?;
    let fields = ["prefix", "is_other", "keys", "bytes", "history_bytes"];
    let groups: Vec<_> = groups
        .iter()
        .map(|group| fields.map(|name| &group[name]))
        .collect();
    let sizes = groups
        .iter()
        .flat_map(|[.., bytes, history]| [bytes, history]);
    let sum: u64 = sizes.filter_map(|size| size.as_u64()).sum();
    assert_eq!(report["size"], EMPTY_STORE_BYTES + sum, "groups add up");
    let others = ["revision", "largest_keys", "most_rewritten_keys"];
    Ok(json!([others.map(|name| &report[name]), groups]))
}

/// Writes compacted, rewritten, deleted and recreated keys, and more prefixes of two segments than there can be groups.
async fn write_old_revisions(clients: &mut Clients) -> Result<()> {
    let kv = &mut clients.kv;
    for round in 0..3 {
        for pod in 0..20 {
            let value = vec![7; 10_000 + 100 * (pod % 7)];
            kv.put(put(format!("{PODS}a/{pod}"), value)).await?;
        }
        kv.delete_range(delete(format!("{PODS}a/{round}"))).await?;
        let written = kv.put(put("/registry/a.io/widgets/w", "1")).await?;
        if round == 0 {
            let revision = written.into_inner().header.context("a header")?.revision;
            kv.compact(physical_compaction(revision)).await?;
        }
    }
    kv.put(put(&b"\x1b[2J\xff"[..], vec![7; 20_000])).await?;
    for batch in 0..=MAX_GROUPS / MAX_TXN_OPS {
        let puts = (0..MAX_TXN_OPS).map(|at| put(format!("/z/{batch}-{at}/key"), "").op());
        kv.txn(txn([], puts, [])).await?;
    }
    Ok(())
}

/// Returns the flag that names the file.
async fn save_snapshot(cluster: &Cluster) -> Result<String> {
    let mut maintenance = cluster.clients(0).await?.maintenance;
    let snapshot = maintenance.snapshot(SnapshotRequest {}).await?;
    let (mut chunks, mut content) = (snapshot.into_inner(), Vec::new());
    while let Some(chunk) = chunks.message().await? {
        content.extend_from_slice(&chunk.blob);
    }
    let file = cluster.directory().join("snapshot.db");
    fs::write(&file, content)?;
    Ok(format!("--snapshot={}", file.display()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_etcd_has_the_figures_of_a_member_with_the_same_writes() -> Result<()> {
    let mut figures = Vec::new();
    for target in [Target::Etcd, Target::MetaStore(Engine::Memory)] {
        let cluster = Cluster::start(&Spec::new(target, 1)).await?;
        write_old_revisions(&mut cluster.clients(0).await?).await?;
        figures.push(store_figures(&top(&[&save_snapshot(&cluster).await?])?)?);
    }
    assert_eq!(figures[0], figures[1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_and_their_snapshot_have_the_same_figures() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 2)).await?;
    let mut clients = cluster.clients(0).await?;
    write_old_revisions(&mut clients).await?;
    let mut watches = Vec::new();
    for member in 0..2 {
        let mut clients = cluster.clients(member).await?;
        // After a linearizable read the member has all writes.
        clients.kv.range(get("a")).await?;
        let mut watch = clients.open_watches([watch_prefix(PODS)]).await?;
        watch.message().await?;
        watches.push(watch);
    }
    let file = save_snapshot(&cluster).await?;
    let [first, second] = [0, 1].map(|at| cluster.members()[at].client_url().to_owned());
    let endpoints = format!("--endpoints={first},{second}");
    let members = [endpoints.as_str(), "--interval=1ms"];

    for flag in ["--keys=30", "--depth=2"] {
        let live = top(&[&members[..], &[flag]].concat())?;
        assert_eq!(store_figures(&live)?, store_figures(&top(&[&file, flag])?)?);
    }
    let report = top(&members)?;
    let pods = ["prefix", "keys", "watchers", "writes_per_second"];
    let pods = pods.map(|name| &report["groups"][0][name]);
    assert_eq!(json!(pods), json!([PODS, 19, 2, 0.0]));
    assert_eq!(report["largest_keys"][0]["key"], r"\u{1b}[2J\xff");
    assert_eq!(report["clients"][0]["address"], "127.0.0.1");

    cluster.member(0).kill()?;
    let report = top(&members)?;
    assert_eq!(report["source"], second);
    let note = report["notes"][0].as_str().context("a note")?;
    assert!(note.starts_with(&first), "{note}");
    cluster.member(1).kill()?;
    let error = top(&members).err().context("an error")?.to_string();
    assert!(error.contains(&first) && error.contains(&second), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn q_ends_the_live_view_and_restores_the_terminal() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    let commands = r#"modes=$(stty -g) && "$BINARY" top && test "$(stty -g)" = "$modes""#;
    let mut terminal = Terminal::start(commands, cluster.members()[0].client_url())?;
    let session = async {
        let mut text = String::new();
        while !text.contains("at revision") {
            ensure!(terminal.screen.read_line(&mut text).await? > 0, "{text:?}");
        }
        terminal.keyboard.write_all(b"xq").await?;
        terminal.wait_success().await?;
        Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), session).await?
}
