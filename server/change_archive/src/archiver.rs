//! The archiver: watches all keys of a cluster, and writes the changes to the files of an archive.
//! `metastore archive-changes` and the automatic backups run it. This module does the waiting and
//! the requests; the [`Recorder`] decides what each file contains.
//!
//! A restarted archiver resumes after the last file if the cluster still has the same history.
//! After a recovery or a restore, the cluster may have another history with the same revisions.
//!
//! Guarantees that each completely received transaction is written, even if the cluster never
//! responds again.

use std::collections::BTreeMap;
use std::future::pending;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, ensure};
use metastore_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use metastore_proto::mvccpb::Event;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::failure::{FailedSide, Failure};
use crate::files::{ArchiveDirectory, ArchiveEnd, FileWriter};
use crate::observation::Moment;
use crate::pieces::FIRST_REVISION;
use crate::recorder::{FileKind, Probe, Recorder};
use crate::source::{ChangeSource, ChangeWatch};
use crate::timestamp::unix_millis;

/// Interval between two checks of whether the archiver should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a new watch may take to repeat the last archived revision.
const WATCH_START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the archiver waits for a new watch to repeat the last archived revision, if the watch
/// may have nothing to report. It is also the age up to which a probe shows that the cluster
/// responds.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// When the pending changes reach this size, they are written without waiting for the interval.
const MAX_PENDING_BYTES: usize = 1 << 20;
/// Interval between two probes. A probe reads the cluster's revision, which shows whether changes
/// arrive when they are made.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the archiver waits for a new probe before it continues with the watch and the next
/// file. It waits at all so that the file has the TTLs of its leases, which the probe requests.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the next file waits for the TTLs of leases that no probe has requested.
const LEASE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a stopping archiver waits for a cluster that does not respond.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping archiver waits for changes that the cluster is known to have. The watch
/// needs seconds for a deletion of many keys.
const MAX_STOP_DURATION: Duration = Duration::from_secs(20);
/// Interval between two hashes, for which a member has to read all its keys.
const HASH_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveProgress {
    /// The files contain everything up to this revision, and the cluster had no newer revision at
    /// the last request.
    UpToDate(i64),
    /// The files contain everything up to this revision, and the cluster may have newer ones.
    CatchingUp(i64),
    /// The cluster does not respond, or a file cannot be written. The archiver tries again.
    Retrying(Failure),
    /// There is nothing to report. The caller only gets the chance to stop the archiver.
    Idle,
}

/// Called with the progress several times per second. `Break` asks the archiver to stop, and
/// counts only as the answer to `Idle` or `Retrying`.
pub type ProgressCallback<'o> = dyn FnMut(ArchiveProgress) -> ControlFlow<()> + 'o;

/// The archive cannot be continued with the cluster's history. A new snapshot is needed.
#[derive(Debug, thiserror::Error)]
#[error("{message}: take a new snapshot")]
pub struct HistoryLost {
    pub kind: LossKind,
    message: String,
}

