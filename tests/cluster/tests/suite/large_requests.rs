//! A request that changes many keys or bytes needs little more memory than the formula in `docs/en/sizing.md` gives for the
//! content of the store, and the memory is released afterwards.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use metastore_cluster_tests::client::retry;
use metastore_cluster_tests::{ENGINE_MEMORY, VALUE_CACHE, soak};
use metastore_harness::requests::{IntoOp, PutExt, delete_range, physical_compaction, put, txn};
use metastore_harness::{Clients, Cluster, Engine, Spec, Target};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};

use crate::memory::{Memory, fill, put_keys, wait_until_stored};

const FLAGS: [&str; 5] = [
    "--max-txn-ops=1000",
    "--max-request-bytes=10485760",
    "--quota-backend-bytes=8589934592",
    ENGINE_MEMORY,
    VALUE_CACHE,
];
const KEYS: usize = 1_000_000;
/// Number of puts in a transaction.
const PUTS: usize = 1_000;
/// A transaction may need this multiple of its size.
const TRANSACTION_FACTOR: u64 = 10;
/// Timeout for releasing memory.
const WAIT: Duration = Duration::from_secs(60);

struct MeasuredMember {
    cluster: Cluster,
    clients: Clients,
    memory: Memory,
    /// The total length of keys with several kilobytes, which the formula counts only once.
    long_key_bytes: u64,
}

impl MeasuredMember {
    async fn start() -> Result<Self> {
        let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1).with_flags(FLAGS);
        let mut cluster = Cluster::start(&spec).await?;
        Ok(Self {
            clients: cluster.clients(0).await?,
            memory: Memory::of(&mut cluster, 0)?,
            cluster,
            long_key_bytes: 0,
        })
    }

    /// Waits until the engine has all changes. Returns the memory that the member reports as required, and its revision.
    async fn settle(&self) -> Result<(u64, i64)> {
        wait_until_stored(self.cluster.members()[0].client_url()).await?;
        let status = self.clients.status().await?;
        let revision = status.header.context("a header")?.revision;
        Ok((u64::try_from(status.required_memory)?, revision))
    }

    /// Sends a request, and checks that the member never needs more than its content requires before or afterwards.
    async fn check<T>(
        &self,
        description: &str,
        request: impl Future<Output = Result<T, tonic::Status>>,
    ) -> Result<()> {
        let (required_before, _) = self.settle().await?;
        self.memory.reset_peak()?;
        let before = self.memory.current()? >> 20;
        request.await?;
        let (required_after, _) = self.settle().await?;
        let required = (required_before.max(required_after) + self.long_key_bytes) >> 20;
        let peak = self.memory.peak()? >> 20;
        let result = format!("{description}: from {before} to {peak} MiB, {required} MiB required");
        soak::report(&result);
        ensure!(peak <= required, "{result}");
        Ok(())
    }

    async fn check_deletion(&self, description: &str) -> Result<()> {
        let request = delete_range("/registry/", "/registry0");
        let mut kv = self.clients.kv.clone();
        self.check(description, kv.delete_range(request)).await
    }

    /// Compacts the store, whose keys must be deleted, and waits until their memory is released.
    async fn check_compaction(&self) -> Result<()> {
        let mut kv = self.clients.kv.clone();
        // A compaction keeps the deletions of its own revision.
        kv.put(put("later", "x")).await?;
        let (_, revision) = self.settle().await?;
        let request = physical_compaction(revision);
        self.check("their compaction", kv.compact(request)).await?;
        self.wait_for_release().await
    }

    /// Waits until the member uses no more memory than it reports as required.
    async fn wait_for_release(&self) -> Result<()> {
        let result = retry("the memory is released", WAIT, async || {
            let (required, _) = self.settle().await?;
            let (used, required) = (self.memory.current()? >> 20, required >> 20);
            let result = format!("afterwards {used} MiB, {required} MiB required");
            ensure!(used <= required, "{result}");
            Ok(result)
        });
        soak::report(&result.await?);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_deletes_and_compacts_a_million_keys() -> Result<()> {
    let member = MeasuredMember::start().await?;
    fill(&member.clients, KEYS).await?;
    member.check_deletion("deletion of 1 M keys").await?;
    member.check_compaction().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_revokes_a_lease_of_a_million_keys() -> Result<()> {
    let mut member = MeasuredMember::start().await?;
    let grant = LeaseGrantRequest { id: 1, ttl: 3_600 };
    member.clients.lease.lease_grant(grant).await?;
    for first in (0..KEYS).step_by(PUTS) {
        let puts = (first..first + PUTS).map(|number| {
            put(format!("/registry/events/namespace/{number:08}"), "x").with_lease(grant.id)
        });
        let request = txn([], puts.map(IntoOp::op), []);
        member.clients.kv.txn(request).await?;
    }
    let mut leases = member.clients.lease.clone();
    let revoking = leases.lease_revoke(LeaseRevokeRequest { id: grant.id });
    member.check("end of a lease of 1 M keys", revoking).await?;
    member.check_compaction().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_grants_many_leases() -> Result<()> {
    const CLIENTS: i64 = 200;
    let member = MeasuredMember::start().await?;
    let grant_some = async |client: i64| {
        let mut leases = member.clients.lease.clone();
        for id in (client..=500_000).step_by(CLIENTS as usize) {
            let grant = LeaseGrantRequest { id, ttl: 3_600 };
            leases.lease_grant(grant).await?;
        }
        Ok(())
    };
    let granting = try_join_all((1..=CLIENTS).map(grant_some));
    member.check("500,000 leases", granting).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_deletes_and_compacts_long_keys() -> Result<()> {
    const LONG_KEYS: usize = 50_000;
    let mut member = MeasuredMember::start().await?;
    let key = |number: usize| format!("/registry/{number:08}/{}", "k".repeat(3_987));
    member.long_key_bytes = (LONG_KEYS * key(0).len()) as u64;
    put_keys(&member.clients, LONG_KEYS, &key, &|_| Bytes::from("x")).await?;
    member.check_deletion("deletion of 191 MiB of keys").await?;
    member.check_compaction().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_writes_large_values() -> Result<()> {
    let member = MeasuredMember::start().await?;
    let (mut kv, value) = (member.clients.kv.clone(), Bytes::from(vec![7; 1 << 20]));
    let putting = async {
        for number in 0..500 {
            let key = format!("/registry/{number}");
            kv.put(put(key, value.clone())).await?;
        }
        Ok(())
    };
    member.check("500 puts of 1 MiB", putting).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_writes_a_large_transaction() -> Result<()> {
    const VALUE_BYTES: usize = 8 << 10;
    let mut member = MeasuredMember::start().await?;
    let value = Bytes::from(vec![7; VALUE_BYTES]);
    let puts = (0..PUTS).map(|number| put(format!("/registry/{number}"), value.clone()));
    member.memory.reset_peak()?;
    let before = member.memory.current()?;
    let request = txn([], puts.map(IntoOp::op), []);
    member.clients.kv.txn(request).await?;
    member.settle().await?;
    let (bytes, growth) = ((PUTS * VALUE_BYTES) as u64, member.memory.peak()? - before);
    let result = format!("a transaction of 8 MB: {} MiB more", growth >> 20);
    soak::report(&result);
    ensure!(growth <= TRANSACTION_FACTOR * bytes, "{result}");
    Ok(())
}
