//! The alarm NOSPACE after the quota was reached: raising, listing, rejected requests and disarming.

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{IntoOp, delete_range, get, physical_compaction, put, txn};
use metastore_conformance::errors::NO_SPACE;
use metastore_conformance::{Session, Setup, check_with, expect, fails};
use metastore_harness::eventually;
use metastore_proto::etcdserverpb::AlarmType;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;

/// Writes until the quota is reached. The number of writes depends on the storage, so they are not recorded.
async fn fill_up(t: &Session) -> Result<i64> {
    let unrecorded = t.unrecorded();
    for number in 0..200 {
        if let Err(status) = unrecorded
            .put(put(format!("fill/{number:03}"), vec![b'x'; 4096]))
            .await
        {
            t.record(
                "a put when the quota is reached",
                format!("{:?}: {}", status.code(), status.message()),
            );
            fails(Err::<(), _>(status), NO_SPACE)?;
            let page = unrecorded.range(get("fill/000")).await?;
            return Ok(page.header.context("a header")?.revision);
        }
    }
    anyhow::bail!("200 puts of 4 KiB fit into the quota")
}

/// Checks that there is an alarm. Any number of members can have raised it.
async fn expect_alarm(t: &Session) -> Result<()> {
    let alarms = t.unrecorded().alarms().await?;
    ensure!(!alarms.is_empty(), "no alarm");
    ensure!(
        alarms
            .iter()
            .all(|alarm| alarm.alarm() == AlarmType::Nospace && alarm.member_id != 0),
        "{alarms:?}"
    );
    Ok(())
}

async fn disarm(t: &Session) -> Result<()> {
    let t = t.unrecorded();
    for alarm in t.alarms().await? {
        t.alarm(AlarmAction::Deactivate, alarm.member_id, alarm.alarm())
            .await?;
    }
    Ok(())
}

/// Defragments a member until its store is small. Only the member that got a physical compaction waits for it.
async fn shrink(t: &Session) -> Result<()> {
    eventually("the store should be far below its quota", async || {
        t.defragment().await?;
        Ok(t.status().await?.db_size < 65_536)
    })
    .await
}

#[test]
fn a_full_store_rejects_writes_until_space_is_freed_and_the_alarm_disarmed() -> Result<()> {
    let setup = Setup::default().flags(&["--quota-backend-bytes=106496"]);
    check_with(&setup, async |t| {
        let revision = fill_up(t).await?;
        expect_alarm(t).await?;
        let unrecorded = t.unrecorded();
        fails(unrecorded.put(put("a", "1")).await, NO_SPACE)?;
        fails(
            unrecorded.txn(txn([], [put("a", "1").op()], [])).await,
            NO_SPACE,
        )?;
        fails(unrecorded.lease_grant(60, 7).await, NO_SPACE)?;
        expect(
            "no revision was used up",
            unrecorded.revision().await?,
            revision,
        )?;
        let status = unrecorded.status().await?;
        ensure!(
            !status.errors.is_empty()
                && status.errors.iter().all(|error| error.contains("NOSPACE")),
            "{status:?}"
        );
        unrecorded.delete(delete_range("fill/", "fill0")).await?;
        unrecorded
            .compact(physical_compaction(revision + 1))
            .await?;
        unrecorded.defragment().await?;
        for index in (0..t.size()).filter(|index| *index != t.index()) {
            shrink(&unrecorded.at(index).await?).await?;
        }
        fails(unrecorded.put(put("a", "1")).await, NO_SPACE)?;
        disarm(t).await?;
        expect("alarm", t.unrecorded().alarms().await?, vec![])?;
        let status = unrecorded.status().await?;
        ensure!(
            status.db_size < 106_496,
            "{} bytes after compaction and defragmentation",
            status.db_size
        );
        unrecorded.put(put("a", "1")).await?;
        unrecorded.put(put("b", vec![b'x'; 4096])).await?;
        Ok(())
    })
}

#[test]
fn a_full_store_that_is_disarmed_too_early_raises_the_alarm_again() -> Result<()> {
    let setup = Setup::single().flags(&["--quota-backend-bytes=106496"]);
    check_with(&setup, async |t| {
        fill_up(t).await?;
        disarm(t).await?;
        let unrecorded = t.unrecorded();
        fails(unrecorded.put(put("a", vec![b'x'; 4096])).await, NO_SPACE)?;
        expect_alarm(t).await
    })
}

#[test]
fn nospace_fails_health_but_neither_livez_nor_readyz() -> Result<()> {
    let setup = Setup::single().flags(&["--quota-backend-bytes=106496"]);
    check_with(&setup, async |t| {
        fill_up(t).await?;
        expect("/health", t.http_get("/health").await?.status, 503)?;
        expect(
            "/health",
            t.http_get("/health?exclude=NOSPACE").await?.status,
            200,
        )?;
        t.http_get("/health?serializable=true").await?;
        t.http_get("/health?exclude=CORRUPT").await?;
        t.http_get("/health?exclude=NOSPACE&exclude=CORRUPT")
            .await?;
        expect("/livez", t.http_get("/livez").await?.status, 200)?;
        expect("/readyz", t.http_get("/readyz?verbose").await?.status, 200)
    })
}

#[test]
fn the_small_quota_of_operator_tests_raises_the_alarm() -> Result<()> {
    let setup = Setup::single().flags(&["--quota-backend-bytes=53248"]);
    check_with(&setup, async |t| {
        fill_up(t).await?;
        expect_alarm(t).await
    })
}

#[test]
fn a_negative_quota_disables_the_limit() -> Result<()> {
    let setup = Setup::single().flags(&["--quota-backend-bytes=-1"]);
    check_with(&setup, async |t| {
        for number in 0..30 {
            t.put(put(format!("k{number:02}"), vec![b'x'; 10_000]))
                .await?;
        }
        t.status().await?;
        Ok(())
    })
}