impl HistoryLost {
    pub fn new(kind: LossKind, message: String) -> Self {
        Self { kind, message }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossKind {
    /// The archive has changes that the cluster is proven not to have.
    Diverged,
    /// The cluster no longer has the revisions that would show whether it continues the archive.
    Unverifiable,
}

impl LossKind {
    /// Classifies the case that the last change of `revision` in the cluster differs from that in
    /// the archive. That proves nothing if a compaction may have removed the true last change.
    fn of_other_change(revision: i64, compact_revision: i64) -> Self {
        if revision > compact_revision {
            return Self::Diverged;
        }
        Self::Unverifiable
    }
}

/// Archives all changes after the revision `after`, or after the existing files, until `observe`
/// asks it to stop. A change is written at the latest `every` after it was received.
///
/// # Errors
/// The history is lost ([`HistoryLost`]), the existing files cannot be read, or the last file
/// cannot be written.
pub async fn archive_changes<S: ChangeSource>(
    source: &mut S,
    archive: &ArchiveDirectory,
    after: i64,
    every: Duration,
    observe: &mut ProgressCallback<'_>,
) -> anyhow::Result<()> {
    // Resume after the existing files, unless there are none or they end before `after`.
    let mut start = ArchiveEnd::default();
    start.file.revision = after.max(FIRST_REVISION);
    let end = archive
        .archive_end()?
        .filter(|end| end.file.revision >= after);
    archive.delete_partial_files();

    let mut archiver = ChangeArchiver {
        writer: FileWriter::new(archive),
        every,
        recorder: Recorder::after(end.unwrap_or(start)),
        last_hashed: None,
    };

    loop {
        let followed = archiver.follow(source, observe).await;
        archiver.request_leases(source).await;
        let flushed = archiver.flush(observe);

        match followed {
            Err(error) if !error.is::<HistoryLost>() => {
                let failure = Failure::new(&error, FailedSide::Source);
                if observe(ArchiveProgress::Retrying(failure)).is_break() {
                    return flushed;
                }
                sleep(RETRY_INTERVAL).await;
                source.use_next_endpoint();
            }
            result => return result.and(flushed),
        }
    }
}

struct ChangeArchiver<'k> {
    writer: FileWriter<'k>,
    /// The longest time between receiving a change and writing it.
    every: Duration,
    recorder: Recorder,
    /// When the last request for a hash has ended; `None` before the first one.
    last_hashed: Option<Instant>,
}

impl ChangeArchiver<'_> {
    /// Archives the changes from one member until an error occurs or `observe` asks to stop.
    async fn follow(
        &mut self,
        source: &impl ChangeSource,
        observe: &mut ProgressCallback<'_>,
    ) -> anyhow::Result<()> {
        self.flush(observe)?;

        // `reported` is the cluster's revision at the last probe. `expected` is the value that
        // `reported` had when the previous file was written; the archive counts as up to date once
        // it has that revision.
        let (mut watch, mut expected) = self.resume_watch(source).await?;
        let mut reported = expected;

        let mut hash = Box::pin(self.next_hash(source));
        let mut poll_interval = interval(POLL_INTERVAL);
        poll_interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut probing = None;
        let mut last_probed = Instant::now();
        let mut last_written = None::<Instant>;

        // `stopping` is the time of the request to stop. The last file must have the revision of
        // the first probe that begins after that request.
        let mut stopping = None::<Instant>;
        let mut is_final_probe = false;
        let mut final_revision = None;

        loop {
            let mut probed = None;
            tokio::select! {
                result = self.receive(&mut watch) => result?,
                response = &mut hash => {
                    self.add_hash(response);
                    hash = Box::pin(self.next_hash(source));
                }
                result = wait_for(&mut probing) => probed = Some(result),
                _ = poll_interval.tick() => {}
            }
            self.limit_memory()?;

            if observe(ArchiveProgress::Idle).is_break() && stopping.is_none() {
                self.add_hash(source.final_hash().await);
                stopping = Some(Instant::now());
            }

            // A probe precedes each file. One that takes too long stays in `probing`, and completes
            // in a later iteration.
            let is_due = self.is_file_due(last_written, stopping);
            if probing.is_none() && (is_due || last_probed.elapsed() >= PROBE_INTERVAL) {
                is_final_probe = stopping.is_some();
                let compacted = self.recorder.compact_revision();
                let leases = self.recorder.unknown_leases();
                let started = probing.insert(Box::pin(probe(source, compacted, leases)));
                probed = timeout(PROBE_TIMEOUT, started).await.ok();
            }

            // `probed` is `None` unless a probe has ended in this iteration. A failed probe ends
            // the watch, so the changes that are already on their way are received first.
            if let Some(Err(_)) = probed {
                self.receive_rest(&mut watch, stopping).await?;
            }
            if let Some(probe) = probed.transpose()? {
                probing = None;
                last_probed = Instant::now();
                reported = probe.revision;
                if is_final_probe && final_revision.is_none() {
                    final_revision = Some(reported);
                }
                self.recorder.add_probe(probe);
            }

            if is_due {
                self.request_leases(source).await;
                self.write_file(match stopping {
                    Some(_) => FileKind::Final,
                    None => FileKind::Regular,
                })?;
                let _ = observe(self.progress(expected, last_probed));
                last_written = Some(Instant::now());
                expected = reported;
            }

            // After a request to stop, the archiver ends once a file has reached the revision of
            // the final probe, or else at the timeout.
            let archived = self.recorder.end().file.revision;
            let is_complete = is_due && final_revision.is_some_and(|last| archived >= last);
            let limit = self.stop_timeout(reported);
            if stopping.is_some_and(|since| is_complete || since.elapsed() >= limit) {
                return Ok(());
            }
        }
    }

    /// Returns whether the next file should be written now. It never is in the middle of a
    /// transaction.
    fn is_file_due(&self, last_written: Option<Instant>, stopping: Option<Instant>) -> bool {
        if self.recorder.is_incomplete() {
            return false;
        }
        last_written.is_none_or(|at| at.elapsed() >= self.every)
            || self.recorder.pending_bytes() >= MAX_PENDING_BYTES
            || stopping.is_some()
    }

    /// Returns the progress to report after a file, for a cluster that has had the revision
    /// `expected`.
    fn progress(&self, expected: i64, last_probed: Instant) -> ArchiveProgress {
        let archived = self.recorder.end().file.revision;
        // The last probe of a cluster that is only slow still counts for a while.
        let is_responding = last_probed.elapsed() < PROGRESS_TIMEOUT;
        if archived >= expected && is_responding {
            ArchiveProgress::UpToDate(archived)
        } else {
            ArchiveProgress::CatchingUp(archived)
        }
    }

