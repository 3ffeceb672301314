//! Watches through the proxy, which combines those of the same keys.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::build::{
    WatchExt, delete, physical_compaction, put, watch, watch_prefix,
};
use metastore_conformance::{Setup, WatchStream, check_with, expect, labelled, runtime, targets};
use metastore_harness::{Cluster, Spec, Target, retry};
use metastore_proto::etcdserverpb::WatchCreateRequest;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;

use super::{NO_FLAGS, Proxy};

async fn next(stream: &mut WatchStream, count: usize) -> Result<String> {
    Ok(labelled(&stream.events(count).await?).join(" "))
}

#[test]
fn watches_of_the_same_keys_have_their_own_options() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let unrecorded = proxy.session(t).await?.unrecorded();
        t.put(put("k1", "before")).await?;
        let (mut unfiltered, mut filtered, mut from_past) =
            (unrecorded.watch(), unrecorded.watch(), unrecorded.watch());
        let id = unfiltered.created(watch_prefix("k")).await?;
        expect("the first id", id, 0)?;
        let deletions = WatchCreateRequest {
            filters: vec![FilterType::Noput.into()],
            prev_kv: true,
            ..watch_prefix("k")
        };
        filtered.created(deletions).await?;
        t.put(put("k1", "1")).await?;
        t.put(put("k2", "1")).await?;
        t.put(put("other", "1")).await?;
        t.delete(delete("k1")).await?;
        t.record("all events", next(&mut unfiltered, 3).await?);
        let events = filtered.events(1).await?;
        let previous = events[0].1.prev_kv.clone().unwrap_or_default().value;
        t.record("deletions", labelled(&events).join(" "));
        expect("the previous value", previous.as_ref(), b"1")?;

        let from_start = watch_prefix("k").with_start_revision(2);
        from_past.created(from_start).await?;
        t.record("all events since the start", next(&mut from_past, 4).await?);
        t.put(put("k3", "1")).await?;
        for stream in [&mut unfiltered, &mut from_past] {
            t.record("the next event", next(stream, 1).await?);
        }
        let second = unfiltered.created(watch("k3")).await?;
        expect("the second id", second, 1)?;
        let canceled = unfiltered.cancel(id).await?;
        ensure!(canceled.canceled && canceled.watch_id == id, "{canceled:?}");
        t.put(put("k3", "2")).await?;
        t.record("after a cancellation", next(&mut unfiltered, 1).await?);

        t.compact(physical_compaction(5)).await?;
        let compacted = watch("k1").with_start_revision(2);
        let mut stream = unrecorded.watch();
        stream.create(compacted).await?;
        let canceled = stream.next().await?;
        ensure!(canceled.canceled, "{canceled:?}");
        expect("the compacted revision", canceled.compact_revision, 5)
    })
}

#[test]
fn a_watch_continues_when_its_member_fails() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let unrecorded = proxy.session(t).await?.unrecorded();
        let mut stream = unrecorded.watch();
        stream.created(watch_prefix("k")).await?;
        for index in 0..3 {
            t.cluster().await.member(index).kill()?;
            let other_member = t.at((index + 1) % 3).await?.unrecorded();
            // The write may have to wait for a new leader.
            let write = async || Ok(other_member.put(put("k", index.to_string())).await?);
            retry(Duration::from_secs(60), write).await?;
            let events = stream.events(1).await?;
            let value = events[0].1.kv.clone().unwrap_or_default().value;
            expect("the value", value.as_ref(), index.to_string().as_bytes())?;
            t.cluster().await.member(index).start().await?;
        }
        Ok(())
    })
}

/// etcd's proxy disconnects the slow client, so this runs only with MetaStore's.
#[test]
fn a_slow_client_receives_all_events_and_delays_no_other() -> Result<()> {
    const EVENTS: usize = 200;
    runtime()?.block_on(async {
        for target in targets()? {
            if matches!(target, Target::Etcd) {
                continue;
            }
            let cluster = Cluster::start(&Spec::new(target, 1)).await?;
            let cluster = std::sync::Arc::new(tokio::sync::Mutex::new(cluster));
            let t = metastore_conformance::Session::open(cluster, 0)
                .await?
                .unrecorded();
            let proxy = Proxy::start(&t, NO_FLAGS).await?;
            // Each client has its own connection.
            let (slow, fast) = (proxy.session(&t).await?, proxy.session(&t).await?);
            let (mut slow, mut fast) = (slow.watch(), fast.watch());
            slow.created(watch("k")).await?;
            fast.created(watch("k")).await?;
            for _ in 0..EVENTS {
                // More than the proxy buffers for a client.
                t.put(put("k", vec![b'v'; 256 << 10])).await?;
                fast.events(1).await?;
            }
            let events = slow.events(EVENTS).await?;
            expect("events", events.len(), EVENTS)?;
        }
        Ok(())
    })
}
