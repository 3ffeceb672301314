//! Applies archived changes to an engine that was filled from a snapshot. `restore` calls it.
//!
//! A replay reads the archive twice. The first pass finds the histories and times that the archive
//! has, and selects the files that lead to the target. The second pass applies the changes of those
//! files, and compares them with what the engine already has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use metastore_engine::{Batch, Engine};
use metastore_mvcc::{CompactionState, Snapshot, Store, put_compaction_state};
use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{AlarmType, LeaseGrantRequest, WatchResponse};
use metastore_state_machine::Lease;
use metastore_state_machine::exported_state::{
    ClusterState, delete_alarm, for_each_lease, put_lease,
};

use crate::change_times::ChangeTimes;
use crate::coverage::{Coverage, read_coverage};
use crate::lineage::missing_message;
use crate::overlap_check::OverlapCheck;
use crate::pieces::{FileCounter, events, is_legacy, next_revision, revision};
use crate::selection::{History, RecoveryTarget, Selection, Target, select};
use crate::timeline::{ReachedTime, Timeline};
use metastore_data_dir::state_of;
use metastore_migration::WatchedChanges;

const BATCH_BYTES: usize = 1 << 20;
/// Interval between two checks of whether a compaction should be cancelled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The TTL in seconds for a lease that has ended before its TTL was known. It is short, so that the
/// lease's keys are deleted soon.
const EXPIRED_LEASE_TTL: i64 = 60;

/// The state that a replay has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replayed {
    /// The revision of the snapshot.
    pub snapshot: i64,
    pub revision: i64,
    pub time: ReachedTime,
    /// The number of the restored history, if the archive has several and the target names none.
    pub found_history: Option<usize>,
    /// Whether a common change or a hash has shown that the archive continues the snapshot.
    pub is_history_compared: bool,
    /// The revision at which the result was compared with an archived hash of the cluster, if it
    /// was.
    pub hash_revision: Option<i64>,
    /// Whether an earlier version has written some of the files, without checksums.
    pub has_legacy_files: bool,
}

/// Applies archived changes after the revision `snapshot`, which is the newest in the engine.
/// `read` returns the pieces, and is called twice. `observe` is called regularly with the newest
/// revision, and can cancel the replay.
///
/// # Errors
/// Changes up to the target are corrupt, missing or from another history, or the archive has the
/// target in no history or in several.
pub(crate) fn replay<P: Iterator<Item = anyhow::Result<Piece>>>(
    engine: &Arc<dyn Engine>,
    snapshot: i64,
    read: impl Fn() -> P,
    target: Target,
    observe: &mut dyn FnMut(i64) -> ControlFlow<()>,
) -> anyhow::Result<Replayed> {
    let (replayed, _) = replay_with_revisions(engine, snapshot, read, target, observe)?;
    Ok(replayed)
}

/// All records of a snapshot and of the changes after it, and when they were written.
pub struct AllRevisions {
    pub state: Snapshot,
    pub times: ChangeTimes,
}

/// As [`replay`], and also returns the records from before any compaction.
pub(crate) fn replay_with_revisions<P: Iterator<Item = anyhow::Result<Piece>>>(
    engine: &Arc<dyn Engine>,
    snapshot: i64,
    read: impl Fn() -> P,
    target: Target,
    observe: &mut dyn FnMut(i64) -> ControlFlow<()>,
) -> anyhow::Result<(Replayed, AllRevisions)> {
    let pieces = read().take_while(|_| observe(snapshot).is_continue());
    let coverage = read_coverage(snapshot, pieces);
    ensure!(observe(snapshot).is_continue(), "interrupted");
    let selection = select_intact(&coverage, target)?;

    let mut replay = ChangeReplay::new(engine, &selection, target.point)?;
    let mut times = ChangeTimes::default();
    let mut pieces = select_pieces(read(), &selection);
    for piece in pieces.by_ref() {
        let complete = replay.changes.complete_through();
        ensure!(observe(complete).is_continue(), "interrupted");
        let piece = piece.map_err(|error| anyhow!("{error:#}; {}", advice(complete)))?;
        replay.apply_piece(piece)?;
        times.add(snapshot, replay.last, replay.timeline.reached);
        if replay.is_reached {
            break;
        }
    }

    // The pieces after the target can still have a hash and TTLs. Damage in them does not matter.
    for piece in pieces.map_while(Result::ok) {
        ensure!(observe(replay.last).is_continue(), "interrupted");
        if replay.add_later_piece(piece).is_break() {
            break;
        }
    }

    let mut found_history = None;
    if coverage.branches.len() > 1 && target.history.is_none() {
        found_history = Some(selection.history);
    }

    // The state is taken before `finish`, whose comparison with the cluster's hash opens a store,
    // and that store begins to compact.
    replay.write_batch()?;
    let state = state_of(engine)?;
    Ok((replay.finish(found_history)?, AllRevisions { state, times }))
}

