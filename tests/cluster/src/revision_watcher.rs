//! Checks that no endpoint returns a lower revision than before.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::Clients;
use metastore_harness::requests::{RangeExt, get};
use metastore_linearizability::Acknowledgements;
use tokio::task::JoinSet;

use crate::client::lazy_clients;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Every n-th read is linearizable.
const LINEARIZABLE: u64 = 4;

/// One task for each endpoint, which reads its revision continuously.
pub struct RevisionWatchers {
    stop: Arc<AtomicBool>,
    min_revisions: Vec<Arc<AtomicI64>>,
    acknowledgements: Arc<Acknowledgements>,
    watchers: JoinSet<Result<u64>>,
}

impl RevisionWatchers {
    /// Starts a task for each member at `urls`.
    pub fn start(urls: &[String], acknowledgements: &Arc<Acknowledgements>) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut min_revisions = Vec::new();
        let mut watchers = JoinSet::new();
        for url in urls {
            let min_revision = Arc::new(AtomicI64::new(0));
            min_revisions.push(min_revision.clone());
            let watcher = RevisionWatcher {
                url: url.clone(),
                clients: lazy_clients(url)?,
                acknowledgements: acknowledgements.clone(),
                min_revision,
                stop: stop.clone(),
            };
            watchers.spawn(watcher.run());
        }
        Ok(Self {
            stop,
            min_revisions,
            acknowledgements: acknowledgements.clone(),
            watchers,
        })
    }

    /// Must be called after a member has exited and before it is restarted. After the restart, the member must return
    /// at least the revision that is acknowledged now.
    pub fn before_restart(&self, member: usize) {
        self.min_revisions[member].fetch_max(self.acknowledgements.revision(), Ordering::SeqCst);
    }

    /// Stops the tasks. Returns the number of responses, or an error if one of them had a lower revision.
    pub async fn finish(mut self) -> Result<u64> {
        self.stop.store(true, Ordering::SeqCst);
        let mut responses = 0;
        while let Some(result) = self.watchers.join_next().await {
            responses += result.context("a revision watcher panicked")??;
        }
        Ok(responses)
    }
}

struct RevisionWatcher {
    url: String,
    clients: Clients,
    acknowledgements: Arc<Acknowledgements>,
    min_revision: Arc<AtomicI64>,
    stop: Arc<AtomicBool>,
}

impl RevisionWatcher {
    async fn run(mut self) -> Result<u64> {
        let (mut responses, mut last_revision) = (0, 0);
        while !self.stop.load(Ordering::SeqCst) {
            let linearizable = responses % LINEARIZABLE == 0;
            let acknowledged_revision = if linearizable {
                self.acknowledgements.revision()
            } else {
                0
            };
            let min_revision = self.min_revision.load(Ordering::SeqCst);
            let request = if linearizable {
                get("witness")
            } else {
                get("witness").with_serializable()
            };
            match tokio::time::timeout(TIMEOUT, self.clients.kv.range(request)).await {
                Ok(Ok(response)) => {
                    let revision = response.into_inner().header.unwrap_or_default().revision;
                    ensure!(
                        revision >= last_revision,
                        "{} answered revision {revision} after {last_revision}",
                        self.url
                    );
                    ensure!(
                        revision >= min_revision,
                        "{} came back with revision {revision}; {min_revision} had been acknowledged",
                        self.url
                    );
                    ensure!(
                        revision >= acknowledged_revision,
                        "{}: a linearizable read of revision {revision}; {acknowledged_revision} had been acknowledged",
                        self.url
                    );
                    last_revision = revision;
                    responses += 1;
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                // The member is unreachable or has no leader.
                _ => tokio::time::sleep(Duration::from_millis(3)).await,
            }
        }
        Ok(responses)
    }
}
