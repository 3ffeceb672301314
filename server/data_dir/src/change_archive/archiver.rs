//! Archives the changes of a cluster.
//!
//! A restarted archiver resumes after the last file if the cluster still has the same history. After a recovery or a
//! restore it may have another one with the same revisions.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{HashKvResponse, LeaseGrantRequest, WatchResponse};
use metastore_proto::mvccpb::Event;
use prost::Message;
use tokio::time::{interval, sleep, timeout};
use tonic::Streaming;

use super::files::{ArchiveDirectory, ArchiveEnd};
use crate::migrate::SourceCluster;

/// Interval between two checks of whether the archiver should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const WATCH_START_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the progress notification of a new watch, which may have nothing to report.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Size of pending changes that are written immediately.
const MAX_PENDING_BYTES: usize = 1 << 20;
/// Time without changes after which a file records that there were none.
const IDLE_FILE_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between two hashes, for which a member has to read all its keys.
const HASH_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveProgress {
    /// The files contain everything up to this revision, and the cluster had no newer revision at the last request.
    UpToDate(i64),
    /// The files contain everything up to this revision, and more changes are pending.
    CatchingUp(i64),
    /// The cluster does not respond, or a file cannot be written; retrying.
    Retrying(String),
    /// Nothing has changed.
    Idle,
}

/// Called with the progress several times per second. Returns whether to continue.
pub type ProgressCallback<'o> = dyn FnMut(ArchiveProgress) -> bool + 'o;

/// The archive cannot be continued with the cluster's history. A new snapshot is needed.
#[derive(Debug, thiserror::Error)]
#[error("{0}: take a new snapshot")]
pub struct HistoryLost(String);

/// Archives all changes after the revision `after`, or after the existing files, until `observe` returns false. A
/// change is written after at most `every`.
///
/// # Errors
/// [`HistoryLost`], or the existing files cannot be read.
pub async fn archive_changes(
    source: &mut SourceCluster,
    archive: &ArchiveDirectory,
    after: i64,
    every: Duration,
    observe: &mut ProgressCallback<'_>,
) -> anyhow::Result<()> {
    let end = archive.archive_end()?.filter(|end| end.revision >= after);
    let mut archiver = ChangeArchiver {
        archive,
        every,
        end: end.unwrap_or(ArchiveEnd {
            revision: after,
            newest: None,
        }),
        expected: after,
        last_written: None,
        last_hashed: None,
    };
    loop {
        match archiver.follow(source, observe).await {
            Err(error) if !error.is::<HistoryLost>() => {
                if !observe(ArchiveProgress::Retrying(format!("{error:#}"))) {
                    return Ok(());
                }
                sleep(RETRY_INTERVAL).await;
                source.use_next_endpoint();
            }
            result => return result,
        }
    }
}

struct ChangeArchiver<'k> {
    archive: &'k ArchiveDirectory,
    every: Duration,
    end: ArchiveEnd,
    /// The newest revision that the cluster has reported.
    expected: i64,
    last_written: Option<Instant>,
    last_hashed: Option<Instant>,
}

