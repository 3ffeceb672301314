//! The processor time of the commands, against that of a restore, in a directory with four backups
//! of which two have 400,000 changes each.

use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use metastore_harness::metastore_binary;
use metastore_harness::requests::{IntoOp, delete, physical_compaction, put, txn};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::scene::{METASTORE, Scene};

const CHANGES: usize = 400_000;
const CHANGES_PER_REVISION: usize = 4;
const OBJECTS: usize = 20_000;

/// Returns the processor time of all threads of a process, in ticks of the kernel.
fn ticks(process: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let (_, fields) = status.rsplit_once(") ").context("a name")?;
    let times = fields.split(' ').skip(11).take(2);
    times.map(|field| Ok(field.parse::<u64>()?)).sum()
}

fn measure(command: &mut Command) -> Result<u64> {
    let mut child = command.stdout(Stdio::null()).spawn()?;
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_child(&child)), options)?;
    let ticks = ticks(child.id());
    ensure!(child.wait()?.success(), "{command:?}");
    ticks
}

/// Writes objects of 500 bytes in JSON, which is the most expensive format. A tenth of the changes are deletions.
async fn fill(scene: &Scene) -> Result<()> {
    let operation = |number: usize| {
        let object = number % OBJECTS;
        let key = format!("/registry/example.com/widgets/n{}/w{object}", object % 100);
        if number / OBJECTS % 10 == 5 {
            return delete(key).op();
        }
        let fields =
            (0..16).map(|field| format!(r#""field{field}":"{:016x}""#, rand::random::<u64>()));
        let spec = Vec::from_iter(fields).join(",");
        let value = format!(r#"{{"kind":"Widget","metadata":{{"name":"w"}},"spec":{{{spec}}}}}"#);
        put(key, value).op()
    };

    let namespace = r#"{"kind":"Namespace","metadata":{}}"#;
    scene
        .put("/registry/namespaces/kube-system", namespace)
        .await?;
    let clients = scene.clients().await?;
    let requests = (0..CHANGES).step_by(CHANGES_PER_REVISION).map(|first| {
        let request = txn([], (first..first + CHANGES_PER_REVISION).map(operation), []);
        let mut kv = clients.kv.clone();
        async move { kv.txn(request).await.map(drop) }
    });
    Ok(stream::iter(requests).buffered(64).try_collect().await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes 800,000 changes: make soak"]
#[allow(clippy::print_stdout)]
async fn soak_reading_the_past_costs_at_most_two_restores() -> Result<()> {
    let mut scene = Scene::start(METASTORE).await?;
    let mut revision = 0;
    for next_backup in [2, 4] {
        fill(&scene).await?;
        revision = scene.archive().await?;
        // Otherwise the next snapshot would have the measured revision, too.
        let compacted = scene.put("/compacted", "").await?;
        scene.archive().await?;
        scene
            .clients()
            .await?
            .kv
            .compact(physical_compaction(compacted))
            .await?;
        scene.begin_backup(next_backup).await?;
        if next_backup == 2 {
            scene.begin_backup(3).await?;
        }
    }
    scene.stop_backups().await?;
    // The newest backup has just begun, and an accident would be at the end of the third.
    let target = format!("--until-revision={revision}");

    let mut restore = Command::new(metastore_binary()?);
    restore
        .args(["snapshot", "restore", "--bump-revision=0", &target])
        .arg(&scene.backups);
    restore
        .arg("--data-dir")
        .arg(scene.cluster.directory().join("restored"));
    let restore = measure(&mut restore)?;

    let (served, _) = scene.serve(&scene.backups, &target).await?;
    let mut costs = vec![("snapshot serve", ticks(served.id())?)];
    for line in [
        "history --deleted",
        "history --key=/registry/example.com/widgets/n0/w0 --value",
    ] {
        costs.push((line, measure(&mut scene.command(line, &scene.backups)?)?));
    }
    for (line, ticks) in &costs {
        println!("soak: {line}: {ticks} ticks of processor time, and a restore {restore}");
    }
    ensure!(costs.iter().all(|(_, ticks)| *ticks <= 2 * restore));
    Ok(())
}
