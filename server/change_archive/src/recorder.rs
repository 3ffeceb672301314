//! Turns what a cluster has reported into the pieces of the next file. Has neither I/O nor a clock.
//!
//! Guarantees that a file ends with a complete transaction, that a change is marked as late unless
//! the cluster is known not to have had it [`PRECISION_MS`] before it was received, and that the
//! first and the last confirmed time of each [`Observation`] are recorded.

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

#[derive(Default)]
pub(crate) struct Recorder {
    /// The end of the written files.
    end: ArchiveEnd,
    /// The time in the name of the next file, if its beginning has been written already.
    begun_file_ms: Option<i64>,
    pending: Vec<Piece>,
    pending_bytes: usize,
    /// The newest revision that was received completely.
    received: i64,
    /// Whether the last transaction may be incomplete.
    is_incomplete: bool,
    observation: Observation,
    /// The latest moment of the observation at which the cluster had no revision after `received`.
    current: Option<Moment>,
    /// The latest such time in a file.
    written_current_ms: i64,
    /// Revision and moment of the probes that are ahead of `received`, oldest first.
    probes_ahead: VecDeque<(i64, Moment)>,
    /// The changes up to this revision were made before the watch began.
    unwatched: i64,
    compact_revision: i64,
    written_compact_revision: i64,
    /// The leases of pending changes, and earlier ones whose TTL is in no file yet.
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
    /// change before it.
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
        if self.received == self.end.file.revision {
            self.begun_file_ms = None;
        }
    }

    fn begin_observation(&mut self, now: Moment) {
        if self.current.is_some() && self.current_ms() != self.written_current_ms {
            self.pending.push(self.piece());
        }
        self.observation = Observation::beginning_at(now);
        self.current = None;
        self.probes_ahead.clear();
    }

    fn read_clock(&mut self, now: Moment) {
        if self.observation.is_stepped(now) {
            self.begin_observation(now);
        }
        self.observation.advance(now);
    }

    fn current_ms(&self) -> i64 {
        self.current.map_or(0, |moment| moment.wall_ms)
    }

    /// Records TTLs by ID; 0 for a lease that no longer exists.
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

    pub(crate) fn add_changes(&mut self, response: WatchResponse, now: Moment) {
        let (Some(first), Some(last)) = (response.events.first(), response.events.last()) else {
            return;
        };
        self.read_clock(now);
        let is_outdated = |current: Moment| now.steady_ms - current.steady_ms > PRECISION_MS;
        let mut piece = self.piece();
        piece.is_late = revision(first) <= self.unwatched || self.current.is_none_or(is_outdated);

        self.is_incomplete = response.fragment;
        self.received = revision(last) - i64::from(response.fragment);
        let keys = response.events.iter().filter_map(|event| event.kv.as_ref());
        for kv in keys.filter(|kv| kv.lease != 0) {
            // The ID may have been granted again with another TTL, unless the lease is known to be
            // alive.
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

    /// Passes the next file, or its rest, to `finish`, if there is anything to record. An
    /// incomplete transaction stays pending. Time without changes is recorded at intervals, and in
    /// the final file of a watch.
    ///
    /// After an error the changes are still pending, or the next watch returns them again.
    pub(crate) fn write_file(
        &mut self,
        now_ms: i64,
        is_final: bool,
        finish: impl FnOnce(FileName, Vec<Piece>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if !self.needs_file(is_final) {
            return Ok(());
        }

        let (mut pieces, rest) = self.split_pending();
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

    /// Passes pieces of an incomplete transaction to `append`, so that a large one needs no more
    /// memory than a small one. To be called after [`Self::write_file`].
    pub(crate) fn write_beginning(
        &mut self,
        now_ms: i64,
        append: impl FnOnce(FileName, Vec<Piece>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        // Only the next response tells whether the last piece ends the transaction.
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

    fn needs_file(&self, is_final: bool) -> bool {
        if self.is_incomplete {
            return self.received > self.end.file.revision;
        }

        let idle_ms = if is_final { 1 } else { IDLE_FILE_INTERVAL_MS };
        let has_news = self.current_ms() - self.written_current_ms >= idle_ms
            || self.compact_revision != self.written_compact_revision
            || self.leases.values().any(Option::is_some);
        !self.pending.is_empty() || has_news && self.current.is_some()
    }

    /// Returns the pending pieces up to the last complete transaction, and those after it.
    fn split_pending(&self) -> (Vec<Piece>, Vec<Piece>) {
        let is_new = |event: &Event| revision(event) > self.received;
        let has_new = |piece: &Piece| events(piece).last().is_some_and(is_new);
        let Some(position) = self.pending.iter().position(has_new) else {
            return (self.pending.clone(), Vec::new());
        };

        let mut complete = self.pending[..=position].to_vec();
        keep_changes_up_to(&mut complete, self.received);

        let mut rest = self.pending[position..].to_vec();
        rest[0].previous_revision = self.received;
        if let Some(changes) = &mut rest[0].changes {
            changes.events.retain(is_new);
        }
        (complete, rest)
    }

    /// Adds to the first of the next pieces what a reader needs before their changes. Returns the
    /// name that their file has if it ends with the received transactions.
    fn prepare(&self, pieces: &mut [Piece], now_ms: i64) -> FileName {
        // Files with the same revision stay in order if the wall clock goes back.
        let next_ms = now_ms.max(self.end.file.written_ms.saturating_add(1));
        let written_ms = self.begun_file_ms.unwrap_or(next_ms);
        if !self.has_begun_file() {
            pieces[0].newest = self.end.newest.clone();
            pieces[0].written_ms = written_ms;
        }
        for (&id, ttl) in &self.leases {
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

    /// Returns to the end of the written files, if pieces were lost with an unfinished one.
    fn forget_begun_file(&mut self) {
        if self.has_begun_file() {
            *self = Self::after(std::mem::take(&mut self.end));
        }
    }
}

/// Removes the changes after a revision that is complete.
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
