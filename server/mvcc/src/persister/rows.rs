//! Encodes recent changes as rows of the engine, for the batches of the persister. It reads them
//! from `recent`, the store's list of its newest events, in which each has a sequence number. Each
//! change becomes a record in the keyspace `Record`, and a row without the value in `Meta`, from
//! which the index is loaded. Both have the revision as their key.

use std::ops::Range;

use metastore_engine::{Batch, Keyspace};

use crate::event::{Event, EventKind};
use crate::index::deletion_run::{DeletionRun, encode_record};
use crate::meta_row::MetaRow;
use crate::recent_events::RecentChanges;
use crate::record::KeyValue;
use crate::shared::StoreInner;

/// Number of changes that are encoded per lock of `recent`.
const CHANGES_PER_LOCK: usize = 64;

/// Adds the recent changes with the sequence numbers `changes` to a batch, and stops early when the
/// batch has `bytes`. Returns the sequence number of the first change that it has not added. `row`
/// is a reusable buffer.
pub(super) fn encode_changes(
    shared: &StoreInner,
    changes: Range<u64>,
    bytes: usize,
    batch: &mut Batch,
    row: &mut Vec<u8>,
) -> u64 {
    let mut at = changes.start;
    while at < changes.end && batch.byte_len() < bytes {
        let run = {
            let recent = shared.recent.read();
            let changes_at = recent.changes_from_sequence(at);
            match changes_at.expect("no change is evicted before it is written") {
                RecentChanges::Run(run) => run.clone(),
                RecentChanges::Events(events) => {
                    let remaining = usize::try_from(changes.end - at).unwrap_or(usize::MAX);
                    for event in events.iter().take(remaining.min(CHANGES_PER_LOCK)) {
                        encode_change(event, batch, row);
                        at += 1;
                        if batch.byte_len() >= bytes {
                            break;
                        }
                    }
                    continue;
                }
            }
        };

        // A run is encoded from the index. Its lock must not be taken while `recent` is locked,
        // because other threads take the two in the opposite order.
        encode_run(shared, &run, batch, row);
        at += u64::from(run.count);
    }
    at
}

/// Adds the deletions of a run to a batch. A run has no events, so its keys are read from the
/// index.
fn encode_run(shared: &StoreInner, run: &DeletionRun, batch: &mut Batch, row: &mut Vec<u8>) {
    let mut record = Vec::new();
    let mut key_buffer = Vec::new();
    let index = shared.index.read();
    let is_complete = index.visit_run(run, run.start, &mut |key, revision, _| {
        encode_record(key, &mut record);
        row.clear();
        let meta = MetaRow {
            key: key.read_into(&mut key_buffer),
            create: 0,
            version: 0,
            lease: 0,
            record_len: record.len() as u32,
        };
        meta.encode(row);

        let key = revision.to_key();
        batch.put(Keyspace::Record, &key, &record);
        batch.put(Keyspace::Meta, &key, row);
    });
    assert!(is_complete, "no deletion is compacted before it is written");
}

fn encode_change(event: &Event, batch: &mut Batch, row: &mut Vec<u8>) {
    let record = event.record();
    let (create, version) = match event.kind {
        EventKind::Delete => (0, 0),
        EventKind::Put => {
            KeyValue::decode(record).map_or((0, 0), |kv| (kv.create_revision, kv.version))
        }
    };

    row.clear();
    let meta = MetaRow {
        key: event.key(),
        create,
        version,
        lease: event.lease,
        record_len: record.len() as u32,
    };
    meta.encode(row);

    let key = event.revision.to_key();
    batch.put(Keyspace::Record, &key, record);
    batch.put(Keyspace::Meta, &key, row);
}
