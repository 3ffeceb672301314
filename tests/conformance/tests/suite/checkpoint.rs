//! Remaining TTLs of leases after an election, with `--feature-gates=LeaseCheckpoint=true`.
//!
//! etcd stores the remaining TTL of a lease after five minutes, and no flag changes that. So this case takes longer
//! than all others.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::{Session, Setup, check_with};
use metastore_harness::retry;

use crate::cluster::another_leader;

/// After this time the remaining TTLs have been stored, even on a busy machine.
const WRITTEN: Duration = Duration::from_secs(320);
const GRANTED: i64 = 900;

async fn remaining_ttl(t: &Session, id: i64) -> Result<i64> {
    let request = async || Ok(t.unrecorded().lease_time_to_live(id, false).await?.ttl);
    retry(Duration::from_secs(60), request).await
}

#[test]
#[ignore = "waits for five minutes; make soak runs it"]
fn a_new_leader_continues_with_the_stored_ttl_of_a_lease() -> Result<()> {
    let setup = Setup::three()
        .flags(&["--feature-gates=LeaseCheckpoint=true"])
        .with_timeout(WRITTEN + Duration::from_secs(180));
    check_with(&setup, async |t| {
        t.lease_grant(GRANTED, 1).await?;
        t.lease_grant(GRANTED, 2).await?;
        tokio::time::sleep(WRITTEN).await;
        // A renewal invalidates the stored TTL.
        t.keep_alive().renew(2).await?;
        let leader = t.cluster().await.leader().await?;
        t.cluster().await.member(leader).kill()?;
        another_leader(t, leader).await?;
        let (first, second) = (remaining_ttl(t, 1).await?, remaining_ttl(t, 2).await?);
        let written_at = GRANTED - 300;
        ensure!(
            (written_at - 60..=written_at + 10).contains(&first),
            "of a lease that was not renewed {first} s are left"
        );
        ensure!(
            (GRANTED - 60..=GRANTED + 10).contains(&second),
            "of a lease that was renewed {second} s are left"
        );
        Ok(())
    })
}
