//! Decides which times the pieces of consecutive files confirm. A reader passes it each piece in
//! order, and gets the [`Span`]s of time that can be restored.
//!
//! A time is confirmed if it lies between two probes or timely changes of one observation, and no
//! change between them was received late. A change is late if the archiver cannot tell that it was
//! made shortly before it was received. Any other time is a gap.
//!
//! Earlier versions do not record their observations. In their files, whose pieces are called
//! legacy pieces, only a long silence or a time that goes back shows an interruption.

use metastore_proto::changespb::Piece;

use crate::observation::PRECISION_MS;
use crate::pieces::{events, is_legacy, revision};

/// A longer time between two legacy pieces is an interruption. An idle archiver writes a file a
/// minute after the last one, plus up to its interval between files (`--every`).
const MAX_SILENCE_MS: i64 = 130_000;

/// When the cluster had a restored state, as Unix time in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReachedTime {
    At(i64),
    /// The last change was made in a gap that ends at this time.
    Before(i64),
    /// The archive ends before the snapshot.
    #[default]
    Unknown,
}

/// Confirmed times without a gap between them, as Unix time in milliseconds. Both ends are
/// included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Span {
    pub from_ms: i64,
    pub until_ms: i64,
    /// The cluster's revisions at the beginning and at the end of the span.
    pub(crate) first_revision: i64,
    pub(crate) last_revision: i64,
    /// When the first and the last change of the span were received; none if it has no change.
    pub(crate) first_change_ms: Option<i64>,
    pub(crate) last_change_ms: Option<i64>,
    /// Whether this span follows the previous one without a gap.
    pub(crate) is_continuation: bool,
}

impl Span {
    /// Appends a span that continues this one.
    pub(crate) fn extend(&mut self, next: Self) {
        self.until_ms = next.until_ms;
        self.last_revision = next.last_revision;
        self.first_change_ms = self.first_change_ms.or(next.first_change_ms);
        self.last_change_ms = next.last_change_ms.or(self.last_change_ms);
    }
}

/// What is known about the newest revision in the current observation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Knowledge {
    #[default]
    Nothing,
    /// The revision was received late, at `latest_ms`, so the cluster may have had newer ones by
    /// then.
    Late,
    /// The revision was the cluster's newest at `latest_ms`.
    Confirmed,
}

/// What the pieces so far say about revisions and times. A piece has the time at which it was
/// received in `heard_ms`, and the time of the last probe before it in `current_ms`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Timeline {
    /// The revision of the snapshot that the archive continues.
    snapshot: i64,
    /// The newest revision so far. It may be incomplete, or older than the snapshot.
    pub(crate) revision: i64,
    /// When that revision was received; 0 if it precedes the archive.
    pub(crate) changed_ms: i64,
    /// When the current observation began; 0 in the files of earlier versions.
    pub(crate) observed_since_ms: i64,
    /// The time of the last probe, at which the cluster had no revision after the newest.
    pub(crate) probed_ms: i64,
    /// The last time that was confirmed, or at which a change was received.
    pub(crate) latest_ms: i64,
    knowledge: Knowledge,
    /// When the cluster had the state of `revision`.
    pub(crate) reached: ReachedTime,
    /// The value of `latest_ms` when the current file began.
    file_begin_ms: i64,
    /// The time that the previous file has covered. It is long if `--every` is long.
    file_interval_ms: i64,
}

impl Timeline {
    pub(crate) fn after(snapshot: i64) -> Self {
        Self {
            snapshot,
            ..Self::default()
        }
    }

    /// Records what a piece says about the time before its changes. Returns the times that this
    /// confirms.
    pub(crate) fn begin_piece(&mut self, piece: &Piece) -> Option<Span> {
        if piece.number == 1 {
            self.begin_file();
        }
        if piece.observed_since_ms != self.observed_since_ms {
            self.observed_since_ms = piece.observed_since_ms;
            self.knowledge = Knowledge::Nothing;
        }
        if is_legacy(piece) {
            return self.begin_legacy_piece(piece);
        }

        self.revision = self.revision.max(piece.previous_revision);
        // A piece that repeats older revisions says nothing about the newest one.
        if piece.previous_revision != self.revision {
            return None;
        }
        self.add_probe(piece.current_ms, self.revision)
    }

    fn begin_file(&mut self) {
        if self.file_begin_ms > 0 {
            self.file_interval_ms = self.latest_ms.saturating_sub(self.file_begin_ms).max(0);
        }
        self.file_begin_ms = self.latest_ms;
    }

