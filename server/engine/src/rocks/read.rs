//! Reads from RocksDB: from the current state or from a snapshot.
//!
//! Guarantees: every read verifies the checksums of the blocks. A scan does not evict the blocks of
//! single reads from the cache.

use std::ops::ControlFlow;
use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{DB, ReadOptions, Snapshot};
use self_cell::self_cell;

use super::{Database, column_family, column_family_name, scrub, storage_error};
use crate::{EngineSnapshot, Error, Keyspace, ReadRows, RowVisitor};

/// Keys count as adjacent while at most a quarter of each so many need a seek.
const ADJACENCY_CHECK_INTERVAL: usize = 16;

/// Maximum number of rows to step over before seeking to the next key.
const MAX_NEXT_CALLS: usize = 4;

pub(super) struct RocksReader<'a> {
    pub(super) db: &'a DB,
    pub(super) corrupt_read: Option<&'a Mutex<Option<Vec<u8>>>>,
    pub(super) snapshot: Option<&'a Snapshot<'a>>,
}

self_cell!(
    /// A snapshot that shares the database with the engine, and can outlive the engine.
    pub(super) struct RocksSnapshot {
        owner: Arc<Database>,
        #[covariant]
        dependent: Snapshot,
    }
);

impl RocksReader<'_> {
    fn options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        if let Some(snapshot) = self.snapshot {
            options.set_snapshot(snapshot);
        }
        options
    }

    /// Reads the first of `keys` by iterating over the rows, and continues while enough keys are
    /// adjacent. This costs a fifth of a separate lookup for each key.
    fn get_adjacent(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        values: &mut Vec<Option<Vec<u8>>>,
    ) -> Result<(), Error> {
        let mut rows = self
            .db
            .raw_iterator_cf_opt(column_family(self.db, space), self.options());
        let mut seeks = 0;
        for (number, &key) in keys.iter().enumerate() {
            // A seek visits each file of level 0.
            if seeks > ADJACENCY_CHECK_INTERVAL / 4 {
                break;
            }
            if number % ADJACENCY_CHECK_INTERVAL == 0 {
                seeks = 0;
            }
            let mut steps = 0;
            while steps < MAX_NEXT_CALLS && rows.key().is_some_and(|current| current < key) {
                rows.next();
                steps += 1;
            }
            if rows.key().is_none_or(|current| current < key) {
                rows.status()
                    .map_err(|error| self.read_error(space, keys[0], error))?;
                rows.seek(key);
                seeks += 1;
            }
            let row = rows.item().filter(|(current, _)| *current == key);
            values.push(row.map(|(_, value)| value.to_vec()));
        }
        rows.status()
            .map_err(|error| self.read_error(space, keys[0], error))
    }

    /// Reads the first key of up to `max_tables` SST files of records. A store reads the other
    /// keyspaces when it is opened.
    pub(super) fn open_tables(&self, max_tables: usize) {
        let space = Keyspace::Record;
        let tables = self.db.live_files().into_iter().flatten();
        let tables = tables.filter(|table| table.column_family_name == column_family_name(space));
        for key in tables.filter_map(|table| table.start_key).take(max_tables) {
            let end = [&key[..], &[0]].concat();
            // The scan records corruption, and the next read of that file gets any other error.
            let _ = self.scan(space, &key, Some(&end), &mut |_, _| ControlFlow::Break(()));
        }
    }

    /// Wraps the error of a read that began at `key`, and records corruption.
    #[cold]
    fn read_error(&self, space: Keyspace, key: &[u8], error: rocksdb::Error) -> Error {
        let error = storage_error("read", self.db.path(), error);
        if error.is_bad_block()
            && let Some(position) = self.corrupt_read
        {
            *position.lock() = Some(scrub::position_of(space, key));
        }
        error
    }
}

impl ReadRows for RocksReader<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let value = self
            .db
            .get_pinned_cf_opt(column_family(self.db, space), key, &self.options())
            .map_err(|error| self.read_error(space, key, error))?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn get_many(&self, space: Keyspace, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let mut values = Vec::with_capacity(keys.len());
        if keys.len() >= ADJACENCY_CHECK_INTERVAL {
            self.get_adjacent(space, keys, &mut values)?;
        }
        let remaining = keys[values.len()..].iter().copied();
        let results = self.db.batched_multi_get_cf_opt(
            column_family(self.db, space),
            remaining,
            true,
            &self.options(),
        );
        for value in results {
            let value = value.map_err(|error| self.read_error(space, keys[values.len()], error))?;
            values.push(value.map(|value| value.to_vec()));
        }
        Ok(values)
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        if to.is_some_and(|to| to <= from) {
            return Ok(());
        }
        let mut options = self.options();
        options.fill_cache(false);
        if let Some(to) = to {
            options.set_iterate_upper_bound(to);
        }
        let mut rows = self
            .db
            .raw_iterator_cf_opt(column_family(self.db, space), options);
        rows.seek(from);
        while let Some((key, value)) = rows.item() {
            if visit(key, value).is_break() {
                return Ok(());
            }
            rows.next();
        }
        rows.status()
            .map_err(|error| self.read_error(space, from, error))
    }
}

impl RocksSnapshot {
    pub(super) fn of(database: &Arc<Database>) -> Arc<Self> {
        Arc::new(Self::new(Arc::clone(database), |database| {
            database.db.snapshot()
        }))
    }

    fn reader(&self) -> RocksReader<'_> {
        RocksReader {
            db: &self.borrow_owner().db,
            corrupt_read: Some(&self.borrow_owner().corrupt_read),
            snapshot: Some(self.borrow_dependent()),
        }
    }
}

impl ReadRows for Arc<RocksSnapshot> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.reader().get(space, key)
    }

    fn get_many(&self, space: Keyspace, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>, Error> {
        self.reader().get_many(space, keys)
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        self.reader().scan(space, from, to, visit)
    }
}

impl EngineSnapshot for Arc<RocksSnapshot> {}
