//! How long other requests wait while one request deletes a million keys, and the memory that it needs.

use anyhow::Result;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::{DeleteRangeRequest, LeaseRevokeRequest};

use crate::bench::Bench;
use crate::client::{connect, fill_at_once, fill_with_lease, grant};
use crate::longest_wait::measure;
use crate::sample::Sample;

const KEYS: u64 = 1_000_000;
const VALUE_BYTES: usize = 256;
/// The lease of the keys.
const LARGE_LEASE: i64 = 1;

/// One request deletes all keys.
pub(crate) fn during_deletion(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let keys = bench.scale.of(KEYS);
    bench
        .runtime
        .block_on(fill_at_once(&url, keys, VALUE_BYTES))?;
    measure(bench, async |channel| {
        let request = DeleteRangeRequest {
            key: "/registry/".into(),
            range_end: "/registry0".into(),
            prev_kv: false,
        };
        KvClient::new(channel).delete_range(request).await?;
        Ok(())
    })
}

/// A lease of all keys is revoked.
pub(crate) fn during_lease_end(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let keys = bench.scale.of(KEYS);
    bench.runtime.block_on(async {
        grant(connect(&url).await?, LARGE_LEASE).await?;
        fill_with_lease(&url, keys, VALUE_BYTES, LARGE_LEASE).await
    })?;
    measure(bench, async |channel| {
        let request = LeaseRevokeRequest { id: LARGE_LEASE };
        LeaseClient::new(channel).lease_revoke(request).await?;
        Ok(())
    })
}
