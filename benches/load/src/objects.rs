//! Objects that are written as kube-apiserver writes them.

use std::ops::RangeInclusive;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metastore_harness::requests::{IntoOp, get, put, txn, unchanged_since};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::client::{gather, key, random_bytes};
use crate::sample::Sample;

/// A value repeats its first part so often, and can be compressed by about this factor.
const REPETITIONS: usize = 3;
const RANDOM_BYTES: usize = 64 << 10;
const OBJECTS_PER_TRANSACTION: usize = 100;

/// Objects with adjacent keys that no other client changes.
pub(crate) struct Objects {
    kv: KvClient<Channel>,
    /// The key and the last revision of each.
    objects: Vec<(Bytes, i64)>,
    value_bytes: RangeInclusive<usize>,
    generator: SmallRng,
    random: Vec<u8>,
    /// The revision of the last update.
    pub(crate) revision: i64,
}

impl Objects {
    /// Writes the first version of `count` objects, from the number `first` on.
    pub(crate) async fn create(
        channel: Channel,
        first: u64,
        count: u64,
        value_bytes: RangeInclusive<usize>,
    ) -> Result<Self> {
        let mut created = Self {
            kv: KvClient::new(channel),
            objects: Vec::new(),
            value_bytes,
            generator: SmallRng::seed_from_u64(first),
            random: random_bytes(RANDOM_BYTES),
            revision: 0,
        };
        let keys: Vec<Bytes> = (first..first + count).map(key).map(Bytes::from).collect();
        for keys in keys.chunks(OBJECTS_PER_TRANSACTION) {
            let puts = keys
                .iter()
                .map(|key| put(key.clone(), created.next_value()).op());
            let request = txn([], puts, []);
            let response = created.kv.txn(request).await?.into_inner();
            let revision = response.header.context("no header")?.revision;
            created
                .objects
                .extend(keys.iter().map(|key| (key.clone(), revision)));
            created.revision = revision;
        }
        Ok(created)
    }

    fn next_value(&mut self) -> Vec<u8> {
        let part = self.generator.random_range(self.value_bytes.clone()) / REPETITIONS;
        let start = self.generator.random_range(0..RANDOM_BYTES - part);
        self.random[start..start + part].repeat(REPETITIONS)
    }

    /// Updates a random object. Returns the bytes of its key and its value.
    pub(crate) async fn update(&mut self) -> Result<usize> {
        let value = self.next_value();
        let index = self.generator.random_range(0..self.objects.len());
        let (key, revision) = &mut self.objects[index];
        let bytes = key.len() + value.len();
        let request = txn(
            [unchanged_since(key.clone(), *revision)],
            [put(key.clone(), value).op()],
            [get(key.clone()).op()],
        );
        let response = self.kv.txn(request).await?.into_inner();
        ensure!(response.succeeded, "an object has another revision");
        *revision = response.header.context("no header")?.revision;
        self.revision = *revision;
        Ok(bytes)
    }
}

/// Lets all clients make so many updates each, at the same time.
pub(crate) async fn update_concurrently(clients: Vec<Objects>, updates: u64) -> Result<Sample> {
    let (started, mut tasks) = (Instant::now(), JoinSet::new());
    for mut objects in clients {
        tasks.spawn(async move {
            let mut latencies = Vec::new();
            for _ in 0..updates {
                let sent_at = Instant::now();
                objects.update().await?;
                latencies.push(sent_at.elapsed().as_secs_f64() * 1e3);
            }
            anyhow::Ok(latencies)
        });
    }
    gather(tasks, started).await
}
