//! The reads of a large store. Long responses are counted and not decoded, because the client
//! shares the machine with the servers.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_harness::requests::{RangeExt, WatchExt, create_watch, get, range, watch_prefix};
use metastore_harness::{Clients, connect};
use metastore_proto::etcdserverpb::{HashKvRequest, RangeRequest, SnapshotRequest};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::VALUE_BYTES;
use crate::client::key;
use crate::element_counter::{Elements, WATCH_EVENTS};
use crate::page;
use crate::raw_grpc::{Connection, Response, encode};

const GET_CLIENTS: u64 = 20;

/// How a list is split.
#[derive(Debug, Clone, Copy)]
pub(super) enum Paging {
    /// One `Range` for each page of this many keys.
    Pages(u64),
    /// One `RangeStream`.
    Stream,
}

/// A list of all objects.
#[derive(Debug, Clone, Copy)]
pub(super) struct List {
    pub(super) count: u64,
    /// The revision that is read; 0 is the newest.
    pub(super) revision: i64,
    pub(super) paging: Paging,
}

impl List {
    pub(super) async fn read(self, url: &str) -> Result<()> {
        let mut connection = Connection::open(url).await?;
        match self.paging {
            Paging::Pages(limit) => self.read_pages(&mut connection, limit).await,
            Paging::Stream => self.read_stream(&mut connection).await,
        }
    }

    async fn read_pages(self, connection: &mut Connection, limit: u64) -> Result<()> {
        let mut received = 0;
        while received < self.count {
            let request = self.request_from(received).with_limit(limit as i64);
            let keys = page::range(connection, encode(&request)).await?;
            ensure!(
                keys == limit.min(self.count - received),
                "a page has {keys} keys"
            );
            received += keys;
        }
        Ok(())
    }

    async fn read_stream(self, connection: &mut Connection) -> Result<()> {
        let request = encode(&self.request_from(0));
        let bytes = count_bytes(connection.call("KV/RangeStream", request).await?).await?;
        ensure!(
            bytes > self.count * VALUE_BYTES as u64,
            "a stream has only {bytes} bytes"
        );
        Ok(())
    }

    /// Returns the request for all objects from the one with this number on.
    fn request_from(self, number: u64) -> RangeRequest {
        range(key(number), "/registry/pods0").with_revision(self.revision)
    }
}

/// Reads `gets` of the first `count` objects, one in each request.
pub(super) async fn get_random_keys(url: &str, count: u64, gets: u64) -> Result<()> {
    let clients = Clients::new(connect(url).await?);
    let read = async |seed| {
        let mut kv = clients.kv.clone();
        let mut generator = SmallRng::seed_from_u64(seed);
        for _ in 0..gets / GET_CLIENTS {
            let request = get(key(generator.random_range(0..count)));
            let response = kv.range(request).await?.into_inner();
            ensure!(response.kvs.len() == 1, "an object is missing");
        }
        Ok(())
    };
    try_join_all((0..GET_CLIENTS).map(read)).await?;
    Ok(())
}

/// Watches all objects with their previous values, until `events` have arrived.
pub(super) async fn watch(url: &str, start_revision: i64, events: u64) -> Result<()> {
    let watch = watch_prefix("/registry/pods/")
        .with_start_revision(start_revision)
        .with_prev_kv();
    let mut connection = Connection::open(url).await?;
    let request = encode(&create_watch(watch));
    let mut response = connection.call("Watch/Watch", request).await?;

    let mut received = Elements::of(WATCH_EVENTS);
    while received.count() < events {
        let chunk = response.next_chunk().await?;
        received.read(&chunk.context("the watch has ended")?)?;
    }
    Ok(())
}

pub(super) async fn hash(url: &str) -> Result<()> {
    let mut clients = Clients::new(connect(url).await?);
    let request = HashKvRequest { revision: 0 };
    clients.maintenance.hash_kv(request).await?;
    Ok(())
}

/// Writes a snapshot to a file, and syncs it, so that its write-back does not slow the next step.
pub(super) async fn save_snapshot(url: &str, path: &Path) -> Result<()> {
    let mut clients = Clients::new(connect(url).await?);
    let response = clients.maintenance.snapshot(SnapshotRequest {}).await?;
    let mut chunks = response.into_inner();

    let mut file = File::create(path)?;
    while let Some(chunk) = chunks.message().await? {
        file.write_all(&chunk.blob)?;
    }
    Ok(file.sync_all()?)
}

/// Reads a response to its end, and returns its length.
async fn count_bytes(mut response: Response) -> Result<u64> {
    let mut bytes = 0;
    while let Some(chunk) = response.next_chunk().await? {
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}