    fn add_hash(&mut self, hash: Option<HashKvResponse>) {
        if let Some(hash) = hash {
            self.recorder.add_hash(hash);
        }
        self.last_hashed = Some(Instant::now());
    }

    async fn receive(&mut self, watch: &mut impl ChangeWatch) -> anyhow::Result<()> {
        let response = watch.next().await?;
        check_watch_response(&response)?;
        self.recorder.add_changes(response, now());
        Ok(())
    }

    /// Receives the changes that the watch still delivers after a probe has failed. An archiver
    /// that is `stopping` has no later chance to get them, so it takes more time.
    async fn receive_rest(
        &mut self,
        watch: &mut impl ChangeWatch,
        stopping: Option<Instant>,
    ) -> anyhow::Result<()> {
        let deadline = match stopping {
            Some(since) => since + MAX_STOP_DURATION,
            None => Instant::now() + POLL_INTERVAL,
        };
        while Instant::now() < deadline
            && let Ok(Ok(())) = timeout(POLL_INTERVAL, self.receive(watch)).await
        {
            self.limit_memory()?;
        }
        Ok(())
    }

    /// Returns how long a stop may take. `reported` is the cluster's revision at the last probe.
    fn stop_timeout(&self, reported: i64) -> Duration {
        if reported > self.recorder.end().file.revision || self.recorder.is_incomplete() {
            return MAX_STOP_DURATION;
        }
        STOP_TIMEOUT
    }

    /// Keeps a large transaction from filling the memory. The complete transactions before it are
    /// written as a file. If that is not enough, its beginning is written to the next, unfinished
    /// file.
    fn limit_memory(&mut self) -> anyhow::Result<()> {
        if self.recorder.is_incomplete() && self.recorder.pending_bytes() >= MAX_PENDING_BYTES {
            self.write_file(FileKind::Regular)?;
            if self.recorder.pending_bytes() >= MAX_PENDING_BYTES {
                let append =
                    |name, pieces| self.writer.append(name, pieces).context(FailedSide::Files);
                self.recorder.write_beginning(now().wall_ms, append)?;
            }
        }
        Ok(())
    }

    /// Requests the TTLs of leases that the next file would lack, because that file may be the last
    /// one. If this request fails, the next probe asks for them again.
    async fn request_leases(&mut self, source: &impl ChangeSource) {
        let ttls = read_ttls(source, self.recorder.unknown_leases());
        if let Ok(Ok(ttls)) = timeout(LEASE_TIMEOUT, ttls).await {
            self.recorder.add_leases(ttls);
        }
    }

    /// Starts a watch after the archived changes, if they belong to the cluster's history. Also
    /// returns the cluster's revision.
    async fn resume_watch<S: ChangeSource>(
        &mut self,
        source: &S,
    ) -> anyhow::Result<(S::Watch, i64)> {
        let probe = probe(source, 0, Vec::new()).await?;
        let end = self.recorder.end();
        let current = probe.revision;
        let archived = end.file.revision;
        if current < archived {
            let message =
                format!("the cluster is at revision {current}, and revision {archived} is kept");
            let kind = LossKind::Diverged;
            return Err(HistoryLost { kind, message }.into());
        }

        source.confirm_history(archived).await?;
        // The watch begins with the last archived revision, so that its last change can be compared
        // with the one in the archive.
        let mut watch = source.watch(archived).await?;

        // `start` is the last change of that revision, with the later changes of the same response.
        // The watch must deliver it if the archive knows that change, or if the revision is not
        // compacted. The revision of an empty store has no change.
        let start = if end.newest.is_some() || archived > probe.compact_revision.max(FIRST_REVISION)
        {
            Some(timeout(WATCH_START_TIMEOUT, read_up_to(archived, &mut watch)).await??)
        } else if archived == FIRST_REVISION {
            None
        } else {
            // The watch may never report that revision: its change may be compacted, or the
            // revision was raised without a change.
            timeout(PROGRESS_TIMEOUT, read_up_to(archived, &mut watch))
                .await
                .ok()
                .and_then(Result::ok)
        };

        let (newest, remaining) = start.unzip();
        // If the archive knows its last change, the cluster must have repeated exactly that change.
        // Otherwise the cluster may have another history with the same revisions.
        if end.newest.is_some() && end.newest != newest {
            let message = format!("the cluster has had another history up to revision {archived}");
            let kind = LossKind::of_other_change(archived, probe.compact_revision);
            return Err(HistoryLost { kind, message }.into());
        }

        self.recorder.begin_watch(newest, probe);
        // If the repeated change has not arrived, a new watch begins directly after its revision.
        match remaining {
            Some(remaining) => self.recorder.add_changes(remaining, now()),
            None => watch = source.watch(archived + 1).await?,
        }
        Ok((watch, current))
    }

