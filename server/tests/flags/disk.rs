//! Flags for the disk and the memory of a member.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::{Cluster, Engine, Exit};
use metastore_proto::requests::{get, put};

use crate::member;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_keeps_its_engine() -> Result<()> {
    let mut cluster = Cluster::start(&member(Engine::Memory, &[])).await?;
    let marker = cluster.members()[0].data_dir().join("member/METASTORE");
    ensure!(fs::read_to_string(&marker)?.contains("\"memory\""));
    let member = cluster.member(0);
    member.stop().await?;
    member.flags_mut().push("--storage-engine=rocksdb".into());
    member.launch()?;
    let exit = member.process()?.wait(Duration::from_secs(60)).await?;
    ensure!(exit == Exit::Code(1), "{exit:?}");
    member.flags_mut().push("--data-dir".into());
    member
        .flags_mut()
        .push(marker.with_file_name("other").into());
    member.start().await?;
    let other = marker.with_file_name("other/member/METASTORE");
    ensure!(fs::read_to_string(&other)?.contains("\"rocksdb\""));
    Ok(())
}

/// Returns the size of a write buffer in RocksDB's newest options file.
fn write_buffer_bytes(directory: &Path) -> Result<u64> {
    let mut files: Vec<_> = fs::read_dir(directory)?
        .map(|file| Ok(file?.path()))
        .collect::<Result<_>>()?;
    files.retain(|file| file.to_string_lossy().contains("/OPTIONS-"));
    files.sort();
    let text = fs::read_to_string(files.last().context("no file of options")?)?;
    let line = text
        .lines()
        .rfind(|line| line.trim_start().starts_with("write_buffer_size="))
        .context("no size of a write buffer")?;
    Ok(line
        .trim()
        .trim_start_matches("write_buffer_size=")
        .parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_write_buffers_follow_the_engine_memory_flag() -> Result<()> {
    let mut sizes = Vec::new();
    for flag in [
        "--engine-memory-bytes=33554432",
        "--engine-memory-bytes=67108864",
    ] {
        let cluster = Cluster::start(&member(Engine::RocksDb, &[flag])).await?;
        let state = cluster.members()[0]
            .data_dir()
            .join("member/state/1/rocksdb");
        sizes.push(write_buffer_bytes(&state)?);
    }
    ensure!(sizes[1] == 2 * sizes[0], "write buffers of {sizes:?} bytes");
    Ok(())
}

fn oldest_segment(log: &Path) -> Result<u64> {
    let mut oldest = None;
    for file in fs::read_dir(log)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if let Some(number) = name.strip_suffix(".wal") {
            let number = u64::from_str_radix(number, 16)?;
            oldest = Some(oldest.map_or(number, |oldest: u64| oldest.min(number)));
        }
    }
    oldest.context("the log has no segment")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_purged_down_to_its_retention() -> Result<()> {
    for (flag, is_purged) in [
        ("--raft-log-retention-bytes=1048576", true),
        ("--raft-log-retention-bytes=1073741824", false),
    ] {
        let cluster = Cluster::start(&member(Engine::Memory, &[flag])).await?;
        let log = cluster.members()[0].data_dir().join("member/log");
        let mut kv = cluster.clients(0).await?.kv;
        // More than the first segments can store.
        for number in 0..48 {
            kv.put(put(format!("k{}", number % 4), vec![b'x'; 1 << 20]))
                .await?;
        }
        let started = Instant::now();
        let timeout = Duration::from_secs(if is_purged { 60 } else { 4 });
        while oldest_segment(&log)? == 1 && started.elapsed() < timeout {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        ensure!((oldest_segment(&log)? > 1) == is_purged, "{flag}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_is_locked_with_the_flag() -> Result<()> {
    for (flag, is_locked) in [("--memory-mlock=false", false), ("--memory-mlock", true)] {
        let mut cluster = Cluster::prepare(&member(Engine::Memory, &[flag]))?;
        let member = cluster.member(0);
        member.launch()?;
        if member.ready().await.is_err() {
            // Without permission to lock so much memory, the member reports an error and does not start.
            let must_start = !is_locked || rustix::process::geteuid().is_root();
            ensure!(!must_start, "{}", member.process()?.tail(10));
            ensure!(member.process()?.tail(20).contains("failed to mlock"));
            continue;
        }
        let status = fs::read_to_string(format!("/proc/{}/status", member.process()?.id()))?;
        let line = status
            .lines()
            .find(|line| line.starts_with("VmLck:"))
            .context("VmLck")?;
        let kilobytes: u64 = line
            .split_whitespace()
            .nth(1)
            .context("a number")?
            .parse()?;
        ensure!((kilobytes > 0) == is_locked, "{flag}: {line}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_fsync_keeps_its_data_after_an_orderly_stop() -> Result<()> {
    let mut cluster = Cluster::start(&member(Engine::RocksDb, &["--unsafe-no-fsync"])).await?;
    let mut kv = cluster.clients(0).await?.kv;
    kv.put(put("a", "1")).await?;
    let lines = cluster.member(0).process()?.lines();
    for text in ["--unsafe-no-fsync is set", "\"fsync\":false"] {
        ensure!(
            lines.iter().any(|line| line.contains(text)),
            "{text} is not logged"
        );
    }
    cluster.member(0).stop().await?;
    cluster.member(0).start().await?;
    let mut kv = cluster.clients(0).await?.kv;
    let page = kv.range(get("a")).await?.into_inner();
    ensure!(page.count == 1, "{page:?}");
    Ok(())
}

/// The loader and jemalloc silently ignore a section or a symbol that they do not find.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_memory_of_a_member_does_not_depend_on_the_machine() -> Result<()> {
    let kernel_has_huge_pages = Path::new("/sys/kernel/mm/transparent_hugepage").exists();
    for (flags, is_enabled) in [
        (&[][..], false),
        (&["--transparent-huge-pages"], kernel_has_huge_pages),
    ] {
        let mut cluster = Cluster::prepare(&member(Engine::Memory, flags))?;
        let member = cluster.member(0);
        member
            .environment_mut()
            .push(("MALLOC_CONF".into(), "confirm_conf:true".into()));
        member.start().await?;
        let status = fs::read_to_string(format!("/proc/{}/status", member.process()?.id()))?;
        ensure!(
            status.contains("THP_enabled:\t1") == is_enabled,
            "{flags:?}: {status}"
        );
        let log = member.process()?.tail(1000);
        for option in ["narenas", "max_background_threads", "dirty_decay_ms"] {
            ensure!(log.contains(&format!("Set conf value: {option}:")), "{log}");
        }
    }
    Ok(())
}
