//! Applies archived changes to an engine that was filled from a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use metastore_engine::{Batch, Engine};
use metastore_mvcc::Store;
use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use metastore_proto::mvccpb::Event;
use metastore_state_machine::Lease;
use metastore_state_machine::exported_state::{for_each_lease, put_lease};

use super::files::PieceReader;
use super::timestamp::format_time;
use crate::builder::state_of;
use crate::migrate::{WatchedChanges, compare_hashes};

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
    /// This time, in seconds since the Unix epoch.
    Time(i64),
}

/// Applies the changes in `files` after the revision `snapshot`, which is the newest in the engine. Calls `observe`
/// regularly with the newest revision; it can cancel the replay. Returns the newest revision at the end.
///
/// # Errors
/// Changes are missing, the target is before the snapshot or after the end of the archive, or the hash differs from the
/// cluster's.
pub(crate) fn replay(
    engine: &Arc<dyn Engine>,
    snapshot: i64,
    files: impl BufRead,
    target: RecoveryTarget,
    observe: &mut dyn FnMut(i64) -> ControlFlow<()>,
) -> anyhow::Result<i64> {
    let mut replay = ChangeReplay::starting_after(snapshot, target, leases_in(engine)?);
    for piece in PieceReader(files) {
        let is_reached = replay.apply_piece(piece?)?;
        if is_reached || replay.batch.byte_len() >= BATCH_BYTES {
            engine.write(&replay.batch)?;
            replay.batch.clear();
            let continues = observe(replay.changes.complete_through()).is_continue();
            ensure!(continues, "interrupted");
        }
        if is_reached {
            break;
        }
    }
    engine.write(&replay.batch)?;
    let newest = replay.finish()?;
    let is_replayed =
        |hash: &&HashKvResponse| (snapshot + 1..=newest).contains(&hash.hash_revision);
    if let Some(hash) = replay.hashes.iter().rev().find(is_replayed) {
        ensure!(
            hash.compact_revision <= hash.hash_revision,
            "the archive has a hash of compacted changes"
        );
        compare_hashes(engine, hash)?;
    }
    Ok(newest)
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

struct ChangeReplay {
    snapshot: i64,
    target: RecoveryTarget,
    /// The last revision to restore.
    end: i64,
    changes: WatchedChanges,
    /// The revision of the last applied change.
    last: i64,
    /// The revision that the next piece may continue; 0 if there is none.
    partial_revision: i64,
    batch: Batch,
    /// When the first and the last piece were received, in milliseconds since the Unix epoch.
    received: Option<(i64, i64)>,
    hashes: Vec<HashKvResponse>,
    /// TTLs in seconds of the leases to which the next keys are attached; 0 if unknown.
    leases: BTreeMap<i64, i64>,
    /// Leases that already exist.
    granted: BTreeSet<i64>,
}

impl ChangeReplay {
    fn starting_after(snapshot: i64, target: RecoveryTarget, granted: BTreeSet<i64>) -> Self {
        Self {
            snapshot,
            target,
            end: match target {
                RecoveryTarget::Revision(end) => end,
                RecoveryTarget::End | RecoveryTarget::Time(_) => i64::MAX,
            },
            changes: WatchedChanges::after(snapshot),
            last: snapshot,
            partial_revision: 0,
            batch: Batch::new(),
            received: None,
            hashes: Vec::new(),
            leases: BTreeMap::new(),
            granted,
        }
    }

    /// Applies the next piece. Returns whether it exceeds the target.
    fn apply_piece(&mut self, piece: Piece) -> anyhow::Result<bool> {
        let (first, _) = self.received.unwrap_or((piece.heard_ms, 0));
        self.received = Some((first, piece.heard_ms));
        let exceeds_time =
            matches!(self.target, RecoveryTarget::Time(time) if piece.heard_ms > time * 1000);
        self.hashes.extend(piece.hash);
        let leases = piece.leases.iter().map(|lease| (lease.id, lease.ttl));
        self.leases.extend(leases);
        let Some(mut response) = piece.changes else {
            return Ok(false);
        };
        if exceeds_time {
            self.end_before(&response)?;
        }
        let last = response.events.last().map_or(0, revision);
        self.partial_revision = if response.fragment { last } else { 0 };
        let is_reached = self.filter_changes(&mut response)?;
        for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            self.ensure_lease(kv.lease);
        }
        if !response.events.is_empty() {
            self.changes.apply_response(&response, &mut self.batch)?;
        }
        if is_reached {
            self.changes.mark_complete_through(self.last);
        }
        Ok(is_reached)
    }

    /// Ends with the changes that were received before these. The rest of a transaction that had already started is
    /// still applied.
    fn end_before(&mut self, late: &WatchResponse) -> anyhow::Result<()> {
        self.end = self.partial_revision;
        let mut revisions = late.events.iter().map(revision);
        if let Some(next) = revisions.find(|next| *next > self.partial_revision) {
            ensure!(
                next > self.snapshot,
                "the snapshot is from after that time: take an earlier one"
            );
            let last = self.last;
            ensure!(next <= last + 1, gap_message(last, next));
        }
        Ok(())
    }

    /// Creates a lease to which a key is attached, if it is missing.
    fn ensure_lease(&mut self, id: i64) {
        let Some(ttl) = self.leases.remove(&id) else {
            return;
        };
        let is_new = self.granted.insert(id);
        // An existing TTL is more accurate than an unknown one.
        if ttl > 0 || is_new {
            let ttl = if ttl > 0 { ttl } else { EXPIRED_LEASE_TTL };
            let remaining = 0;
            put_lease(&mut self.batch, Lease { id, ttl, remaining });
        }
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
            ensure!(next == last || next == last + 1, gap_message(last, next));
            self.last = next;
        }
        Ok(is_reached)
    }

    /// Checks that the target was reached, and returns the newest revision.
    fn finish(&self) -> anyhow::Result<i64> {
        let (complete, snapshot) = (self.changes.complete_through(), self.snapshot);
        let (first, last) = self.received.context("no changes are kept")?;
        match self.target {
            RecoveryTarget::Revision(target) if target < snapshot => {
                bail!("the snapshot has revision {snapshot} already: take an earlier one")
            }
            RecoveryTarget::Revision(target) if target > complete => {
                bail!("changes are kept up to revision {complete} only")
            }
            RecoveryTarget::Time(target) if target * 1000 < first => {
                bail!("changes are kept since {} only", text(first))
            }
            RecoveryTarget::Time(target) if target * 1000 > last => {
                bail!(
                    "changes are kept until {} only, up to revision {complete}",
                    text(last)
                )
            }
            RecoveryTarget::End | RecoveryTarget::Revision(_) | RecoveryTarget::Time(_) => {
                let last = self.last;
                ensure!(
                    last == complete,
                    "not all changes of revision {last} are kept"
                );
                Ok(complete)
            }
        }
    }
}

fn gap_message(last: i64, next: i64) -> String {
    format!("the changes between revisions {last} and {next} are missing")
}

/// Returns the revision of a change; 0 if there is none.
fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Formats milliseconds since the Unix epoch for users.
fn text(milliseconds: i64) -> String {
    format_time(milliseconds / 1000)
}

#[cfg(test)]
mod tests;
