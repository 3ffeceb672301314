//! Reads the changes between two compactions from the engine, one batch for each step of the
//! compaction thread. The changed keys are the only ones that can have superseded versions. The
//! scan also hashes the records, for the hash at the new compaction revision.

use std::ops::ControlFlow;

use metastore_engine::Keyspace;

use crate::Error;
use crate::hash::hash_record;
use crate::index::Version;
use crate::record;
use crate::revision::Revision;
use crate::shared::StoreInner;

/// Size of the changed keys at which a step ends early, so that long keys do not need much memory.
const MAX_STEP_KEY_BYTES: usize = 1 << 20;

/// Reads the changes since the last compaction in batches.
pub(super) struct ChangeScan {
    /// The revision of the previous compaction.
    from: i64,
    /// The revision of this compaction.
    to: i64,
    /// The revision at which the next batch starts; `None` after the last batch.
    pub(super) next: Option<Revision>,
    /// Maximum number of rows in a batch.
    rows_max: usize,
    /// The keys that changed in the last batch, without duplicates.
    pub(super) keys: Vec<Box<[u8]>>,
    key_bytes: usize,
    /// The deletions in the last batch that were written at `from`, with their keys. The previous
    /// compaction has kept them for watchers that start at its revision.
    pub(super) kept_deletions: Vec<(Box<[u8]>, Version)>,
    /// The hash of all changes after `from` so far, and the number of hashed bytes. It is the tail
    /// of the compaction's hash, which also covers older records.
    pub(super) tail: u32,
    pub(super) tail_bytes: usize,
}

impl ChangeScan {
    pub(super) fn new(from: i64, to: i64, rows_max: usize) -> Self {
        Self {
            from,
            to,
            // The scan includes revision `from`, because this compaction removes the deletions that
            // the previous one has kept there.
            next: Some(Revision::start_of(from.max(0))),
            rows_max: rows_max.max(1),
            keys: Vec::new(),
            key_bytes: 0,
            kept_deletions: Vec::new(),
            tail: 0,
            tail_bytes: 0,
        }
    }

    /// Reads the next batch. Returns false after the last one.
    pub(super) fn collect(&mut self, shared: &StoreInner) -> Result<bool, Error> {
        let Some(start) = self.next.take() else {
            return Ok(false);
        };

        self.keys.clear();
        self.key_bytes = 0;
        self.kept_deletions.clear();

        let mut rows = 0;
        let mut read = Ok(());
        let end = Revision::start_of(self.to + 1).to_key();
        shared.engine.scan(
            Keyspace::Record,
            &start.to_key(),
            Some(&end),
            &mut |key, row| {
                if rows == self.rows_max || self.key_bytes >= MAX_STEP_KEY_BYTES {
                    self.next = Revision::from_key(key);
                    if self.next.is_none() {
                        read = Err(unreadable());
                    }
                    return ControlFlow::Break(());
                }
                rows += 1;
                read = self.add_change(key, row);
                match read {
                    Ok(()) => ControlFlow::Continue(()),
                    Err(_) => ControlFlow::Break(()),
                }
            },
        )?;
        read?;

        self.keys.sort_unstable();
        self.keys.dedup();
        Ok(true)
    }

    /// Hashes one record, and notes the key that it changes. `key` is the record's revision.
    fn add_change(&mut self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let revision = Revision::from_key(key).ok_or_else(unreadable)?;

        if revision.main > self.from {
            let (tail, bytes) = hash_record(self.tail, revision, row);
            self.tail = tail;
            self.tail_bytes += bytes;
        }

        // An empty record marks where a restore has raised the revision. It changes no key.
        if row.is_empty() {
            return Ok(());
        }
        let key = record::key_range(row).ok_or_else(unreadable)?;
        let key = &row[key.start as usize..key.end as usize];

        if revision.main == self.from && record::is_deletion(row) {
            let deletion = Version {
                main: revision.main,
                create: 0,
                version: 0,
                sub: revision.sub,
                record_len: row.len() as u32,
            };
            self.kept_deletions.push((key.into(), deletion));
            self.key_bytes += key.len();
        }
        if self.keys.last().is_none_or(|last| **last != *key) {
            self.keys.push(key.into());
            self.key_bytes += key.len();
        }
        Ok(())
    }
}

fn unreadable() -> Error {
    Error::Corrupt("a record is unreadable".to_owned())
}
