//! Turns what a cluster has reported into the pieces of the next file. Has neither I/O nor a clock.
//!
//! Guarantees that a file ends with a complete transaction, and that a change is marked as late unless the cluster is
//! known not to have had it [`MAX_DELAY_MS`] before it was received.

use std::collections::{BTreeMap, VecDeque};

use metastore_proto::changespb::Piece;
use metastore_proto::etcdserverpb::{HashKvResponse, LeaseGrantRequest, WatchResponse};
use metastore_proto::mvccpb::Event;
use prost::Message;

use crate::files::{ArchiveEnd, FileName};
use crate::pieces::{events, revision};

/// The precision of the time of a change.
const MAX_DELAY_MS: i64 = 3_000;
/// Time without changes after which a file records that there were none.
const IDLE_FILE_INTERVAL_MS: i64 = 60_000;
const MAX_PROBES_AHEAD: usize = 64;

/// The state of the cluster according to a linearizable read.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    pub(crate) requested_ms: i64,
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    /// TTLs by ID; 0 for a lease that no longer exists.
    pub(crate) leases: BTreeMap<i64, i64>,
}

#[derive(Default)]
pub(crate) struct Recorder {
    /// The end of the written files.
    end: ArchiveEnd,
    pending: Vec<Piece>,
    pending_bytes: usize,
    /// The newest revision that was received completely.
    received: i64,
    /// Whether the last transaction may be incomplete.
    is_incomplete: bool,
    /// The number of its changes so far.
    transaction_events: usize,
    /// The latest time at which the cluster had no revision after `received`, and the latest such time in a file.
    current_ms: i64,
    written_current_ms: i64,
    /// Revision and time of the probes that are ahead of `received`, oldest first.
    probes_ahead: VecDeque<(i64, i64)>,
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

    /// Returns the number of changes that wait for the end of their transaction.
    pub(crate) fn incomplete_events(&self) -> usize {
        usize::from(self.is_incomplete) * self.transaction_events
    }

    pub(crate) fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Returns the leases whose TTL has to be requested, because a watch does not report it.
    pub(crate) fn unknown_leases(&self) -> Vec<i64> {
        let unknown = self.leases.iter().filter(|(_, ttl)| ttl.is_none());
        unknown.map(|(id, _)| *id).collect()
    }

    /// Records that a watch has begun after the written files and after `probe`. `newest` is the change before it.
    pub(crate) fn begin_watch(&mut self, newest: Option<Event>, probe: Probe) {
        self.end.newest = newest;
        self.unwatched = probe.revision;
        self.probes_ahead.clear();
        self.add_probe(probe);
    }

    /// Discards an incomplete transaction, which the next watch returns again.
    pub(crate) fn end_watch(&mut self) {
        self.is_incomplete = false;
        let mut is_last = true;
        for piece in self.pending.iter_mut().rev() {
            let Some(changes) = &mut piece.changes else {
                continue;
            };
            changes
                .events
                .retain(|event| revision(event) <= self.received);
            if changes.events.is_empty() {
                piece.changes = None;
            } else if std::mem::take(&mut is_last) {
                changes.fragment = false;
            }
        }
    }

    pub(crate) fn add_probe(&mut self, probe: Probe) {
        self.compact_revision = probe.compact_revision;
        self.leases
            .extend(probe.leases.into_iter().map(|(id, ttl)| (id, Some(ttl))));
        if self.probes_ahead.len() == MAX_PROBES_AHEAD {
            self.probes_ahead.pop_front();
        }
        self.probes_ahead
            .push_back((probe.revision, probe.requested_ms));
        self.advance_current_time();
    }

    fn advance_current_time(&mut self) {
        while let Some(&(revision, time)) = self.probes_ahead.front()
            && revision <= self.received
        {
            self.current_ms = time;
            self.probes_ahead.pop_front();
        }
    }

    pub(crate) fn add_changes(&mut self, response: WatchResponse, now_ms: i64) {
        let (Some(first), Some(last)) = (response.events.first(), response.events.last()) else {
            return;
        };
        let mut piece = self.piece(now_ms);
        piece.is_late =
            revision(first) <= self.unwatched || now_ms - self.current_ms > MAX_DELAY_MS;
        let is_continued = revision(last) == self.received + 1;
        let earlier = usize::from(is_continued) * self.incomplete_events();
        let newest = response.events.iter().rev();
        let newest = newest.take_while(|event| revision(event) == revision(last));
        self.transaction_events = earlier + newest.count();
        self.is_incomplete = response.fragment;
        self.received = revision(last) - i64::from(response.fragment);
        let keys = response.events.iter().filter_map(|event| event.kv.as_ref());
        for kv in keys.filter(|kv| kv.lease != 0) {
            // The ID may have been granted again with another TTL, unless the lease is known to be alive.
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

    pub(crate) fn add_hash(&mut self, hash: HashKvResponse, now_ms: i64) {
        self.pending.push(Piece {
            hash: Some(hash),
            ..self.piece(now_ms)
        });
    }

    fn piece(&self, heard_ms: i64) -> Piece {
        Piece {
            heard_ms,
            previous_revision: self.received,
            current_ms: self.current_ms,
            compact_revision: self.compact_revision,
            ..Piece::default()
        }
    }

    /// Passes the next file to `write`, if there is anything to record. After an error all of it is still pending. Time
    /// without changes is recorded at intervals, and in the final file of a watch.
    pub(crate) fn write_file(
        &mut self,
        now_ms: i64,
        is_final: bool,
        write: impl FnOnce(FileName, Vec<Piece>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let idle_ms = if is_final { 1 } else { IDLE_FILE_INTERVAL_MS };
        let has_news = self.current_ms - self.written_current_ms >= idle_ms
            || self.compact_revision != self.written_compact_revision
            || self.leases.values().any(Option::is_some);
        let is_needed = !self.pending.is_empty() || has_news && self.current_ms > 0;
        if self.is_incomplete || !is_needed {
            return Ok(());
        }
        let mut pieces = self.pending.clone();
        let heard_ms = pieces.last().map_or(0, |piece| piece.heard_ms);
        pieces.push(self.piece(heard_ms.max(self.current_ms)));
        pieces[0].newest = self.end.newest.clone();
        for (&id, ttl) in &self.leases {
            let ttl = ttl.unwrap_or_default();
            pieces[0].leases.push(LeaseGrantRequest { id, ttl });
        }
        let file = FileName {
            revision: self.received,
            // Files with the same revision stay in order if the wall clock goes back.
            written_ms: now_ms.max(self.end.file.written_ms.saturating_add(1)),
        };
        write(file, pieces)?;
        let newest = self.pending.iter().flat_map(events).next_back().cloned();
        let newest = newest.or(self.end.newest.take());
        self.end = ArchiveEnd { file, newest };
        self.pending.clear();
        self.pending_bytes = 0;
        self.leases.retain(|_, ttl| ttl.is_none());
        self.written_current_ms = self.current_ms;
        self.written_compact_revision = self.compact_revision;
        Ok(())
    }
}
