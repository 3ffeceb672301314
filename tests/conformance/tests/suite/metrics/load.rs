//! A load that changes the metrics of one member, with every type of request.

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{
    IntoOp, PutExt, RangeExt, all, compare, delete, get, physical_compaction, put, txn, watch,
};
use metastore_conformance::{Session, WatchStream};
use metastore_harness::eventually;
use metastore_proto::etcdserverpb::AlarmType;
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};

/// Sends the load. Returns an open watch, whose metrics would decrease when it is dropped.
pub(super) async fn run(t: &Session) -> Result<WatchStream> {
    let t = &t.unrecorded();
    keys(t).await?;
    let stream = open_watch(t).await?;
    leases(t).await?;
    maintenance(t).await?;
    for path in ["/health", "/livez", "/readyz"] {
        expect_ok(t, path).await?;
    }
    Ok(stream)
}

async fn keys(t: &Session) -> Result<()> {
    for number in 0..10 {
        t.put(put(format!("k{number}"), vec![b'x'; 2000])).await?;
    }
    t.range(all()).await?;
    let serializable = get("k1").with_serializable();
    t.range(serializable).await?;
    let future = get("k1").with_revision(1_000_000);
    ensure!(t.range(future).await.is_err(), "a revision of the future");
    t.delete(delete("k1")).await?;
    t.txn(txn([], [], [])).await?;
    // A compare and a write: two transactions of one operation each.
    let is_newer = compare("k2", CompareResult::Greater, TargetUnion::Version(0));
    t.txn(txn([is_newer], [put("k2", "2").op()], [])).await?;
    let operations = [put("k3", "3").op(), put("k4", "4").op()];
    t.txn(txn([], operations, [])).await?;
    let operations = [get("k3").op(), get("k4").op()];
    t.txn(txn([], operations, [])).await?;
    let prev_kv = put("k5", "5").with_prev_kv();
    t.put(prev_kv).await?;
    Ok(())
}

async fn open_watch(t: &Session) -> Result<WatchStream> {
    let mut stream = t.watch();
    stream.created(watch("k6")).await?;
    t.put(put("k6", "again")).await?;
    stream.events(1).await?;
    stream.progress().await?;
    Ok(stream)
}

async fn leases(t: &Session) -> Result<()> {
    t.lease_grant(600, 1).await?;
    t.lease_grant(600, 2).await?;
    t.keep_alive().renew(1).await?;
    t.lease_revoke(2).await?;
    t.lease_grant(1, 3).await?;
    eventually("a lease should run out", async || {
        let leases = t.leases().await?.leases;
        Ok(leases.iter().all(|lease| lease.id != 3))
    })
    .await
}

async fn maintenance(t: &Session) -> Result<()> {
    t.hash_kv(0).await?;
    t.hash().await?;
    let revision = t
        .range(get("k2"))
        .await?
        .header
        .context("a header")?
        .revision;
    t.compact(physical_compaction(revision)).await?;
    t.defragment().await?;
    t.status().await?;
    t.raise_alarm(AlarmType::Nospace).await?;
    t.disarm_alarm(AlarmType::Nospace).await?;
    Ok(())
}

async fn expect_ok(t: &Session, path: &str) -> Result<()> {
    let response = t.http_get(path).await?;
    ensure!(response.status == 200, "{path}: {response:?}");
    Ok(())
}
