//! The member itself as the source of an archive, which therefore needs neither a port nor credentials.

use std::time::Duration;

use bytes::Bytes;
use metastore_change_archive::{ChangeSource, ChangeWatch};
use metastore_node::Node;
use metastore_proto::etcdserverpb::{HashKvResponse, WatchCreateRequest, WatchResponse};
use metastore_state_machine::Lease;
use metastore_watch::{self as watch, StreamOptions, WatchStream};
use prost::Message;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

const ALL_KEYS: Bytes = Bytes::from_static(b"\0");
const FRAGMENT_BYTES: usize = 256 << 10;
/// A watch that is up to date collects changes for this long, so that a write wakes no thread.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// A watch counts as up to date if it lacks fewer revisions.
const MAX_REVISIONS_BEHIND: i64 = 16;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long an archiver that stops waits for a quorum.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct MemberSource {
    pub(crate) node: Node,
    pub(crate) stop: CancellationToken,
}

impl ChangeSource for MemberSource {
    type Watch = MemberWatch;

    async fn watch(&self, revision: i64) -> anyhow::Result<MemberWatch> {
        let mut stream = self.node.watchable().stream(StreamOptions {
            fragment_bytes: FRAGMENT_BYTES,
            ..StreamOptions::default()
        });
        stream.create(WatchCreateRequest {
            key: ALL_KEYS,
            range_end: ALL_KEYS,
            start_revision: revision,
            fragment: true,
            ..WatchCreateRequest::default()
        })?;
        let next_read = Instant::now();
        Ok(MemberWatch { stream, next_read })
    }

    /// Waits for a quorum instead of failing, because an archiver ends its watch after an error, and so leaves a gap.
    async fn revision_range(&self, _: i64) -> anyhow::Result<(i64, i64)> {
        let barrier = async {
            while self.node.read_barrier().await.is_err() {
                sleep(RETRY_INTERVAL).await;
            }
        };
        let stopped = async {
            self.stop.cancelled().await;
            sleep(STOP_TIMEOUT).await;
        };
        tokio::select! {
            () = barrier => {}
            () = stopped => anyhow::bail!("the member has no quorum"),
        }
        let store = self.node.store();
        Ok((store.compact_revision().max(0), store.revision()))
    }

    async fn existing_leases(&self, ids: &[i64]) -> anyhow::Result<Vec<Lease>> {
        let view = self.node.view();
        Ok(ids.iter().filter_map(|id| view.lease(*id)).collect())
    }

    async fn hash_kv(&self, revision: i64) -> anyhow::Result<HashKvResponse> {
        let hash = self.node.hash_kv(revision).await?;
        Ok(HashKvResponse {
            header: None,
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        })
    }
}

pub(crate) struct MemberWatch {
    stream: WatchStream,
    next_read: Instant,
}

impl ChangeWatch for MemberWatch {
    async fn next(&mut self) -> anyhow::Result<WatchResponse> {
        if self.next_read > Instant::now() {
            sleep_until(self.next_read).await;
        }
        let mut response = WatchResponse::default();
        match self.stream.next().await {
            watch::WatchResponse::Events {
                events,
                revision,
                fragment,
                ..
            } => {
                if !fragment && self.stream.revision() - revision < MAX_REVISIONS_BEHIND {
                    self.next_read = Instant::now() + BATCH_INTERVAL;
                }
                response.merge(Bytes::from(events.to_vec()))?;
                response.fragment = fragment;
            }
            watch::WatchResponse::Compacted {
                compact_revision, ..
            } => response.compact_revision = compact_revision,
            watch::WatchResponse::Cancelled { reason, .. } => anyhow::bail!(reason),
            watch::WatchResponse::Progress { .. } => {}
        }
        Ok(response)
    }
}
