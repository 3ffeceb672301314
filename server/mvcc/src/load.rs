//! Builds the key index from the rows of the engine, when a store is opened or gets another engine.
//! The keyspace `Meta` has one *index row* for each version of a key, in the order of revisions.
//!
//! Loading reads the index rows and the system rows once, and no values. Besides the index, it
//! needs only a small fraction of the index's memory.

use std::ops::ControlFlow;

use metastore_engine::{Engine, Keyspace};

use crate::index::{Index, KeyVersions, Tree, Version, sort_prefix};
use crate::meta_row::MetaRow;
use crate::revision::Revision;
use crate::system_rows::{
    APPLIED_KEY, FINISHED_REVISION_KEY, SCHEDULED_REVISION_KEY, system_revision,
};
use crate::{Error, Options};

/// Minimum size of a batch of rows. The tree is built in bulk from the first batch, which is faster
/// than adding the keys one by one.
const MIN_BATCH_BYTES: usize = 10 << 20;
/// A later batch has the size of all earlier rows divided by this number. So batches grow with the
/// tree, and each leaf gets several keys at a time.
const BATCH_SHARE: usize = 32;
const MAX_BATCH_BYTES: usize = 256 << 20;

pub(crate) struct LoadedStore {
    pub(crate) index: Index,
    pub(crate) revision: i64,
    /// The compaction revision; -1 if never compacted.
    pub(crate) scheduled: i64,
    /// The revision of the last finished compaction; -1 if there is none.
    pub(crate) finished: i64,
    /// The position in the raft log to which the engine's rows belong (see `Writer::set_applied`).
    pub(crate) applied: Option<Vec<u8>>,
}

pub(crate) fn load(engine: &dyn Engine, options: &Options) -> Result<LoadedStore, Error> {
    load_in_batches(engine, options, MIN_BATCH_BYTES)
}

fn load_in_batches(
    engine: &dyn Engine,
    options: &Options,
    min_batch_bytes: usize,
) -> Result<LoadedStore, Error> {
    let scheduled = system_revision(engine, SCHEDULED_REVISION_KEY)?;
    let finished = system_revision(engine, FINISHED_REVISION_KEY)?;
    let applied = engine.get(Keyspace::System, APPLIED_KEY)?;

    let mut loader = IndexLoader {
        index: Index::new(options),
        compacted: finished,
        batch: RowBatch::default(),
        min_batch_bytes,
        loaded_bytes: 0,
        newest: 1,
    };
    loader.read(engine)?;

    // The compaction revision is greater than the revision of all rows if a restore or a forced new
    // cluster has raised the store's revision.
    let revision = loader.newest.max(scheduled);
    let mut index = loader.index;
    index.tip = revision;
    // The loaded versions were counted as writes, but usage reports show only new ones.
    index.usage.reset_writes();
    Ok(LoadedStore {
        index,
        revision,
        scheduled,
        finished,
        applied,
    })
}

/// Loads the rows into an index, in batches. The rows of a batch are sorted by key, because
/// neighbouring keys are in the same leaf.
struct IndexLoader {
    index: Index,
    /// The revision of the last finished compaction; -1 if there is none.
    compacted: i64,
    batch: RowBatch,
    min_batch_bytes: usize,
    /// Size of all earlier batches.
    loaded_bytes: usize,
    /// The greatest main revision so far; 1 in an empty store.
    newest: i64,
}

impl IndexLoader {
    fn read(&mut self, engine: &dyn Engine) -> Result<(), Error> {
        let mut corrupt = None;
        engine.scan(Keyspace::Meta, &[], None, &mut |key, row| {
            let Some((revision, row)) = Revision::from_key(key).zip(MetaRow::decode(row)) else {
                corrupt = Some(key.to_vec());
                return ControlFlow::Break(());
            };
            self.push(revision, &row);
            ControlFlow::Continue(())
        })?;
        if let Some(key) = corrupt {
            return Err(Error::Corrupt(format!(
                "index row {key:02x?} is unreadable"
            )));
        }

        self.add_batch();
        Ok(())
    }

    fn push(&mut self, revision: Revision, row: &MetaRow<'_>) {
        self.newest = self.newest.max(revision.main);
        self.batch.push(revision, row);
        let full = self.min_batch_bytes.max(self.loaded_bytes / BATCH_SHARE);
        if self.batch.byte_len() >= full.min(MAX_BATCH_BYTES) {
            self.add_batch();
        }
    }