impl ChangeArchiver<'_> {
    /// Archives the changes from one member until an error occurs or `observe` returns false.
    async fn follow(
        &mut self,
        source: &SourceCluster,
        observe: &mut ProgressCallback<'_>,
    ) -> anyhow::Result<()> {
        self.expected = source.revision().await?;
        let (mut watch, mut pending) = self.resume_watch(source).await?;
        let delay = self
            .last_hashed
            .map(|at| HASH_INTERVAL.saturating_sub(at.elapsed()));
        let mut hash = Box::pin(hash(source, delay.unwrap_or_default()));
        let (mut poll_interval, mut last_attempt) = (interval(POLL_INTERVAL), None::<Instant>);
        loop {
            tokio::select! {
                response = watch.message() => {
                    pending.add(response?.context("the watch has ended")?)?;
                }
                response = &mut hash => {
                    pending.pieces.extend(response);
                    self.last_hashed = Some(Instant::now());
                    hash = Box::pin(self::hash(source, HASH_INTERVAL));
                }
                _ = poll_interval.tick() => {}
            }
            let should_continue = observe(ArchiveProgress::Idle);
            let is_due = last_attempt.is_none_or(|at| at.elapsed() >= self.every);
            if (is_due || pending.bytes >= MAX_PENDING_BYTES || !should_continue)
                && !pending.is_incomplete
            {
                let archived = self.write_pending(source, &mut pending).await?;
                last_attempt = Some(Instant::now());
                observe(archived);
            }
            if !should_continue {
                return Ok(());
            }
        }
    }

    /// Starts a watch after the archived changes, if they belong to the cluster's history. Returns the changes that
    /// have already arrived.
    async fn resume_watch(
        &mut self,
        source: &SourceCluster,
    ) -> anyhow::Result<(Streaming<WatchResponse>, PendingChanges)> {
        let (current, archived) = (self.expected, self.end.revision);
        if current < archived {
            let message =
                format!("the cluster is at revision {current}, and revision {archived} is kept");
            return Err(HistoryLost(message).into());
        }
        let Some(newest) = &self.end.newest else {
            return self.start_watch(source).await;
        };
        let mut pending = PendingChanges::default();
        let mut watch = source.watch(archived).await?;
        let (event, remaining) =
            timeout(WATCH_START_TIMEOUT, read_up_to(archived, &mut watch)).await??;
        if event != *newest {
            let message = format!("the cluster has had another history up to revision {archived}");
            return Err(HistoryLost(message).into());
        }
        pending.add(remaining)?;
        Ok((watch, pending))
    }

    /// Starts an archive. From now on the last change before its start identifies the history.
    async fn start_watch(
        &mut self,
        source: &SourceCluster,
    ) -> anyhow::Result<(Streaming<WatchResponse>, PendingChanges)> {
        let (archived, mut pending) = (self.end.revision, PendingChanges::default());
        // With revision 0 the watch would start at the next change.
        let mut watch = source.watch(archived.max(1)).await?;
        if let Ok(Ok((newest, remaining))) =
            timeout(PROGRESS_TIMEOUT, read_up_to(archived, &mut watch)).await
        {
            self.end.newest = Some(newest);
            pending.add(remaining)?;
            return Ok((watch, pending));
        }
        // The change is compacted, or the revision was raised without one.
        Ok((source.watch(archived + 1).await?, pending))
    }

    /// Writes the pending changes to a file. If there have been none for a while, records that.
    async fn write_pending(
        &mut self,
        source: &SourceCluster,
        pending: &mut PendingChanges,
    ) -> anyhow::Result<ArchiveProgress> {
        let requested_ms = unix_millis();
        let expected = source.revision().await?;
        if let Some(newest) = pending.newest().cloned() {
            let kv = newest.kv.as_ref().context("an event without a key")?;
            let revision = kv.mod_revision;
            let leases = leases(source, pending).await?;
            pending.pieces[0].leases = leases;
            self.write(revision, pending)?;
            let newest = Some(newest);
            self.end = ArchiveEnd { revision, newest };
        } else if expected == self.end.revision
            && self
                .last_written
                .is_none_or(|at| at.elapsed() >= IDLE_FILE_INTERVAL)
        {
            pending.pieces.push(Piece {
                heard_ms: requested_ms,
                newest: self.end.newest.clone(),
                ..Piece::default()
            });
            self.write(expected, pending)?;
        }
        // Otherwise this member is behind the revision that was reported before.
        let is_complete = self.end.revision >= self.expected;
        self.expected = expected;
        Ok(if is_complete {
            ArchiveProgress::UpToDate(self.end.revision)
        } else {
            ArchiveProgress::CatchingUp(self.end.revision)
        })
    }

    fn write(&mut self, revision: i64, pending: &mut PendingChanges) -> anyhow::Result<()> {
        let pieces = take(pending).pieces;
        self.archive.write_file(revision, unix_millis(), &pieces)?;
        self.last_written = Some(Instant::now());
        Ok(())
    }
}

/// Reads the last change of the revision with which a watch starts, and the changes in the same response.
async fn read_up_to(
    archived: i64,
    watch: &mut Streaming<WatchResponse>,
) -> anyhow::Result<(Event, WatchResponse)> {
    let mut last = None;
    loop {
        let mut response = watch.message().await?.context("the watch has ended")?;
        check_watch_response(&response)?;
        let is_archived = |event: &&Event| {
            event
                .kv
                .as_ref()
                .is_some_and(|kv| kv.mod_revision <= archived)
        };
        let length = response.events.iter().take_while(is_archived).count();
        let remaining = response.events.split_off(length);
        last = response.events.pop().or(last);
        // The rest of the revision's changes may be in the next part.
        let is_incomplete = response.fragment && remaining.is_empty();
        response.events = remaining;
        match last {
            Some(last) if !is_incomplete => return Ok((last, response)),
            None if !response.events.is_empty() => {
                let message = format!("the cluster has nothing of revision {archived}");
                return Err(HistoryLost(message).into());
            }
            _ => {}
        }
    }
}

