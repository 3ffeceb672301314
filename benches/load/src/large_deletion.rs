//! How long other requests wait while one request deletes a million keys, and the memory that it needs.

use anyhow::Result;
use metastore_harness::requests::delete_range;
use metastore_proto::etcdserverpb::LeaseRevokeRequest;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;

use crate::bench::Bench;
use crate::client::{connect, grant};
use crate::longest_wait::measure;
use crate::sample::Sample;

const KEYS: u64 = 1_000_000;
const VALUE_BYTES: usize = 256;
/// The lease of the keys.
const LARGE_LEASE: i64 = 1;

/// One request deletes all keys.
pub(crate) fn during_deletion(bench: &mut Bench<'_>) -> Result<Sample> {
    bench.fill_at_once(bench.scale.of(KEYS), VALUE_BYTES)?;
    measure(bench, async |channel| {
        let request = delete_range("/registry/", "/registry0");
        KvClient::new(channel).delete_range(request).await?;
        Ok(())
    })
}

/// A lease of all keys is revoked.
pub(crate) fn during_lease_end(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    bench
        .runtime
        .block_on(async { grant(connect(&url).await?, LARGE_LEASE).await })?;
    bench.fill_with_lease(bench.scale.of(KEYS), VALUE_BYTES, LARGE_LEASE)?;
    measure(bench, async |channel| {
        let request = LeaseRevokeRequest { id: LARGE_LEASE };
        LeaseClient::new(channel).lease_revoke(request).await?;
        Ok(())
    })
}
