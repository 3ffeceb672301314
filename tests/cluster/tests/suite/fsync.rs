//! Each acknowledged put is on the disk, as the system calls of the member show.

use std::fs;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, put};
use metastore_harness::{Cluster, Engine, Spec, Target};

const PUTS: usize = 100;

/// Counts the completed syncs of log segments in the output of strace. A segment in preparation has another suffix.
fn completed_syncs(trace: &str) -> usize {
    let mut unfinished = Vec::new();
    let mut completed = 0;
    for line in trace.lines() {
        let thread = line.split_whitespace().next().unwrap_or_default();
        if line.contains("<... fdatasync resumed>") {
            let position = unfinished
                .iter()
                .position(|unfinished_thread| *unfinished_thread == thread);
            if let Some(index) = position {
                unfinished.swap_remove(index);
                completed += usize::from(succeeded(line));
            }
        } else if line.contains("fdatasync(") && line.contains(".wal>") {
            match line.ends_with("<unfinished ...>") {
                true => unfinished.push(thread),
                false => completed += usize::from(succeeded(line)),
            }
        }
    }
    completed
}

/// strace pads a short line before the result.
fn succeeded(line: &str) -> bool {
    line.ends_with(" = 0")
}

#[test]
fn counts_only_completed_syncs_of_the_log() {
    let trace = "7 fdatasync(9</d/log/0001.wal>) = 0\n\
                 7 fdatasync(9</d/log/0002.tmp>) = 0\n\
                 8 fdatasync(9</d/log/0001.wal> <unfinished ...>\n\
                 7 fdatasync(9</d/log/0001.wal>) = -1 EIO (Input/output error)\n\
                 9 <... fdatasync resumed>) = 0\n\
                 8 <... fdatasync resumed>)             = 0";
    assert_eq!(completed_syncs(trace), 2);
}

/// Returns how often the log was synced during [`PUTS`] puts.
async fn syncs_of_puts(spec: &Spec) -> Result<usize> {
    let mut cluster = Cluster::prepare(spec)?;
    let file = cluster.directory().join("trace");
    // Many systems do not let an ordinary user attach strace to a running process. With -D, the member remains a child
    // of the test.
    let strace = ["strace", "-D", "-f", "-y", "-e", "trace=fdatasync", "-o"];
    let runner = strace
        .map(Into::into)
        .into_iter()
        .chain([file.clone().into()]);
    let member = cluster.member(0);
    member.set_runner(runner.collect());
    member
        .start()
        .await
        .context("a member under strace, which tests/cluster/run.sh installs")?;
    let mut clients = lazy_clients(member.client_url())?;
    clients.kv.put(put("first", "value")).await?;
    // strace writes the line of a call before the member continues.
    let before = completed_syncs(&fs::read_to_string(&file)?);
    for number in 0..PUTS {
        clients.kv.put(put(format!("key{number}"), "value")).await?;
    }
    Ok(completed_syncs(&fs::read_to_string(&file)?) - before)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_acknowledged_put_is_synced() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let syncs = syncs_of_puts(&Spec::new(Target::MetaStore(engine), 1)).await?;
        ensure!(syncs >= PUTS, "{engine:?}: {syncs} syncs for {PUTS} puts");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flag_disables_syncs() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1);
    for (flag, is_synced) in [
        ("--unsafe-no-fsync", false),
        ("--unsafe-no-fsync=false", true),
    ] {
        let syncs = syncs_of_puts(&spec.clone().with_flags([flag])).await?;
        ensure!(
            (syncs > 0) == is_synced,
            "{flag}: {syncs} syncs for {PUTS} puts"
        );
    }
    Ok(())
}
