//! Applies archived changes to an engine that was filled from a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use metastore_engine::{Batch, Engine};
use metastore_mvcc::{CompactionState, Store, put_compaction_state};
use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{AlarmType, LeaseGrantRequest, WatchResponse};
use metastore_state_machine::Lease;
use metastore_state_machine::exported_state::{
    ClusterState, delete_alarm, for_each_lease, put_lease,
};

use crate::history::HistoryCheck;
use crate::pieces::{events, is_legacy, next_revision, revision};
use crate::timeline::{ReachedTime, Timeline};
use metastore_data_dir::state_of;
use metastore_migration::WatchedChanges;

const BATCH_BYTES: usize = 1 << 20;
/// Interval between two checks of whether a compaction should be cancelled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// TTL in seconds of a lease that ended before its TTL was known, so that its keys are deleted soon.
const EXPIRED_LEASE_TTL: i64 = 60;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryTarget {
    End,
    /// This revision, inclusive.
    Revision(i64),
    /// This time, as Unix time in milliseconds.
    Time(i64),
}

/// The state that a replay has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replayed {
    /// The revision of the snapshot.
    pub snapshot: i64,
    pub revision: i64,
    pub time: ReachedTime,
    /// Whether a common change or a hash has shown that the archive continues the snapshot.
    pub is_history_compared: bool,
    /// Whether an earlier version has written some of the files, without checksums.
    pub has_legacy_files: bool,
}

/// Applies the changes in `pieces` after the revision `snapshot`, which is the newest in the engine. Calls `observe`
/// regularly with the newest revision; it can cancel the replay.
///
/// # Errors
/// Changes up to the target are corrupt, missing or from another history, or the target is before the snapshot, in a
/// gap, or after the end of the archive.
pub(crate) fn replay(
    engine: &Arc<dyn Engine>,
    snapshot: i64,
    mut pieces: impl Iterator<Item = anyhow::Result<Piece>>,
    target: RecoveryTarget,
    observe: &mut dyn FnMut(i64) -> ControlFlow<()>,
) -> anyhow::Result<Replayed> {
    let mut replay = ChangeReplay::starting_after(engine, snapshot, target)?;
    let mut is_empty = true;
    for piece in pieces.by_ref() {
        is_empty = false;
        let complete = replay.changes.complete_through();
        ensure!(observe(complete).is_continue(), "interrupted");
        let piece = piece.map_err(|error| anyhow!("{error:#}; {}", advice(complete)))?;
        replay.apply_piece(piece)?;
        if replay.is_reached {
            break;
        }
    }
    ensure!(!is_empty, "no changes are kept");
    // A hash arrives after the changes that it covers. Damage after the target does not matter.
    for piece in pieces.map_while(Result::ok) {
        ensure!(observe(replay.last).is_continue(), "interrupted");
        if piece.changes.is_some() && replay.history.has_hash() {
            break;
        }
        replay.history.add_hash(piece.hash);
        replay.add_leases(&piece.leases);
    }
    replay.finish()
}

fn leases_in(engine: &Arc<dyn Engine>) -> anyhow::Result<BTreeSet<i64>> {
    let mut ids = BTreeSet::new();
    for_each_lease(&state_of(engine)?, &mut |lease| {
        ids.insert(lease.id);
        ControlFlow::Continue(())
    })?;
    Ok(ids)
}

/// Removes the compacted history, because the history since a snapshot may exceed a member's quota. `observe` can
/// cancel it.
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

struct ChangeReplay<'e> {
    engine: &'e Arc<dyn Engine>,
    snapshot: i64,
    target: RecoveryTarget,
    is_reached: bool,
    /// The last revision to restore.
    end: i64,
    changes: WatchedChanges,
    /// The revision of the last applied change.
    last: i64,
    batch: Batch,
    history: HistoryCheck<'e>,
    timeline: Timeline,
    /// The revision up to which the cluster had compacted.
    compact_revision: i64,
    has_legacy_files: bool,
    /// TTLs in seconds of the leases to which the next keys are attached; 0 if unknown.
    leases: BTreeMap<i64, i64>,
    /// Leases that already exist.
    granted: BTreeSet<i64>,
    /// Those of them with [`EXPIRED_LEASE_TTL`].
    without_ttl: BTreeSet<i64>,
}