/// Returns an error if the watch was cancelled.
fn check_watch_response(response: &WatchResponse) -> anyhow::Result<()> {
    if response.compact_revision > 0 {
        let first = response.compact_revision - 1;
        let message = format!("revision {first} was compacted before it could be kept");
        return Err(HistoryLost(message).into());
    }
    let message = &response.cancel_reason;
    ensure!(
        !response.canceled,
        "the cluster has ended the watch: {message}"
    );
    Ok(())
}

/// Changes that are not in a file yet.
#[derive(Default)]
struct PendingChanges {
    pieces: Vec<Piece>,
    bytes: usize,
    /// Whether the last transaction is incomplete.
    is_incomplete: bool,
}

impl PendingChanges {
    fn add(&mut self, response: WatchResponse) -> anyhow::Result<()> {
        check_watch_response(&response)?;
        if response.events.is_empty() {
            return Ok(());
        }
        self.bytes += response.encoded_len();
        self.is_incomplete = response.fragment;
        self.pieces.push(Piece {
            heard_ms: unix_millis(),
            changes: Some(response),
            ..Piece::default()
        });
        Ok(())
    }

    fn events(&self) -> impl DoubleEndedIterator<Item = &Event> {
        let responses = self
            .pieces
            .iter()
            .filter_map(|piece| piece.changes.as_ref());
        responses.flat_map(|response| &response.events)
    }

    fn newest(&self) -> Option<&Event> {
        self.events().next_back()
    }
}

/// Returns the leases with attached keys, because a watch does not report their TTL. For a lease that no longer exists,
/// the TTL is 0.
async fn leases(
    source: &SourceCluster,
    pending: &PendingChanges,
) -> anyhow::Result<Vec<LeaseGrantRequest>> {
    let ids = pending.events().filter_map(|event| event.kv.as_ref());
    let ids: BTreeSet<i64> = ids.map(|kv| kv.lease).filter(|id| *id != 0).collect();
    let existing = source.existing_leases(ids.iter().copied()).await?;
    let existing: BTreeMap<i64, i64> = existing.iter().map(|lease| (lease.id, lease.ttl)).collect();
    let lease = |id| LeaseGrantRequest {
        id,
        ttl: existing.get(&id).copied().unwrap_or_default(),
    };
    Ok(ids.into_iter().map(lease).collect())
}

/// Returns a member's hash of all keys after a pause; none if it returns none.
async fn hash(source: &SourceCluster, delay: Duration) -> Option<Piece> {
    sleep(delay).await;
    let hash: HashKvResponse = source.hash_kv().await.ok()?;
    Some(Piece {
        heard_ms: unix_millis(),
        hash: Some(hash),
        ..Piece::default()
    })
}

fn unix_millis() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use metastore_proto::mvccpb::KeyValue;

    use super::*;

    fn response(revision: i64, fragment: bool) -> WatchResponse {
        let kv = KeyValue {
            key: "k".into(),
            mod_revision: revision,
            ..KeyValue::default()
        };
        WatchResponse {
            fragment,
            events: vec![Event {
                kv: Some(kv),
                ..Event::default()
            }],
            ..WatchResponse::default()
        }
    }

    #[test]
    fn transactions_are_not_split_between_files() {
        let mut pending = PendingChanges::default();
        for (revision, fragment) in [(7, false), (8, true), (8, false)] {
            pending.add(response(revision, fragment)).expect("added");
            // Notifications about the start of a watch or its progress.
            pending.add(WatchResponse::default()).expect("added");
            assert_eq!(pending.is_incomplete, fragment);
        }
        assert_eq!(pending.pieces.len(), 3);
        let newest = pending.newest().and_then(|event| event.kv.as_ref());
        assert_eq!(newest.map(|kv| kv.mod_revision), Some(8));
    }

    #[test]
    fn only_compacted_changes_are_reported_as_lost() {
        let is_history_lost = |response: WatchResponse| {
            let error = PendingChanges::default()
                .add(response)
                .expect_err("rejected");
            error.is::<HistoryLost>()
        };
        let canceled = WatchResponse {
            canceled: true,
            ..WatchResponse::default()
        };
        assert!(!is_history_lost(canceled.clone()));
        assert!(is_history_lost(WatchResponse {
            compact_revision: 9,
            ..canceled
        }));
    }
}
