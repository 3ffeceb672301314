//! Maintenance: Status, Alarm, Hash, Defragment.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_conformance::build::{
    IntoOp, RangeExt, all, compaction, delete, delete_range, get, physical_compaction, put, txn,
};
use metastore_conformance::errors::{CORRUPT, EMPTY_KEY, NO_SPACE};
use metastore_conformance::{Setup, check, check_with, expect, fails};
use metastore_harness::eventually;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{
    AlarmType, MoveLeaderRequest, MoveLeaderResponse, SnapshotResponse,
};
use prost::Message as _;

use crate::metrics::page::Page;

#[test]
fn status_returns_version_leader_and_sizes() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        let status = t.status().await?;
        expect("version", status.version.as_str(), "3.7.5")?;
        expect("quota", status.db_size_quota, 2 << 30)?;
        expect("learner", status.is_learner, false)?;
        expect("errors", status.errors.len(), 0)?;
        ensure!(status.leader != 0, "no leader");
        ensure!(
            status.raft_applied_index <= status.raft_index && status.raft_applied_index > 0,
            "{status:?}"
        );
        ensure!(
            status.db_size >= status.db_size_in_use && status.db_size_in_use > 0,
            "{status:?}"
        );
        expect("revision", status.header.unwrap_or_default().revision, 2)
    })
}

#[test]
fn status_returns_the_quota_of_the_flag() -> Result<()> {
    let setup = Setup::single().flags(&["--quota-backend-bytes=104857600"]);
    check_with(&setup, async |t| {
        expect("quota", t.status().await?.db_size_quota, 104_857_600)
    })
}

#[test]
fn the_storage_version_is_that_of_the_cluster() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let version = t.status().await?.storage_version;
        expect("the storage version", version.as_str(), "3.7.0")
    })
}

#[test]
fn raft_indexes_and_sizes_grow() -> Result<()> {
    check(async |t| {
        let before = t.status().await?;
        for number in 0..50 {
            t.put(put(format!("k{number}"), vec![b'x'; 10_000])).await?;
        }
        // etcd updates its size every 100 ms.
        let unrecorded = t.unrecorded();
        let mut after = before.clone();
        eventually("the size in use should grow", async || {
            after = unrecorded.status().await?;
            Ok(after.db_size_in_use > before.db_size_in_use + 100_000)
        })
        .await?;
        ensure!(
            after.raft_applied_index > before.raft_applied_index,
            "{before:?} {after:?}"
        );
        ensure!(after.raft_term >= before.raft_term, "{before:?} {after:?}");
        t.status().await?;
        Ok(())
    })
}

/// OpenShift derives from `raftIndex` by how much a restore must raise the revision.
#[test]
fn raft_indexes_grow_with_each_revision() -> Result<()> {
    check(async |t| {
        let t = t.unrecorded();
        let before = t.status().await?;
        // Concurrent writes share log entries.
        try_join_all((0..300).map(|number| t.put(put(format!("k{number}"), "")))).await?;
        let revision = before.header.unwrap_or_default().revision.unsigned_abs() + 300;
        let least = revision.max(before.raft_applied_index + 300);
        eventually("the indexes should cover the writes", async || {
            let status = t.status().await?;
            let page = Page::get(&t).await?;
            let variables = t.http_get("/debug/vars").await?.body;
            let variable = |name: &str| -> Result<f64> {
                let value = variables.split_once(&format!("\"{name}\":"));
                let value = value.and_then(|(_, rest)| rest.split([',', '}']).next());
                Ok(value.context("a variable")?.parse()?)
            };
            let indexes = [
                status.raft_index as f64,
                status.raft_applied_index as f64,
                page.value("etcd_server_proposals_committed_total", ""),
                page.value("etcd_server_proposals_applied_total", ""),
                variable("commit")?,
                variable("applied")?,
            ];
            Ok(indexes.iter().all(|index| *index >= least as f64))
        })
        .await?;
        if t.is_etcd().await {
            return Ok(());
        }
        eventually("own fields should have the log's end", async || {
            let (status, page) = (t.status().await?, Page::get(&t).await?);
            let positions = [
                status.committed_log_index as f64,
                status.applied_log_index as f64,
                page.value("metastore_raft_committed_index", ""),
                page.value("metastore_raft_applied_index", ""),
            ];
            let last = page.value("metastore_raft_last_index", "");
            Ok(positions.iter().all(|index| (index - last).abs() < 0.5))
        })
        .await
    })
}