impl<'e> ChangeReplay<'e> {
    fn starting_after(
        engine: &'e Arc<dyn Engine>,
        snapshot: i64,
        target: RecoveryTarget,
    ) -> anyhow::Result<Self> {
        let end = match target {
            RecoveryTarget::Revision(end) => end,
            RecoveryTarget::End | RecoveryTarget::Time(_) => i64::MAX,
        };
        ensure!(
            end >= snapshot,
            "the snapshot has revision {snapshot} already: take an earlier one"
        );
        let compacted = state_of(engine)?.compactions()?.scheduled;
        Ok(Self {
            engine,
            snapshot,
            target,
            is_reached: false,
            end,
            changes: WatchedChanges::after(snapshot),
            last: snapshot,
            batch: Batch::new(),
            history: HistoryCheck::new(engine, snapshot, compacted),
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
        let known = self.timeline.revision();
        if let RecoveryTarget::Time(time) = self.target
            && piece.heard_ms > time
            && events(&piece).iter().any(|event| revision(event) > known)
        {
            self.timeline.check_time(time, Some(&piece))?;
            // The rest of a transaction that had already started is still applied.
            self.end = self.last;
        }
        self.timeline.add_changes(&piece, self.end);
        if !matches!(self.target, RecoveryTarget::Time(time) if piece.heard_ms > time) {
            self.compact_revision = self.compact_revision.max(piece.compact_revision);
        }
        if let Some(response) = piece.changes {
            self.apply_changes(response)?;
        }
        if !self.is_reached && self.last == self.changes.complete_through() {
            self.is_reached = self.timeline.revision() >= self.end;
            if let RecoveryTarget::Time(time) = self.target
                && self.timeline.is_past(time)
            {
                self.timeline.check_time(time, None)?;
                self.is_reached = true;
            }
        }
        Ok(())
    }

    /// Checks that a piece continues or repeats the history so far.
    fn check_continuity(&mut self, piece: &Piece) -> anyhow::Result<()> {
        let first = events(piece).first().map(revision);
        let next = next_revision(piece);
        ensure!(next <= self.last + 1, missing_message(self.last, next));
        let complete = self.changes.complete_through();
        if piece.newest.is_some() || first.is_some_and(|first| first <= complete) {
            self.write_batch()?;
        }
        self.history.add_hash(piece.hash);
        if let Some(newest) = &piece.newest {
            self.history.compare_newest(newest)?;
        }
        if let Some(response) = &piece.changes {
            self.history.compare_changes(response, complete)?;
        }
        Ok(())
    }

    fn apply_changes(&mut self, mut response: WatchResponse) -> anyhow::Result<()> {
        self.is_reached = self.filter_changes(&mut response)?;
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
            // The cluster did not respond when the file with its keys was written.
            if self.without_ttl.contains(&lease.id) {
                self.ensure_lease(lease.id);
            }
        }
    }

    /// Creates a lease to which a key is attached, if it is missing.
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
        let remaining = 0;
        put_lease(&mut self.batch, Lease { id, ttl, remaining });
    }

    /// Removes changes that are already applied or exceed the target. Returns whether any exceeded it.
    fn filter_changes(&mut self, response: &mut WatchResponse) -> anyhow::Result<bool> {
        let (complete, end) = (self.changes.complete_through(), self.end);
        let is_reached = response.events.iter().any(|event| revision(event) > end);
        response
            .events
            .retain(|event| (complete + 1..=end).contains(&revision(event)));
        // The last transaction before the target is complete if another one follows.
        response.fragment &= !is_reached;
        for event in &response.events {
            let (last, next) = (self.last, revision(event));
            ensure!(
                next == last || next == last + 1,
                missing_message(last, next)
            );
            self.last = next;
        }
        Ok(is_reached)
    }

    /// Checks that the target was reached, and schedules the cluster's compaction.
    fn finish(mut self) -> anyhow::Result<Replayed> {
        let (complete, last) = (self.changes.complete_through(), self.last);
        let mut time = self.timeline.reached_time();
        match self.target {
            RecoveryTarget::Revision(target) => {
                ensure!(
                    target <= complete,
                    "changes are kept up to revision {complete} only"
                );
            }
            RecoveryTarget::Time(target) => {
                if !self.is_reached {
                    self.timeline.check_time(target, None)?;
                }
                // Legacy files do not show short gaps, so the target itself is not certain.
                if !self.has_legacy_files || self.timeline.is_past(target) {
                    time = ReachedTime::At(target);
                }
            }
            RecoveryTarget::End => {}
        }
        ensure!(
            last == complete,
            "not all changes of revision {last} are kept"
        );
        // An archive does not record when the alarm was disarmed. A store that is still full raises it again.
        for alarm in ClusterState::read_from(&state_of(self.engine)?)?.alarms {
            if alarm.alarm() == AlarmType::Nospace {
                delete_alarm(&mut self.batch, &alarm);
            }
        }
        self.write_batch()?;
        let is_history_compared = self.history.finish(complete)?;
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
            is_history_compared,
            has_legacy_files: self.has_legacy_files,
        })
    }
}

fn missing_message(last: i64, next: i64) -> String {
    format!(
        "the changes between revisions {last} and {next} are missing; {}",
        advice(last)
    )
}

fn advice(intact: i64) -> String {
    format!("use an intact copy of the archive, or restore only up to revision {intact}")
}

#[cfg(test)]
mod tests;
