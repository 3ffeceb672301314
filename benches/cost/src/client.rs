//! A client that sends one request after the other, so that members never find two to handle together.

use anyhow::{Context, Result, ensure};
use metastore_harness::requests::{IntoOp, RangeExt};
use metastore_harness::{Clients, requests};
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

/// Different keys that are written.
const KEYS: u64 = 1_000;
/// Bytes of each value.
const VALUE: usize = 256;
/// Bytes of each value in a list that misses the caches.
const OBJECT_BYTES: usize = 4_000;
/// The key that all watches observe.
const WATCHED: &str = "/watched";
/// Events that one put of it causes.
pub(crate) const WATCHES: u64 = 50;

/// An operation that is sent repeatedly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// A put of one key.
    Put,
    /// A linearizable read of one key.
    Range,
    /// A put if the key is still as it was read, as Kubernetes updates an object.
    Txn,
    /// A renewal of one lease.
    KeepAlive,
    /// A put of a key with [`WATCHES`] watches.
    WatchedPut,
}

/// The client, with one connection.
pub(crate) struct Client {
    clients: Clients,
    sent: u64,
    revision: i64,
    renewals: Option<Renewals>,
    watches: Option<Streaming<WatchResponse>>,
    /// Closing it would end the watches.
    _watch_requests: Option<mpsc::UnboundedSender<WatchRequest>>,
}

struct Renewals {
    lease: i64,
    requests: mpsc::UnboundedSender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl Client {
    pub(crate) fn new(clients: Clients) -> Self {
        Self {
            clients,
            sent: 0,
            revision: 0,
            renewals: None,
            watches: None,
            _watch_requests: None,
        }
    }

    /// Returns how many operations have been sent.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// Sends an operation `count` times.
    pub(crate) async fn send(&mut self, operation: Operation, count: u64) -> Result<()> {
        for _ in 0..count {
            self.sent += 1;
            match operation {
                Operation::Put => self.put(key(self.sent % KEYS)).await?,
                Operation::Range => self.range().await?,
                Operation::Txn => self.txn().await?,
                Operation::KeepAlive => self.renew().await?,
                Operation::WatchedPut => self.put_watched().await?,
            }
        }
        Ok(())
    }

    async fn put(&mut self, key: String) -> Result<()> {
        self.clients.kv.put(requests::put(key, value())).await?;
        Ok(())
    }

    async fn range(&mut self) -> Result<()> {
        let response = self.clients.kv.range(requests::get(key(1))).await?;
        ensure!(response.into_inner().count == 1, "the key is there");
        Ok(())
    }

    async fn txn(&mut self) -> Result<()> {
        let key = "/updated";
        let unchanged = requests::unchanged_since(key, self.revision);
        let (put, get) = (requests::put(key, value()), requests::get(key));
        let txn = requests::txn([unchanged], [put.op()], [get.op()]);
        let response = self.clients.kv.txn(txn).await?.into_inner();
        ensure!(response.succeeded, "no other client writes the key");
        self.revision = response.header.context("a header")?.revision;
        Ok(())
    }

    async fn renew(&mut self) -> Result<()> {
        if self.renewals.is_none() {
            self.renewals = Some(Renewals::start(&mut self.clients).await?);
        }
        let renewals = self.renewals.as_mut().context("a stream of renewals")?;
        renewals
            .requests
            .send(LeaseKeepAliveRequest { id: renewals.lease })?;
        let response = renewals.responses.message().await?.context("a response")?;
        ensure!(response.ttl > 0, "the lease lives");
        Ok(())
    }

    async fn put_watched(&mut self) -> Result<()> {
        if self.watches.is_none() {
            self.watch().await?;
        }
        self.put(WATCHED.to_owned()).await?;
        let watches = self.watches.as_mut().context("a stream of watches")?;
        let mut events = 0;
        while events < WATCHES {
            let response = watches.message().await?.context("an event")?;
            events += response.events.len() as u64;
        }
        Ok(())
    }

    async fn watch(&mut self) -> Result<()> {
        let (sender, receiver) = mpsc::unbounded_channel();
        for _ in 0..WATCHES {
            sender.send(requests::create_watch(requests::watch(WATCHED)))?;
        }
        let stream = UnboundedReceiverStream::new(receiver);
        let mut watches = self.clients.watch.watch(stream).await?.into_inner();
        for _ in 0..WATCHES {
            let response = watches.message().await?.context("a watch")?;
            ensure!(response.created, "the watch was created");
        }
        self.watches = Some(watches);
        self._watch_requests = Some(sender);
        Ok(())
    }
}

impl Renewals {
    async fn start(clients: &mut Clients) -> Result<Self> {
        let grant = LeaseGrantRequest { ttl: 3_600, id: 0 };
        let lease = clients.lease.lease_grant(grant).await?.into_inner().id;
        let (requests, receiver) = mpsc::unbounded_channel();
        // The server responds to the call only after the first request.
        requests.send(LeaseKeepAliveRequest { id: lease })?;
        let stream = UnboundedReceiverStream::new(receiver);
        let mut responses = clients.lease.lease_keep_alive(stream).await?.into_inner();
        responses.message().await?.context("a response")?;
        Ok(Self {
            lease,
            requests,
            responses,
        })
    }
}

/// Returns whether a member itself has the key of the put with this number.
pub(crate) async fn has_key(clients: &mut Clients, number: u64) -> Result<bool> {
    let local = requests::get(key(number)).with_serializable();
    Ok(clients.kv.range(local).await?.into_inner().count == 1)
}

/// Writes `count` keys, a hundred in each transaction.
pub(crate) async fn fill(clients: &mut Clients, count: u64) -> Result<()> {
    const BATCH: u64 = 100;
    for first in (0..count).step_by(BATCH as usize) {
        let numbers = first..(first + BATCH).min(count);
        let puts = numbers.map(|number| requests::put(key(number), value()).op());
        clients.kv.txn(requests::txn([], puts, [])).await?;
    }
    Ok(())
}

/// Writes `count` objects in another order than that of their keys.
pub(crate) async fn fill_scattered(clients: &mut Clients, count: u64) -> Result<()> {
    // A prime that is greater than `count`, so that its multiples reach each number once.
    const STRIDE: u64 = 104_729;
    const BATCH: usize = 100;

    let numbers: Vec<u64> = (0..count).map(|at| at * STRIDE % count).collect();
    for numbers in numbers.chunks(BATCH) {
        let put = |number: &u64| requests::put(key(*number), vec![b'v'; OBJECT_BYTES]).op();
        let puts = numbers.iter().map(put);
        clients.kv.txn(requests::txn([], puts, [])).await?;
    }
    Ok(())
}

/// Reads `count` objects, from the one with the number `first` on.
pub(crate) async fn read_page(clients: &mut Clients, first: u64, count: u64) -> Result<()> {
    let request = requests::range(key(first), "/registry/pods0").with_limit(count as i64);
    let page = clients.kv.range(request).await?.into_inner();
    ensure!(page.kvs.len() as u64 == count, "the page is full");
    Ok(())
}

fn key(number: u64) -> String {
    format!("/registry/pods/default/pod-{number:08}")
}

fn value() -> Vec<u8> {
    vec![b'v'; VALUE]
}