    /// Adds the rows of the batch to the index, and empties the batch.
    fn add_batch(&mut self) {
        let order = self.batch.sorted();
        if self.loaded_bytes == 0 {
            let entries = BatchEntries {
                batch: &self.batch,
                order: &order,
                index: &mut self.index,
                compacted: self.compacted,
            };
            let tree = Tree::from_sorted(entries);
            self.index.tree = tree;
        } else {
            for (_, at) in &order {
                let row = &self.batch.rows[*at as usize];
                add_version(&mut self.index, self.batch.key(row), row, self.compacted);
            }
        }

        self.loaded_bytes += self.batch.byte_len();
        self.batch.clear();
    }
}

/// Adds a version to the index, which must have all earlier ones of the key.
fn add_version(index: &mut Index, key: &[u8], row: &Row, compacted: i64) {
    let mut superseded = None;
    let mut is_new = false;
    index.tree.edit(key, &mut |entry| match entry {
        Some(entry) => {
            superseded = Some(entry.current);
            entry.push_version(row.version, row.lease);
            None
        }
        None => {
            let entry = row.new_entry(compacted);
            is_new = entry.is_some();
            entry
        }
    });

    if is_new {
        index.count_key(key);
    }
    index.count_write(key, &row.version, superseded.as_ref());
}

/// Converts the sorted rows of a batch to index entries, one at a time, as the tree requests them.
struct BatchEntries<'b, 'i> {
    batch: &'b RowBatch,
    /// The rest of [`RowBatch::sorted`]. The second number of each pair is the position of a row.
    order: &'b [(u64, u32)],
    /// The index in whose sums the keys and versions are counted.
    index: &'i mut Index,
    compacted: i64,
}

impl<'b> Iterator for BatchEntries<'b, '_> {
    type Item = (&'b [u8], KeyVersions);

    fn next(&mut self) -> Option<Self::Item> {
        let batch = self.batch;
        let mut item = None::<Self::Item>;
        while let Some(((_, at), rest)) = self.order.split_first() {
            let row = &batch.rows[*at as usize];
            let key = batch.key(row);
            match &mut item {
                Some((item, _)) if *item != key => break,
                Some((_, entry)) => {
                    self.index
                        .count_write(key, &row.version, Some(&entry.current));
                    entry.push_version(row.version, row.lease);
                }
                None => {
                    self.index.count_write(key, &row.version, None);
                    item = row.new_entry(self.compacted).map(|entry| (key, entry));
                }
            }
            self.order = rest;
        }

        if let Some((key, _)) = &item {
            self.index.count_key(key);
        }
        item
    }
}

/// An index row in a batch. `key` and `key_len` locate its key in [`RowBatch::arena`].
struct Row {
    version: Version,
    lease: i64,
    key: u32,
    key_len: u32,
}

impl Row {
    /// Returns the index entry for a key whose first version is this row. Returns `None` for a
    /// deletion at the revision of the last compaction, which only the engine keeps for watchers.
    /// Such a deletion still counts in the sums of the index, until the next compaction removes it.
    fn new_entry(&self, compacted: i64) -> Option<KeyVersions> {
        let is_kept_deletion = !self.version.is_live() && self.version.main == compacted;
        (!is_kept_deletion).then_some(KeyVersions {
            value: None,
            older: None,
            current: self.version,
            lease: self.lease,
        })
    }
}

/// Rows in the order of their revisions.
#[derive(Default)]
struct RowBatch {
    /// The keys of all rows, one after the other.
    arena: Vec<u8>,
    rows: Vec<Row>,
    /// Length of the prefix that all keys have in common.
    shared: usize,
}

impl RowBatch {
    fn byte_len(&self) -> usize {
        self.arena.len() + self.rows.len() * size_of::<Row>()
    }

    /// Removes all rows, but keeps the memory for others.
    fn clear(&mut self) {
        self.arena.clear();
        self.rows.clear();
    }

    fn push(&mut self, revision: Revision, row: &MetaRow<'_>) {
        if self.rows.is_empty() {
            self.shared = row.key.len();
        } else {
            let first = &self.arena[..self.shared];
            let same = first.iter().zip(row.key).take_while(|(a, b)| a == b);
            self.shared = same.count();
        }

        self.rows.push(Row {
            version: Version {
                main: revision.main,
                create: row.create,
                version: row.version,
                sub: revision.sub,
                record_len: row.record_len,
            },
            lease: row.lease,
            key: self.arena.len() as u32,
            key_len: row.key.len() as u32,
        });
        self.arena.extend_from_slice(row.key);
    }

