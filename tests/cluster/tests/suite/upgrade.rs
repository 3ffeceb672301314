//! A running cluster of the last release is upgraded member by member, and goes back the same way. These cases belong
//! to `make soak`; `server/tests/released.rs` opens recorded data of each release.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{same_hashes, urls, verify_writes};
use metastore_harness::{Clients, Cluster, Engine, Exit, Spec, Target, released_binary};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    MoveLeaderRequest, PutRequest, RequestOp, StatusRequest, TxnRequest,
};

const WAIT: Duration = Duration::from_secs(60);
/// The longest time without a write while members are replaced and leadership moves.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Moves leadership to a member with an administrator's request.
async fn move_leader(cluster: &Cluster, target: usize) -> Result<()> {
    let target_id = cluster.members()[target].id();
    retry("leadership moves", WAIT, async || {
        let current = leader(cluster).await?;
        if current != target {
            let mut clients = lazy_clients(cluster.members()[current].client_url())?;
            let request = MoveLeaderRequest { target_id };
            clients.maintenance.move_leader(request).await?;
        }
        let current = leader(cluster).await?;
        ensure!(
            current == target,
            "member {current} leads instead of {target}"
        );
        Ok(())
    })
    .await
}

/// Waits until all members report the same kind of indexes: with the revision, or the positions in the log. The operator
/// of the previous release compares them, and restarts no member while another one seems to lag.
async fn wait_comparable_indexes(cluster: &Cluster, counts_revisions: bool) -> Result<()> {
    retry("comparable indexes", WAIT, async || {
        for url in urls(cluster) {
            let mut maintenance = lazy_clients(&url)?.maintenance;
            let status = maintenance.status(StatusRequest {}).await?.into_inner();
            let revision = status.header.unwrap_or_default().revision.unsigned_abs();
            let offset = if counts_revisions { revision } else { 0 };
            ensure!(
                status.raft_index == status.committed_position() + offset
                    && status.raft_applied_index == status.applied_position() + offset,
                "{url}: {status:?}"
            );
        }
        Ok(())
    })
    .await
}

/// Restarts the members one after another with `program`. After each restart, leadership moves to this member and to
/// one with the other program, so that both programs transfer leadership to each other.
async fn replace_all(cluster: &mut Cluster, load: &Load, program: Option<PathBuf>) -> Result<()> {
    let size = cluster.members().len();
    for index in 0..size {
        let exit = cluster.member(index).stop().await?;
        ensure!(exit == Exit::Signal(15), "{exit:?}");
        load.progress(50, WAIT).await?;
        cluster.member(index).set_program(program.clone());
        cluster.member(index).start().await?;
        let are_all_new = program.is_none() && index + 1 == size;
        wait_comparable_indexes(cluster, are_all_new).await?;
        move_leader(cluster, index).await?;
        load.progress(50, WAIT).await?;
        move_leader(cluster, (index + 1) % size).await?;
        load.progress(50, WAIT).await?;
    }
    Ok(())
}

async fn upgrade_and_roll_back(engine: Engine) -> Result<()> {
    let released = Some(released_binary()?);
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 3))?;
    for index in 0..3 {
        cluster.member(index).set_program(released.clone());
        cluster.member(index).launch()?;
    }
    for index in 0..3 {
        cluster.member(index).ready().await?;
    }
    let endpoints = urls(&cluster);
    let load = Load::start("upgrade", &endpoints, &LoadOptions::default())?;
    load.progress(100, WAIT).await?;
    let started = Instant::now();
    replace_all(&mut cluster, &load, None).await?;
    replace_all(&mut cluster, &load, released).await?;
    let end = Instant::now();
    let writes = load.finish().await?;
    let pause = writes.longest_pause(started, end);
    ensure!(pause < PAUSE_MAX, "no write was answered for {pause:?}");
    verify_writes(&endpoints, &writes, LoadOptions::default().value_bytes).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the program of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_cluster_on_rocksdb_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    upgrade_and_roll_back(Engine::RocksDb).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the program of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn a_cluster_in_memory_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    upgrade_and_roll_back(Engine::Memory).await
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
    let put = |number: usize| {
        Request::RequestPut(PutRequest {
            key: key(number).into(),
            value: vec![b'v'; number % 100].into(),
            lease: if number.is_multiple_of(3) { LEASE } else { 0 },
            ..Default::default()
        })
    };
    let delete = |from: usize, to: usize| DeleteRangeRequest {
        key: key(from).into(),
        range_end: key(to).into(),
        prev_kv: false,
    };
    let txn = |requests: Vec<Request>| TxnRequest {
        success: requests
            .into_iter()
            .map(|request| RequestOp {
                request: Some(request),
            })
            .collect(),
        ..Default::default()
    };
    for first in (0..KEYS).step_by(100) {
        let puts = (first..first + 100).map(put).collect();
        clients.kv.txn(txn(puts)).await?;
    }
    let deleted = clients.kv.delete_range(delete(0, 1_500)).await?;
    ensure!(deleted.into_inner().deleted == 1_500);
    // etcd rejects a transaction that puts a key in a range that it deletes.
    let combined = txn(vec![
        Request::RequestDeleteRange(delete(1_500, 3_000)),
        put(0),
        put(3_000),
        Request::RequestDeleteRange(delete(3_001, 3_100)),
    ]);
    clients.kv.txn(combined).await?;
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
        let compaction = CompactionRequest {
            revision,
            physical: true,
        };
        clients.kv.compact(compaction).await?;
        same_hashes(&urls).await?;
    }
    Ok(())
}

/// Both programs must apply the same log to the same data, and open what the other one has written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the program of the previous release: tests/cluster/run.sh --ignored upgrade::"]
async fn members_of_two_releases_delete_many_keys_equally() -> Result<()> {
    let released = Some(released_binary()?);
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 3))?;
    for has_new_program in [[true, false, false], [false, true, true]] {
        for (index, is_new) in has_new_program.into_iter().enumerate() {
            let program = released.clone().filter(|_| !is_new);
            cluster.member(index).set_program(program);
            cluster.member(index).launch()?;
        }
        for index in 0..3 {
            cluster.member(index).ready().await?;
        }
        compare_deletions(&cluster).await?;
        for index in 0..3 {
            cluster.member(index).kill()?;
        }
    }
    Ok(())
}
