//! The exit code of a member with corrupt data. Supervisors replace the data directory after this code, so no other
//! error may have it.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::requests::put;
use metastore_harness::{Cluster, Engine, Exit, Spec, Target};

const TIMEOUT: Duration = Duration::from_secs(60);
const CORRUPT_DATA: i32 = 65;

/// Changes the bytes of a file.
type Change = fn(&mut Vec<u8>);

/// Changed files in the directory `member`, and the exit code that each change causes.
const CHANGES: &[(&str, Change, i32)] = &[
    ("METASTORE", Vec::clear, CORRUPT_DATA),
    ("IDENTITY", Vec::clear, CORRUPT_DATA),
    ("state/CURRENT", Vec::clear, CORRUPT_DATA),
    ("state/1/FORMAT", Vec::clear, CORRUPT_DATA),
    ("state/1/rocksdb/CURRENT", Vec::clear, CORRUPT_DATA),
    (
        "log/0000000000000001.wal",
        |log| log[100] ^= 1,
        CORRUPT_DATA,
    ),
    // A newer version can read these.
    (
        "METASTORE",
        |mark| *mark = br#"{"format":9,"engine":"rocksdb"}"#.to_vec(),
        1,
    ),
    (
        "state/1/FORMAT",
        |format| *format = b"metastore-engine rocksdb 9\n".to_vec(),
        1,
    ),
];

/// Starts the member, which must exit with this code and log what it means.
async fn check_exit(cluster: &mut Cluster, change: &str, code: i32) -> Result<()> {
    cluster.member(0).launch()?;
    let process = cluster.member(0).process()?;
    let exit = process.wait(TIMEOUT).await?;
    let log = process.tail(10);
    ensure!(exit == Exit::Code(code), "{change}: {exit:?}\n{log}");
    // Beside a directory of etcd, the import has its own advice.
    ensure!(
        log.contains("--salvage") || change == "etcd's data",
        "{change}: {log}"
    );
    let advises_replacement = log.contains("another start does not help");
    ensure!(
        advises_replacement == (code == CORRUPT_DATA),
        "{change}: {log}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_corrupt_data_causes_exit_code_65() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::RocksDb), 1)).await?;
    cluster.clients(0).await?.kv.put(put("a", "1")).await?;
    cluster.member(0).stop().await?;
    let directory = cluster.members()[0].data_dir().join("member");
    for (name, change, code) in CHANGES {
        let file = directory.join(name);
        // The content after the last start.
        let original = fs::read(&file).with_context(|| format!("reading {name}"))?;
        let mut changed = original.clone();
        change(&mut changed);
        fs::write(&file, changed)?;
        check_exit(&mut cluster, name, *code).await?;
        fs::write(&file, original)?;
    }
    let (log, moved_log) = (directory.join("log"), directory.join("aside"));
    fs::rename(&log, &moved_log)?;
    for _ in 0..2 {
        check_exit(&mut cluster, "no directory for the log", CORRUPT_DATA).await?;
    }
    fs::create_dir(&log)?;
    for _ in 0..2 {
        check_exit(&mut cluster, "an empty directory for the log", CORRUPT_DATA).await?;
    }
    // No start has created another log.
    fs::remove_dir(&log)?;
    fs::rename(&moved_log, &log)?;
    // Nothing else was changed.
    cluster.member(0).start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn correctable_errors_exit_with_code_1() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::Memory), 1)).await?;
    cluster.member(0).stop().await?;
    let directory = cluster.members()[0].data_dir().join("member");
    // The directory can be a mount point whose volume is not mounted.
    let other_directory = cluster.directory().join("elsewhere");
    fs::create_dir(&other_directory)?;
    let other_log_flag = format!("--wal-dir={}", other_directory.display());
    for flag in ["--storage-engine=rocksdb", other_log_flag.as_str()] {
        cluster.member(0).flags_mut().push(flag.into());
        check_exit(&mut cluster, flag, 1).await?;
        cluster.member(0).flags_mut().pop();
    }

    // The log is moved, and a later start lacks the flag.
    let log = directory.join("log");
    fs::remove_dir(&other_directory)?;
    fs::rename(&log, &other_directory)?;
    cluster.member(0).flags_mut().push(other_log_flag.into());
    cluster.member(0).start().await?;
    cluster.member(0).stop().await?;
    cluster.member(0).flags_mut().pop();
    for _ in 0..2 {
        check_exit(&mut cluster, "no directory for the log", 1).await?;
    }
    fs::create_dir(&log)?;
    check_exit(&mut cluster, "an empty directory for the log", 1).await?;
    // The volume of the log is not mounted.
    let unmounted = cluster.directory().join("unmounted");
    fs::rename(&other_directory, &unmounted)?;
    check_exit(&mut cluster, "a log that is not mounted", 1).await?;
    // The marker file of an earlier version does not contain the log directory, but the state shows that there was a
    // log.
    let old_marker = r#"{"format":1,"engine":"memory"}"#;
    fs::write(directory.join("METASTORE"), old_marker)?;
    for _ in 0..2 {
        check_exit(&mut cluster, "an unknown log file", 1).await?;
    }
    // No start has created another log.
    fs::remove_dir(&log)?;
    fs::rename(&unmounted, &log)?;

    // A file cannot be opened as a directory, even by root.
    let (state, moved_state) = (directory.join("state"), directory.join("aside"));
    fs::rename(&state, &moved_state)?;
    fs::write(&state, "")?;
    check_exit(&mut cluster, "no directory for the state", 1).await?;
    fs::remove_file(&state)?;
    fs::rename(&moved_state, &state)?;

    fs::create_dir(directory.join("snap"))?;
    check_exit(&mut cluster, "etcd's data", 1).await?;
    fs::remove_dir(directory.join("snap"))?;
    cluster.member(0).start().await
}
