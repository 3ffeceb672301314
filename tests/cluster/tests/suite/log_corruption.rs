//! A corrupt log: the member logs the position, exits and changes nothing.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::lazy_clients;
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_harness::requests::{get, put};
use metastore_harness::{Cluster, Engine, Spec, Target};

use crate::cluster::files;

const PUTS: usize = 100;

fn value_of(number: usize) -> String {
    format!("the value of number {number}, and no other")
}

/// Returns the log segment that contains these bytes, and their offset.
fn find(log: &Path, bytes: &[u8]) -> Result<(PathBuf, usize)> {
    for entry in fs::read_dir(log)? {
        let path = entry?.path();
        let content = fs::read(&path)?;
        let offset = content
            .windows(bytes.len())
            .position(|window| window == bytes);
        if let Some(offset) = offset {
            return Ok((path, offset));
        }
    }
    anyhow::bail!("not in {}", log.display())
}

/// Inverts a bit.
fn flip(file: &Path, offset: usize) -> Result<()> {
    let mut content = fs::read(file)?;
    content[offset] ^= 0x10;
    fs::write(file, content)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_byte_in_the_log_stops_the_member() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(engine), 1)).await?;
        let url = cluster.members()[0].client_url().to_owned();
        let mut clients = lazy_clients(&url)?;
        for number in 0..PUTS {
            let request = put(format!("key{number}"), value_of(number));
            clients.kv.put(request).await?;
        }
        cluster.member(0).stop().await?;
        let log = cluster.members()[0].data_dir().join("member/log");
        let (file, offset) = find(&log, value_of(PUTS / 2).as_bytes())?;
        flip(&file, offset)?;
        // RocksDB rewrites some files at each start. They are irrelevant for the tests of the log.
        let checked = match engine {
            Engine::RocksDb => log,
            Engine::Memory => cluster.members()[0].data_dir().to_owned(),
        };
        let before = files(&checked)?;
        // The second start fails in the same way.
        for _ in 0..2 {
            let output = expect_failed_start(cluster.member(0), 65, "corrupt raft log").await;
            let output = output.with_context(|| format!("{engine:?}"))?;
            let name = file.to_str().context("a name")?;
            ensure!(output.contains(name), "{engine:?}: {output}");
            ensure!(files(&checked)? == before, "{engine:?}: it was changed");
        }
        flip(&file, offset)?;
        cluster.member(0).start().await?;
        let mut clients = lazy_clients(&url)?;
        for number in 0..PUTS {
            let response = clients.kv.range(get(format!("key{number}"))).await?;
            let kvs = response.into_inner().kvs;
            let value = &kvs.first().context("a key")?.value;
            ensure!(*value == value_of(number), "{engine:?}: {value:?}");
        }
    }
    Ok(())
}
