//! Writers that send their puts to the members of a cluster, and fail over to the next one.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use metastore_harness::Clients;
use metastore_linearizability::{Acknowledgements, Client, Writers, Writes};
use metastore_proto::etcdserverpb::PutRequest;
use tokio::sync::watch;

use crate::client::{lazy_clients, retry};

/// The prefix of all keys that a load writes.
pub const PREFIX: &str = "load/";

/// Timeout of a put, after which the client uses another member.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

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

pub struct Load {
    writers: Writers,
    pause: watch::Sender<Duration>,
}

impl Load {
    /// Starts the writers and distributes them over the members at `urls`. `name` distinguishes the keys of several
    /// loads.
    pub fn start(name: &str, urls: &[String], options: &LoadOptions) -> Result<Self> {
        let pause = watch::Sender::new(options.pause);
        let mut clients = Vec::new();
        for number in 0..options.writers {
            let members = urls.iter().map(|url| lazy_clients(url));
            clients.push(FailoverClient {
                members: members.collect::<Result<_>>()?,
                current: number % urls.len(),
                has_failed: false,
                pause: pause.subscribe(),
            });
        }
        let writers = Writers::start(&format!("{PREFIX}{name}/"), options.value_bytes, clients);
        Ok(Self { writers, pause })
    }

    pub fn acknowledgements(&self) -> Arc<Acknowledgements> {
        self.writers.acknowledgements().clone()
    }

    /// Changes the pause of the writers between two puts.
    pub fn set_pause(&self, pause: Duration) {
        self.pause.send_replace(pause);
    }

    /// Waits for a number of further acknowledgements. Fails if there is none for `timeout`.
    pub async fn progress(&self, acknowledgements: u64, timeout: Duration) -> Result<()> {
        let mut previous = self.writers.acknowledgements().lock().acknowledged.len() as u64;
        let target = previous + acknowledgements;
        while previous < target {
            previous = retry("a write is acknowledged", timeout, async || {
                let writes = self.writers.acknowledgements().lock();
                let (count, errors) = (writes.acknowledged.len() as u64, &writes.errors);
                anyhow::ensure!(count > previous, "{count} of {target}; errors: {errors:?}");
                Ok(count)
            })
            .await?;
        }
        Ok(())
    }

    /// Stops the writers and returns their results.
    pub async fn finish(self) -> Result<Writes> {
        self.writers.finish().await
    }
}

struct FailoverClient {
    members: Vec<Clients>,
    current: usize,
    has_failed: bool,
    pause: watch::Receiver<Duration>,
}

impl Client for FailoverClient {
    async fn put(&mut self, request: PutRequest) -> Result<i64, String> {
        let response = self.members[self.current].kv.put(request);
        let result = match tokio::time::timeout(TIMEOUT, response).await {
            Ok(Ok(response)) => Ok(response.into_inner().header.unwrap_or_default().revision),
            Ok(Err(status)) => Err(format!("{:?}: {}", status.code(), status.message())),
            Err(_) => Err("no response in time".to_owned()),
        };
        self.has_failed = result.is_err();
        if self.has_failed {
            self.current = (self.current + 1) % self.members.len();
        }
        result
    }

    async fn pause(&mut self) {
        let pause = if self.has_failed {
            RETRY_INTERVAL
        } else {
            *self.pause.borrow()
        };
        tokio::time::sleep(pause).await;
    }
}
