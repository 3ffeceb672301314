//! The newest events, in the order of their revisions. Watchers read them, the persister writes
//! them to the engine, and reads use them for values that the engine does not have yet.
//!
//! A large transaction is added in parts before it is committed, and its first events may be
//! evicted before that. Large deletions are added as runs, whose events are created only when they
//! are read. Each change has a *sequence number*, which counts the changes since the store was
//! opened.
//!
//! The list contains all events that the engine does not have, and the newest of the others within
//! a budget. It is stored in chunks, so that growth does not move existing events.

use std::collections::VecDeque;

use crate::event::{Event, PrevKv};
use crate::index::deletion_run::DeletionRun;
use crate::revision::Revision;

/// Maximum number of events in a chunk.
const CHUNK_EVENTS: usize = 256;
/// A chunk of this size gets no more events. Only whole chunks are evicted, so a chunk must not
/// hold many large events.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of chunks that are kept for watchers. It keeps small events from filling the
/// whole budget. Their memory would be wasted, because the engine returns small events quickly.
const MAX_CHUNKS: usize = 96;

/// Events in order. The sequence number of an event never changes.
#[derive(Debug)]
pub(crate) struct RecentEvents {
    chunks: VecDeque<Chunk>,
    /// The sequence number of the next event.
    next: u64,
    /// The engine has all events below this sequence number.
    first_unpersisted: u64,
    /// All events from this revision on are available here.
    first_revision: Revision,
    bytes: usize,
}

/// Consecutive events, at least one. An evicted chunk should be dropped outside of locks.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The sequence number of the first event.
    first: u64,
    content: ChunkContent,
    bytes: usize,
}

#[derive(Debug)]
enum ChunkContent {
    Events(Vec<Event>),
    Run(DeletionRun),
}

/// Consecutive recent events of one chunk.
#[derive(Debug)]
pub(crate) enum RecentChanges<'r> {
    /// At least one event.
    Events(&'r [Event]),
    /// A whole run, even if only its last events were requested.
    Run(&'r DeletionRun),
}

/// Returns the memory of an event. It includes the previous value, because the event can be its
/// only owner.
pub(crate) fn memory_cost(event: &Event) -> usize {
    let prev = match &event.prev {
        PrevKv::InMemory(kv) => kv.len(),
        _ => 0,
    };
    size_of::<Event>() + event.kv.len() + prev
}

impl Chunk {
    /// Creates a chunk with its first event, and with space for others of the same size.
    fn with_event(first: u64, event: Event, bytes: usize) -> Self {
        let capacity = (CHUNK_BYTES / bytes).clamp(1, CHUNK_EVENTS);
        let mut events = Vec::with_capacity(capacity);
        events.push(event);
        Self {
            first,
            content: ChunkContent::Events(events),
            bytes,
        }
    }

    /// Adds an event of `bytes`, or gives it back if the chunk is full or is a run.
    fn push(&mut self, event: Event, bytes: usize) -> Option<Event> {
        match &mut self.content {
            ChunkContent::Events(events)
                if events.len() < CHUNK_EVENTS && self.bytes < CHUNK_BYTES =>
            {
                events.push(event);
                self.bytes += bytes;
                None
            }
            _ => Some(event),
        }
    }

    fn shrink(&mut self) {
        if let ChunkContent::Events(events) = &mut self.content {
            events.shrink_to_fit();
        }
    }

    /// Returns the sequence number after the last event.
    fn end(&self) -> u64 {
        let events = match &self.content {
            ChunkContent::Events(events) => events.len() as u64,
            ChunkContent::Run(run) => u64::from(run.count),
        };
        self.first + events
    }

    /// Returns the revision after the last event.
    fn end_revision(&self) -> Revision {
        match &self.content {
            ChunkContent::Events(events) => {
                let last = events.last().expect("chunks are never empty");
                last.revision.next()
            }
            ChunkContent::Run(run) => run.end(),
        }
    }

    /// Returns the changes of this chunk, starting with the event at the index that `position`
    /// selects. A run is always returned as a whole.
    fn changes_from(&self, position: impl FnOnce(&[Event]) -> usize) -> RecentChanges<'_> {
        match &self.content {
            ChunkContent::Events(events) => RecentChanges::Events(&events[position(events)..]),
            ChunkContent::Run(run) => RecentChanges::Run(run),
        }
    }
}

