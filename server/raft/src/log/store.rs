//! openraft's log storage, based on [`metastore_wal`]. The other parts of this crate also read the
//! vote and the ends of the log here, because openraft's own values lag while it waits for a sync.
//!
//! Guarantees that openraft's core waits for the disk only to save a vote, to truncate the log, or
//! if too many entries wait to be written.

mod stream;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use metastore_member_id::MemberId;
use metastore_wal::{self as wal, Position, Wal};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;

use crate::types::error_cause::is_corruption;
use crate::types::{self, Entry, LogId, Proposal, TypeConfig, Vote};

pub use stream::EntryStream;

/// Maximum size of the entries in one message to a follower, and in one read from files.
const MAX_READ_BYTES: usize = 1 << 20;
/// Maximum size of the entries that wait for the disk. Beyond it, openraft's next append waits
/// until they are durable.
const MAX_PENDING_BYTES: usize = 64 << 20;
/// Pause after a corrupt read.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// An entry as the log stores it.
#[derive(Debug, Clone)]
#[repr(transparent)]
pub(crate) struct LogEntry(Entry);

impl From<Entry> for LogEntry {
    fn from(entry: Entry) -> Self {
        Self(entry)
    }
}

impl From<LogEntry> for Entry {
    fn from(entry: LogEntry) -> Self {
        entry.0
    }
}

/// The index after the last entry that the engine has flushed. No later entry may be purged. A log
/// without an engine has no limit.
#[derive(Debug)]
pub(crate) struct PurgeLimit(AtomicU64);

impl PurgeLimit {
    pub(crate) fn set_flushed(&self, last: Option<LogId>) {
        self.0.store(last.next_index(), Ordering::Release);
    }

    fn assert_is_flushed(&self, index: u64) {
        let end = self.0.load(Ordering::Acquire);
        assert!(
            index < end,
            "invariant violated: entry {index} is purged, but only those below {end} are flushed"
        );
    }
}

/// The raft log of a member. Clones refer to the same log.
#[derive(Debug, Clone)]
pub struct LogStore {
    wal: Wal<LogEntry>,
    /// The index after the last entry with a membership that raft has appended since the start; 0
    /// if there is none.
    membership_end: Arc<AtomicU64>,
    purge_limit: Arc<PurgeLimit>,
}

impl LogStore {
    /// Opens the log, or creates one in an empty directory.
    ///
    /// # Errors
    /// As for [`Wal::open`]: a corrupt log is an error and stays unchanged.
    pub fn open(options: wal::Options) -> Result<Self, wal::Error> {
        Self::open_checked(options, |_| Ok(()))
    }

    /// Opens the log, unless `check` rejects its summary. See [`Wal::open_checked`].
    pub(crate) fn open_checked<F: From<wal::Error>>(
        options: wal::Options,
        check: impl FnOnce(&wal::LogSummary) -> Result<(), F>,
    ) -> Result<Self, F> {
        Ok(Self {
            wal: Wal::open_checked(options, check)?,
            membership_end: Arc::default(),
            purge_limit: Arc::new(PurgeLimit(AtomicU64::new(u64::MAX))),
        })
    }

    /// Returns the number of bytes written since the log was opened.
    #[must_use]
    pub fn bytes_appended(&self) -> u64 {
        self.wal.metrics().bytes()
    }

    /// Returns the size of the retained log.
    #[must_use]
    pub fn retained_bytes(&self) -> u64 {
        self.wal.retained_bytes()
    }

    /// Returns the index up to which the log can be purged so that about `bytes` of it are
    /// retained; none if the log is not longer than that.
    #[must_use]
    pub fn purge_index_for(&self, bytes: u64) -> Option<u64> {
        self.wal.purge_index_for(bytes)
    }

    /// Returns the index after the last entry.
    pub(crate) fn length(&self) -> u64 {
        self.last().next_index()
    }

    /// Returns the index after the last entry with a membership that raft has appended since the
    /// start; 0 if there is none. The result changes before a new member can receive anything. So a
    /// member that was alone learns from it in time that its reads need a round of raft again.
    pub(crate) fn membership_end(&self) -> u64 {
        self.membership_end.load(Ordering::Acquire)
    }