/// Selects the history that has the target. If the archive is damaged, the target must be a
/// revision or a time before the damage, because the true end is unknown.
fn select_intact(coverage: &Coverage, target: Target) -> anyhow::Result<Selection<'_>> {
    let selection = select(&History::all_in(coverage), target);
    let Some(damage) = &coverage.damage else {
        return selection;
    };

    let ends = coverage.branches.iter().map(|branch| branch.last_revision);
    let advice = advice(ends.max().unwrap_or(coverage.snapshot));
    match (selection, target.point) {
        (Ok(selection), RecoveryTarget::Revision(_) | RecoveryTarget::Time(_)) => Ok(selection),
        (Err(error), RecoveryTarget::Time(_)) => Err(anyhow!("{damage:#}; {advice}; {error}")),
        _ => Err(anyhow!("{damage:#}; {advice}")),
    }
}

/// Keeps the pieces of the files that lead to the target, and of those that continue them.
fn select_pieces(
    mut pieces: impl Iterator<Item = anyhow::Result<Piece>>,
    selection: &Selection<'_>,
) -> impl Iterator<Item = anyhow::Result<Piece>> {
    let branch = selection.part.branch();
    let leaf = match selection.span {
        Some(span) => branch.span_leaves[span],
        None => branch.leaf,
    };
    let is_needed = selection.part.coverage.files_up_to(leaf);

    let mut counter = FileCounter::default();
    let next_needed = move || -> Option<anyhow::Result<Piece>> {
        loop {
            let piece = match pieces.next()? {
                Ok(piece) => piece,
                Err(error) => return Some(Err(error)),
            };
            // `is_needed` ends at the leaf, and so do the selected pieces.
            let is_file_needed = *is_needed.get(counter.count(&piece))?;
            if is_file_needed {
                return Some(Ok(piece));
            }
        }
    };
    std::iter::from_fn(next_needed).fuse()
}

fn leases_in(engine: &Arc<dyn Engine>) -> anyhow::Result<BTreeSet<i64>> {
    let mut ids = BTreeSet::new();
    for_each_lease(&state_of(engine)?, &mut |lease| {
        ids.insert(lease.id);
        ControlFlow::Continue(())
    })?;
    Ok(ids)
}

/// Removes the old revisions that the cluster had compacted, because all revisions since a snapshot
/// may exceed a member's quota. `observe` can cancel the compaction.
///
/// # Errors
/// The store has failed, also temporarily, or `observe` has cancelled the compaction.
pub(crate) fn compact_replayed(
    engine: &Arc<dyn Engine>,
    observe: &mut dyn FnMut() -> ControlFlow<()>,
) -> anyhow::Result<()> {
    let options = metastore_mvcc::Options {
        // No other request has to be served.
        compaction_pause: Duration::ZERO,
        ..metastore_mvcc::Options::default()
    };

    // A store begins the scheduled compaction when it is opened.
    let (store, writer) = Store::open(engine.clone(), options)?;
    let (sender, receiver) = mpsc::channel();
    let notify = move || {
        let _ = sender.send(());
    };
    store.on_compacted(store.compact_revision(), Box::new(notify));

    while let Err(RecvTimeoutError::Timeout) = receiver.recv_timeout(POLL_INTERVAL) {
        if let Some(error) = store.last_compaction_error() {
            return Err(error).context("remove compacted revisions");
        }
        ensure!(observe().is_continue(), "interrupted");
    }
    drop((store, writer));
    Ok(())
}

/// The state of a replay while it applies the selected pieces.
struct ChangeReplay<'e> {
    engine: &'e Arc<dyn Engine>,
    /// The revision of the snapshot.
    snapshot: i64,
    target: RecoveryTarget,
    /// Whether all changes up to the target are applied.
    is_reached: bool,
    /// The last revision to restore. It is `i64::MAX` if the target is the end of the archive. If
    /// the target is a time, it begins as the last revision of that time's span, and is lowered at
    /// the first change after that time.
    end: i64,
    /// If the target is a time, the revision with which the span of that time begins; otherwise
    /// that of the snapshot. The changes up to this revision are applied whatever their times are.
    first_in_span: i64,
    /// Turns the changes into records, and knows the newest revision whose transaction is complete.
    changes: WatchedChanges,
    /// The revision of the last applied change.
    last: i64,
    batch: Batch,
    overlap: OverlapCheck<'e>,
    timeline: Timeline,
    /// The revision up to which the cluster had compacted.
    compact_revision: i64,
    has_legacy_files: bool,
    /// The TTLs in seconds that pieces have reported, by lease ID; 0 if unknown. An entry is moved
    /// to the engine when the next key is attached to its lease.
    leases: BTreeMap<i64, i64>,
    /// Leases that already exist.
    granted: BTreeSet<i64>,
    /// The existing leases that have got [`EXPIRED_LEASE_TTL`], because their TTL is unknown.
    without_ttl: BTreeSet<i64>,
}

