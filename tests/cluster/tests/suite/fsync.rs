//! Each acknowledged put is on the disk, as the system calls of the member show.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_harness::requests::put;
use metastore_harness::{Cluster, Engine, Metrics, Spec, Target};

const PUTS: usize = 100;
const WAIT: Duration = Duration::from_secs(60);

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
            if line.ends_with("<unfinished ...>") {
                unfinished.push(thread)
            } else {
                completed += usize::from(succeeded(line))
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sync_that_has_not_returned_shows_in_a_metric() -> Result<()> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 1))?;
    // strace counts the calls of each thread, and no thread has that many during the start.
    let strace = "strace -D -f --output=/dev/null --trace=fdatasync --inject=fdatasync:when=50+:delay_enter=2s";
    let member = cluster.member(0);
    member.set_runner(strace.split(' ').map(Into::into).collect());
    member.start().await?;
    let url = member.client_url();
    let running_sync = async || -> Result<f64> {
        Metrics::scrape(url)
            .await?
            .value("metastore_wal_running_sync_seconds")
    };
    retry("no sync is running", WAIT, async || {
        ensure!(running_sync().await? <= 0.0);
        Ok(())
    })
    .await?;
    let mut clients = lazy_clients(url)?;
    let writes = async {
        loop {
            // A write may time out.
            let _ = clients.kv.put(put("key", "value")).await;
        }
    };
    // The second value shows that the page does not wait for the sync.
    let grows = retry("the metric grows during a sync", WAIT, async || {
        let (first, second) = (running_sync().await?, running_sync().await?);
        ensure!(first > 0.5 && second > first, "{first} s, then {second} s");
        Ok(())
    });
    tokio::select! {
        result = grows => result,
        result = writes => result,
    }
}