impl RecentEvents {
    /// Creates an empty list. The engine must have all events up to main revision `revision`.
    pub(crate) fn starting_after(revision: i64) -> Self {
        Self {
            chunks: VecDeque::new(),
            next: 0,
            first_unpersisted: 0,
            first_revision: Revision::start_of(revision + 1),
            bytes: 0,
        }
    }

    /// Appends events of a transaction and clears the vector.
    pub(crate) fn append(&mut self, events: &mut Vec<Event>) {
        if let Some(first) = events.first() {
            self.assert_is_new(first.revision);
        }
        for event in events.drain(..) {
            let bytes = memory_cost(&event);
            let event = match self.chunks.back_mut() {
                Some(last) => last.push(event, bytes),
                None => Some(event),
            };
            if let Some(event) = event {
                let chunk = Chunk::with_event(self.next, event, bytes);
                self.chunks.push_back(chunk);
            }
            self.bytes += bytes;
            self.next += 1;
        }
    }

    pub(crate) fn append_run(&mut self, run: DeletionRun) {
        self.assert_is_new(run.start);
        let first = self.next;
        let bytes = size_of::<Chunk>() + run.memory_cost();
        self.next += u64::from(run.count);
        self.bytes += bytes;

        // The last chunk gets no more events, and may be nearly empty: a deletion of scattered keys
        // can have a single event between two runs.
        if let Some(last) = self.chunks.back_mut() {
            last.shrink();
        }
        self.chunks.push_back(Chunk {
            first,
            content: ChunkContent::Run(run),
            bytes,
        });
    }

    /// Asserts that revisions only grow. It is checked here because every change passes through
    /// this list on its way to watches and to the engine.
    fn assert_is_new(&self, revision: Revision) {
        let newest = self.chunks.back();
        let next = newest.map_or(self.first_revision, Chunk::end_revision);
        assert!(
            revision >= next,
            "invariant violated: the revision falls from {next:?} to {revision:?}"
        );
    }

    /// Returns the first revision from which on all events are available here. The engine has the
    /// earlier ones.
    pub(crate) fn first_revision(&self) -> Revision {
        self.first_revision
    }

    /// Returns the sequence number of the first event that the engine may not have.
    pub(crate) fn first_unpersisted(&self) -> u64 {
        self.first_unpersisted
    }