impl<'e> ChangeReplay<'e> {
    fn new(
        engine: &'e Arc<dyn Engine>,
        selection: &Selection<'_>,
        target: RecoveryTarget,
    ) -> anyhow::Result<Self> {
        let snapshot = selection.part.coverage.snapshot;
        let span = selection.span.map(|at| selection.part.branch().spans[at]);
        let end = match (target, span) {
            (RecoveryTarget::Revision(end), _) => end,
            (_, Some(span)) => span.last_revision,
            (_, None) => i64::MAX,
        };

        let compacted = state_of(engine)?.compactions()?.scheduled;
        Ok(Self {
            engine,
            snapshot,
            target,
            is_reached: false,
            end,
            first_in_span: span.map_or(snapshot, |span| span.first_revision),
            changes: WatchedChanges::after(snapshot),
            last: snapshot,
            batch: Batch::new(),
            overlap: OverlapCheck::new(engine, snapshot, compacted),
            timeline: Timeline::after(snapshot),
            compact_revision: 0,
            has_legacy_files: false,
            leases: BTreeMap::new(),
            granted: leases_in(engine)?,
            without_ttl: BTreeSet::new(),
        })
    }

    fn apply_piece(&mut self, piece: Piece) -> anyhow::Result<()> {
        self.check_continuity(&piece)?;
        self.has_legacy_files |= is_legacy(&piece);
        self.add_leases(&piece.leases);
        self.timeline.begin_piece(&piece);

        // The first new change that was received after the target time ends the replay. A
        // compaction counts only if it was recorded up to that time.
        if self.is_after_target_time(&piece) {
            let known = self.last.max(self.first_in_span);
            if events(&piece).iter().any(|event| revision(event) > known) {
                // The rest of a transaction that had already started is still applied.
                self.end = self.end.min(known);
            }
        } else {
            self.compact_revision = self.compact_revision.max(piece.compact_revision);
        }
        self.timeline.add_changes(&piece, self.end);

        if let Some(response) = piece.changes {
            self.apply_changes(response)?;
        }
        // The target is also reached without a later change, if the last revision to restore is
        // complete.
        if self.last == self.changes.complete_through() && self.timeline.revision >= self.end {
            self.is_reached = true;
        }
        Ok(())
    }

    fn is_after_target_time(&self, piece: &Piece) -> bool {
        matches!(self.target, RecoveryTarget::Time(time) if piece.heard_ms > time)
    }

    /// Reads a piece that follows the last restored change. An archive records some facts later
    /// than the changes to which they belong: a hash, the TTL of a lease, and a compaction before
    /// the target time. Returns `Break` if no further piece is needed.
    fn add_later_piece(&mut self, mut piece: Piece) -> ControlFlow<()> {
        let is_time = matches!(self.target, RecoveryTarget::Time(_));
        // A compaction counts only if the target is a time, and the piece was recorded up to that
        // time and directly after the restored changes.
        if is_time && !self.is_after_target_time(&piece) && piece.previous_revision <= self.last {
            self.compact_revision = self.compact_revision.max(piece.compact_revision);
        }

        let without_ttl = &self.without_ttl;
        piece.leases.retain(|lease| without_ttl.contains(&lease.id));
        self.add_leases(&piece.leases);
        self.overlap.add_hash(piece.hash);

        // Stop at a later change, once a hash was found and no lease lacks its TTL.
        if piece.changes.is_some() && self.overlap.has_hash() && self.without_ttl.is_empty() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Checks that a piece continues the history so far, or repeats a part of it.
    fn check_continuity(&mut self, piece: &Piece) -> anyhow::Result<()> {
        let first = events(piece).first().map(revision);
        let next = next_revision(piece);
        ensure!(next <= self.last + 1, missing_error(self.last, next));

        // A repeated change is compared with its record, so that record must be in the engine.
        let complete = self.changes.complete_through();
        if piece.newest.is_some() || first.is_some_and(|first| first <= complete) {
            self.write_batch()?;
        }

        self.overlap.add_hash(piece.hash);
        if let Some(newest) = &piece.newest {
            self.overlap.compare_newest(newest)?;
        }
        if let Some(response) = &piece.changes {
            self.overlap.compare_changes(response, complete)?;
        }
        Ok(())
    }

    fn apply_changes(&mut self, mut response: WatchResponse) -> anyhow::Result<()> {
        let is_after_target = |event| revision(event) > self.end;
        let is_reached = response.events.iter().any(is_after_target);
        // The last transaction before the target is complete if another one follows.
        if is_reached {
            response.fragment = false;
        }
        self.filter_changes(&mut response)?;
        self.is_reached = is_reached;

        for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            self.ensure_lease(kv.lease);
        }

        if !response.events.is_empty() {
            self.changes.apply_response(&response, &mut self.batch)?;
        }
        if self.is_reached {
            self.changes.mark_complete_through(self.last);
        }

        if self.batch.byte_len() >= BATCH_BYTES {
            self.write_batch()?;
        }
        Ok(())
    }