    /// Returns the last vote, which may not be durable yet.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.wal.vote().map(raft_vote)
    }

    /// Returns the last entry, which may not be durable yet.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.wal.with_summary(|log| log.last).map(log_id)
    }

    /// Returns the last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        let committed = self.wal.with_summary(|log| log.committed.max(log.purged));
        committed.map(log_id)
    }

    /// Returns the last entry of each term, from index `first` on.
    pub(crate) fn last_ids_per_term(&self, first: u64) -> Vec<LogId> {
        self.wal.with_summary(|log| {
            let positions = log.last_position_per_term();
            positions
                .filter(|last| last.index >= first)
                .map(log_id)
                .collect()
        })
    }

    /// Returns whether an entry other than `id` is known to be committed at the index of `id`.
    pub(crate) fn has_committed_other(&self, id: LogId) -> bool {
        // Log ids are ordered by their terms first. So `id > committed` means that `id` has a later
        // term at an index that is committed. That also proves a difference if the index is purged.
        self.committed().is_some_and(|committed| {
            id.index <= committed.index && (id > committed || !self.covers(id))
        })
    }

    fn contains(&self, id: LogId) -> bool {
        self.wal.with_summary(|log| log.term_at(id.index)) == Some(position(id).term)
    }

    /// Returns whether the log has the entry `id`, or has purged its index.
    pub(crate) fn covers(&self, id: LogId) -> bool {
        self.contains(id) || self.purged() >= Some(id.index)
    }

    pub(crate) fn purge_limit(&self) -> Arc<PurgeLimit> {
        self.purge_limit.clone()
    }

    /// Returns the index of the last purged entry, if there is one.
    pub(crate) fn purged(&self) -> Option<u64> {
        let purged = self.wal.with_summary(|log| log.purged);
        purged.map(|position| position.index)
    }

    /// Returns the entries of a range. Only a chunk of them is in memory at a time.
    pub fn entries(&self, range: Range<u64>) -> EntryStream {
        EntryStream::new(self.wal.clone(), range)
    }

    pub(crate) fn wal(&self) -> &Wal<LogEntry> {
        &self.wal
    }

    pub fn metrics(&self) -> &wal::Metrics {
        self.wal.metrics()
    }

    /// Appends entries before raft runs, and waits until they are durable.
    pub(crate) async fn append_and_wait(&self, entries: Vec<Entry>) -> io::Result<()> {
        let entries = entries.into_iter().map(LogEntry).collect();
        wait_for_callback(|done| self.wal.append(entries, done)).await
    }

    /// Waits until everything queued before is durable.
    pub(crate) async fn wait_until_durable(&self) -> io::Result<()> {
        wait_for_callback(|done| self.wal.on_all_durable(done)).await
    }
}

