//! Decides at which times a replayed state was that of the cluster.
//!
//! A gap is the time before a change that was received late. Time in which the cluster had no change is no gap, whether
//! or not an archiver was running.

use anyhow::{bail, ensure};
use metastore_proto::changespb::Piece;

use crate::pieces::{events, is_legacy, revision};
use crate::timestamp::format_time;

/// Earlier versions mark no change as late, but write a file a minute after the last one, plus up to `--every`.
const MAX_LEGACY_SILENCE_MS: i64 = 130_000;
const SNAPSHOT_TOO_NEW: &str = "the snapshot is from after that time: take an earlier one";

/// When the cluster had a restored state, as Unix time in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReachedTime {
    At(i64),
    /// The last change was made in a gap that ends at this time.
    Before(i64),
    /// The archive ends before the snapshot.
    Unknown,
}

#[derive(Default)]
pub(crate) struct Timeline {
    snapshot: i64,
    /// The newest revision so far, which may be older than the snapshot.
    revision: i64,
    /// When that revision was received.
    received_ms: i64,
    /// The latest time at which it was the cluster's newest.
    current_ms: Option<i64>,
    /// The latest time so far that is not in a gap.
    covered_ms: i64,
    /// The earliest time at which the cluster is known to have had the revision of the snapshot.
    start_ms: Option<i64>,
}

impl Timeline {
    pub(crate) fn after(snapshot: i64) -> Self {
        Self {
            snapshot,
            ..Self::default()
        }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Records what a piece says about the time before its changes.
    pub(crate) fn begin_piece(&mut self, piece: &Piece) {
        let (previous, current_ms) = if !is_legacy(piece) {
            (piece.previous_revision, piece.current_ms)
        } else if piece.changes.is_some() || piece.hash.is_some() {
            return;
        } else if let Some(newest) = &piece.newest {
            (revision(newest), piece.heard_ms)
        } else {
            // The cluster was where the archive begins. If that is before the snapshot, the next change shows it.
            self.start_ms.get_or_insert(piece.heard_ms);
            (self.revision, piece.heard_ms)
        };
        self.advance(previous, piece.heard_ms);
        if previous == self.revision && current_ms > self.covered_ms {
            self.confirm(current_ms);
        }
    }

    /// Records the changes of a piece up to the revision `end`.
    pub(crate) fn add_changes(&mut self, piece: &Piece, end: i64) {
        let last = events(piece).last().map_or(0, revision).min(end);
        let is_timely = last > self.revision && !self.is_late(piece);
        self.advance(last, piece.heard_ms);
        if is_timely {
            self.confirm(piece.heard_ms);
        }
    }

    fn advance(&mut self, revision: i64, heard_ms: i64) {
        if revision > self.revision {
            (self.revision, self.received_ms, self.current_ms) = (revision, heard_ms, None);
            let has_snapshot = revision >= self.snapshot;
            self.start_ms = has_snapshot.then(|| self.start_ms.unwrap_or(heard_ms));
        }
    }

    fn confirm(&mut self, time_ms: i64) {
        self.current_ms = Some(time_ms);
        self.covered_ms = self.covered_ms.max(time_ms);
    }

    /// Returns the first and the last time that are not in a gap; none before the revision of the snapshot.
    pub(crate) fn bounds(&self) -> Option<(i64, i64)> {
        Some((self.start_ms?, self.covered_ms))
    }

    pub(crate) fn is_late(&self, piece: &Piece) -> bool {
        let previous_ms = self.covered_ms.max(self.received_ms);
        let silence_ms = piece.heard_ms.saturating_sub(previous_ms);
        piece.is_late || is_legacy(piece) && previous_ms > 0 && silence_ms > MAX_LEGACY_SILENCE_MS
    }

    /// Returns whether all further changes are known to be from after this time.
    pub(crate) fn is_past(&self, time_ms: i64) -> bool {
        self.revision >= self.snapshot && self.covered_ms > time_ms
    }

    /// Checks that the state so far is the one at a time. `next` has the next changes, which were received after it.
    pub(crate) fn check_time(&self, time_ms: i64, next: Option<&Piece>) -> anyhow::Result<()> {
        let mut revisions = next.into_iter().flat_map(events).map(revision);
        let is_in_snapshot = |next| next > self.revision && next <= self.snapshot;
        ensure!(!revisions.any(is_in_snapshot), SNAPSHOT_TOO_NEW);
        let Some(start_ms) = self.start_ms.or(next.map(|piece| piece.heard_ms)) else {
            bail!(
                "the archive ends before the snapshot, whose time is unknown: restore it without a time"
            );
        };
        ensure!(
            time_ms >= start_ms,
            "changes are kept since {} only: take an earlier snapshot and its archive",
            format_time(start_ms)
        );
        let revision = self.revision.max(self.snapshot);
        let covered = match self.covered_ms {
            0 => "the snapshot".to_owned(),
            covered_ms => format_time(covered_ms),
        };
        match next {
            _ if time_ms <= self.covered_ms => Ok(()),
            Some(next) if !self.is_late(next) => Ok(()),
            Some(next) => bail!(
                "{} is in a gap of the archive, from {covered} to {}: the changes after revision {revision} are kept, but not their times; name a time outside the gap, or a revision, or take an earlier snapshot and its archive",
                format_time(time_ms),
                format_time(next.heard_ms)
            ),
            None => bail!(
                "changes are kept until {covered} only, up to revision {revision}: add the later files, or name no later target"
            ),
        }
    }

    pub(crate) fn reached_time(&self) -> ReachedTime {
        match (self.start_ms, self.current_ms) {
            (None, _) => ReachedTime::Unknown,
            (Some(_), Some(time_ms)) => ReachedTime::At(time_ms),
            (Some(_), None) => ReachedTime::Before(self.received_ms),
        }
    }
}
