//! Clients that never close their connections, until the member has reached its limit of open files.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::build::{get, put};
use metastore_conformance::{Setup, check_with, expect};
use metastore_harness::{Target, idle_connections};

const OPEN_FILES: u32 = 300;
const CONNECTIONS: usize = 400;
/// Enough for new files of the log and of the engine.
const WRITES: usize = 40;
const VALUE_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn connected_clients_are_served_when_the_connection_limit_is_reached() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut cluster = t.cluster().await;
        let member = cluster.member(0);
        member.stop().await?;
        member.limit_open_files(OPEN_FILES);
        member.start().await?;
        let url = member.client_url().to_owned();
        drop(cluster);
        let client = t.reconnect().await?;
        let idle_clients = idle_connections(&url, CONNECTIONS).await?;
        for number in 0..WRITES {
            let value = vec![b'v'; VALUE_BYTES];
            client.put(put(format!("key{number}"), value)).await?;
        }
        drop(idle_clients);
        let new_client = tokio::time::timeout(TIMEOUT, t.reconnect()).await??;
        expect("served", new_client.range(get("key0")).await?.count, 1)?;
        let mut cluster = t.cluster().await;
        if cluster.target() != Target::Etcd {
            let lines = cluster.member(0).process()?.lines();
            let is_warning =
                |line: &&String| line.contains("\"level\":\"warn\"") && line.contains("connection");
            let warnings: Vec<_> = lines.iter().filter(is_warning).collect();
            ensure!(warnings.len() == 1, "{warnings:?}");
        }
        Ok(())
    })
}
