//! Writers that record each acknowledged write.
//!
//! Each put writes a separate key, so that no result is hidden by a later put: an acknowledged key must exist with the
//! revision in the response, and no other key may exist.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use metastore_harness::Clients;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::{lazy_clients, put, retry};

/// The prefix of all keys that a load writes.
pub const PREFIX: &str = "load/";

/// Timeout of a put, after which the client uses another member.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// Number of concurrent writers. Each waits for the response before its next put.
    pub writers: usize,
    /// Bytes of each value, at least 8.
    pub value_bytes: usize,
    /// The pause of a writer between two puts.
    pub pause: Duration,
}

impl Default for LoadOptions {
    fn default() -> Self {
        Self {
            writers: 8,
            value_bytes: 100,
            pause: Duration::ZERO,
        }
    }
}

impl LoadOptions {
    /// Returns a load for cases that mostly wait. It leaves the processors to other cases.
    pub fn light() -> Self {
        Self {
            pause: Duration::from_millis(10),
            ..Self::default()
        }
    }
}

/// The results of all requests so far.
#[derive(Debug, Default)]
pub struct Acknowledgements {
    acknowledged: AtomicU64,
    revision: AtomicI64,
    last_error: Mutex<String>,
}

impl Acknowledgements {
    /// Returns the number of acknowledged puts.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::SeqCst)
    }

    /// Returns the highest revision of an acknowledged put.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::SeqCst)
    }

    fn record(&self, revision: i64) {
        self.revision.fetch_max(revision, Ordering::SeqCst);
        self.acknowledged.fetch_add(1, Ordering::SeqCst);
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
#[derive(Debug, Default)]
pub struct Writes {
    /// The acknowledged writes by key.
    pub acknowledged: BTreeMap<String, Acknowledged>,
    /// Keys of the writes without a response, which can exist or not.
    pub unknown: Vec<String>,
    /// The number of occurrences of each error.
    pub errors: BTreeMap<String, usize>,
}

impl Writes {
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

pub struct Load {
    acknowledgements: Arc<Acknowledgements>,
    stop: Arc<AtomicBool>,
    pause: watch::Sender<Duration>,
    writers: JoinSet<Writes>,
}

impl Load {
    /// Starts the writers and distributes them over the members at `urls`. `name` distinguishes the keys of several
    /// loads.
    pub fn start(name: &str, urls: &[String], options: &LoadOptions) -> Result<Self> {
        let acknowledgements = Arc::new(Acknowledgements::default());
        let stop = Arc::new(AtomicBool::new(false));
        let pause = watch::Sender::new(options.pause);
        let mut writers = JoinSet::new();
        for number in 0..options.writers {
            let clients = urls
                .iter()
                .map(|url| lazy_clients(url))
                .collect::<Result<_>>()?;
            let writer = Writer {
                name: format!("{PREFIX}{name}/{number:03}"),
                clients,
                member: number % urls.len(),
                value_bytes: options.value_bytes,
                pause: pause.subscribe(),
                acknowledgements: acknowledgements.clone(),
                stop: stop.clone(),
            };
            writers.spawn(writer.run());
        }
        Ok(Self {
            acknowledgements,
            stop,
            pause,
            writers,
        })
    }

    /// Returns the acknowledgements so far.
    pub fn acknowledgements(&self) -> Arc<Acknowledgements> {
        self.acknowledgements.clone()
    }

    /// Changes the pause of the writers between two puts.
    pub fn set_pause(&self, pause: Duration) {
        self.pause.send_replace(pause);
    }

    /// Waits for a number of further acknowledgements. Fails if there is none for `timeout`.
    pub async fn progress(&self, acknowledgements: u64, timeout: Duration) -> Result<()> {
        let mut previous = self.acknowledgements.acknowledged();
        let target = previous + acknowledgements;
        while previous < target {
            previous = retry("a write is acknowledged", timeout, async || {
                let count = self.acknowledgements.acknowledged();
                let error = self
                    .acknowledgements
                    .last_error
                    .lock()
                    .map(|error| error.clone());
                let error = error.unwrap_or_default();
                anyhow::ensure!(count > previous, "{count} of {target}; last error: {error}");
                Ok(count)
            })
            .await?;
        }
        Ok(())
    }

    /// Stops the writers and returns their results.
    pub async fn finish(mut self) -> Result<Writes> {
        self.stop.store(true, Ordering::SeqCst);
        let mut total = Writes::default();
        while let Some(writes) = self.writers.join_next().await {
            let writes = writes.context("a writer panicked")?;
            total.acknowledged.extend(writes.acknowledged);
            total.unknown.extend(writes.unknown);
            for (error, count) in writes.errors {
                *total.errors.entry(error).or_default() += count;
            }
        }
        Ok(total)
    }
}

struct Writer {
    name: String,
    clients: Vec<Clients>,
    member: usize,
    value_bytes: usize,
    pause: watch::Receiver<Duration>,
    acknowledgements: Arc<Acknowledgements>,
    stop: Arc<AtomicBool>,
}

impl Writer {
    async fn run(mut self) -> Writes {
        let mut writes = Writes::default();
        for number in 0.. {
            if self.stop.load(Ordering::SeqCst) {
                break;
            }
            let key = format!("{}/{number:07}", self.name);
            let request = put(key.clone(), value_of(&key, self.value_bytes));
            let sent_at = Instant::now();
            let put_request = self.clients[self.member].kv.put(request);
            let error = match tokio::time::timeout(TIMEOUT, put_request).await {
                Ok(Ok(response)) => {
                    let revision = response.into_inner().header.unwrap_or_default().revision;
                    self.acknowledgements.record(revision);
                    let elapsed = sent_at.elapsed();
                    writes.acknowledged.insert(
                        key,
                        Acknowledged {
                            revision,
                            sent_at,
                            response_time: elapsed,
                        },
                    );
                    let pause = *self.pause.borrow();
                    tokio::time::sleep(pause).await;
                    continue;
                }
                Ok(Err(status)) => format!("{:?}: {}", status.code(), status.message()),
                Err(_) => "no answer in time".to_owned(),
            };
            if let Ok(mut last_error) = self.acknowledgements.last_error.lock() {
                last_error.clone_from(&error);
            }
            *writes.errors.entry(error).or_default() += 1;
            writes.unknown.push(key);
            self.member = (self.member + 1) % self.clients.len();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        writes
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
