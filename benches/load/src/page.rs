//! Pages of a list, which are read repeatedly.
//!
//! The client counts the keys of a response while it receives it, and stores nothing, because it shares the machine
//! with the servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::RangeRequest;

use crate::client::{gather, key};
use crate::element_counter::Elements;
use crate::raw_grpc::{Connection, encode};
use crate::sample::Sample;

/// Which page of the list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Page {
    /// How many pages come before it.
    pub(crate) skip: u64,
    /// Keys on a page.
    pub(crate) limit: u64,
    /// The revision that is read; 0 is the newest.
    pub(crate) revision: i64,
}

/// The same number as for the other reads.
const CLIENTS: usize = 100;
const CONNECTIONS: usize = 10;

/// The number of `RangeResponse.kvs`.
const KVS: u64 = 2;

/// Reads the page repeatedly for a time. Also returns the number of reads.
pub(crate) async fn read(url: &str, time: Duration, page: Page) -> Result<(Sample, u64)> {
    let request = RangeRequest {
        key: key(page.skip * page.limit).into(),
        range_end: "/registry/pods0".into(),
        limit: page.limit as i64,
        revision: page.revision,
        ..Default::default()
    };
    let request = encode(&request);
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        connections.push(Connection::open(url).await?);
    }
    let count = Arc::new(AtomicU64::new(0));
    let started = Instant::now();
    let mut tasks = tokio::task::JoinSet::new();
    for client in 0..CLIENTS {
        let mut connection = connections[client % CONNECTIONS].clone();
        let (count, request) = (count.clone(), request.clone());
        tasks.spawn(async move {
            let mut latencies = Vec::new();
            while started.elapsed() < time {
                let sent_at = Instant::now();
                let keys = range(&mut connection, request.clone()).await?;
                ensure!(keys == page.limit, "a page of {keys} keys");
                latencies.push(sent_at.elapsed().as_secs_f64() * 1e3);
                count.fetch_add(1, Ordering::Relaxed);
            }
            Ok(latencies)
        });
    }
    let sample = gather(tasks, started).await?;
    Ok((sample, count.load(Ordering::Relaxed)))
}

/// Returns the number of keys in the response.
pub(crate) async fn range(connection: &mut Connection, request: Bytes) -> Result<u64> {
    let mut response = connection.call("KV/Range", request).await?;
    let mut elements = Elements::of(KVS);
    while let Some(bytes) = response.next_chunk().await? {
        elements.read(&bytes)?;
    }
    elements.end()
}
