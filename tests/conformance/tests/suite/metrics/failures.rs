//! Metrics of failures and of slow operations.

use anyhow::{Result, ensure};
use metastore_conformance::build::{get, put, watch_prefix};
use metastore_conformance::{Session, Setup, check_with};
use metastore_harness::eventually;

use super::page::Page;

/// Metrics that increase when the quorum is lost.
const WITHOUT_QUORUM: [&str; 3] = [
    "etcd_server_proposals_failed_total",
    "etcd_server_slow_read_indexes_total",
    "etcd_server_health_failures",
];
const FAILED_READS: &str = "etcd_server_read_indexes_failed_total";
const SLOW_WATCHERS: &str = "etcd_debugging_mvcc_slow_watcher_total";
const SLOW_APPLIES: &str = "etcd_server_slow_apply_total";

async fn value(t: &Session, name: &str) -> Result<f64> {
    Ok(Page::get(t).await?.value(name, ""))
}

/// Pauses or resumes all other members.
async fn pause_others(t: &Session, paused: bool) -> Result<()> {
    let mut cluster = t.cluster().await;
    for index in (0..t.size()).filter(|index| *index != t.index()) {
        if paused {
            cluster.member(index).pause()?
        } else {
            cluster.member(index).resume()?
        }
    }
    Ok(())
}

#[test]
fn a_rejected_write_is_no_failure_of_the_member() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut request = put("a", "1");
        request.lease = 7;
        ensure!(t.put(request).await.is_err(), "the lease does not exist");
        let labels = r#"success="true",type="Put""#;
        let page = Page::get(t).await?;
        let successes = page.value("etcd_server_request_duration_seconds", labels);
        ensure!(successes > 0.0, "it is counted as a failure");
        Ok(())
    })
}

#[test]
fn failures_without_a_quorum_are_counted() -> Result<()> {
    check_with(&Setup::three().leader(), async |t| {
        let unrecorded = t.unrecorded();
        unrecorded.put(put("a", "1")).await?;
        let before = Page::get(t).await?;
        pause_others(t, true).await?;
        let (write_result, read_result) =
            tokio::join!(unrecorded.put(put("a", "2")), unrecorded.range(get("a")));
        ensure!(write_result.is_err(), "written without a quorum");
        ensure!(read_result.is_err(), "read without a quorum");
        let health = unrecorded.http_get("/health").await?;
        ensure!(health.status == 503, "{health:?}");
        let after = Page::get(t).await?;
        for name in WITHOUT_QUORUM {
            let difference = after.value(name, "") - before.value(name, "");
            ensure!(difference >= 1.0, "{name} has moved by {difference}");
        }
        // The read waits while a leader is elected.
        let read_during_election = {
            let unrecorded = unrecorded.clone();
            tokio::spawn(async move { unrecorded.range(get("a")).await.is_ok() })
        };
        pause_others(t, false).await?;
        // The read can succeed or fail.
        let _ = read_during_election.await?;
        eventually("a read that failed should be counted", async || {
            Ok(value(t, FAILED_READS).await? > before.value(FAILED_READS, ""))
        })
        .await?;
        eventually("the cluster should work again", async || {
            Ok(unrecorded.put(put("a", "3")).await.is_ok())
        })
        .await
    })
}

#[test]
fn a_watcher_is_slow_until_it_has_read_all_events() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let unrecorded = t.unrecorded();
        let mut stream = unrecorded.watch();
        stream.created(watch_prefix("slow/")).await?;
        ensure!(value(t, SLOW_WATCHERS).await? == 0.0, "slow at once");
        let mut written_events = 0;
        eventually("the watcher should be slow", async || {
            for _ in 0..50 {
                let key = format!("slow/{}", written_events % 10);
                unrecorded.put(put(key, vec![b'x'; 100_000])).await?;
                written_events += 1;
            }
            Ok(value(t, SLOW_WATCHERS).await? == 1.0)
        })
        .await?;
        let mut read_events = 0;
        while read_events < written_events {
            read_events += stream.next_unrecorded().await?.events.len();
        }
        ensure!(
            read_events == written_events,
            "{read_events} events of {written_events}"
        );
        eventually("the watcher should be slow no more", async || {
            Ok(value(t, SLOW_WATCHERS).await? == 0.0)
        })
        .await
    })
}

#[test]
fn slow_applies_are_counted() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for (flag, is_counted) in [
            ("--warning-apply-duration=1h", false),
            ("--warning-apply-duration=1ns", true),
        ] {
            let t = t.restart_with(&[flag]).await?;
            let unrecorded = t.unrecorded();
            unrecorded.put(put("a", "1")).await?;
            unrecorded.range(get("a")).await?;
            let slow = value(&t, SLOW_APPLIES).await?;
            ensure!((slow > 0.0) == is_counted, "{flag}: {slow} slow ones");
        }
        Ok(())
    })
}
