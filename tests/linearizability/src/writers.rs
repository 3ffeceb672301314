//! Writers that record each acknowledged write.
//!
//! Each put writes a separate key, so that no result is hidden by a later put: an acknowledged key must exist with the
//! revision in the response, and a key that was never sent must not exist.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use metastore_proto::etcdserverpb::PutRequest;
use metastore_proto::requests::put;
use tokio::task::JoinSet;

/// The connection of one writer to the store.
pub trait Client: Send + 'static {
    /// Returns the revision of the put, or the text of its error.
    fn put(&mut self, request: PutRequest) -> impl Future<Output = Result<i64, String>> + Send;

    /// Resolves when the next put is due.
    fn pause(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// Concurrent writers. Each sends at least one put, and waits for its response before the next.
pub struct Writers {
    acknowledgements: Arc<Acknowledgements>,
    stop: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

impl Writers {
    /// Starts one writer for each client. All keys start with `prefix`.
    pub fn start(
        prefix: &str,
        value_bytes: usize,
        clients: impl IntoIterator<Item = impl Client>,
    ) -> Self {
        let acknowledgements = Arc::new(Acknowledgements::default());
        acknowledgements.lock().value_bytes = value_bytes;
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for (number, client) in clients.into_iter().enumerate() {
            let prefix = format!("{prefix}{number:03}/");
            tasks.spawn(write(
                client,
                prefix,
                acknowledgements.clone(),
                stop.clone(),
            ));
        }
        Self {
            acknowledgements,
            stop,
            tasks,
        }
    }

    pub fn acknowledgements(&self) -> &Arc<Acknowledgements> {
        &self.acknowledgements
    }

    /// Stops the writers and returns their results.
    pub async fn finish(mut self) -> Result<Writes> {
        self.stop.store(true, Ordering::SeqCst);
        while let Some(result) = self.tasks.join_next().await {
            result.context("a writer panicked")?;
        }
        Ok(self.acknowledgements.lock().clone())
    }
}

async fn write(
    mut client: impl Client,
    prefix: String,
    acknowledgements: Arc<Acknowledgements>,
    stop: Arc<AtomicBool>,
) {
    let value_bytes = acknowledgements.lock().value_bytes;
    for number in 0.. {
        let key = format!("{prefix}{number:07}");
        let request = put(key.clone(), value_of(&key, value_bytes));
        let sent_at = Instant::now();
        let result = client.put(request).await.map(|revision| Acknowledged {
            revision,
            sent_at,
            response_time: sent_at.elapsed(),
        });
        acknowledgements.lock().record(key, result);
        client.pause().await;
        if stop.load(Ordering::SeqCst) {
            break;
        }
    }
}

/// The results that all writers have recorded so far.
#[derive(Debug, Default)]
pub struct Acknowledgements(Mutex<Writes>);

impl Acknowledgements {
    /// Returns the highest revision of an acknowledged put.
    pub fn revision(&self) -> i64 {
        self.lock().revision
    }

    /// Blocks the writers until the guard is dropped.
    pub fn lock(&self) -> MutexGuard<'_, Writes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Acknowledged {
    /// The revision in the response.
    pub revision: i64,
    /// When the request was sent.
    pub sent_at: Instant,
    pub response_time: Duration,
}

/// The results of all writers.
#[derive(Clone, Debug, Default)]
pub struct Writes {
    /// The acknowledged writes by key.
    pub acknowledged: BTreeMap<String, Acknowledged>,
    /// Keys of the writes without a response, which can exist or not.
    pub unknown: Vec<String>,
    /// The number of occurrences of each error.
    pub errors: BTreeMap<String, usize>,
    /// The length of each value.
    pub value_bytes: usize,
    /// The highest acknowledged revision.
    revision: i64,
}

impl Writes {
    fn record(&mut self, key: String, result: Result<Acknowledged, String>) {
        match result {
            Ok(write) => {
                self.revision = self.revision.max(write.revision);
                self.acknowledged.insert(key, write);
            }
            Err(error) => {
                *self.errors.entry(error).or_default() += 1;
                self.unknown.push(key);
            }
        }
    }

    pub fn slowest_response(&self) -> Duration {
        let times = self.acknowledged.values().map(|write| write.response_time);
        times.max().unwrap_or_default()
    }

    /// Returns a quantile of the response times of requests that were sent in this period.
    pub fn quantile(&self, quantile: f64, start: Instant, end: Instant) -> Duration {
        let mut elapsed: Vec<Duration> = self
            .acknowledged
            .values()
            .filter(|write| start <= write.sent_at && write.sent_at < end)
            .map(|write| write.response_time)
            .collect();
        elapsed.sort_unstable();
        let index = (elapsed.len() as f64 * quantile) as usize;
        elapsed
            .get(index.min(elapsed.len().saturating_sub(1)))
            .copied()
            .unwrap_or_default()
    }

    /// Returns the longest time without an acknowledgement in this period.
    pub fn longest_pause(&self, start: Instant, to: Instant) -> Duration {
        let writes = self.acknowledged.values();
        let mut ends: Vec<Instant> = writes
            .map(|write| write.sent_at + write.response_time)
            .filter(|end| start < *end && *end < to)
            .chain([start, to])
            .collect();
        ends.sort_unstable();
        let pauses = ends.windows(2).map(|ends| ends[1] - ends[0]);
        pauses.max().unwrap_or_default()
    }
}

/// Returns the value that belongs to a key. It is unique and hard to compress.
pub fn value_of(key: &str, bytes: usize) -> Vec<u8> {
    let mut state = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let mut value = Vec::with_capacity(bytes + 8);
    while value.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        value.extend_from_slice(&state.to_le_bytes());
    }
    value.truncate(bytes);
    value
}