    /// Returns the event with this sequence number and those that follow it in its chunk.
    pub(crate) fn changes_from_sequence(&self, sequence: u64) -> Option<RecentChanges<'_>> {
        let at = self.chunks.partition_point(|chunk| chunk.end() <= sequence);
        let chunk = self.chunks.get(at)?;
        let skipped = usize::try_from(sequence.checked_sub(chunk.first)?).ok()?;
        Some(chunk.changes_from(|_| skipped))
    }

    /// Returns the first event at or after `revision` and those that follow it in its chunk.
    pub(crate) fn changes_from_revision(&self, revision: Revision) -> Option<RecentChanges<'_>> {
        let at = self
            .chunks
            .partition_point(|chunk| chunk.end_revision() <= revision);
        let chunk = self.chunks.get(at)?;
        Some(chunk.changes_from(|events| events.partition_point(|event| event.revision < revision)))
    }

    /// Returns the event at `revision`, unless it belongs to a run.
    pub(crate) fn find(&self, revision: Revision) -> Option<&Event> {
        match self.changes_from_revision(revision)? {
            RecentChanges::Events(events) => {
                events.first().filter(|event| event.revision == revision)
            }
            RecentChanges::Run(_) => None,
        }
    }

    /// Returns whether there is a run whose events the engine may not have completely.
    pub(crate) fn has_unpersisted_run(&self) -> bool {
        let newest = self.chunks.iter().rev();
        newest
            .take_while(|chunk| chunk.end() > self.first_unpersisted)
            .any(|chunk| matches!(chunk.content, ChunkContent::Run(_)))
    }

    /// Records that the engine has all events below `sequence`.
    pub(crate) fn mark_persisted(&mut self, sequence: u64) {
        let pending = self.first_unpersisted..=self.next;
        assert!(
            pending.contains(&sequence),
            "invariant violated: the engine has the changes up to {sequence}, which is not in {pending:?}"
        );
        self.first_unpersisted = sequence;
    }

    /// Removes and returns the oldest chunk if a limit is exceeded and the engine has all of its
    /// events.
    pub(crate) fn evict(&mut self, budget: usize) -> Option<Chunk> {
        if self.bytes <= budget && self.chunks.len() <= MAX_CHUNKS {
            return None;
        }
        self.evict_oldest()
    }

    /// Removes and returns all runs up to main revision `main`, and all chunks before them. A
    /// compaction calls this before it removes their deletions from the index, from which the
    /// events of a run are created. It stops at the first chunk that the engine does not have
    /// completely.
    pub(crate) fn evict_runs(&mut self, main: i64) -> Vec<Chunk> {
        let is_run = |chunk: &Chunk| matches!(&chunk.content, ChunkContent::Run(run) if run.start.main <= main);
        let count = self.chunks.iter().rposition(is_run).map_or(0, |at| at + 1);
        (0..count).map_while(|_| self.evict_oldest()).collect()
    }

    fn evict_oldest(&mut self) -> Option<Chunk> {
        let is_persisted = self.chunks.front()?.end() <= self.first_unpersisted;
        let chunk = is_persisted.then(|| self.chunks.pop_front()).flatten()?;
        self.first_revision = chunk.end_revision();
        self.bytes -= chunk.bytes;
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::EventKind;

    fn event(main: i64, sub: u32, bytes: usize) -> Event {
        Event {
            kind: EventKind::Put,
            revision: Revision { main, sub },
            kv: vec![0; bytes].into(),
            key: 0..0,
            prev: PrevKv::None,
            lease: 0,
        }
    }

    fn run(main: i64, count: u32) -> DeletionRun {
        DeletionRun {
            from: b"a"[..].into(),
            to: b"b"[..].into(),
            start: Revision::start_of(main),
            count,
            row_bytes: 0,
        }
    }

    /// Returns the revision of the first event, and the number of events.
    fn summary(changes: Option<RecentChanges<'_>>) -> Option<(i64, u32, usize)> {
        let (start, count) = match changes? {
            RecentChanges::Events(events) => (events[0].revision, events.len()),
            RecentChanges::Run(run) => (run.start, run.count as usize),
        };
        Some((start.main, start.sub, count))
    }

    fn at_revision(recent: &RecentEvents, main: i64, sub: u32) -> Option<(i64, u32, usize)> {
        summary(recent.changes_from_revision(Revision { main, sub }))
    }

    fn at_sequence(recent: &RecentEvents, sequence: u64) -> Option<(i64, u32, usize)> {
        summary(recent.changes_from_sequence(sequence))
    }

    #[test]
    fn finds_events_by_revision_and_sequence_and_keeps_unpersisted_ones() {
        let mut recent = RecentEvents::starting_after(1);
        for main in 2..502 {
            recent.append(&mut vec![event(main, 0, 20), event(main, 1, 20)]);
        }
        assert_eq!(at_revision(&recent, 0, 0), Some((2, 0, 256)));
        assert_eq!(at_revision(&recent, 2, 1), Some((2, 1, 255)));
        assert_eq!(at_revision(&recent, 129, 2), Some((130, 0, 256)));
        assert_eq!(at_revision(&recent, 502, 0), None);
        assert_eq!(at_sequence(&recent, 257), Some((130, 1, 255)));
        assert_eq!(at_sequence(&recent, 1000), None);
        assert!(recent.find(Revision { main: 501, sub: 1 }).is_some());
        assert!(recent.find(Revision { main: 501, sub: 2 }).is_none());
        assert!(recent.evict(0).is_none(), "nothing is written yet");
        recent.mark_persisted(511);
        assert!(recent.evict(0).is_some());
        assert!(recent.evict(0).is_none(), "the next chunk is not written");
        assert_eq!(recent.first_revision(), Revision { main: 129, sub: 2 });
        assert_eq!(at_sequence(&recent, 255), None);
        assert_eq!(at_revision(&recent, 2, 0), Some((130, 0, 256)));
        recent.mark_persisted(1000);
        while recent.evict(0).is_some() {}
        assert_eq!(recent.bytes, 0);
        assert_eq!(recent.first_revision(), Revision { main: 501, sub: 2 });
        recent.append(&mut vec![event(502, 0, 20)]);
        assert_eq!(at_sequence(&recent, 1000), Some((502, 0, 1)));
    }

    #[test]
    fn transactions_can_be_partially_evicted() {
        let mut recent = RecentEvents::starting_after(1);
        let mut events: Vec<_> = (0..300).map(|sub| event(2, sub, 20)).collect();
        recent.append(&mut events);
        recent.append(&mut vec![event(3, 0, 20)]);
        recent.mark_persisted(299);
        assert!(recent.evict(0).is_some());
        assert!(recent.evict(0).is_none());
        assert_eq!(recent.first_revision(), Revision { main: 2, sub: 256 });
    }

    #[test]
    fn large_events_stay_within_the_budget() {
        const BUDGET: usize = 4 << 20;
        let mut recent = RecentEvents::starting_after(1);
        for main in 2..102 {
            recent.append(&mut vec![event(main, 0, 1 << 20)]);
            recent.mark_persisted(main as u64 - 1);
            while recent.evict(BUDGET).is_some() {}
            assert!(recent.bytes <= BUDGET);
        }
        assert!(recent.find(Revision::start_of(101)).is_some());
    }

    #[test]
    fn the_number_of_small_events_is_limited() {
        let mut recent = RecentEvents::starting_after(1);
        let count = (MAX_CHUNKS + 1) * CHUNK_EVENTS;
        recent.append(&mut (0..count as u32).map(|sub| event(2, sub, 20)).collect());
        assert!(recent.evict(usize::MAX).is_none(), "nothing is written yet");
        recent.mark_persisted(count as u64);
        assert!(recent.evict(usize::MAX).is_some());
        assert!(recent.evict(usize::MAX).is_none());
    }

    #[test]
    fn events_between_runs_reserve_no_memory() {
        let mut recent = RecentEvents::starting_after(1);
        for number in 0..100 {
            recent.append(&mut vec![event(2, 11 * number, 20)]);
            let start = Revision {
                main: 2,
                sub: 11 * number + 1,
            };
            recent.append_run(DeletionRun {
                start,
                ..run(2, 10)
            });
        }
        let reserved = recent.chunks.iter().map(|chunk| match &chunk.content {
            ChunkContent::Events(events) => events.capacity(),
            ChunkContent::Run(_) => 0,
        });
        assert_eq!(reserved.sum::<usize>(), 100);
    }

    #[test]
    fn runs_count_all_their_events_and_are_evicted_before_compactions() {
        let mut recent = RecentEvents::starting_after(1);
        recent.append(&mut vec![event(2, 0, 20)]);
        recent.append_run(run(3, 1000));
        recent.append(&mut vec![event(4, 0, 20)]);
        recent.append_run(run(5, 10));
        assert_eq!(at_sequence(&recent, 1), Some((3, 0, 1000)));
        assert_eq!(at_revision(&recent, 3, 999), Some((3, 0, 1000)));
        assert!(recent.find(Revision { main: 3, sub: 999 }).is_none());
        assert_eq!(at_sequence(&recent, 1001), Some((4, 0, 1)));
        recent.mark_persisted(1002);
        assert!(recent.has_unpersisted_run());
        recent.mark_persisted(1012);
        assert!(!recent.has_unpersisted_run());
        assert!(recent.evict_runs(2).is_empty());
        assert_eq!(recent.evict_runs(4).len(), 2);
        assert_eq!(recent.first_revision(), Revision { main: 3, sub: 1000 });
        assert_eq!(at_revision(&recent, 4, 0), Some((4, 0, 1)));
    }

    #[test]
    #[should_panic(expected = "the revision falls")]
    fn a_stored_revision_is_not_used_again() {
        let mut recent = RecentEvents::starting_after(5);
        recent.append_run(run(5, 10));
    }

    #[test]
    #[should_panic(expected = "the revision falls")]
    fn a_recent_revision_is_not_used_again() {
        let mut recent = RecentEvents::starting_after(5);
        recent.append_run(run(6, 10));
        recent.append(&mut vec![event(6, 9, 20)]);
    }

    #[test]
    #[should_panic(expected = "the engine has the changes up to 2")]
    fn only_existing_changes_are_persisted() {
        let mut recent = RecentEvents::starting_after(5);
        recent.append(&mut vec![event(6, 0, 20)]);
        recent.mark_persisted(2);
    }
}
