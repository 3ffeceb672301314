//! Returns the events since a revision, for watchers. The newest events come from the recent events
//! in memory, and older ones are created from the records in the engine.
//!
//! The events are in order and without gaps, up to the committed revision. `events` returns only
//! whole main revisions, and `revision_events` returns one of them in parts.

use std::ops::ControlFlow;

use metastore_engine::Keyspace;

use crate::Error;
use crate::event::{Event, EventKind, EventLimits, Events, PrevKv};
use crate::index::deletion_run::{DeletionRun, deletion_event};
use crate::recent_events::RecentChanges;
use crate::record::{self, KeyValue, deletion_kv};
use crate::revision::Revision;
use crate::shared::StoreInner;

/// Number of changes that are copied, or of keys that are looked up, per lock.
const CHANGES_PER_LOCK: usize = 128;

/// Collects the events of one result, and applies the limits.
struct EventCollector {
    events: Vec<Event>,
    limits: EventLimits,
    /// Whether the result may end in the middle of a revision.
    splits: bool,
    bytes: usize,
    /// The main revision that is being collected.
    main: i64,
    /// The number of events before that revision.
    before: usize,
}

/// The reason for which reading the recent events has ended.
enum CollectEnd {
    /// The end or a limit was reached; this is the revision of the next event.
    At(Revision),
    /// The change at this revision has left the recent events meanwhile, and must be read from the
    /// engine.
    Evicted(Revision),
}

impl StoreInner {
    /// See [`crate::Store::events`].
    pub(crate) fn events(&self, from: i64, limits: &EventLimits) -> Result<Events, Error> {
        let revision = self.revision();
        let from = from.max(1);
        self.check_events(from, limits)?;
        let mut collector = EventCollector::new(from, limits, false);
        let end = Revision::start_of(revision + 1);
        let next = self.collect_events(Revision::start_of(from), end, &mut collector)?;
        Ok(Events {
            events: collector.events,
            next: next.main.max(from),
            revision,
        })
    }

    /// Returns the events of one main revision, starting at `from`, until a limit is reached. Also
    /// returns the revision of the next event if there may be more.
    pub(crate) fn revision_events(
        &self,
        from: Revision,
        limits: &EventLimits,
    ) -> Result<(Vec<Event>, Option<Revision>), Error> {
        self.check_events(from.main, limits)?;
        let mut collector = EventCollector::new(from.main, limits, true);
        let end = Revision::start_of(from.main.min(self.revision()) + 1);
        let next = self.collect_events(from, end, &mut collector)?;
        Ok((collector.events, (next < end).then_some(next)))
    }

    /// Returns an error if the events from main revision `from` on are compacted. If the caller
    /// accepts compacted events, it is an error only if the compaction may already have removed
    /// them: it first waits for the pins with which watchers protect their events.
    fn check_events(&self, from: i64, limits: &EventLimits) -> Result<(), Error> {
        let first = if limits.compacted {
            self.pins.complete_from()
        } else {
            self.compact_revision()
        };
        if from < first {
            return Err(self.compacted_error());
        }
        Ok(())
    }

    /// Collects the events in `[from, end)`. Returns the revision at which it stopped.
    fn collect_events(
        &self,
        from: Revision,
        end: Revision,
        collector: &mut EventCollector,
    ) -> Result<Revision, Error> {
        let mut next = from;
        while next < end {
            let covered_from = self.recent.read().first_revision();
            // The recent events are complete from `covered_from` on. The engine has the earlier
            // ones.
            if next >= covered_from {
                match self.collect_recent_events(next, end, collector) {
                    CollectEnd::At(at) => return Ok(at),
                    CollectEnd::Evicted(at) => next = at,
                }
            } else {
                let to = covered_from.min(end);
                next = self.collect_from_engine(next, to, collector)?;
                // A limit has ended the result.
                if next < to {
                    break;
                }
            }
        }
        Ok(next)
    }

    fn collect_recent_events(
        &self,
        from: Revision,
        end: Revision,
        collector: &mut EventCollector,
    ) -> CollectEnd {
        let mut next = from;
        loop {
            let run = {
                let recent = self.recent.read();
                if recent.first_revision() > next {
                    return CollectEnd::Evicted(next);
                }
                match recent.changes_from_revision(next) {
                    None => return CollectEnd::At(end),
                    Some(RecentChanges::Run(run)) => run.clone(),
                    Some(RecentChanges::Events(events)) => {
                        for event in events.iter().take(CHANGES_PER_LOCK) {
                            if event.revision >= end {
                                return CollectEnd::At(end);
                            }
                            if let ControlFlow::Break(at) = collector.add(event.clone()) {
                                return CollectEnd::At(at);
                            }
                            next = event.revision.next();
                        }
                        continue;
                    }
                }
            };

            // The events of a run of deletions are created from the index, now that `recent` is
            // unlocked.
            if run.start >= end {
                return CollectEnd::At(end);
            }
            let mut events = Vec::with_capacity(run.count as usize);
            if !self.append_run_events(&run, next, &mut events) {
                // A compaction has removed the deletions from the index. It has evicted the run
                // before that, so the next attempt reads from the engine.
                return CollectEnd::Evicted(next);
            }

            for event in events {
                if let ControlFlow::Break(at) = collector.add(event) {
                    return CollectEnd::At(at);
                }
            }
            next = run.end();
        }
    }

