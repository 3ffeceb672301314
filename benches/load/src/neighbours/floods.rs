//! One connection that always has many expensive requests in flight.

use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use metastore_harness::requests::{IntoOp, RangeExt, prefix, put, txn};
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{LOAD_TIMEOUT, fill, milliseconds, neighbour};
use crate::bench::Bench;
use crate::client::random_bytes;
use crate::raw_grpc::{Connection, encode};
use crate::sample::Sample;

const KEYS: u64 = 20_000;
const VALUE_BYTES: usize = 1_000;
const REQUESTS_IN_FLIGHT: usize = 64;
/// No request is sent after this time, and those in flight are awaited.
const FLOOD_TIME: Duration = Duration::from_secs(5);

pub(super) fn sorted_ranges(bench: &mut Bench<'_>) -> Result<Sample> {
    fill_keys(bench)?;
    flood(bench, "KV/Range", &encode(&sorted_range()))
}

pub(super) fn filtered_ranges(bench: &mut Bench<'_>) -> Result<Sample> {
    let revision = fill_keys(bench)?;
    let range = prefix("/registry/").with_min_mod_revision(revision);
    flood(bench, "KV/Range", &encode(&range.with_limit(10)))
}

pub(super) fn large_puts(bench: &mut Bench<'_>) -> Result<Sample> {
    let request = put("flood", random_bytes(1_000_000));
    flood(bench, "KV/Put", &encode(&request))
}

pub(super) fn transactions(bench: &mut Bench<'_>) -> Result<Sample> {
    fill_keys(bench)?;
    let request = txn([], [put("flood", "x").op(), sorted_range().op()], []);
    flood(bench, "KV/Txn", &encode(&request))
}

fn fill_keys(bench: &Bench<'_>) -> Result<i64> {
    fill(bench, bench.scale.of(KEYS), VALUE_BYTES, 100)
}

fn sorted_range() -> RangeRequest {
    prefix("/registry/")
        .with_sort_target(SortTarget::Value)
        .with_sort_order(SortOrder::Descend)
        .with_limit(10)
}

fn flood(bench: &Bench<'_>, method: &'static str, request: &Bytes) -> Result<Sample> {
    let ((time, failed), mut sample) = neighbour::measure_during(bench, async {
        let connection = Connection::open(&bench.cluster.url()).await?;
        let (started, mut senders) = (Instant::now(), JoinSet::new());
        for _ in 0..REQUESTS_IN_FLIGHT {
            senders.spawn(repeat(connection.clone(), method, request.clone()));
        }
        let results = senders.join_all().await.into_iter().flatten();
        let (served, mut failed): (Vec<_>, Vec<_>) = results.partition(Result::is_ok);
        if served.is_empty() {
            failed.pop().transpose()?;
        }
        Ok((started.elapsed() / served.len() as u32, failed.len()))
    })?;
    sample.set("time per request of the flood (ms)", milliseconds(time));
    if failed > 0 {
        sample.set("failed requests of the flood", failed as f64);
    }
    Ok(sample)
}

/// Sends one request after the other, and returns their results.
async fn repeat(mut connection: Connection, method: &str, request: Bytes) -> Vec<Result<()>> {
    let (started, mut results) = (Instant::now(), Vec::new());
    while started.elapsed() < FLOOD_TIME {
        let call = timeout(LOAD_TIMEOUT, async {
            let mut response = connection.call(method, request.clone()).await?;
            while response.next_chunk().await?.is_some() {}
            anyhow::Ok(())
        });
        results.push(call.await.unwrap_or_else(|error| Err(error.into())));
    }
    results
}