/// The mixin's alert and tools that defragment compare the two sizes.
#[test]
fn history_counts_as_in_use() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let t = t.unrecorded();
        for _ in 0..20 {
            t.put(put("a", vec![b'x'; 100_000])).await?;
        }
        t.defragment().await?;
        let (status, page) = (t.status().await?, Page::get(&t).await?);
        ensure!(
            status.db_size_in_use > status.db_size / 10 * 9,
            "{status:?}"
        );
        let in_use = page.value("etcd_mvcc_db_total_size_in_use_in_bytes", "");
        let total = page.value("etcd_mvcc_db_total_size_in_bytes", "");
        ensure!(in_use > total * 0.9, "{in_use} of {total}");
        if t.is_etcd().await {
            return Ok(());
        }
        ensure!(status.history_size / 100_000 == 19, "{status:?}");
        let history = page.value("metastore_store_history_bytes", "");
        expect("the metric", history as i64, status.history_size)?;
        t.compact(physical_compaction(21)).await?;
        let compacted = t.status().await?;
        expect("history", compacted.history_size, 0)?;
        expect("size", compacted.db_size, status.size_without_history())
    })
}

/// etcd does so from 3.8 on.
#[test]
fn headers_name_the_leader() -> Result<()> {
    check_with(&Setup::three().leader(), async |t| {
        let leader = t.unrecorded();
        let follower = t.at((t.index() + 1) % 3).await?.unrecorded();
        let target_id = t.member_id();
        let request = MoveLeaderRequest { target_id };
        let moved = leader.call("etcdserverpb.Maintenance/MoveLeader", &request);
        let moved: MoveLeaderResponse = moved.await?;
        let part = follower.first_of_stream("etcdserverpb.Maintenance/Snapshot", &[]);
        let headers = [
            follower.put(put("a", "1")).await?.header,
            follower.range(get("a")).await?.header,
            follower.status().await?.header,
            follower.defragment().await?.header,
            SnapshotResponse::decode(part.await?)?.header,
            moved.header,
        ];
        let leaders = headers.map(|header| header.unwrap_or_default().leader_id);
        let expected = if t.is_etcd().await { 0 } else { target_id };
        expect("leaders", leaders, [expected; 6])
    })
}

#[test]
fn alarms_are_raised_listed_and_disarmed() -> Result<()> {
    check(async |t| {
        let this = t.member_id();
        expect("none", t.alarms().await?.len(), 0)?;
        t.raise_alarm(AlarmType::None).await?;
        expect("still none", t.alarms().await?.len(), 0)?;
        t.raise_alarm(AlarmType::Nospace).await?;
        expect("one", t.alarms().await?.len(), 1)?;
        t.raise_alarm(AlarmType::Nospace).await?;
        expect("raised twice", t.alarms().await?.len(), 1)?;
        t.alarm(AlarmAction::Activate, 77, AlarmType::Nospace)
            .await?;
        expect("a member that does not exist", t.alarms().await?.len(), 2)?;
        t.alarm(AlarmAction::Get, 0, AlarmType::Corrupt).await?;
        t.alarm(AlarmAction::Get, this, AlarmType::Nospace).await?;
        t.status().await?;
        t.alarm(AlarmAction::Deactivate, 0, AlarmType::Nospace)
            .await?;
        t.alarm(AlarmAction::Deactivate, 77, AlarmType::Nospace)
            .await?;
        t.alarm(AlarmAction::Deactivate, 77, AlarmType::Nospace)
            .await?;
        t.disarm_alarm(AlarmType::None).await?;
        t.disarm_alarm(AlarmType::Nospace).await?;
        expect("none left", t.alarms().await?.len(), 0)?;
        t.status().await?;
        t.put(put("a", "1")).await?;
        Ok(())
    })
}