/// Starts a write, and waits until the log reports it as durable.
async fn wait_for_callback(
    write: impl FnOnce(wal::DurableCallback) -> Result<(), wal::Error>,
) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    write(Box::new(|result| drop(sender.send(result))))?;
    Ok(receiver.await.map_err(|_| wal::Error::Closed)??)
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let log_summary = self.wal.log_summary();
        Ok(LogState {
            last_purged_log_id: log_summary.purged.map(log_id),
            last_log_id: log_summary.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader {
            wal: self.wal.clone(),
        }
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = wal::Vote {
            term: vote.leader_id.term,
            member: MemberId::from_optional(vote.leader_id.voted_for.get()),
            granted: vote.committed,
        };

        // A vote is granted when its candidate has won the term. A vote that only changes to
        // granted needs no sync. After a crash it does not matter whether a vote was granted, and
        // the next entry is written after the vote anyway.
        let is_same = |saved: wal::Vote| saved.term == vote.term && saved.member == vote.member;
        if vote.granted && self.wal.vote().is_some_and(is_same) {
            return Ok(self.wal.save_granted_vote(vote)?);
        }
        wait_for_callback(|done| self.wal.save_vote(vote, done)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        match committed {
            Some(log_id) => Ok(self.wal.save_committed(position(log_id))?),
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.wal.log_summary().committed.map(log_id))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<LogEntry> = entries.into_iter().map(LogEntry).collect();
        let is_membership =
            |entry: &&LogEntry| matches!(entry.0.payload, EntryPayload::Membership(_));
        if let Some(membership) = entries.iter().rfind(is_membership) {
            let end = membership.0.log_id.index + 1;
            self.membership_end.store(end, Ordering::Release);
        }

        if self.wal.pending_bytes() > MAX_PENDING_BYTES {
            self.wait_until_durable().await?;
        }

        let on_durable = Box::new(|result: Result<(), wal::Error>| {
            callback.io_completed(result.map_err(Into::into))
        });
        Ok(self.wal.append(entries, on_durable)?)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        self.wal.truncate_after(last_log_id.map(position))?;
        // A snapshot that is installed next becomes durable immediately. The truncation must be
        // durable before it, or the truncated entries could reappear after a crash.
        self.wait_until_durable().await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        self.purge_limit.assert_is_flushed(log_id.index);
        Ok(self.wal.purge(position(log_id))?)
    }
}

/// Reads entries for openraft's tasks, such as the replication to a follower.
#[derive(Debug, Clone)]
pub struct LogReader {
    wal: Wal<LogEntry>,
}

impl LogReader {
    /// Calls `read` on this thread if the entries from index `from` on are cached, and otherwise on
    /// a thread that may block.
    async fn read(
        &self,
        from: u64,
        read: impl FnOnce(&Wal<LogEntry>) -> Result<Vec<LogEntry>, wal::Error> + Send + 'static,
    ) -> Result<Vec<Entry>, io::Error> {
        let entries = if from >= self.wal.cached_from() {
            read(&self.wal)
        } else {
            let wal = self.wal.clone();
            let reading = metastore_blocking::spawn_blocking(move || read(&wal));
            reading.await.map_err(io::Error::other)?
        };
        Ok(entries?.into_iter().map(|LogEntry(entry)| entry).collect())
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    /// Returns the entries with an empty proposal, a placeholder, in the place of each real one.
    /// openraft collects this stream before it applies the first entry, which would keep a backlog
    /// of any size in memory. The state machine's adapter reads the proposals when it needs them.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        EntryStream::new(self.wal.clone(), indexes(&range)).map_ok(|mut entry| {
            if let EntryPayload::Normal(proposal) = &mut entry.payload {
                *proposal = Proposal::placeholder();
            }
            entry
        })
    }

    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = indexes(&range);
        self.read(range.start, move |wal| wal.read(range)).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.wal.vote().map(raft_vote))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let read = self.read(start, move |wal| {
            wal.read_limited(start..end, MAX_READ_BYTES)
        });
        match read.await {
            // Only replication reads here. An error would stop raft. After an empty result openraft
            // tries again, until another member leads or the damaged segment is purged.
            Err(error) if is_corruption(&error) => {
                tracing::warn!(%error, "failed to read entries for a follower; retrying");
                Box::pin(tokio::time::sleep(RETRY_INTERVAL)).await;
                Ok(Vec::new())
            }
            result => result,
        }
    }

    /// Returns the last id of each term within `range`, from the log's summary.
    async fn get_key_log_ids(
        &mut self,
        range: RangeInclusive<LogId>,
    ) -> Result<Vec<LogId>, io::Error> {
        let first = range.start().index;
        let last = range.end().index;
        let log_summary = self.wal.log_summary();

        let mut ids = Vec::new();
        for mut position in log_summary.last_position_per_term() {
            let ends_range = position.index >= last;
            position.index = position.index.min(last);
            if position.index >= first {
                ids.push(log_id(position));
            }
            if ends_range {
                break;
            }
        }
        Ok(ids)
    }
}

impl wal::Entry for LogEntry {
    fn position(&self) -> Position {
        position(self.0.log_id)
    }

    fn byte_len(&self) -> usize {
        match &self.0.payload {
            EntryPayload::Normal(proposal) => proposal.byte_len(),
            _ => types::encode_entry(&self.0).len(),
        }
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&types::encode_entry(&self.0));
        if let EntryPayload::Normal(proposal) = &self.0.payload {
            // The checksum is computed here, on the log's thread, while the bytes are in this
            // processor's cache. The proposal keeps the result for raft's thread, which needs it
            // for the history.
            proposal.checksum();
        }
    }

    fn decode(position: Position, bytes: Bytes) -> Result<Self, String> {
        let entry = types::decode_entry(log_id(position), bytes);
        entry.map(Self).map_err(|error| error.to_string())
    }
}

fn position(id: LogId) -> Position {
    Position {
        term: id.committed_leader_id().term,
        index: id.index,
    }
}

fn log_id(position: Position) -> LogId {
    types::log_id(position.term, position.index)
}

fn raft_vote(vote: wal::Vote) -> Vote {
    // openraft has no vote without a candidate, so it gets the id 0, which no member has.
    let candidate = vote.member.unwrap_or(MemberId::new(0));
    if vote.granted {
        Vote::new_committed(vote.term, candidate)
    } else {
        Vote::new(vote.term, candidate)
    }
}

fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(excluded) => excluded.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
