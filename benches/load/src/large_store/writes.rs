//! Fills a large store, and updates its objects as kube-apiserver does.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::{try_join, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use metastore_harness::requests::{IntoOp, get, put, txn, unchanged_since};
use metastore_harness::{Clients, connect};
use metastore_proto::etcdserverpb::PutRequest;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::{VALUE_BYTES, reads};
use crate::client::key;

const OBJECTS_PER_TRANSACTION: usize = 50;
const FILL_CLIENTS: usize = 4;
const UPDATE_CLIENTS: usize = 20;
/// Size of the text of which the values are parts.
const TEXT_BYTES: usize = 4 << 20;

/// The objects of a store, in an order that is neither that of their keys nor of their creation.
pub(super) struct StoredObjects {
    objects: Vec<StoredObject>,
    text: Bytes,
}

#[derive(Clone, Copy)]
struct StoredObject {
    number: u64,
    /// The revision that has created it.
    revision: i64,
}

impl StoredObjects {
    /// Writes `count` objects in random order, so that neighbours in a list are far apart on disk.
    pub(super) async fn create(url: &str, count: u64) -> Result<Self> {
        Self::create_with(url, count, |number, value| put(key(number), value)).await
    }

    /// Does the same as [`Self::create`]. `to_put` returns the put for the object with a number and
    /// a content.
    pub(super) async fn create_with(
        url: &str,
        count: u64,
        to_put: fn(u64, Bytes) -> PutRequest,
    ) -> Result<Self> {
        let clients = Clients::new(connect(url).await?);
        let mut generator = SmallRng::seed_from_u64(1);
        let text = compressible_text(&mut generator);
        let mut numbers: Vec<u64> = (0..count).collect();
        numbers.shuffle(&mut generator);

        let create = async |numbers: &[u64]| {
            let puts = numbers
                .iter()
                .map(|number| to_put(*number, value(&text, *number)).op());
            let response = clients.kv.clone().txn(txn([], puts, [])).await?;
            let revision = response.into_inner().header.context("no header")?.revision;
            let created = numbers
                .iter()
                .map(|&number| StoredObject { number, revision });
            anyhow::Ok(created.collect::<Vec<_>>())
        };
        let transactions = stream::iter(numbers.chunks(OBJECTS_PER_TRANSACTION)).map(create);
        let mut objects = transactions.buffered(FILL_CLIENTS).try_concat().await?;

        objects.shuffle(&mut generator);
        Ok(Self { objects, text })
    }

    pub(super) fn count(&self) -> u64 {
        self.objects.len() as u64
    }

    /// Returns the revision at which the last object was created.
    pub(super) fn revision(&self) -> i64 {
        let revisions = self.objects.iter().map(|object| object.revision);
        revisions.max().unwrap_or(1)
    }

    /// Updates `count` objects once each, while a watcher receives their previous values.
    pub(super) async fn update(&self, url: &str, count: u64) -> Result<()> {
        let clients = Clients::new(connect(url).await?);
        let update_each = async |objects: &[StoredObject]| {
            let mut kv = clients.kv.clone();
            for object in objects {
                let key = Bytes::from(key(object.number));
                let request = txn(
                    [unchanged_since(key.clone(), object.revision)],
                    [put(key.clone(), value(&self.text, object.number + 1)).op()],
                    [get(key).op()],
                );
                let response = kv.txn(request).await?.into_inner();
                ensure!(response.succeeded, "an object has another revision");
            }
            Ok(())
        };

        let updated = &self.objects[..count as usize];
        let shares = updated.chunks(updated.len().div_ceil(UPDATE_CLIENTS));
        let watching = reads::watch(url, self.revision() + 1, count);
        try_join(try_join_all(shares.map(update_each)), watching).await?;
        Ok(())
    }
}

/// Returns text in which fixed field names alternate with random ids. Like an object of
/// Kubernetes, a part of it compresses to about a third, with many short matches.
fn compressible_text(generator: &mut SmallRng) -> Bytes {
    let mut text = String::new();
    while text.len() < TEXT_BYTES + VALUE_BYTES {
        let id: u64 = generator.random();
        let _ = write!(
            text,
            r#"{{"apiVersion":"apps/v1","kind":"ReplicaSet","uid":"{id:016x}"}},"#
        );
    }
    text.into()
}

fn value(text: &Bytes, number: u64) -> Bytes {
    let start = number as usize * VALUE_BYTES % TEXT_BYTES;
    text.slice(start..start + VALUE_BYTES)
}
