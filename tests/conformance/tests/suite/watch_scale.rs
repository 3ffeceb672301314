//! Many watches, many streams, and watches during restarts of members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{WatchExt, put, watch, watch_prefix};
use metastore_conformance::{Session, Setup, WatchStream, check, check_with, expect};
use metastore_proto::etcdserverpb::WatchCancelRequest;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;

const WATCHES: i64 = 5000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Reads `events` events and counts them per watch.
async fn count_events(stream: &mut WatchStream, events: usize) -> Result<BTreeMap<i64, usize>> {
    let mut counts = BTreeMap::new();
    let mut received = 0;
    while received < events {
        let response = stream.next_unrecorded().await?;
        ensure!(
            !response.events.is_empty(),
            "wanted events, got {response:?}"
        );
        *counts.entry(response.watch_id).or_default() += response.events.len();
        received += response.events.len();
    }
    Ok(counts)
}

/// Returns the watched key: every tenth watch has the key `shared`, and each of the others a separate key.
fn key_of(id: i64) -> String {
    if id % 10 == 0 {
        "shared".to_owned()
    } else {
        format!("own/{id:04}")
    }
}

#[test]
fn thousands_of_watches_on_one_stream() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let t = &t.unrecorded();
        let mut stream = t.watch();
        for id in 0..WATCHES {
            let response = stream.create(watch(key_of(id))).await?;
            expect("created", (response.created, response.watch_id), (true, id))?;
        }
        t.put(put("shared", "1")).await?;
        let counts = count_events(&mut stream, 500).await?;
        ensure!(
            counts.len() == 500 && counts.iter().all(|(id, count)| id % 10 == 0 && *count == 1),
            "not each watch of the key once: {counts:?}"
        );
        for id in [1, 2501, 4999] {
            t.put(put(key_of(id), "1")).await?;
            let counts = count_events(&mut stream, 1).await?;
            expect("the one watch", counts, BTreeMap::from([(id, 1)]))?;
        }
        for watch_id in (0..WATCHES).step_by(2) {
            let response = stream.cancel(watch_id).await?;
            expect(
                "canceled",
                (response.canceled, response.watch_id),
                (true, watch_id),
            )?;
        }
        // All watches of the shared key are cancelled.
        t.put(put("shared", "2")).await?;
        t.put(put(key_of(2501), "2")).await?;
        let counts = count_events(&mut stream, 1).await?;
        expect("the one watch", counts, BTreeMap::from([(2501, 1)]))?;
        expect("and nothing else", stream.progress().await?, 7)
    })
}

#[test]
fn thousands_of_watches_that_start_in_the_past() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let t = &t.unrecorded();
        for number in 0..50 {
            t.put(put("shared", number.to_string())).await?;
        }
        let mut stream = t.watch();
        for id in 0..2000 {
            let request = watch("shared").with_start_revision(2 + id % 50);
            stream.send(RequestUnion::CreateRequest(request)).await?;
        }
        // Watch `id` receives the puts since its start revision: 50 - id % 50.
        let expected: usize = (0..2000).map(|id| 50 - id % 50).sum();
        let (mut created, mut received) = (0, BTreeMap::<i64, usize>::new());
        while created < 2000 || received.values().sum::<usize>() < expected {
            let response = stream.next_unrecorded().await?;
            created += usize::from(response.created);
            *received.entry(response.watch_id).or_default() += response.events.len();
        }
        for (id, count) in received {
            expect("events of a watch", count, 50 - id as usize % 50)?;
        }
        expect("and nothing else", stream.progress().await?, 51)
    })
}

#[test]
fn hundreds_of_streams() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let t = &t.unrecorded();
        let mut streams = Vec::new();
        for _ in 0..300 {
            let mut stream = t.watch();
            stream.created(watch("a")).await?;
            stream.created(watch_prefix("b")).await?;
            streams.push(stream);
        }
        t.put(put("a", "1")).await?;
        t.put(put("bb", "1")).await?;
        for stream in &mut streams {
            let counts = count_events(stream, 2).await?;
            expect("one each", counts, BTreeMap::from([(0, 1), (1, 1)]))?;
        }
        // Half of the streams are closed, and the others continue.
        streams.truncate(150);
        t.put(put("a", "2")).await?;
        for stream in &mut streams {
            count_events(stream, 1).await?;
        }
        Ok(())
    })
}

