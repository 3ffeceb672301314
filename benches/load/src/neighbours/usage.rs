//! The time of the RPC `Usage` in a store with very many keys.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_proto::metastorepb::UsageRequest;
use metastore_proto::metastorepb::usage_client::UsageClient;
use tokio::time::timeout;

use super::{LOAD_TIMEOUT, milliseconds};
use crate::bench::Bench;
use crate::client::{connect, fill};
use crate::sample::Sample;

const KEYS: u64 = 10_000_000;
const FILL_TIMEOUT: Duration = Duration::from_secs(1_200);
const CALLS: usize = 9;

pub(super) fn measure(bench: &mut Bench<'_>) -> Result<Sample> {
    let (url, keys) = (bench.cluster.url(), bench.scale.of(KEYS));
    bench.runtime.block_on(async {
        // A transaction has at most 128 operations by default.
        timeout(FILL_TIMEOUT, fill(&url, keys, 8, 128, 0)).await??;
        let mut client = UsageClient::new(connect(&url).await?);
        let mut times = Vec::new();
        for _ in 0..CALLS {
            let started = Instant::now();
            let call = client.usage(UsageRequest { depth: 0, keys: 10 });
            let groups = timeout(LOAD_TIMEOUT, call).await??.into_inner().groups;
            times.push(started.elapsed());
            let counted: u64 = groups.iter().map(|group| group.keys).sum();
            ensure!(counted == keys, "the groups have {counted} of {keys} keys");
        }
        times.sort();
        let mut sample = Sample::default();
        sample.set("time of the request (ms)", milliseconds(times[CALLS / 2]));
        Ok(sample)
    })
}
