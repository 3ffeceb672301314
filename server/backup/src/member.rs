//! The source of backups for `--backup-dir`: the member in this process. Snapshots and changes are
//! read directly from its store, so the backups need neither a port nor credentials.

use std::io::Write;
use std::ops::ControlFlow;
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use metastore_change_archive::{ChangeSource, ChangeWatch, ProgressCallback, archive_changes};
use metastore_node::Node;
use metastore_proto::etcdserverpb::{AlarmType, HashKvResponse, WatchCreateRequest, WatchResponse};
use metastore_snapshot::Export;
use metastore_state_machine::Lease;
use metastore_watch::{self as watch, StreamOptions, WatchStream};
use prost::Message;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::layout::Name;
use crate::snapshot::{Part, PartSender, SnapshotReader};
use crate::source::{
    ArchiveRequest, ArchiveTask, Position, Refresh, STOP_TIMEOUT, Source, Terms, Users,
    WRITE_INTERVAL,
};

/// As both the key and the range end of a watch, this selects all keys.
const ALL_KEYS: Bytes = Bytes::from_static(b"\0");
const FRAGMENT_BYTES: usize = 256 << 10;
/// A watch that is up to date is read only at this interval, so that a write does not have to wake
/// the archiver's thread.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// A watch counts as up to date if it is fewer revisions than this behind the store.
const MAX_REVISIONS_BEHIND: i64 = 16;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct LocalMember {
    pub(crate) node: Node,
    /// A part of the random id of the member's raft log. The names of its backups end with it.
    pub(crate) log_id: u32,
}

impl Source for LocalMember {
    fn terms(&self) -> &'static Terms {
        &Terms {
            store: "this member",
            directory: "--backup-dir",
            process: "member",
        }
    }

    /// Does nothing, because the other methods read the member's current state directly.
    fn refresh(&self, _: Refresh) -> LocalBoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn read_position(&self) -> LocalBoxFuture<'_, anyhow::Result<Position>> {
        Box::pin(async {
            let min_snapshot_revision = self.node.store().revision();
            self.node.wait_all_applied().await?;
            Ok(Position {
                log_id: self.log_id,
                revision: self.node.store().revision(),
                min_snapshot_revision,
            })
        })
    }

    fn has_leader(&self) -> bool {
        self.node.status().has_leader()
    }

    fn revision(&self) -> Option<i64> {
        Some(self.node.store().revision())
    }

    fn snapshot_bytes(&self) -> u64 {
        self.node.store().logical_bytes()
    }

    fn users(&self) -> Option<Users> {
        let view = self.node.view();
        Some(Users {
            is_auth_enabled: view.is_auth_enabled(),
            revision: view.auth().revision(),
        })
    }

    fn may_be_damaged(&self) -> bool {
        let node = &self.node;
        // A member that has stopped by itself may have failed because of its files.
        node.damage().is_some() || node.view().has_alarm(AlarmType::Corrupt) || node.is_stopped()
    }

    /// The member continues only a backup that was taken with its current raft log. Comparing the
    /// last change of the backup is not enough, because two histories can have the same last
    /// change.
    fn can_resume(&self, name: Name) -> bool {
        name.log_id == self.log_id
    }

    fn read_snapshot(&self) -> anyhow::Result<SnapshotReader> {
        let node = self.node.clone();
        SnapshotReader::start(move |sender| send_snapshot(&node, sender))
    }

    fn prepare_archiver(&self, request: ArchiveRequest) -> ArchiveTask {
        let node = self.node.clone();
        Box::new(move |runtime, observe| runtime.block_on(archive(&node, &request, observe)))
    }

    fn set_lag(&self, lag: Duration) {
        self.node.metrics().set_backup_lag(lag);
    }

    fn set_backup_bytes(&self, bytes: u64) {
        self.node.metrics().set_backup_bytes(bytes);
    }

    fn count_error(&self) {
        self.node.metrics().count_backup_error();
    }
}

/// Sends a snapshot of everything that the member has applied, followed by its checksum.
fn send_snapshot(node: &Node, sender: PartSender) -> anyhow::Result<()> {
    let state = node.store().snapshot()?;
    // The revision is read after the snapshot was taken, so it is at least that of the snapshot.
    let max_revision = Some(node.store().revision());
    // This reads all records, so a damaged one is found before any part of the file is written. A
    // client waits for its snapshot, but nobody waits for this one.
    let export = Export::new(state, &|| !sender.cancel.is_cancelled())?;
    sender.send(Part::Start {
        bytes: export.bytes(),
        max_revision,
    })?;

    let mut chunks = sender.into_writer();
    let checksum = export.write(&mut chunks)?;
    chunks.write_all(&checksum)?;
    Ok(chunks.flush()?)
}

/// Archives changes until `observe` asks for a stop. Succeeds only if the archive has all changes
/// that the member had applied at that moment.
async fn archive(
    node: &Node,
    request: &ArchiveRequest,
    observe: &mut ProgressCallback<'_>,
) -> anyhow::Result<()> {
    let mut changes = MemberChanges {
        node: node.clone(),
        stop: request.stop.clone(),
    };

    let mut revision_at_stop = None;
    let mut observe = |update| {
        if observe(update).is_break() && revision_at_stop.is_none() {
            revision_at_stop = Some(node.store().revision());
        }
        match revision_at_stop {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    };

    let archive = &request.archive;
    archive_changes(
        &mut changes,
        archive,
        request.after(),
        WRITE_INTERVAL,
        &mut observe,
    )
    .await?;

    let archived = archive.last_revision()?;
    ensure!(
        revision_at_stop.is_none_or(|revision| revision <= archived),
        "the archiver has stopped at revision {archived}, before the member's last change"
    );
    Ok(())
}

/// The member, as the source of changes for one archive.
struct MemberChanges {
    node: Node,
    stop: CancellationToken,
}

impl ChangeSource for MemberChanges {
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

    /// Returns the compact revision and the newest revision, after a read barrier. Without a quorum
    /// it waits instead of failing, because after an error the archiver would end its watch, which
    /// would leave a gap in the confirmed times. It fails only once the archiver was told to stop.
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
        // A store that was never compacted reports -1, and the archiver expects 0 for that.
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

/// A watch of all keys, which returns the store's responses as those of etcd's API.
struct MemberWatch {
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
                // The events are already encoded as fields of a `WatchResponse`.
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
