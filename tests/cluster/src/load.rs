//! Writers that record each acknowledged write.
//!
//! Each put writes a separate key, so that no result is hidden by a later put: an acknowledged key must exist with the
//! revision in the response, and no other key may exist.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use metastore_harness::Clients;
use metastore_harness::requests::put;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::{lazy_clients, retry};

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

/// The results that all writers of a load have recorded so far.
#[derive(Debug, Default)]
pub struct Acknowledgements(Mutex<Writes>);

impl Acknowledgements {
    /// Returns the highest revision of an acknowledged put.
    pub fn revision(&self) -> i64 {
        self.lock().revision
    }

    fn lock(&self) -> MutexGuard<'_, Writes> {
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
    writers: JoinSet<()>,
}

impl Load {
    /// Starts the writers and distributes them over the members at `urls`. `name` distinguishes the keys of several
    /// loads.
    pub fn start(name: &str, urls: &[String], options: &LoadOptions) -> Result<Self> {
        let acknowledgements = Arc::new(Acknowledgements::default());
        acknowledgements.lock().value_bytes = options.value_bytes;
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

    pub fn acknowledgements(&self) -> Arc<Acknowledgements> {
        self.acknowledgements.clone()
    }

    /// Changes the pause of the writers between two puts.
    pub fn set_pause(&self, pause: Duration) {
        self.pause.send_replace(pause);
    }

    /// Waits for a number of further acknowledgements. Fails if there is none for `timeout`.
    pub async fn progress(&self, acknowledgements: u64, timeout: Duration) -> Result<()> {
        let mut previous = self.acknowledgements.lock().acknowledged.len() as u64;
        let target = previous + acknowledgements;
        while previous < target {
            previous = retry("a write is acknowledged", timeout, async || {
                let writes = self.acknowledgements.lock();
                let (count, errors) = (writes.acknowledged.len() as u64, &writes.errors);
                anyhow::ensure!(count > previous, "{count} of {target}; errors: {errors:?}");
                Ok(count)
            })
            .await?;
        }
        Ok(())
    }

    /// Stops the writers and returns their results.
    pub async fn finish(mut self) -> Result<Writes> {
        self.stop.store(true, Ordering::SeqCst);
        while let Some(result) = self.writers.join_next().await {
            result.context("a writer panicked")?;
        }
        Ok(self.acknowledgements.lock().clone())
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
    async fn run(mut self) {
        for number in 0.. {
            if self.stop.load(Ordering::SeqCst) {
                break;
            }
            let key = format!("{}/{number:07}", self.name);
            let request = put(key.clone(), value_of(&key, self.value_bytes));
            let sent_at = Instant::now();
            let put_request = self.clients[self.member].kv.put(request);
            let result = match tokio::time::timeout(TIMEOUT, put_request).await {
                Ok(Ok(response)) => Ok(Acknowledged {
                    revision: response.into_inner().header.unwrap_or_default().revision,
                    sent_at,
                    response_time: sent_at.elapsed(),
                }),
                Ok(Err(status)) => Err(format!("{:?}: {}", status.code(), status.message())),
                Err(_) => Err("no response in time".to_owned()),
            };
            let mut pause = *self.pause.borrow();
            if result.is_err() {
                self.member = (self.member + 1) % self.clients.len();
                pause = Duration::from_millis(20);
            }
            self.acknowledgements.lock().record(key, result);
            tokio::time::sleep(pause).await;
        }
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
