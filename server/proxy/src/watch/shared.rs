//! A watch at a member that several clients of the proxy use, because they watch the same range
//! with the same token.
//!
//! A task receives the responses of the member, and keeps the latest ones in [`RecentResponses`].
//! The task of each client's watch reads them from there.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use metastore_proto::etcdserverpb::WatchResponse;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::recent::{MAX_AGE, RecentResponses, TotalBytes};
use super::resuming::ResumingWatch;
use crate::metrics::Metrics;

/// The shared watch. It ends when the last client drops it.
pub(super) struct SharedWatch {
    pub(super) recent: Arc<RecentResponses>,
    /// The number of clients that currently read from this watch, for the metrics.
    clients: Arc<AtomicUsize>,
    metrics: Arc<Metrics>,
    _task: AbortOnDropHandle<()>,
}

/// Counts a client as a reader of a shared watch, until it is dropped.
pub(super) struct Reader<'a>(&'a SharedWatch);

impl SharedWatch {
    /// Starts to receive the responses of `watch`, which begins at `revision`.
    pub(super) fn start(
        mut watch: ResumingWatch,
        revision: i64,
        total: Arc<TotalBytes>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        let recent = Arc::new(RecentResponses::new(revision, total));
        let clients = Arc::new(AtomicUsize::new(0));

        let task = {
            let recent = recent.clone();
            let clients = clients.clone();
            let metrics = metrics.clone();
            async move {
                // If the watch fails or is cancelled, each client opens a watch of its own, and
                // learns the reason from that one.
                while let Ok(response) = receive(&mut watch, &recent).await
                    && !response.canceled
                {
                    let other_clients = clients.load(Ordering::Relaxed).saturating_sub(1);
                    metrics.coalesced_events.add(other_clients as u64);
                    recent.push(response, watch.revision());
                }
                recent.end();
            }
        };

        Arc::new(Self {
            recent,
            clients,
            metrics,
            _task: AbortOnDropHandle::new(tokio::spawn(task)),
        })
    }

    /// Counts a client while it reads from this watch.
    pub(super) fn reader(&self) -> Reader<'_> {
        if self.clients.fetch_add(1, Ordering::Relaxed) > 0 {
            let watchers = &self.metrics.coalesced_watchers;
            watchers.fetch_add(1, Ordering::Relaxed);
        }
        Reader(self)
    }
}

/// Returns the next response. If none arrives for [`MAX_AGE`], the recent responses have become too
/// old, and are dropped.
async fn receive(
    watch: &mut ResumingWatch,
    recent: &RecentResponses,
) -> Result<WatchResponse, Status> {
    let mut next = pin!(watch.next());
    if let Ok(response) = timeout(MAX_AGE, next.as_mut()).await {
        return response;
    }
    recent.drop_old();
    next.await
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        if self.0.clients.fetch_sub(1, Ordering::Relaxed) > 1 {
            let watchers = &self.0.metrics.coalesced_watchers;
            watchers.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