    /// Appends the events of a run from revision `from` on. Returns false if some are missing,
    /// because a compaction has removed the deletions from the index.
    pub(crate) fn append_run_events(
        &self,
        run: &DeletionRun,
        from: Revision,
        events: &mut Vec<Event>,
    ) -> bool {
        let mut scratch = Vec::new();
        let index = self.index.read();
        index.visit_run(run, from, &mut |key, revision, entry| {
            let prev = entry.prev_for_transaction(revision.main);
            events.push(deletion_event(key, revision, prev, &mut scratch));
        })
    }

    /// Collects the events in `[from, to)` from the engine. Returns the revision at which it
    /// stopped.
    fn collect_from_engine(
        &self,
        from: Revision,
        to: Revision,
        collector: &mut EventCollector,
    ) -> Result<Revision, Error> {
        let first = collector.events.len();
        let mut next = to;
        let mut corrupt = None;
        let start = from.to_key();
        let end = to.to_key();
        self.engine
            .scan(Keyspace::Record, &start, Some(&end), &mut |key, row| {
                // An empty record marks where a restore has raised the revision. It changes no key.
                if row.is_empty() {
                    return ControlFlow::Continue(());
                }
                let Some(event) = Revision::from_key(key).and_then(|at| stored_event(at, row))
                else {
                    corrupt = Some(key.to_vec());
                    return ControlFlow::Break(());
                };
                collector.add(event).map_break(|at| next = at)
            })?;
        if let Some(key) = corrupt {
            return Err(Error::Corrupt(format!("record {key:02x?} is unreadable")));
        }

        // The result is incomplete if a compaction started meanwhile.
        self.check_events(from.main, &collector.limits)?;
        if collector.limits.with_prev
            && let Some(events) = collector.events.get_mut(first..)
        {
            self.set_prev_kvs(events);
        }
        Ok(next)
    }

    /// Sets `prev` of events from the engine, by looking up the previous version of their keys in
    /// the index.
    pub(crate) fn set_prev_kvs(&self, events: &mut [Event]) {
        for chunk in events.chunks_mut(CHANGES_PER_LOCK) {
            let index = self.index.read();
            for event in chunk {
                if event.prev == PrevKv::Unknown {
                    let entry = index.tree.get(event.key());
                    event.prev = entry.map_or(PrevKv::None, |entry| {
                        entry.prev_for_transaction(event.revision.main)
                    });
                }
            }
        }
    }
}

impl EventCollector {
    fn new(main: i64, limits: &EventLimits, splits: bool) -> Self {
        Self {
            events: Vec::new(),
            limits: *limits,
            splits,
            bytes: 0,
            main,
            before: 0,
        }
    }

    /// Adds the next event. If a limit excludes it, breaks with the revision of the first event
    /// that is not in the result.
    fn add(&mut self, event: Event) -> ControlFlow<Revision> {
        let revision = event.revision;
        let is_next_main = revision.main != self.main;
        let is_full = self.events.len() >= self.limits.events || self.bytes >= self.limits.bytes;
        if is_full && !self.events.is_empty() && (is_next_main || self.splits) {
            return ControlFlow::Break(revision);
        }

        if is_next_main {
            self.main = revision.main;
            self.before = self.events.len();
        }
        // A revision with too many events is left out completely.
        if !self.splits && self.events.len() - self.before == self.limits.revision_events {
            self.events.truncate(self.before);
            return ControlFlow::Break(Revision::start_of(revision.main));
        }

        self.bytes += event.kv.len();
        self.events.push(event);
        ControlFlow::Continue(())
    }
}

/// Creates the event of a record. Its previous key-value is unknown, unless the event created the
/// key.
pub(crate) fn stored_event(revision: Revision, row: &[u8]) -> Option<Event> {
    let key = record::key_range(row)?;
    if record::is_deletion(row) {
        return Some(Event {
            kind: EventKind::Delete,
            revision,
            kv: deletion_kv(row, revision.main),
            key,
            prev: PrevKv::Unknown,
            lease: 0,
        });
    }

    let decoded = KeyValue::decode(row)?;
    let created = decoded.create_revision == revision.main;
    Some(Event {
        kind: EventKind::Put,
        revision,
        lease: decoded.lease,
        kv: row.into(),
        key,
        prev: if created {
            PrevKv::None
        } else {
            PrevKv::Unknown
        },
    })
}
