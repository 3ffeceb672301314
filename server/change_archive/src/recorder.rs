//! Turns what the archiver has received from a cluster into the pieces of the next file. It does no
//! I/O, and reads no clock.
//!
//! Guarantees:
//! - A file ends with a complete transaction.
//! - A change is marked as late, unless the cluster is known not to have had it [`PRECISION_MS`]
//!   before it was received.
//! - The first and the last confirmed time of each [`Observation`] are recorded.

use std::collections::{BTreeMap, VecDeque};

use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{HashKvResponse, LeaseGrantRequest, WatchResponse};
use metastore_proto::mvccpb::Event;
use prost::Message;

use crate::files::{ArchiveEnd, FileName};
use crate::observation::{Moment, Observation, PRECISION_MS};
use crate::pieces::{events, revision};

/// Time without changes after which a file records that there were none.
const IDLE_FILE_INTERVAL_MS: i64 = 60_000;
/// The maximum number of probes that wait for the watch to reach their revision.
const MAX_PROBES_AHEAD: usize = 64;

/// The state of the cluster according to a linearizable read.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    pub(crate) requested: Moment,
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    /// TTLs by ID; 0 for a lease that no longer exists.
    pub(crate) leases: BTreeMap<i64, i64>,
}

/// Says when a file records a time in which the cluster had no change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// More files follow, so such a time is worth a file only after [`IDLE_FILE_INTERVAL_MS`].
    Regular,
    /// The file may be the last one of its watch, so any such time is recorded.
    Final,
}

#[derive(Default)]
pub(crate) struct Recorder {
    /// The end of the written files.
    end: ArchiveEnd,
    /// The time in the name of the next file, if its beginning has been written already.
    begun_file_ms: Option<i64>,
    /// The pieces that are in no file yet.
    pending: Vec<Piece>,
    pending_bytes: usize,
    /// The newest revision that was received completely.
    received: i64,
    /// Whether the last transaction may be incomplete.
    is_incomplete: bool,
    observation: Observation,
    /// The latest confirmed moment of the observation: a probe has shown that the cluster had no
    /// revision after `received` then. It is `None` until the first such probe.
    current: Option<Moment>,
    /// The latest wall time of `current` that a file has recorded.
    written_current_ms: i64,
    /// The revisions and moments of the probes that have seen a revision after `received`, oldest
    /// first. Such a probe confirms its moment once the watch has caught up with it.
    probes_ahead: VecDeque<(i64, Moment)>,
    /// The changes up to this revision were made before the watch began.
    unwatched: i64,
    compact_revision: i64,
    /// The compact revision in the last file.
    written_compact_revision: i64,
    /// The TTLs of the leases in pending changes, and of earlier leases whose TTL is in no file
    /// yet. A TTL is none until the cluster has reported it.
    leases: BTreeMap<i64, Option<i64>>,
}

impl Recorder {
    pub(crate) fn after(end: ArchiveEnd) -> Self {
        Self {
            received: end.file.revision,
            end,
            ..Self::default()
        }
    }

