//! Many leases expire at the same time on three members: none too early, none too late, and without delaying
//! requests.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::{STABLE_LEADER, soak};
use metastore_harness::requests::{PutExt, RangeExt, put, range};
use metastore_harness::{Clients, Cluster, Engine, Spec, Target};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest};
use tonic::transport::Endpoint;

/// One in this number of leases has a key.
const KEYED: i64 = 100;
const CONCURRENT_GRANTS: usize = 256;
const WAIT: Duration = Duration::from_secs(120);

/// The times that were measured while leases were granted and expired.
#[derive(Debug)]
struct Expiry {
    granting: Duration,
    /// How long after it was due the last lease was gone.
    delay: Duration,
    longest_put: Duration,
}

/// Grants all leases through all members. Returns the time after the last grant.
async fn grant(members: &[Clients], leases: i64, ttl: i64) -> Result<Instant> {
    let grants = futures::stream::iter(1..=leases).map(|id| {
        let mut clients = members[id as usize % members.len()].clone();
        async move {
            clients
                .lease
                .lease_grant(LeaseGrantRequest { id, ttl })
                .await?;
            if id % KEYED == 0 {
                let key = format!("leased/{id:06}");
                clients.kv.put(put(key, "v").with_lease(id)).await?;
            }
            anyhow::Ok(())
        }
    });
    grants
        .buffer_unordered(CONCURRENT_GRANTS)
        .try_collect::<()>()
        .await?;
    Ok(Instant::now())
}

async fn leased_keys(clients: &mut Clients) -> Result<i64> {
    let keys = range("leased/", "leased0").with_count_only();
    Ok(clients.kv.range(keys).await?.into_inner().count)
}

async fn all_leases(clients: &mut Clients) -> Result<usize> {
    let response = clients.lease.lease_leases(LeaseLeasesRequest {}).await?;
    Ok(response.into_inner().leases.len())
}

/// Puts keys one after another until `end`. Returns the longest response time.
async fn longest_put(
    mut clients: Clients,
    end: impl Future<Output = Result<()>>,
) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    tokio::pin!(end);
    loop {
        let started = Instant::now();
        tokio::select! {
            result = &mut end => {
                result?;
                // The pending put has waited too.
                return Ok(longest.max(started.elapsed()));
            }
            response = clients.kv.put(put("other", "v")) => response?,
        };
        longest = longest.max(started.elapsed());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Grants leases, and checks that all of them expire, but none before its TTL has passed.
async fn expire(flags: &[&str], total: i64, ttl: i64) -> Result<Expiry> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags(flags);
    let cluster = Cluster::start(&spec).await?;
    let urls = cluster
        .members()
        .iter()
        .map(|member| lazy_clients(member.client_url()));
    let members: Vec<Clients> = urls.collect::<Result<_>>()?;
    let started = Instant::now();
    let granted = grant(&members, total, ttl).await?;
    let ttl = Duration::from_secs(ttl as u64);
    let (mut reader, mut second_reader) = (members[0].clone(), members[1].clone());
    let expiry = async {
        // No lease expires before the TTL of the first one has passed.
        while started.elapsed() < ttl {
            let count = leased_keys(&mut reader).await?;
            let leases = all_leases(&mut reader).await?;
            let since_start = started.elapsed();
            ensure!(
                count == total / KEYED && leases == total as usize || since_start >= ttl,
                "{leases} leases and {count} keys are left after {since_start:?}"
            );
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        retry("all leases run out", WAIT, async || {
            let leases = all_leases(&mut second_reader.clone()).await?;
            ensure!(leases == 0, "{leases} are left");
            Ok(())
        })
        .await
    };
    let longest_put = longest_put(members[2].clone(), expiry).await?;
    let delay = granted.elapsed().saturating_sub(ttl);
    let remaining = leased_keys(&mut second_reader)
        .await
        .context("count keys")?;
    ensure!(remaining == 0, "{remaining} keys are left");
    Ok(Expiry {
        granting: granted - started,
        delay,
        longest_put,
    })
}

/// The leader revokes at most 10,000 leases at a time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_leases_expire_while_requests_are_served() -> Result<()> {
    // The election timeout allows no shorter TTL.
    expire(&[STABLE_LEADER], 20_000, 15).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_the_expiry_of_a_hundred_thousand_leases_does_not_delay_requests() -> Result<()>
{
    let expiry = expire(&[], 100_000, 40).await?;
    soak::report(&format!("100,000 leases: {expiry:?}"));
    ensure!(
        expiry.granting < Duration::from_secs(35),
        "granting took nearly as long as the leases live: {expiry:?}"
    );
    // The test's clients and three members share a machine of two cores.
    ensure!(expiry.longest_put < Duration::from_secs(1), "{expiry:?}");
    ensure!(expiry.delay < Duration::from_secs(20), "{expiry:?}");
    Ok(())
}

/// Renews all leases on one stream, each in a frame of its own as Go does. Returns how long this took.
async fn renew_all(clients: &mut Clients, total: i64) -> Result<Duration> {
    let started = Instant::now();
    let requests = futures::stream::iter(1..=total).then(|id| async move {
        // tonic joins the messages that are available together.
        tokio::task::yield_now().await;
        LeaseKeepAliveRequest { id }
    });
    let mut responses = clients.lease.lease_keep_alive(requests).await?.into_inner();
    for id in 1..=total {
        let response = responses.message().await?.context("a response")?;
        ensure!(response.id == id && response.ttl > 0, "{id}: {response:?}");
    }
    Ok(started.elapsed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_one_connection_keeps_a_hundred_thousand_leases_alive() -> Result<()> {
    const TOTAL: i64 = 100_000;
    // The first lease must outlive the granting of the others.
    const TTL: Duration = Duration::from_secs(90);
    for size in [1, 3] {
        let mut cluster =
            Cluster::start(&Spec::new(Target::MetaStore(Engine::RocksDb), size)).await?;
        let follower = (cluster.leader().await? + 1) % size;
        let url = cluster.members()[follower].client_url().to_owned();
        // With this window, h2 lets the test's own client leave all responses unread.
        let endpoint = Endpoint::from_shared(url)?.initial_connection_window_size(64 << 20);
        let mut clients = Clients::new(endpoint.connect().await?);
        let started = Instant::now();
        let granted = grant(&[clients.clone()], TOTAL, TTL.as_secs() as i64).await?;
        ensure!(granted - started < TTL, "granting took too long");
        let mut longest = Duration::ZERO;
        while granted.elapsed() < TTL {
            longest = longest.max(renew_all(&mut clients, TOTAL).await?);
        }
        soak::report(&format!("100,000 renewals, {size} members: {longest:?}"));
        // Go renews a lease after a third of its TTL.
        ensure!(longest < TTL / 3, "{longest:?}");
        ensure!(all_leases(&mut clients).await? == TOTAL as usize);
    }
    Ok(())
}
