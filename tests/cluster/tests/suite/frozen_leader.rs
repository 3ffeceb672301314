//! A leader hangs for longer than the TTL of the leases, while clients renew them at its successor. When it resumes,
//! it must not revoke them by its own clock.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_harness::requests::{PutExt, get, put};
use metastore_harness::{Clients, Cluster, Engine, Spec, Target};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use tokio::sync::watch;

const LOCKS: usize = 10;
const ROUNDS: usize = 3;
/// The shortest that the default election timeout allows.
const TTL: i64 = 2;
/// Longer than the TTL of a lease that was renewed immediately before.
const FROZEN: Duration = Duration::from_secs(4);
/// In this time, the resumed leader checks all leases several times, and a lease without renewals expires.
const OBSERVATION: Duration = Duration::from_secs(3);
const WAIT: Duration = Duration::from_secs(60);

/// A key with a lease.
struct Lock {
    clients: Clients,
    key: String,
    lease: i64,
    /// When the last successful grant or renewal was sent.
    renewed_at: Instant,
}

impl Lock {
    async fn acquire(clients: &Clients, key: String) -> Result<Self> {
        retry("a lock", WAIT, async || {
            let (mut clients, renewed_at) = (clients.clone(), Instant::now());
            let grant = LeaseGrantRequest { id: 0, ttl: TTL };
            let lease = clients.lease.lease_grant(grant).await?.into_inner().id;
            let request = put(key.clone(), "held").with_lease(lease);
            clients.kv.put(request).await?;
            Ok(Self {
                clients,
                key: key.clone(),
                lease,
                renewed_at,
            })
        })
        .await
    }

    /// Renews the lease. Returns whether the lock is still held.
    async fn renew(&mut self) -> Result<bool> {
        let sent_at = Instant::now();
        let request = futures::stream::iter([LeaseKeepAliveRequest { id: self.lease }]);
        let mut responses = self.clients.lease.lease_keep_alive(request).await?;
        let response = responses.get_mut().message().await?;
        if response.context("a response")?.ttl <= 0 {
            return Ok(false);
        }
        self.renewed_at = sent_at;
        let response = self.clients.kv.range(get(self.key.clone())).await?;
        Ok(response.into_inner().count == 1)
    }

    /// Renews the lease until a renewal after the end succeeds. Returns false if it has expired, which only a stalled
    /// machine causes. It is an error if the lock is lost within the TTL after a renewal.
    async fn hold(mut self, has_ended: watch::Receiver<bool>) -> Result<bool> {
        loop {
            let is_last = *has_ended.borrow();
            let (result, age) = (self.renew().await, self.renewed_at.elapsed());
            match result {
                Ok(true) if is_last => return Ok(true),
                Ok(true) => {}
                Ok(false) => {
                    let has_expired = age >= Duration::from_secs(TTL as u64);
                    ensure!(has_expired, "{} is lost {age:?} after a renewal", self.key);
                    return Ok(false);
                }
                // A renewal can fail while there is no leader.
                Err(error) => ensure!(age < WAIT, "{} is not renewed: {error:#}", self.key),
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }
}

/// Lets the leader hang in each round. Returns the number of rounds in which all locks were held until the end.
async fn hold_locks() -> Result<usize> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 3);
    let mut cluster = Cluster::start(&spec).await?;
    let mut held = 0;
    for round in 0..ROUNDS {
        let old = leader(&cluster).await?;
        let clients = lazy_clients(cluster.members()[(old + 1) % 3].client_url())?;
        let locks = (0..LOCKS).map(|lock| Lock::acquire(&clients, format!("lock{round}/{lock}")));
        let locks = try_join_all(locks).await?;
        let has_ended = watch::Sender::new(false);
        let holders = locks
            .into_iter()
            .map(|lock| lock.hold(has_ended.subscribe()));
        let fault = async {
            cluster.member(old).pause()?;
            tokio::time::sleep(FROZEN).await;
            retry("a successor", WAIT, async || {
                Ok(clients.kv.clone().range(get("key")).await?)
            })
            .await?;
            cluster.member(old).resume()?;
            tokio::time::sleep(OBSERVATION).await;
            has_ended.send_replace(true);
            anyhow::Ok(())
        };
        let (results, ()) = tokio::try_join!(try_join_all(holders), fault)?;
        held += usize::from(results.into_iter().all(|is_held| is_held));
    }
    Ok(held)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewed_locks_survive_a_leader_that_hangs_and_resumes() -> Result<()> {
    ensure!(hold_locks().await? > 0, "locks have expired in all rounds");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_all_locks_are_renewed_in_time_while_the_leader_hangs() -> Result<()> {
    let held = hold_locks().await?;
    ensure!(held == ROUNDS, "only {held} rounds kept all locks");
    Ok(())
}
