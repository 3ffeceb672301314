//! A run: neighbouring keys that a transaction has deleted one after the other. The store keeps its
//! recent events in memory, for watchers and the persister. A large deletion adds runs to them,
//! instead of one event for each key.
//!
//! A request of a few bytes can delete every key. An event for each of them would need more memory
//! than the keys have in the index, and more time than their deletion. A run stands for the events
//! of many deletions. The persister, watchers and hashes create these events from the index when
//! they need them.
//!
//! The events are the same as if the transaction had created them. A compaction at or after the
//! run's revision removes the deletions from the index, so it first evicts the run from the recent
//! events.

use std::ops::ControlFlow;

use crate::event::{Event, EventKind, PrevKv};
use crate::index::{Index, KeyVersions, PackedKey, SkipPolicy};
use crate::record::{self, deletion_kv};
use crate::revision::Revision;

/// Deletions with consecutive revisions, in the order of their keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeletionRun {
    /// The first deleted key.
    pub(crate) from: Box<[u8]>,
    /// The end of the range of the deleted keys, which is not a part of it.
    pub(crate) to: Box<[u8]>,
    /// The revision of the first deletion.
    pub(crate) start: Revision,
    pub(crate) count: u32,
    /// The size of the rows that the deletions need in the engine.
    pub(crate) row_bytes: usize,
}

impl DeletionRun {
    /// Returns the revision after the last deletion.
    pub(crate) fn end(&self) -> Revision {
        Revision {
            main: self.start.main,
            sub: self.start.sub + self.count,
        }
    }

    pub(crate) fn memory_cost(&self) -> usize {
        size_of::<Self>() + self.from.len() + self.to.len()
    }
}

/// Encodes the record of a deletion, which contains only the key. Replaces the content of `out`.
pub(crate) fn encode_record(key: PackedKey<'_>, out: &mut Vec<u8>) {
    out.clear();
    record::put_key_header(out, key.len());
    key.append_to(out);
}

/// Creates the event of a deletion. `scratch` is a reusable buffer.
pub(crate) fn deletion_event(
    key: PackedKey<'_>,
    revision: Revision,
    prev: PrevKv,
    scratch: &mut Vec<u8>,
) -> Event {
    encode_record(key, scratch);
    Event {
        kind: EventKind::Delete,
        revision,
        kv: deletion_kv(scratch, revision.main),
        key: record::key_range(scratch).expect("a record starts with its key"),
        prev,
        lease: 0,
    }
}

impl Index {
    /// Visits the deletions of a run from revision `from` on, in order. Returns false if some are
    /// missing, because a compaction has removed them.
    pub(crate) fn visit_run(
        &self,
        run: &DeletionRun,
        from: Revision,
        visit: &mut dyn FnMut(PackedKey<'_>, Revision, &KeyVersions),
    ) -> bool {
        let mut next = run.start.max(from);
        let end = run.end();

        let _ = self.tree.walk(
            &run.from,
            Some(&run.to),
            SkipPolicy::Nothing,
            &mut |leaf, range| {
                for at in range {
                    let entry = &leaf.entries()[at];
                    let deletion = entry.before(end).map(|version| version.revision());
                    // The range can contain other keys, which this transaction has not deleted or
                    // has deleted in another run. A key belongs to the run only if its last version
                    // before the run's end has exactly the revision that the run needs next.
                    if deletion == Some(next) {
                        visit(leaf.key(at), next, entry);
                        next = next.next();
                    }
                }
                ControlFlow::Continue(())
            },
        );
        next == end
    }
}
