//! The proxy in front of members with `--max-concurrent-streams`.

use anyhow::Result;
use futures::future::try_join_all;
use metastore_conformance::build::{get, put, watch};
use metastore_conformance::{Setup, check_with, expect};
use metastore_harness::get as read_page;
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::{NO_FLAGS, Proxy};

const MAX_STREAMS: &str = "--max-concurrent-streams=10";
/// More than the member allows.
const CALLS: usize = 30;

#[test]
fn watches_of_many_ranges_share_a_stream() -> Result<()> {
    check_with(&Setup::single().flags(&[MAX_STREAMS]), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let p = proxy.session(t).await?.unrecorded();
        let mut streams = Vec::new();
        for index in 0..CALLS {
            let mut stream = p.watch();
            stream.created(watch(format!("k{index}"))).await?;
            streams.push(stream);
        }
        for (index, stream) in streams.iter_mut().enumerate() {
            let key = format!("k{index}");
            p.put(put(key.clone(), "1")).await?;
            let event = stream.events(1).await?.remove(0).1;
            expect("the key", event.kv.unwrap_or_default().key, key.into())?;
        }
        let page = read_page(t.url(), "/metrics").await?.body;
        let name = "etcd_debugging_mvcc_watch_stream_total ";
        let count = page.lines().find_map(|line| line.strip_prefix(name));
        // etcd's proxy has a stream of its own to follow the leader.
        if !t.is_etcd().await {
            expect("the member's watch streams", count, Some("1"))?;
        }
        Ok(())
    })
}

#[test]
fn clients_that_wait_for_a_lock_do_not_block_its_release() -> Result<()> {
    check_with(&Setup::single().flags(&[MAX_STREAMS]), async |t| {
        // etcd's proxy has one connection to the member, which the waiting clients fill.
        if t.is_etcd().await {
            return Ok(());
        }
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let p = proxy.session(t).await?.unrecorded();
        let lock = async || {
            let request = LockRequest {
                name: "lock".into(),
                lease: p.lease_grant(600, 0).await?.id,
            };
            let locked: LockResponse = p.call("v3lockpb.Lock/Lock", &request).await?;
            anyhow::Ok(UnlockRequest { key: locked.key })
        };
        let unlock = async |request: UnlockRequest| {
            let _: UnlockResponse = p.call("v3lockpb.Lock/Unlock", &request).await?;
            anyhow::Ok(())
        };
        let first = lock().await?;
        let waiting = try_join_all((0..CALLS).map(|_| async { unlock(lock().await?).await }));
        let release = async {
            let keys = RangeRequest {
                range_end: "lock0".into(),
                ..get("lock/")
            };
            while p.range(keys.clone()).await?.kvs.len() <= CALLS {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
            unlock(first).await
        };
        tokio::try_join!(waiting, release).map(drop)
    })
}
