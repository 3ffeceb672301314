//! A running cluster of the last release is upgraded member by member, and goes back the same way. These cases belong
//! to `make soak`; `server/tests/released.rs` opens recorded data of each release.

mod mixed;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::transfer_leadership;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{same_hashes, urls, verify_writes};
use metastore_harness::requests::{IntoOp, PutExt, delete_range, physical_compaction, put, txn};
use metastore_harness::{
    Clients, Cluster, Engine, Exit, Spec, Target, binary_of_release, released_binary,
};
use metastore_proto::FeatureLevel;
use metastore_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tonic::Code;

use crate::feature_level::{wait_comparable_indexes, wait_level};

const WAIT: Duration = Duration::from_secs(60);
/// The longest time without a write while members are replaced and leadership moves.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The feature level of the previous release.
const RELEASED_LEVEL: FeatureLevel = FeatureLevel::ANNOUNCES_LEVEL;

/// Restarts the members one after another with `binary`. After each restart, leadership moves to this member and to
/// one with the other binary, so that both binaries transfer leadership to each other.
async fn replace_all(
    cluster: &mut Cluster,
    load: &Load,
    binary: Option<PathBuf>,
    released_level: FeatureLevel,
) -> Result<()> {
    let size = cluster.members().len();
    for index in 0..size {
        let exit = cluster.member(index).stop().await?;
        ensure!(exit == Exit::Signal(15), "{exit:?}");
        load.progress(50, WAIT).await?;
        cluster.member(index).set_binary(binary.clone());
        cluster.member(index).start().await?;
        let urls = urls(cluster);
        let (replaced, remaining) = urls.split_at(index + 1);
        let new = if binary.is_none() {
            replaced
        } else {
            remaining
        };
        let level = if new.len() == size {
            FeatureLevel::SUPPORTED
        } else {
            released_level
        };
        wait_level(new, level).await?;
        wait_comparable_indexes(&urls, level).await?;
        transfer_leadership(cluster, index).await?;
        load.progress(50, WAIT).await?;
        transfer_leadership(cluster, (index + 1) % size).await?;
        load.progress(50, WAIT).await?;
    }
    Ok(())
}

async fn upgrade_and_roll_back(
    engine: Engine,
    released: PathBuf,
    level: FeatureLevel,
) -> Result<()> {
    let released = Some(released);
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 3))?;
    for index in 0..3 {
        cluster.member(index).set_binary(released.clone());
    }
    cluster.start_members(0..3).await?;
    let endpoints = urls(&cluster);
    let load = Load::start("upgrade", &endpoints, &LoadOptions::default())?;
    load.progress(100, WAIT).await?;
    let started = Instant::now();
    replace_all(&mut cluster, &load, None, level).await?;
    replace_all(&mut cluster, &load, released, level).await?;
    let end = Instant::now();
    let writes = load.finish().await?;
    let pause = writes.longest_pause(started, end);
    ensure!(pause < PAUSE_MAX, "no write was answered for {pause:?}");
    verify_writes(&endpoints, &writes).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_cluster_on_rocksdb_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    upgrade_and_roll_back(Engine::RocksDb, released_binary()?, RELEASED_LEVEL).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_cluster_in_memory_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    upgrade_and_roll_back(Engine::Memory, released_binary()?, RELEASED_LEVEL).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_cluster_of_1f7b0e9_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    let released = binary_of_release("1f7b0e9")?;
    upgrade_and_roll_back(Engine::RocksDb, released, FeatureLevel::NONE).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_cluster_of_0d5b666_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    let released = binary_of_release("0d5b666")?;
    upgrade_and_roll_back(Engine::RocksDb, released, FeatureLevel::COUNTS_REVISIONS).await
}

const LEASE: i64 = 7;
/// More than a transaction deletes key by key.
const KEYS: usize = 6_000;

fn key(number: usize) -> String {
    format!("/registry/{number:05}")
}

/// Puts many keys, of which every third has a lease, and deletes them: by range, within a transaction that puts some of
/// them again, and with their lease. Returns the revision.
async fn delete_many(clients: &mut Clients) -> Result<i64> {
    let lease = LeaseGrantRequest {
        id: LEASE,
        ttl: 600,
    };
    clients.lease.lease_grant(lease).await?;
    let put_key = |number: usize| {
        let lease = if number.is_multiple_of(3) { LEASE } else { 0 };
        put(key(number), vec![b'v'; number % 100])
            .with_lease(lease)
            .op()
    };
    let delete = |from: usize, to: usize| delete_range(key(from), key(to));
    for first in (0..KEYS).step_by(100) {
        let puts = (first..first + 100).map(put_key);
        clients.kv.txn(txn([], puts, [])).await?;
    }
    let deleted = clients.kv.delete_range(delete(0, 1_500)).await?;
    ensure!(deleted.into_inner().deleted == 1_500);
    // etcd rejects a transaction that puts a key in a range that it deletes.
    let combined = [
        delete(1_500, 3_000).op(),
        put_key(0),
        put_key(3_000),
        delete(3_001, 3_100).op(),
    ];
    clients.kv.txn(txn([], combined, [])).await?;
    let revoked = LeaseRevokeRequest { id: LEASE };
    let revoked = clients.lease.lease_revoke(revoked).await?.into_inner();
    Ok(revoked.header.unwrap_or_default().revision)
}

