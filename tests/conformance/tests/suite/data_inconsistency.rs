//! Members whose data differs, how the optional checks detect them, and which requests are rejected then.
//!
//! The test replaces a value in the files of a stopped member. The files of MetaStore have checksums, so the test
//! writes them with its storage engine, which no other test of this suite does.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{RangeExt, get, physical_compaction, put};
use metastore_conformance::errors::CORRUPT;
use metastore_conformance::{Session, Setup, check_with, expect, fails};
use metastore_engine::{Batch, Keyspace, Kind};
use metastore_harness::{Engine, Target, eventually};

const GOOD: &[u8] = b"the value that everybody has";
const BAD: &[u8] = b"the value that one alone has";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Replaces the value in the files of a stopped member.
fn change_data(target: Target, data: &Path) -> Result<()> {
    let engine_kind = match target {
        Target::Etcd => return change_file(&data.join("member/snap/db")),
        Target::MetaStore(Engine::RocksDb) => Kind::RocksDb,
        Target::MetaStore(Engine::Memory) => Kind::Memory,
    };
    let state = data.join("member/state");
    let current = fs::read_to_string(state.join("CURRENT"))?;
    let engine =
        metastore_engine::open(engine_kind, &state.join(current.trim()), Default::default())?;
    let mut batch = Batch::new();
    engine.scan(Keyspace::Record, &[], None, &mut |key, row| {
        let mut row = row.to_vec();
        if replace_value(&mut row) {
            batch.put(Keyspace::Record, key, &row);
        }
        ControlFlow::Continue(())
    })?;
    ensure!(!batch.is_empty(), "no record has the value");
    engine.write(&batch)?;
    engine.flush()?;
    Ok(())
}

fn change_file(path: &Path) -> Result<()> {
    let mut bytes = fs::read(path)?;
    ensure!(
        replace_value(&mut bytes),
        "{} lacks the value",
        path.display()
    );
    Ok(fs::write(path, bytes)?)
}

/// Replaces each consistent value by an inconsistent one. Returns whether there was one.
fn replace_value(bytes: &mut [u8]) -> bool {
    let mut is_reported = false;
    for position in 0..(bytes.len() + 1).saturating_sub(GOOD.len()) {
        if bytes[position..].starts_with(GOOD) {
            bytes[position..position + GOOD.len()].copy_from_slice(BAD);
            is_reported = true;
        }
    }
    is_reported
}

/// Writes the value and waits until another member has applied it. Returns the index of that member.
async fn write_and_wait_for_replication(t: &Session) -> Result<usize> {
    t.put(put("a", GOOD)).await?;
    let other_member = (t.index() + 1) % t.size();
    let other_session = t.at(other_member).await?.unrecorded();
    eventually("the write should be replicated", async || {
        let read = other_session.range(get("a").with_serializable()).await?;
        Ok(read.count > 0)
    })
    .await?;
    Ok(other_member)
}

/// Stops a member, changes its data and restarts it.
async fn change_member_data(t: &Session, index: usize) -> Result<()> {
    let mut cluster = t.cluster().await;
    let target = cluster.target();
    let member = cluster.member(index);
    member.stop().await?;
    change_data(target, member.data_dir())?;
    member.start().await
}

/// Waits for an alarm of any member.
async fn wait_for_alarm(t: &Session) -> Result<()> {
    let has_alarm = async || Ok(!t.unrecorded().alarms().await?.is_empty());
    eventually("there is never an alarm", has_alarm).await?;
    t.alarms().await?;
    Ok(())
}

async fn expect_writes_rejected(t: &Session) -> Result<()> {
    fails(t.put(put("b", "2")).await, CORRUPT)?;
    t.range(get("a")).await?;
    t.http_get("/health").await?;
    t.http_get("/readyz").await?;
    Ok(())
}

#[test]
fn a_member_with_inconsistent_data_raises_the_alarm_and_stops_writes() -> Result<()> {
    let setup = Setup::three().leader();
    check_with(&setup.flags(&["--corrupt-check-time=1s"]), async |t| {
        let changed = write_and_wait_for_replication(t).await?;
        change_member_data(t, changed).await?;
        let session = t.at(changed).await?.unrecorded();
        let value = session.range(get("a").with_serializable()).await?.kvs[0]
            .value
            .clone();
        expect("what it alone has", &value[..], BAD)?;
        wait_for_alarm(t).await?;
        expect_writes_rejected(t).await
    })
}

#[test]
fn a_minority_with_inconsistent_data_is_detected_at_the_next_compaction() -> Result<()> {
    let flags = [
        "--feature-gates=CompactHashCheck=true",
        "--compact-hash-check-time=1s",
    ];
    check_with(&Setup::three().leader().flags(&flags), async |t| {
        let changed = write_and_wait_for_replication(t).await?;
        t.put(put("b", "1")).await?;
        change_member_data(t, changed).await?;
        t.put(put("b", "2")).await?;
        t.compact(physical_compaction(4)).await?;
        wait_for_alarm(t).await?;
        expect_writes_rejected(t).await
    })
}

#[test]
fn a_member_with_inconsistent_data_does_not_start_with_the_initial_check() -> Result<()> {
    check_with(&Setup::three().leader(), async |t| {
        let changed = write_and_wait_for_replication(t).await?;
        let mut cluster = t.cluster().await;
        let target = cluster.target();
        let member = cluster.member(changed);
        let gate = "--feature-gates=InitialCorruptCheck=true";
        member.add_flag(gate);
        // Consistent data does not prevent the start.
        member.stop().await?;
        member.start().await?;
        member.stop().await?;
        change_data(target, member.data_dir())?;
        member.launch()?;
        let process = member.process()?;
        let text = "found data inconsistency with peers";
        let log_line = process.wait_for_text(text, TIMEOUT);
        log_line.await.context("it says why it does not start")?;
        let exit = process.wait(TIMEOUT).await?;
        t.record("it ends with", format!("{exit:?}"));
        Ok(())
    })
}