    fn write_batch(&mut self) -> anyhow::Result<()> {
        self.engine.write(&self.batch)?;
        self.batch.clear();
        Ok(())
    }

    fn add_leases(&mut self, leases: &[LeaseGrantRequest]) {
        for lease in leases {
            self.leases.insert(lease.id, lease.ttl);
            // The lease was created without its TTL, because the cluster did not respond when the
            // file with its keys was written.
            if self.without_ttl.contains(&lease.id) {
                self.ensure_lease(lease.id);
            }
        }
    }

    /// Creates a lease to which a key is attached, or updates its TTL. Does nothing unless a piece
    /// has reported a TTL for this lease since the last call for it.
    fn ensure_lease(&mut self, id: i64) {
        let Some(mut ttl) = self.leases.remove(&id) else {
            return;
        };

        let is_new = self.granted.insert(id);
        if ttl > 0 {
            self.without_ttl.remove(&id);
        } else if is_new {
            self.without_ttl.insert(id);
            ttl = EXPIRED_LEASE_TTL;
        } else {
            // An existing TTL is more accurate than an unknown one.
            return;
        }

        // A remaining TTL of 0 means that the lease has no checkpoint.
        let remaining = 0;
        put_lease(&mut self.batch, Lease { id, ttl, remaining });
    }

    /// Removes the changes that are already applied or lie after the target, and checks that the
    /// others are consecutive.
    fn filter_changes(&mut self, response: &mut WatchResponse) -> anyhow::Result<()> {
        let complete = self.changes.complete_through();
        let end = self.end;
        response
            .events
            .retain(|event| (complete + 1..=end).contains(&revision(event)));

        for event in &response.events {
            let last = self.last;
            let next = revision(event);
            ensure!(next == last || next == last + 1, missing_error(last, next));
            self.last = next;
        }
        Ok(())
    }

    /// Checks that the target was reached, deletes the alarm `NOSPACE`, compares the result with an
    /// archived hash, and schedules the compaction that the cluster had made.
    fn finish(mut self, found_history: Option<usize>) -> anyhow::Result<Replayed> {
        let complete = self.changes.complete_through();
        let last = self.last;
        let time = match self.target {
            // The files of earlier versions do not show short gaps, so with them the target itself
            // is not certain.
            RecoveryTarget::Time(target) if !self.has_legacy_files => ReachedTime::At(target),
            _ => self.timeline.reached,
        };

        // The files may have changed since the selection.
        ensure!(
            self.target == RecoveryTarget::End || complete >= self.end,
            "changes are kept up to revision {complete} only"
        );
        ensure!(
            last == complete,
            "not all changes of revision {last} are kept"
        );

        // An archive does not record when the alarm `NOSPACE` was disarmed, so the alarm is
        // deleted. A store that is still full raises it again.
        for alarm in ClusterState::read_from(&state_of(self.engine)?)?.alarms {
            if alarm.alarm() == AlarmType::Nospace {
                delete_alarm(&mut self.batch, &alarm);
            }
        }
        self.write_batch()?;

        let hash_revision = self.overlap.finish(complete)?;

        let compactions = state_of(self.engine)?.compactions()?;
        let scheduled = self.compact_revision.min(complete);
        if scheduled > compactions.scheduled.max(0) {
            put_compaction_state(
                &mut self.batch,
                CompactionState {
                    scheduled,
                    ..compactions
                },
            );
            self.write_batch()?;
        }

        Ok(Replayed {
            snapshot: self.snapshot,
            revision: complete,
            time,
            found_history,
            is_history_compared: self.overlap.is_compared(hash_revision),
            hash_revision,
            has_legacy_files: self.has_legacy_files,
        })
    }
}

fn missing_error(last: i64, next: i64) -> String {
    format!("{}; {}", missing_message(last, next), advice(last))
}

fn advice(intact: i64) -> String {
    format!("use an intact copy of the archive, or restore only up to revision {intact}")
}

#[cfg(test)]
mod tests;