    pub(crate) fn end(&self) -> &ArchiveEnd {
        &self.end
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Returns whether the next file is still the one that [`Self::write_beginning`] has begun.
    pub(crate) fn has_begun_file(&self) -> bool {
        self.begun_file_ms.is_some()
    }

    pub(crate) fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Returns the leases whose TTL has to be requested, because a watch does not report it.
    pub(crate) fn unknown_leases(&self) -> Vec<i64> {
        let unknown = self.leases.iter().filter(|(_, ttl)| ttl.is_none());
        unknown.map(|(id, _)| *id).collect()
    }

    /// Records that a watch has begun after the written files and after `probe`. `newest` is the
    /// last change before the watch.
    pub(crate) fn begin_watch(&mut self, newest: Option<Event>, probe: Probe) {
        self.end.newest = newest;
        self.unwatched = probe.revision;
        self.begin_observation(probe.requested);
        self.add_probe(probe);
    }

    /// Discards an incomplete transaction, which the next watch returns again.
    pub(crate) fn end_watch(&mut self) {
        self.is_incomplete = false;
        keep_changes_up_to(&mut self.pending, self.received);
        // If no complete transaction was received since the last file, a begun file has only the
        // discarded one, and is given up.
        if self.received == self.end.file.revision {
            self.begun_file_ms = None;
        }
    }

    /// Begins a new observation, after a piece for the last confirmed time of the previous one.
    fn begin_observation(&mut self, now: Moment) {
        if self.current.is_some() && self.current_ms() != self.written_current_ms {
            self.pending.push(self.piece());
        }
        self.observation = Observation::beginning_at(now);
        self.current = None;
        self.probes_ahead.clear();
    }

    /// Records a reading of the clocks. A step of the wall clock begins a new observation.
    fn read_clock(&mut self, now: Moment) {
        if self.observation.is_stepped(now) {
            self.begin_observation(now);
        }
        self.observation.advance(now);
    }

    /// Returns the wall time of `current`, or 0 if the observation has confirmed no time yet.
    fn current_ms(&self) -> i64 {
        self.current.map_or(0, |moment| moment.wall_ms)
    }

    /// Records TTLs by ID; 0 for a lease that no longer exists. A 0 does not replace a known TTL,
    /// because the pending changes were made while that lease existed.
    pub(crate) fn add_leases(&mut self, leases: BTreeMap<i64, i64>) {
        for (id, ttl) in leases {
            let known = self.leases.entry(id).or_default();
            if ttl > 0 || known.is_none() {
                *known = Some(ttl);
            }
        }
    }

    pub(crate) fn add_probe(&mut self, probe: Probe) {
        self.compact_revision = probe.compact_revision;
        self.add_leases(probe.leases);

        self.read_clock(probe.requested);
        if self.observation.is_overdue(probe.requested) {
            self.begin_observation(self.observation.latest());
        }
        let Some(requested) = self.observation.add_probe(probe.requested) else {
            return;
        };

        if self.probes_ahead.len() == MAX_PROBES_AHEAD {
            self.probes_ahead.pop_front();
        }
        self.probes_ahead.push_back((probe.revision, requested));
        self.advance_current_time();
    }

    /// Confirms the moments of the probes whose revisions the watch has now reached. The first
    /// confirmed time of an observation gets a piece.
    fn advance_current_time(&mut self) {
        while let Some(&(revision, mut moment)) = self.probes_ahead.front()
            && revision <= self.received
        {
            let is_first = self.current.is_none();
            moment.wall_ms = moment.wall_ms.max(self.current_ms());
            self.current = Some(moment);
            self.probes_ahead.pop_front();
            if is_first {
                self.pending.push(self.piece());
            }
        }
    }

    /// Adds a piece with the changes of a watch response, which was received at `now`.
    pub(crate) fn add_changes(&mut self, response: WatchResponse, now: Moment) {
        let Some(first) = response.events.first() else {
            return;
        };
        let last = response.events.last().unwrap_or(first);

        self.read_clock(now);
        let is_outdated = |current: Moment| now.steady_ms - current.steady_ms > PRECISION_MS;
        let mut piece = self.piece();
        // A change is late in three cases: it was made before the watch began, the observation has
        // confirmed no time yet, or the last confirmed time is more than `PRECISION_MS` ago.
        piece.is_late = revision(first) <= self.unwatched || self.current.is_none_or(is_outdated);

        self.is_incomplete = response.fragment;
        self.received = revision(last);
        if response.fragment {
            // The next response may have further changes of the last revision.
            self.received -= 1;
        }

        let keys = response.events.iter().filter_map(|event| event.kv.as_ref());
        for kv in keys.filter(|kv| kv.lease != 0) {
            // A lease that was recorded as expired may have been granted again under the same ID,
            // so its TTL becomes unknown. A lease that is known to be alive keeps its TTL.
            self.leases
                .entry(kv.lease)
                .or_default()
                .take_if(|ttl| *ttl == 0);
        }

        self.pending_bytes += response.encoded_len();
        piece.changes = Some(response);
        self.pending.push(piece);
        self.advance_current_time();
    }

    pub(crate) fn add_hash(&mut self, hash: HashKvResponse) {
        self.pending.push(Piece {
            hash: Some(hash),
            ..self.piece()
        });
    }

    /// Returns a piece without changes that describes the current moment.
    fn piece(&self) -> Piece {
        Piece {
            heard_ms: self.observation.time_ms(),
            previous_revision: self.received,
            current_ms: self.current_ms(),
            observed_since_ms: self.observation.since_ms(),
            compact_revision: self.compact_revision,
            ..Piece::default()
        }
    }

    /// Passes the pieces of the next file to `finish`, if there is anything to record. If the
    /// beginning of that file is already written, these are the remaining pieces. An incomplete
    /// transaction stays pending.
    ///
    /// After an error the changes are still pending, or the next watch returns them again.
    pub(crate) fn write_file(
        &mut self,
        now_ms: i64,
        kind: FileKind,
        finish: impl FnOnce(FileName, Vec<Piece>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if !self.needs_file(kind) {
            return Ok(());
        }

        let (mut pieces, rest) = self.split_pending();
        // A last piece records the latest confirmed time, unless a transaction is incomplete.
        if rest.is_empty() {
            pieces.push(self.piece());
        }
        let newest = pieces.iter().flat_map(events).next_back().cloned();
        let current_ms = pieces.last().map_or(0, |piece| piece.current_ms);

        let file = self.prepare(&mut pieces, now_ms);
        if let Err(error) = finish(file, pieces) {
            self.forget_begun_file();
            return Err(error);
        }

        let newest = newest.or(self.end.newest.take());
        self.end = ArchiveEnd { file, newest };
        self.begun_file_ms = None;
        self.set_pending(rest);
        self.leases.retain(|_, ttl| ttl.is_none());
        self.written_current_ms = current_ms;
        self.written_compact_revision = self.compact_revision;
        Ok(())
    }

    /// Passes pieces of an incomplete transaction to `append`, so that a large transaction needs no
    /// more memory than a small one. The caller must call [`Self::write_file`] first.
    pub(crate) fn write_beginning(
        &mut self,
        now_ms: i64,
        append: impl FnOnce(FileName, Vec<Piece>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        // The last piece with changes stays pending, because only the next response tells whether
        // it ends the transaction.
        let has_changes = |piece: &Piece| piece.changes.is_some();
        let Some(last @ 1..) = self.pending.iter().rposition(has_changes) else {
            return Ok(());
        };

        let mut pieces = std::mem::take(&mut self.pending);
        self.set_pending(pieces.split_off(last));
        let file = self.prepare(&mut pieces, now_ms);
        self.begun_file_ms = Some(file.written_ms);
        append(file, pieces).inspect_err(|_| self.forget_begun_file())
    }

    /// Returns whether there is anything to record. In the middle of a transaction, only complete
    /// transactions before it count. Otherwise, besides pending pieces, a confirmed time without
    /// changes, a compaction and a newly known TTL do.
    fn needs_file(&self, kind: FileKind) -> bool {
        if self.is_incomplete {
            return self.received > self.end.file.revision;
        }

        let idle_ms = match kind {
            FileKind::Regular => IDLE_FILE_INTERVAL_MS,
            FileKind::Final => 1,
        };
        let has_news = self.current_ms() - self.written_current_ms >= idle_ms
            || self.compact_revision != self.written_compact_revision
            || self.leases.values().any(Option::is_some);
        !self.pending.is_empty() || (has_news && self.current.is_some())
    }

    /// Returns the pending pieces up to the last complete transaction, and those after it.
    fn split_pending(&self) -> (Vec<Piece>, Vec<Piece>) {
        let is_new = |event: &Event| revision(event) > self.received;
        let has_new = |piece: &Piece| events(piece).last().is_some_and(is_new);
        let Some(position) = self.pending.iter().position(has_new) else {
            return (self.pending.clone(), Vec::new());
        };

        // The piece at `position` can have changes for both sides, so it is divided.
        let mut complete = self.pending[..=position].to_vec();
        keep_changes_up_to(&mut complete, self.received);

        let mut rest = self.pending[position..].to_vec();
        rest[0].previous_revision = self.received;
        if let Some(changes) = &mut rest[0].changes {
            changes.events.retain(is_new);
        }
        (complete, rest)
    }

    /// Adds to the first of `pieces` what a reader needs before their changes: the TTLs of leases,
    /// and at the beginning of a file the previous change and the file's time. Returns the name
    /// that the file has if it ends with the received transactions.
    fn prepare(&self, pieces: &mut [Piece], now_ms: i64) -> FileName {
        // Files with the same revision stay in order if the wall clock goes back.
        let next_ms = now_ms.max(self.end.file.written_ms.saturating_add(1));
        let written_ms = self.begun_file_ms.unwrap_or(next_ms);

        if !self.has_begun_file() {
            pieces[0].newest = self.end.newest.clone();
            pieces[0].written_ms = written_ms;
        }
        for (&id, ttl) in &self.leases {
            // A TTL that is still unknown is written as 0, like that of a lease that has ended.
            let ttl = ttl.unwrap_or_default();
            pieces[0].leases.push(LeaseGrantRequest { id, ttl });
        }

        FileName {
            revision: self.received,
            written_ms,
        }
    }

    fn set_pending(&mut self, pieces: Vec<Piece>) {
        self.pending_bytes = pieces.iter().map(Message::encoded_len).sum();
        self.pending = pieces;
    }

    /// Handles a failed write, after which the unfinished file is deleted. If the beginning of that
    /// file had been written, its pieces are no longer pending, and so are lost. The recorder then
    /// returns to the end of the finished files, from where the next watch starts.
    fn forget_begun_file(&mut self) {
        if self.has_begun_file() {
            *self = Self::after(std::mem::take(&mut self.end));
        }
    }
}

/// Removes the changes after the revision `complete`, and marks the last remaining change as the
/// end of its transaction.
fn keep_changes_up_to(pieces: &mut [Piece], complete: i64) {
    for piece in pieces.iter_mut() {
        if let Some(changes) = &mut piece.changes {
            changes.events.retain(|event| revision(event) <= complete);
            if changes.events.is_empty() {
                piece.changes = None;
            }
        }
    }

    let mut changes = pieces.iter_mut().filter_map(|piece| piece.changes.as_mut());
    if let Some(last) = changes.next_back() {
        last.fragment = false;
    }
}
