//! Clients that write, watch and renew a lease throughout a switch.
//!
//! Like the API server of a node, each of them uses only one member. So a member that serves no clients is noticed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::load::PREFIX;
use metastore_cluster_tests::seeded_random;
use metastore_cluster_tests::verify::verify_writes;
use metastore_harness::Clients;
use metastore_harness::requests::{PutExt, WatchExt, get, put, watch_prefix};
use metastore_linearizability::{Client, Registers, Shape, Writers, Writes, check};
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest,
};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt;

const SHAPE: Shape = Shape {
    clients: 6,
    keys: 24,
    max_pause: Duration::from_millis(50),
    request_timeout: Duration::from_secs(3),
    reads_stale_data: false,
};
const WRITERS_PER_MEMBER: usize = 2;
const VALUE_BYTES: usize = 1_000;
/// etcd drops proposals while its leader changes. A longer timeout would make that look like a long pause of writes.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a put, and before a stream is opened again.
const INTERVAL: Duration = Duration::from_millis(20);
const LEASE: i64 = 7;
const LEASE_TTL_SECONDS: i64 = 20;
const LEASED_KEY: &str = "leased";
const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);

/// What the clients of one member have received.
#[derive(Default)]
struct Received {
    puts: AtomicU64,
    renewals: AtomicU64,
    /// The revision and the key of each event.
    events: Mutex<Vec<(i64, Bytes)>>,
}

impl Received {
    fn events(&self) -> MutexGuard<'_, Vec<(i64, Bytes)>> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watched_revision(&self) -> Option<i64> {
        self.events().last().map(|(revision, _)| *revision)
    }
}

pub(super) struct Traffic {
    urls: Vec<String>,
    received: Vec<Arc<Received>>,
    writers: Writers,
    registers: Registers,
    /// The watches and the renewals, which only end with an error.
    streams: JoinSet<Result<()>>,
    timeout: Duration,
}

impl Traffic {
    /// Starts the clients. `timeout` limits each later wait for them.
    pub(super) async fn start(urls: Vec<String>, timeout: Duration) -> Result<Self> {
        let revision = retry("a leased key", timeout, || put_leased_key(&urls[0])).await?;
        let (mut received, mut writers, mut kvs) = (Vec::new(), Vec::new(), Vec::new());
        let mut streams = JoinSet::new();
        for url in &urls {
            let of_member = Arc::new(Received::default());
            streams.spawn(watch(lazy_clients(url)?, revision, of_member.clone()));
            streams.spawn(renew(lazy_clients(url)?, of_member.clone()));
            for _ in 0..WRITERS_PER_MEMBER {
                writers.push(Writer(lazy_clients(url)?, of_member.clone()));
            }
            kvs.push(lazy_clients(url)?.kv);
            received.push(of_member);
        }
        Ok(Self {
            urls,
            received,
            writers: Writers::start(PREFIX, VALUE_BYTES, writers),
            registers: Registers::start_with("register/", &kvs, SHAPE, &mut seeded_random()),
            streams,
            timeout,
        })
    }

    /// Waits until each of these members has acknowledged more puts, renewed the lease and reported the newest events.
    pub(super) async fn wait_served(&mut self, members: impl Iterator<Item = usize>) -> Result<()> {
        let load = |counter: &AtomicU64| counter.load(Ordering::SeqCst);
        let counts = |received: &Received| (load(&received.puts), load(&received.renewals));
        let before: Vec<_> = self.received.iter().map(|one| counts(one)).collect();
        for index in members {
            let (received, url) = (&self.received[index], &self.urls[index]);
            let served = retry(url, self.timeout, async || {
                let (puts, renewals) = counts(received);
                ensure!(puts >= before[index].0 + 20, "too few puts");
                ensure!(renewals > before[index].1, "no renewal of the lease");
                Ok(())
            })
            .await;
            if let Some(ended) = self.streams.try_join_next() {
                ended??;
            }
            let acknowledgements = self.writers.acknowledgements();
            served.with_context(|| format!("errors: {:?}", acknowledgements.lock().errors))?;
            wait_watched(received, url, acknowledgements.revision(), self.timeout).await?;
        }
        Ok(())
    }

