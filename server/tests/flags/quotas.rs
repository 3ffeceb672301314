//! Quotas of prefixes and groups, and the recovery of a full store.

use std::ops::Range;

use anyhow::{Result, ensure};
use metastore_harness::{Cluster, Engine};
use metastore_proto::requests::put;
use tonic::Code;

use crate::member;

const QUOTA: &str = "--quota-backend-bytes=10000000";
const VALUE_BYTES: usize = 100_000;
/// So many values have twice the size of the quota.
const PUTS: usize = 200;

/// Checks how many puts a new member with these flags accepts before it rejects one for lack of space. They take turns on `keys` keys.
async fn expect_accepted(flags: &[&str], keys: usize, expected: Range<usize>) -> Result<()> {
    let cluster = Cluster::start(&member(Engine::Memory, flags).with_flags([QUOTA])).await?;
    let mut clients = cluster.clients(0).await?;
    let mut accepted = 0;
    while accepted < PUTS {
        let request = put(format!("/a/{}", accepted % keys), vec![1; VALUE_BYTES]);
        match clients.kv.put(request).await {
            Ok(_) => accepted += 1,
            Err(status) if status.code() == Code::ResourceExhausted => break,
            Err(status) => return Err(status.into()),
        }
    }
    ensure!(expected.contains(&accepted), "{flags:?}: {accepted} puts");
    Ok(())
}

#[tokio::test]
async fn a_prefix_is_limited_to_its_keys_and_bytes() -> Result<()> {
    expect_accepted(&["--prefix-quota-keys=/a/=3"], PUTS, 3..4).await?;
    expect_accepted(&["--prefix-quota-bytes=/a/=550000"], PUTS, 5..6).await
}

#[tokio::test]
async fn a_group_is_limited_to_its_share_only_if_that_is_enforced() -> Result<()> {
    let share = "--group-quota-percent=20";
    expect_accepted(&[share, "--group-quota-enforce"], PUTS, 19..21).await?;
    expect_accepted(&[share], PUTS, 90..110).await
}

#[tokio::test]
async fn a_store_that_old_revisions_fill_recovers_as_configured() -> Result<()> {
    expect_accepted(&["--quota-recovery=always"], 1, PUTS..PUTS + 1).await?;
    expect_accepted(&["--quota-recovery=never"], 1, 90..110).await
}
