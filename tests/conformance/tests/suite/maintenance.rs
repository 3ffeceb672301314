//! Maintenance: Status, Alarm, Hash, Defragment.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_conformance::build::{IntoOp, all, delete, delete_range, get, put, txn};
use metastore_conformance::{Session, Setup, check, check_with, expect, fails};
use metastore_harness::Target;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, AlarmType, CompactionRequest, HashKvRequest, LeaseRevokeRequest,
    MoveLeaderRequest, MoveLeaderResponse, RangeRequest, SnapshotResponse,
};
use prost::Message as _;
use tonic::Code;

use crate::metrics::load::eventually;
use crate::metrics::page::Page;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const CORRUPT: &str = "etcdserver: corrupt cluster";

fn alarm(action: AlarmAction, member_id: u64, alarm: AlarmType) -> AlarmRequest {
    AlarmRequest {
        action: action.into(),
        member_id,
        alarm: alarm.into(),
    }
}

async fn alarms(t: &Session) -> Result<AlarmResponse> {
    Ok(t.alarm(alarm(AlarmAction::Get, 0, AlarmType::None)).await?)
}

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
    check_with(
        &Setup::single().flags(&["--quota-backend-bytes=104857600"]),
        async |t| expect("quota", t.status().await?.db_size_quota, 104_857_600),
    )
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
        let start = Instant::now();
        let after = loop {
            let after = unrecorded.status().await?;
            if after.db_size_in_use > before.db_size_in_use + 100_000 {
                break after;
            }
            ensure!(
                start.elapsed() < Duration::from_secs(60),
                "{before:?} {after:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        ensure!(
            after.raft_applied_index > before.raft_applied_index,
            "{before:?} {after:?}"
        );
        ensure!(after.raft_term >= before.raft_term, "{before:?} {after:?}");
        t.status().await?;
        Ok(())
    })
}

async fn is_etcd(t: &Session) -> bool {
    t.cluster().await.target() == Target::Etcd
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
        if is_etcd(&t).await {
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
        if is_etcd(&t).await {
            return Ok(());
        }
        ensure!(status.history_size / 100_000 == 19, "{status:?}");
        let history = page.value("metastore_store_history_bytes", "");
        expect("the metric", history as i64, status.history_size)?;
        t.compact(CompactionRequest {
            revision: 21,
            physical: true,
        })
        .await?;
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
        let expected = if is_etcd(t).await { 0 } else { target_id };
        expect("leaders", leaders, [expected; 6])
    })
}

#[test]
fn alarms_are_raised_listed_and_disarmed() -> Result<()> {
    check(async |t| {
        let this = t.member_id();
        expect("none", alarms(t).await?.alarms.len(), 0)?;
        t.alarm(alarm(AlarmAction::Activate, this, AlarmType::None))
            .await?;
        expect("still none", alarms(t).await?.alarms.len(), 0)?;
        t.alarm(alarm(AlarmAction::Activate, this, AlarmType::Nospace))
            .await?;
        expect("one", alarms(t).await?.alarms.len(), 1)?;
        t.alarm(alarm(AlarmAction::Activate, this, AlarmType::Nospace))
            .await?;
        expect("raised twice", alarms(t).await?.alarms.len(), 1)?;
        t.alarm(alarm(AlarmAction::Activate, 77, AlarmType::Nospace))
            .await?;
        expect(
            "a member that does not exist",
            alarms(t).await?.alarms.len(),
            2,
        )?;
        t.alarm(alarm(AlarmAction::Get, 0, AlarmType::Corrupt))
            .await?;
        t.alarm(alarm(AlarmAction::Get, this, AlarmType::Nospace))
            .await?;
        t.status().await?;
        t.alarm(alarm(AlarmAction::Deactivate, 0, AlarmType::Nospace))
            .await?;
        t.alarm(alarm(AlarmAction::Deactivate, 77, AlarmType::Nospace))
            .await?;
        t.alarm(alarm(AlarmAction::Deactivate, 77, AlarmType::Nospace))
            .await?;
        t.alarm(alarm(AlarmAction::Deactivate, this, AlarmType::None))
            .await?;
        t.alarm(alarm(AlarmAction::Deactivate, this, AlarmType::Nospace))
            .await?;
        expect("none left", alarms(t).await?.alarms.len(), 0)?;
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
        t.alarm(alarm(
            AlarmAction::Activate,
            t.member_id(),
            AlarmType::Nospace,
        ))
        .await?;
        fails(
            t.put(put("a", "2")).await,
            Code::ResourceExhausted,
            NO_SPACE,
        )?;
        fails(t.put(put("a", "")).await, Code::ResourceExhausted, NO_SPACE)?;
        fails(
            t.lease_grant(600, 8).await,
            Code::ResourceExhausted,
            NO_SPACE,
        )?;
        fails(
            t.txn(txn([], [put("c", "1").op()], [])).await,
            Code::ResourceExhausted,
            NO_SPACE,
        )?;
        let _ = t.txn(txn([], [], [put("c", "1").op()])).await;
        let _ = t.txn(txn([], [delete("c").op()], [])).await;
        let _ = t
            .txn(txn([], [txn([], [put("c", "1").op()], []).op()], []))
            .await;
        let _ = t.txn(txn([], [get("a").op()], [])).await;
        t.range(all()).await?;
        t.delete(delete("b")).await?;
        t.compact(CompactionRequest {
            revision: 4,
            physical: true,
        })
        .await?;
        t.keep_alive().renew(7).await?;
        t.lease_revoke(LeaseRevokeRequest { id: 7 }).await?;
        t.defragment().await?;
        fails(
            t.put(put("a", "2")).await,
            Code::ResourceExhausted,
            NO_SPACE,
        )?;
        fails(
            t.put(put("", "2")).await,
            Code::InvalidArgument,
            "etcdserver: key is not provided",
        )?;
        t.alarm(alarm(
            AlarmAction::Deactivate,
            t.member_id(),
            AlarmType::Nospace,
        ))
        .await?;
        t.put(put("a", "2")).await?;
        Ok(())
    })
}