    /// Does the same as [`Self::begin_piece`] for a legacy piece. Such a piece records a time
    /// without changes only if it has neither changes nor a hash.
    fn begin_legacy_piece(&mut self, piece: &Piece) -> Option<Span> {
        if piece.changes.is_some() || piece.hash.is_some() {
            return None;
        }
        let Some(newest) = &piece.newest else {
            // The archive is taken to begin at the snapshot, until a change shows otherwise.
            return self.add_probe(piece.heard_ms, self.revision.max(self.snapshot));
        };

        self.revision = self.revision.max(revision(newest));
        if revision(newest) != self.revision {
            return None;
        }
        self.add_probe(piece.heard_ms, self.revision)
    }

    /// Records that the cluster had no revision after `revision` at this time, which is 0 if it is
    /// unknown.
    fn add_probe(&mut self, time_ms: i64, revision: i64) -> Option<Span> {
        if time_ms <= 0 {
            return None;
        }

        // Without a recorded observation, the times themselves must show an interruption.
        if self.observed_since_ms == 0 {
            // After the clock has stepped back, pieces repeat the time of the last probe until the
            // next probe.
            if time_ms == self.probed_ms {
                return None;
            }
            // There was an interruption if the clock has stepped back, so that this time is well
            // before both the last probe and the latest time, or if nothing was recorded for too
            // long.
            let is_stepped_back = self.probed_ms.saturating_sub(time_ms) > PRECISION_MS;
            if (is_stepped_back && self.is_long_before(time_ms)) || self.is_after_silence(time_ms) {
                self.knowledge = Knowledge::Nothing;
            }
        }

        self.probed_ms = time_ms;

        // A probe from before a late change confirms nothing. Neither does one at a revision before
        // the snapshot, which cannot be restored.
        let is_outdated = self.knowledge == Knowledge::Late && time_ms < self.latest_ms;
        if is_outdated || revision < self.snapshot {
            return None;
        }
        Some(self.confirm(time_ms, revision, revision))
    }

    /// Records the changes of a piece up to the revision `end`. Returns the times that they
    /// confirm.
    pub(crate) fn add_changes(&mut self, piece: &Piece, end: i64) -> Option<Span> {
        let previous = self.revision;
        let last = events(piece).last().map_or(0, revision).min(end);
        if last <= previous {
            return None;
        }
        self.revision = last;
        self.changed_ms = piece.heard_ms;

        if last < self.snapshot {
            self.knowledge = Knowledge::Nothing;
            self.reached = ReachedTime::Unknown;
            return None;
        }
        if piece.is_late || (is_legacy(piece) && self.is_after_silence(piece.heard_ms)) {
            self.knowledge = Knowledge::Late;
            self.latest_ms = piece.heard_ms;
            self.reached = ReachedTime::Before(piece.heard_ms);
            return None;
        }

        // The time before these changes is not confirmed if the state then was older than the
        // snapshot, or if the clock has stepped back.
        let first = events(piece).first().map_or(0, revision);
        let is_after_snapshot = previous >= self.snapshot || first > self.snapshot;
        if !is_after_snapshot || self.is_long_before(piece.heard_ms) {
            self.knowledge = Knowledge::Nothing;
        }

        let mut span = self.confirm(piece.heard_ms, previous, last);
        span.first_change_ms = Some(span.until_ms);
        span.last_change_ms = Some(span.until_ms);
        Some(span)
    }

    /// Records that the cluster was at `revision` at this time, and at `previous` until then.
    /// Returns a span of only this moment, which continues the previous span if the state before it
    /// was confirmed. After a late change, the span begins at the time at which that change was
    /// received.
    fn confirm(&mut self, time_ms: i64, previous: i64, revision: i64) -> Span {
        let until_ms = match self.knowledge {
            Knowledge::Nothing => time_ms,
            Knowledge::Late | Knowledge::Confirmed => time_ms.max(self.latest_ms),
        };
        let mut span = Span {
            from_ms: until_ms,
            until_ms,
            first_revision: revision,
            last_revision: revision,
            is_continuation: self.knowledge == Knowledge::Confirmed,
            ..Span::default()
        };
        if self.knowledge == Knowledge::Late {
            span.from_ms = self.latest_ms;
            span.first_revision = previous;
        }

        self.knowledge = Knowledge::Confirmed;
        self.latest_ms = until_ms;
        self.reached = ReachedTime::At(until_ms);
        span
    }

    /// Returns whether a time precedes the latest one by more than the precision.
    fn is_long_before(&self, time_ms: i64) -> bool {
        self.latest_ms.saturating_sub(time_ms) > PRECISION_MS
    }

    /// Returns whether a time follows the latest one later than a running archiver would have
    /// written a file.
    fn is_after_silence(&self, time_ms: i64) -> bool {
        let max_silence_ms = MAX_SILENCE_MS.saturating_add(self.file_interval_ms);
        self.latest_ms > 0 && time_ms.saturating_sub(self.latest_ms) > max_silence_ms
    }
}