    /// Stops the clients, and checks all that they have received against each other and against the members.
    pub(super) async fn finish_and_verify(mut self) -> Result<Writes> {
        self.wait_served(0..self.urls.len()).await?;
        let acknowledgements = self.writers.acknowledgements().clone();
        let writes = self.writers.finish().await?;
        let responses = check(&self.registers.finish().await?)?;
        ensure!(responses > 0, "no operation on a register was answered");
        verify_writes(&self.urls, &writes).await?;
        let revision = acknowledgements.revision();
        let mut sequences = Vec::new();
        for (received, url) in self.received.iter().zip(&self.urls) {
            wait_watched(received, url, revision, self.timeout).await?;
            let mut events = received.events().clone();
            events.retain(|event| event.0 <= revision);
            verify_events(&events, &writes).with_context(|| format!("the watch at {url}"))?;
            sequences.push(events);
        }
        sequences.dedup();
        ensure!(sequences.len() == 1, "the watches differ");
        self.streams.shutdown().await;
        revoke_lease(&self.urls[0]).await?;
        Ok(writes)
    }
}

struct Writer(Clients, Arc<Received>);

impl Client for Writer {
    async fn put(&mut self, request: PutRequest) -> Result<i64, String> {
        let response = timeout(PUT_TIMEOUT, self.0.kv.put(request)).await;
        let response = response.map_err(|_| "no response in time")?;
        let response = response.map_err(|status| status.message().to_owned())?;
        self.1.puts.fetch_add(1, Ordering::SeqCst);
        Ok(response.into_inner().header.unwrap_or_default().revision)
    }

    async fn pause(&mut self) {
        sleep(INTERVAL).await;
    }
}

/// Records the events after a revision. Resumes the watch only if the member ends the stream.
async fn watch(clients: Clients, revision: i64, received: Arc<Received>) -> Result<()> {
    loop {
        let next = received.watched_revision().unwrap_or(revision) + 1;
        let request = watch_prefix(PREFIX).with_start_revision(next);
        if let Ok(mut responses) = clients.open_watches([request]).await {
            while let Ok(Some(response)) = responses.message().await {
                ensure!(!response.canceled, "a watch was cancelled: {response:?}");
                let kvs = response.events.into_iter().filter_map(|event| event.kv);
                let events = kvs.map(|kv| (kv.mod_revision, kv.key));
                received.events().extend(events);
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn wait_watched(received: &Received, url: &str, revision: i64, wait: Duration) -> Result<()> {
    retry(&format!("the watch at {url}"), wait, async || {
        let watched = received.watched_revision();
        ensure!(watched >= Some(revision), "{watched:?} of {revision}");
        Ok(())
    })
    .await
}

fn verify_events(events: &[(i64, Bytes)], writes: &Writes) -> Result<()> {
    if let Some(pair) = events.windows(2).find(|pair| pair[0].0 >= pair[1].0) {
        bail!("repeated or out of order: {pair:?}");
    }
    for (key, write) in &writes.acknowledged {
        let found = events.binary_search_by_key(&write.revision, |event| event.0);
        ensure!(
            found.is_ok_and(|position| events[position].1 == key),
            "no event for {key} at revision {}",
            write.revision
        );
    }
    Ok(())
}

/// Returns the revision of the put.
async fn put_leased_key(url: &str) -> Result<i64> {
    let mut clients = lazy_clients(url)?;
    let grant = LeaseGrantRequest {
        id: LEASE,
        ttl: LEASE_TTL_SECONDS,
    };
    // An earlier attempt may have granted the lease. The put fails if it does not exist.
    let _ = clients.lease.lease_grant(grant).await;
    let request = put(LEASED_KEY, "").with_lease(LEASE);
    let response = clients.kv.put(request).await?;
    Ok(response.into_inner().header.unwrap_or_default().revision)
}

async fn renew(mut clients: Clients, received: Arc<Received>) -> Result<()> {
    loop {
        let requests = futures::stream::repeat(LeaseKeepAliveRequest { id: LEASE });
        let requests = requests.throttle(RENEWAL_INTERVAL);
        if let Ok(mut responses) = clients.lease.lease_keep_alive(requests).await {
            while let Ok(Some(response)) = responses.get_mut().message().await {
                ensure!(response.ttl > 0, "the lease has expired");
                received.renewals.fetch_add(1, Ordering::SeqCst);
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Checks that the key still exists, and is deleted with its lease.
async fn revoke_lease(url: &str) -> Result<()> {
    let mut clients = lazy_clients(url)?;
    let before = clients.kv.range(get(LEASED_KEY)).await?.into_inner().count;
    let request = LeaseRevokeRequest { id: LEASE };
    clients.lease.lease_revoke(request).await?;
    let after = clients.kv.range(get(LEASED_KEY)).await?.into_inner().count;
    ensure!((before, after) == (1, 0), "{before} keys, then {after}");
    Ok(())
}