    /// Returns a future for the next hash of all keys; its result is none if the member returns no
    /// hash. The first hash is requested at once, for the revision where the archiver starts, so
    /// that a restore can compare it whatever its target is. If that fails, and once an hour
    /// afterwards, the hash of the newest revision is requested.
    fn next_hash<'s, S: ChangeSource>(
        &self,
        source: &'s S,
    ) -> impl Future<Output = Option<HashKvResponse>> + use<'s, S> {
        let start = self.recorder.end().file.revision;
        let compacted = self.recorder.compact_revision();
        let last_hashed = self.last_hashed;
        async move {
            if let Some(at) = last_hashed {
                sleep(HASH_INTERVAL.saturating_sub(at.elapsed())).await;
            } else if let Ok(hash) = source.hash_kv(start).await
                // A member may return the hash that an earlier compaction has stored. That hash has
                // an older compact revision, and covers records that a snapshot may lack, so it is
                // not used.
                && hash.compact_revision.max(0) >= compacted
            {
                return Some(hash);
            }
            // The revision 0 asks for the hash of the newest revision.
            source.hash_kv(0).await.ok()
        }
    }

    /// Writes the complete transactions that a watch has returned before it ended, and discards an
    /// incomplete one. This is unrelated to a flush of the engine.
    fn flush(&mut self, observe: &mut ProgressCallback<'_>) -> anyhow::Result<()> {
        let previous = self.recorder.end().file;
        self.recorder.end_watch();
        // If the unfinished file had only the beginning of the discarded transaction, the recorder
        // has given it up, and it is deleted.
        if !self.recorder.has_begun_file() {
            self.writer.discard();
        }

        self.write_file(FileKind::Final)?;
        let last = self.recorder.end().file;
        if last != previous {
            let _ = observe(ArchiveProgress::CatchingUp(last.revision));
        }
        Ok(())
    }

    fn write_file(&mut self, kind: FileKind) -> anyhow::Result<()> {
        let finish = |name, pieces| self.writer.finish(name, pieces).context(FailedSide::Files);
        self.recorder.write_file(now().wall_ms, kind, finish)
    }
}

/// Waits for a future, or forever if there is none.
async fn wait_for<F: Future>(future: &mut Option<Pin<Box<F>>>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}

/// Requests the cluster's newest and compact revisions, and the TTLs of `leases`. `compacted` is
/// the last known compact revision.
async fn probe(
    source: &impl ChangeSource,
    compacted: i64,
    leases: Vec<i64>,
) -> anyhow::Result<Probe> {
    let leases = read_ttls(source, leases).await?;
    let requested = now();
    let (compact_revision, revision) = source.revision_range(compacted).await?;
    Ok(Probe {
        requested,
        revision,
        compact_revision,
        leases,
    })
}

/// Returns the TTLs of leases by ID; 0 for one that no longer exists.
async fn read_ttls(
    source: &impl ChangeSource,
    ids: Vec<i64>,
) -> anyhow::Result<BTreeMap<i64, i64>> {
    let mut ttls = BTreeMap::from_iter(ids.iter().map(|id| (*id, 0)));
    if !ids.is_empty() {
        let existing = source.existing_leases(&ids).await?;
        ttls.extend(existing.iter().map(|lease| (lease.id, lease.ttl)));
    }
    Ok(ttls)
}

/// Reads a new watch up to the end of the revision `archived`, with which it starts. Returns the
/// last change of that revision, and the rest of the response, which has the later changes.
async fn read_up_to(
    archived: i64,
    watch: &mut impl ChangeWatch,
) -> anyhow::Result<(Event, WatchResponse)> {
    let mut last = None;
    loop {
        let mut response = watch.next().await?;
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

        // The rest of the revision's changes may be in the next fragment.
        let is_incomplete = response.fragment && remaining.is_empty();
        response.events = remaining;
        match last {
            Some(last) if !is_incomplete => return Ok((last, response)),
            None if !response.events.is_empty() => {
                let message = format!("the cluster has nothing of revision {archived}");
                let kind = LossKind::Unverifiable;
                return Err(HistoryLost { kind, message }.into());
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
        let kind = LossKind::Unverifiable;
        return Err(HistoryLost { kind, message }.into());
    }
    let message = &response.cancel_reason;
    ensure!(
        !response.canceled,
        "the cluster has ended the watch: {message}"
    );
    Ok(())
}

fn now() -> Moment {
    static CLOCK_START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Moment {
        steady_ms: i64::try_from(CLOCK_START.elapsed().as_millis()).unwrap_or(i64::MAX),
        wall_ms: unix_millis(SystemTime::now()),
    }
}

#[cfg(test)]
mod tests;