#[test]
fn a_nospace_alarm_rejects_only_requests_that_need_space() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.put(put("a", "1")).await?;
        t.put(put("b", "1")).await?;
        t.raise_alarm(AlarmType::Nospace).await?;
        fails(t.put(put("a", "2")).await, NO_SPACE)?;
        fails(t.put(put("a", "")).await, NO_SPACE)?;
        fails(t.lease_grant(600, 8).await, NO_SPACE)?;
        fails(t.txn(txn([], [put("c", "1").op()], [])).await, NO_SPACE)?;
        let _ = t.txn(txn([], [], [put("c", "1").op()])).await;
        let _ = t.txn(txn([], [delete("c").op()], [])).await;
        let _ = t
            .txn(txn([], [txn([], [put("c", "1").op()], []).op()], []))
            .await;
        let _ = t.txn(txn([], [get("a").op()], [])).await;
        t.range(all()).await?;
        t.delete(delete("b")).await?;
        t.compact(physical_compaction(4)).await?;
        t.keep_alive().renew(7).await?;
        t.lease_revoke(7).await?;
        t.defragment().await?;
        fails(t.put(put("a", "2")).await, NO_SPACE)?;
        fails(t.put(put("", "2")).await, EMPTY_KEY)?;
        t.disarm_alarm(AlarmType::Nospace).await?;
        t.put(put("a", "2")).await?;
        Ok(())
    })
}

#[test]
fn a_corrupt_alarm_rejects_all_writes() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.put(put("a", "1")).await?;
        t.raise_alarm(AlarmType::Corrupt).await?;
        fails(t.put(put("a", "2")).await, CORRUPT)?;
        fails(t.delete(delete("a")).await, CORRUPT)?;
        fails(t.txn(txn([], [put("a", "2").op()], [])).await, CORRUPT)?;
        fails(t.lease_grant(600, 8).await, CORRUPT)?;
        fails(t.lease_revoke(7).await, CORRUPT)?;
        fails(t.compact(compaction(2)).await, CORRUPT)?;
        let _ = t.range(get("a")).await;
        let _ = t.range(get("a").with_serializable()).await;
        let _ = t.txn(txn([], [get("a").op()], [])).await;
        t.status().await?;
        t.http_get("/health").await?;
        t.http_get("/livez").await?;
        t.http_get("/readyz").await?;
        t.http_get("/readyz?verbose").await?;
        t.disarm_alarm(AlarmType::Corrupt).await?;
        t.put(put("a", "2")).await?;
        t.http_get("/readyz").await?;
        Ok(())
    })
}

#[test]
fn an_alarm_survives_a_restart() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.raise_alarm(AlarmType::Nospace).await?;
        let t = &t.restart().await?;
        expect("one", t.alarms().await?.len(), 1)?;
        fails(t.put(put("a", "2")).await, NO_SPACE)?;
        t.disarm_alarm(AlarmType::Nospace).await?;
        t.put(put("a", "2")).await?;
        Ok(())
    })
}

#[test]
fn hash_returns_the_revision() -> Result<()> {
    check(async |t| {
        let empty = t.hash().await?;
        t.put(put("a", "1")).await?;
        let after_put = t.hash().await?;
        ensure!(empty.hash != after_put.hash, "a put changes the hash");
        expect("revision", after_put.header.unwrap_or_default().revision, 2)?;
        // The data that etcd writes automatically after its start also changes the hash.
        let unrecorded = t.unrecorded();
        eventually("the hash should stop changing", async || {
            Ok(unrecorded.hash().await?.hash == unrecorded.hash().await?.hash)
        })
        .await
    })
}

#[test]
fn defragment_does_not_change_the_data() -> Result<()> {
    check(async |t| {
        for number in 0..100 {
            t.put(put(format!("k{:02}", number % 20), vec![b'x'; 5000]))
                .await?;
        }
        t.delete(delete_range("k1", "k2")).await?;
        t.compact(physical_compaction(100)).await?;
        let before = t.hash_kv(0).await?;
        t.defragment().await?;
        let after = t.hash_kv(0).await?;
        expect("hash", after.hash, before.hash)?;
        t.range(all().with_keys_only()).await?;
        t.put(put("a", "1")).await?;
        Ok(())
    })
}