#[test]
fn a_corrupt_alarm_rejects_all_writes() -> Result<()> {
    check(async |t| {
        t.lease_grant(600, 7).await?;
        t.put(put("a", "1")).await?;
        t.alarm(alarm(
            AlarmAction::Activate,
            t.member_id(),
            AlarmType::Corrupt,
        ))
        .await?;
        fails(t.put(put("a", "2")).await, Code::DataLoss, CORRUPT)?;
        fails(t.delete(delete("a")).await, Code::DataLoss, CORRUPT)?;
        fails(
            t.txn(txn([], [put("a", "2").op()], [])).await,
            Code::DataLoss,
            CORRUPT,
        )?;
        fails(t.lease_grant(600, 8).await, Code::DataLoss, CORRUPT)?;
        fails(
            t.lease_revoke(LeaseRevokeRequest { id: 7 }).await,
            Code::DataLoss,
            CORRUPT,
        )?;
        fails(
            t.compact(CompactionRequest {
                revision: 2,
                physical: false,
            })
            .await,
            Code::DataLoss,
            CORRUPT,
        )?;
        let _ = t.range(get("a")).await;
        let _ = t
            .range(RangeRequest {
                serializable: true,
                ..get("a")
            })
            .await;
        let _ = t.txn(txn([], [get("a").op()], [])).await;
        t.status().await?;
        t.http_get("/health").await?;
        t.http_get("/livez").await?;
        t.http_get("/readyz").await?;
        t.http_get("/readyz?verbose").await?;
        t.alarm(alarm(
            AlarmAction::Deactivate,
            t.member_id(),
            AlarmType::Corrupt,
        ))
        .await?;
        t.put(put("a", "2")).await?;
        t.http_get("/readyz").await?;
        Ok(())
    })
}

#[test]
fn an_alarm_survives_a_restart() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.alarm(alarm(
            AlarmAction::Activate,
            t.member_id(),
            AlarmType::Nospace,
        ))
        .await?;
        t.cluster().await.member(0).stop().await?;
        t.cluster().await.member(0).start().await?;
        let t = &t.reconnect().await?;
        expect("one", alarms(t).await?.alarms.len(), 1)?;
        fails(
            t.put(put("a", "2")).await,
            Code::ResourceExhausted,
            NO_SPACE,
        )?;
        t.alarm(alarm(
            AlarmAction::Deactivate,
            t.member_id(),
            AlarmType::Nospace,
        ))
        .await?;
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
        // The data that etcd writes automatically after its start also change the hash.
        let unrecorded = t.unrecorded();
        let start = Instant::now();
        while unrecorded.hash().await?.hash != unrecorded.hash().await?.hash {
            ensure!(
                start.elapsed() < Duration::from_secs(60),
                "the hash changes and changes"
            );
        }
        Ok(())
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
        t.compact(CompactionRequest {
            revision: 100,
            physical: true,
        })
        .await?;
        let before = t.hash_kv(HashKvRequest { revision: 0 }).await?;
        t.defragment().await?;
        let after = t.hash_kv(HashKvRequest { revision: 0 }).await?;
        expect("hash", after.hash, before.hash)?;
        t.range(RangeRequest {
            keys_only: true,
            ..all()
        })
        .await?;
        t.put(put("a", "1")).await?;
        Ok(())
    })
}