    fn key(&self, row: &Row) -> &[u8] {
        let start = row.key as usize;
        &self.arena[start..start + row.key_len as usize]
    }

    /// Returns the positions of the rows, sorted by key and then by revision. Each comes with the
    /// first eight bytes of its key after the common prefix, which decide most comparisons.
    fn sorted(&self) -> Vec<(u64, u32)> {
        let head = |row: &Row| sort_prefix(&self.key(row)[self.shared..]);
        let rows = self.rows.iter().enumerate();
        let mut order: Vec<_> = rows.map(|(at, row)| (head(row), at as u32)).collect();
        order.sort_unstable_by(|a, b| {
            a.0.cmp(&b.0)
                .then_with(|| {
                    let key = |at: u32| &self.key(&self.rows[at as usize])[self.shared..];
                    key(a.1).cmp(key(b.1))
                })
                .then(a.1.cmp(&b.1))
        });
        order
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use metastore_engine::{Batch, Kind, Options};
    use proptest::prelude::*;

    use super::*;

    /// Creates an engine with these puts and deletions, which was last compacted at `compacted`.
    fn filled_engine(directory: &Path, writes: &[(u8, bool)], compacted: i64) -> Arc<dyn Engine> {
        let engine = metastore_engine::open(Kind::Memory, directory, Options::default());
        let engine = engine.expect("an engine");
        let (mut batch, mut row) = (Batch::new(), Vec::new());
        batch.put(
            Keyspace::System,
            FINISHED_REVISION_KEY,
            &compacted.to_be_bytes(),
        );
        for (main, (key, is_put)) in (2..).zip(writes) {
            row.clear();
            let meta = MetaRow {
                key: &[*key],
                create: if *is_put { main } else { 0 },
                version: i64::from(*is_put),
                lease: 0,
                record_len: 10,
            };
            meta.encode(&mut row);
            batch.put(Keyspace::Meta, &Revision::start_of(main).to_key(), &row);
        }
        engine.write(&batch).expect("written");
        engine
    }

    #[test]
    fn rows_with_the_greatest_revision_are_rejected() {
        let mut row = Vec::new();
        let meta = MetaRow {
            key: b"a",
            create: 2,
            version: 1,
            lease: 0,
            record_len: 10,
        };
        meta.encode(&mut row);
        let revision = i64::MAX.to_be_bytes();
        let key = Revision::start_of(i64::MAX).to_key();
        for (keyspace, name, value) in [
            (Keyspace::System, SCHEDULED_REVISION_KEY, &revision[..]),
            (Keyspace::System, FINISHED_REVISION_KEY, &revision[..]),
            (Keyspace::Meta, &key[..], &row[..]),
        ] {
            let directory = tempfile::tempdir().expect("a directory");
            let engine = filled_engine(directory.path(), &[(1, true)], 0);
            assert!(load(&*engine, &crate::Options::default()).is_ok());
            let mut batch = Batch::new();
            batch.put(keyspace, name, value);
            engine.write(&batch).expect("written");
            assert!(
                load(&*engine, &crate::Options::default())
                    .is_err_and(|error| error.is_corruption())
            );
        }
    }

    proptest! {
        #[test]
        fn index_is_independent_of_the_batch_size(
            writes in proptest::collection::vec((0..20u8, any::<bool>()), 0..200),
            compacted in 0..200i64,
        ) {
            let directory = tempfile::tempdir().expect("a directory");
            let engine = filled_engine(directory.path(), &writes, compacted);
            let load = |batch| load_in_batches(&*engine, &crate::Options::default(), batch).expect("loaded");
            let (single, multiple) = (load(usize::MAX), load(1));
            prop_assert_eq!(single.revision, multiple.revision);
            let (single, multiple) = (single.index, multiple.index);
            prop_assert_eq!(single.size(), multiple.size());
            prop_assert_eq!(single.size().versions, writes.len() as u64);
            prop_assert_eq!(single.logical_bytes(), multiple.logical_bytes());
            prop_assert_eq!(single.in_use_bytes(), multiple.in_use_bytes());
            prop_assert_eq!(single.tree.live(), multiple.tree.live());
            for key in 0..20 {
                let (single, multiple) = (single.tree.get(&[key]), multiple.tree.get(&[key]));
                for at in 0..202 {
                    let version = |entry: Option<&KeyVersions>| entry?.at(at).copied();
                    prop_assert_eq!(version(single), version(multiple));
                }
            }
        }
    }
}
