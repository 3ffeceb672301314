//! Checks after failures that all acknowledged writes exist and that all members have the same data.

use std::collections::{BTreeMap, HashSet};
use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::requests::{RangeExt, get, prefix_end, range};
use metastore_harness::{Clients, Cluster};
use metastore_linearizability::{Writes, value_of};
use metastore_proto::etcdserverpb::{HashKvRequest, HashKvResponse};
use metastore_proto::mvccpb::KeyValue;

use crate::client::{lazy_clients, retry};
use crate::load::{Load, PREFIX};

const PAGE: i64 = 2_000;
/// Timeout for catching up, which can require a snapshot of several gigabytes.
const WAIT: Duration = Duration::from_secs(300);
/// Shorter than the timeout of `retry`, so that the error names the unresponsive member.
const ANSWER: Duration = Duration::from_secs(8);

/// Returns the client URLs of a cluster's members.
pub fn urls(cluster: &Cluster) -> Vec<String> {
    let members = cluster.members().iter();
    members
        .map(|member| member.client_url().to_owned())
        .collect()
}

/// Checks on every member that all acknowledged writes exist with their revisions, that no other key exists, and that
/// all members have the same data. Returns the number of keys.
pub async fn verify_writes(urls: &[String], writes: &Writes) -> Result<usize> {
    let mut keys = 0;
    wait_settled(urls).await?;
    for url in urls {
        let mut clients = lazy_clients(url)?;
        let kvs = read_all(&mut clients).await?;
        keys = kvs.len();
        compare(&kvs, writes).with_context(|| format!("what {url} holds"))?;
    }
    same_hashes(urls).await?;
    Ok(keys)
}

/// Stops a load, and checks its writes like [`verify_writes`].
pub async fn finish_and_verify(load: Load, urls: &[String]) -> Result<Writes> {
    let writes = load.finish().await?;
    verify_writes(urls, &writes).await?;
    Ok(writes)
}

fn compare(kvs: &BTreeMap<String, KeyValue>, writes: &Writes) -> Result<()> {
    for (key, write) in &writes.acknowledged {
        let kv = kvs.get(key).with_context(|| {
            format!(
                "{key}, acknowledged at revision {}, is lost",
                write.revision
            )
        })?;
        ensure!(
            kv.mod_revision == write.revision && kv.version == 1,
            "{key}, acknowledged at revision {}, has revision {} and version {}",
            write.revision,
            kv.mod_revision,
            kv.version
        );
        ensure!(
            kv.value == value_of(key, writes.value_bytes),
            "{key} has another value"
        );
    }
    let unknown: HashSet<&String> = writes.unknown.iter().collect();
    for key in kvs.keys() {
        ensure!(
            writes.acknowledged.contains_key(key) || unknown.contains(key),
            "{key} was never sent"
        );
    }
    Ok(())
}

/// Waits until the member serves a linearizable read. Returns the revision.
pub async fn wait_caught_up(clients: &mut Clients) -> Result<i64> {
    retry("a linearizable read", WAIT, || newest(clients)).await
}

/// Returns the revision of a linearizable read.
fn newest(clients: &Clients) -> impl Future<Output = Result<i64>> + use<> {
    let mut kv = clients.kv.clone();
    async move {
        let response = kv.range(get("witness")).await?.into_inner();
        Ok(response.header.unwrap_or_default().revision)
    }
}

/// Waits until all members have the same revision, which no longer changes, so that requests without a response have
/// been executed or dropped. Returns the revision.
pub async fn wait_settled(urls: &[String]) -> Result<i64> {
    retry("all members at one revision", WAIT, async || {
        let mut revisions = Vec::new();
        for pause in [0, 200] {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            for url in urls {
                let response = tokio::time::timeout(ANSWER, newest(&lazy_clients(url)?)).await;
                let response = response.with_context(|| format!("{url} does not answer"))?;
                revisions.push(response.with_context(|| url.clone())?);
            }
        }
        ensure!(
            revisions.iter().all(|revision| *revision == revisions[0]),
            "{revisions:?}"
        );
        Ok(revisions[0])
    })
    .await
}

/// Returns all keys that loads have written, as stored by the member, read in pages at one revision.
async fn read_all(clients: &mut Clients) -> Result<BTreeMap<String, KeyValue>> {
    let mut kvs = BTreeMap::new();
    let (mut from, mut revision) = (PREFIX.as_bytes().to_vec(), 0);
    loop {
        let request = range(from.clone(), prefix_end(PREFIX))
            .with_limit(PAGE)
            .with_serializable()
            .with_revision(revision);
        let page = clients.kv.range(request).await?.into_inner();
        revision = page.header.unwrap_or_default().revision.max(revision);
        for kv in page.kvs {
            from = [&kv.key[..], &[0]].concat();
            kvs.insert(String::from_utf8(kv.key.to_vec())?, kv);
        }
        if !page.more {
            return Ok(kvs);
        }
    }
}

/// Returns the hash of each member at a revision.
async fn hashes(urls: &[String], revision: i64) -> Result<Vec<HashKvResponse>> {
    let mut hashes = Vec::new();
    for url in urls {
        let request = HashKvRequest { revision };
        let response = lazy_clients(url)?.maintenance.hash_kv(request).await?;
        let mut hash = response.into_inner();
        hash.header = None;
        hashes.push(hash);
    }
    Ok(hashes)
}

/// Checks that the members' hashes at the newest revision are equal, as soon as all have applied the last compaction.
pub async fn same_hashes(urls: &[String]) -> Result<HashKvResponse> {
    let revision = wait_settled(urls).await?;
    let started = Instant::now();
    loop {
        let hashes = hashes(urls, revision).await?;
        let first = *hashes.first().context("no members")?;
        if hashes.iter().all(|hash| *hash == first) {
            return Ok(first);
        }
        let is_compacted_alike =
            |hash: &HashKvResponse| hash.compact_revision == first.compact_revision;
        ensure!(
            !hashes.iter().all(is_compacted_alike) && started.elapsed() < WAIT,
            "the hashes of {urls:?} at revision {revision} differ: {hashes:?}"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