/// Deletes many keys through each member, and compares the data before and after a compaction.
async fn compare_deletions(cluster: &Cluster) -> Result<()> {
    let urls = urls(cluster);
    for url in &urls {
        let mut clients = lazy_clients(url)?;
        let revision = delete_many(&mut clients).await?;
        same_hashes(&urls).await?;
        clients.kv.compact(physical_compaction(revision)).await?;
        same_hashes(&urls).await?;
    }
    Ok(())
}

/// Both binaries must apply the same log to the same data, and open what the other one has written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn members_of_two_releases_delete_many_keys_equally() -> Result<()> {
    let released = Some(released_binary()?);
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 3))?;
    for has_new_binary in [[true, false, false], [false, true, true]] {
        for (index, is_new) in has_new_binary.into_iter().enumerate() {
            let binary = released.clone().filter(|_| !is_new);
            cluster.member(index).set_binary(binary);
        }
        cluster.start_members(0..3).await?;
        compare_deletions(&cluster).await?;
        for index in 0..3 {
            cluster.member(index).kill()?;
        }
    }
    Ok(())
}

const QUOTA_BYTES: usize = 16 << 20;
const VALUE_BYTES: usize = 256 << 10;

/// Rewrites one key until the history has grown by twice the quota, or a put fails.
async fn flood(clients: &mut Clients) -> Result<(), tonic::Status> {
    for _ in 0..2 * QUOTA_BYTES / VALUE_BYTES {
        clients.kv.put(put(key(0), vec![7; VALUE_BYTES])).await?;
    }
    Ok(())
}

/// Fills the store through the old member, which raises the alarm. Writes through a new member disarm it.
async fn raise_alarm_and_recover(old: &Clients, new: &Clients) -> Result<()> {
    let fill = async || loop {
        flood(&mut old.clone()).await?;
    };
    let filled: Result<(), tonic::Status> = tokio::time::timeout(WAIT, fill()).await?;
    let status = filled.err().context("no rejection")?;
    ensure!(status.message().ends_with("space exceeded"), "{status}");
    ensure!(!old.status().await?.errors.is_empty(), "no alarm");
    // The old member raises the alarm again until its own compaction has freed the space.
    retry("the old member accepts writes", WAIT, async || {
        let (mut old, mut new) = (old.clone(), new.clone());
        new.kv.put(put("a", "x")).await?;
        let errors = old.status().await?.errors;
        ensure!(errors.is_empty(), "{errors:?}");
        old.kv.put(put(key(0), vec![7; VALUE_BYTES])).await?;
        Ok(())
    })
    .await
}

/// The first member has the old binary. New members decide before they propose, so it applies the same log to the same
/// data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: tests/cluster/run.sh --ignored upgrade::"]
async fn new_members_enforce_limits_and_disarm_the_alarm_of_1f7b0e9() -> Result<()> {
    let quota = format!("--quota-backend-bytes={QUOTA_BYTES}");
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags([&quota, STABLE_LEADER]);
    let mut cluster = Cluster::prepare(&spec)?;
    cluster
        .member(0)
        .set_binary(Some(binary_of_release("1f7b0e9")?));
    for index in 1..3 {
        let member = cluster.member(index);
        member.add_flag("--prefix-quota-keys=/tenant/=1");
    }
    cluster.start_members(0..3).await?;
    let (mut old, mut new) = (cluster.clients(0).await?, cluster.clients(1).await?);
    new.kv.put(put("compact_rev_key", "0")).await?;
    new.kv.put(put("/tenant/first", "x")).await?;
    for leader in [0, 1] {
        transfer_leadership(&cluster, leader).await?;
        let excess = put(format!("/tenant/{leader}"), "x");
        let status = new.kv.put(excess.clone()).await.err();
        let status = status.context("the limit is not enforced")?;
        ensure!(status.code() == Code::ResourceExhausted, "{status}");
        old.kv.put(excess).await?;
        flood(&mut new).await?;
        same_hashes(&urls(&cluster)).await?;
        raise_alarm_and_recover(&old, &new).await?;
        let hash = same_hashes(&urls(&cluster)).await?;
        ensure!(hash.compact_revision > 0, "{hash:?}");
    }
    Ok(())
}