#[test]
fn a_watch_that_is_canceled_under_load_sends_no_more_events() -> Result<()> {
    check(async |t| {
        let t = &t.unrecorded();
        let mut stream = t.watch();
        for _ in 0..20 {
            stream.created(watch("a")).await?;
        }
        for number in 0..50 {
            t.put(put("a", number.to_string())).await?;
            if number == 25 {
                for watch_id in 0..19 {
                    let cancel = WatchCancelRequest { watch_id };
                    stream.send(RequestUnion::CancelRequest(cancel)).await?;
                }
            }
        }
        let (mut canceled, mut events_of_last) = (BTreeMap::new(), 0);
        while events_of_last < 50 || canceled.len() < 19 {
            let response = stream.next_unrecorded().await?;
            ensure!(
                !canceled.contains_key(&response.watch_id),
                "after its end: {response:?}"
            );
            if response.canceled {
                canceled.insert(response.watch_id, ());
            } else if response.watch_id == 19 {
                events_of_last += response.events.len();
            }
        }
        expect("and nothing else", stream.progress().await?, 51)
    })
}

/// Puts `k<number>` one after another until it is stopped, each with its own revision. Returns their number.
async fn write(t: Session, stop: Arc<AtomicBool>) -> Result<i64> {
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        t.put(put(format!("k{}", number % 7), number.to_string()))
            .await?;
        number += 1;
    }
    Ok(number)
}

#[test]
fn progress_is_never_ahead_of_an_event_under_load() -> Result<()> {
    check(async |t| {
        let unrecorded = t.unrecorded();
        let stop = Arc::new(AtomicBool::new(false));
        let writer = tokio::spawn(write(unrecorded.clone(), stop.clone()));
        let mut stream = unrecorded.watch();
        stream
            .created(watch_prefix("k").with_start_revision(1))
            .await?;
        let (mut last_revision, mut progress_count) = (1, 0);
        let start = Instant::now();
        while progress_count < 20 {
            ensure!(start.elapsed() < TIMEOUT, "{progress_count} answers");
            stream.request_progress().await?;
            for _ in 0..10 {
                let response = stream.next_unrecorded().await?;
                let header = response.header.context("a header")?.revision;
                for event in &response.events {
                    let revision = event.kv.as_ref().context("a key-value")?.mod_revision;
                    expect("the revision after", revision, last_revision + 1)?;
                    last_revision = revision;
                }
                if response.watch_id == -1 {
                    ensure!(
                        header <= last_revision,
                        "progress to {header}, and the last event was of {last_revision}"
                    );
                    progress_count += 1;
                }
            }
        }
        stop.store(true, Ordering::Relaxed);
        writer.await??;
        Ok(())
    })
}

/// Watches `k*` from the revision after `last` until revision `until`, or until the member stops.
async fn watch_until(t: &Session, last: &mut i64, until: Option<i64>) -> Result<()> {
    let mut stream = t.watch();
    stream
        .created(watch_prefix("k").with_start_revision(*last + 1))
        .await?;
    while until.is_none_or(|until| *last < until) {
        for event in stream.next_unrecorded().await?.events {
            let revision = event.kv.context("a key-value")?.mod_revision;
            expect("the revision after", revision, *last + 1)?;
            *last = revision;
        }
    }
    Ok(())
}

#[test]
fn a_watch_misses_no_event_during_restarts_of_its_member() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let leader = t.cluster().await.leader().await?;
        let restarted = (0..3)
            .find(|index| *index != leader && *index != t.index())
            .context("a second follower")?;
        let stop = Arc::new(AtomicBool::new(false));
        let writer = tokio::spawn(write(t.unrecorded(), stop.clone()));
        let mut last_revision = 1;
        for round in 0..4 {
            let member = t.at(restarted).await?.unrecorded();
            let previous = last_revision;
            // Until it has received an event, and then until its member has stopped.
            watch_until(&member, &mut last_revision, Some(previous + 20)).await?;
            let exit = async {
                let mut cluster = t.cluster().await;
                if round % 2 == 0 {
                    cluster.member(restarted).kill().map(drop)
                } else {
                    cluster.member(restarted).stop().await.map(drop)
                }
            };
            let (_, result) = tokio::join!(watch_until(&member, &mut last_revision, None), exit);
            result?;
            t.cluster().await.member(restarted).start().await?;
        }
        stop.store(true, Ordering::Relaxed);
        let writes = writer.await??;
        let member = t.at(restarted).await?.unrecorded();
        watch_until(&member, &mut last_revision, Some(writes + 1)).await
    })
}
