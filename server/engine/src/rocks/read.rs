//! Reads from RocksDB: from the current state or from a snapshot.
//!
//! Guarantees: every read verifies the checksums of the blocks. A scan does not evict the blocks of single reads from
//! the cache.

use std::sync::Arc;

use rocksdb::{DB, ReadOptions, Snapshot};
use self_cell::self_cell;

use super::{Database, column_family, storage_error};
use crate::{EngineSnapshot, Error, Keyspace, ReadRows, RowVisitor};

/// Number of keys between two checks whether the keys are adjacent.
const ADJACENCY_CHECK_INTERVAL: usize = 16;

/// Maximum number of rows to step over before seeking to the next key.
const MAX_NEXT_CALLS: usize = 4;

pub(super) struct RocksReader<'a> {
    pub(super) db: &'a DB,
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

    /// Reads the first of `keys` by iterating over the rows, and continues while enough keys are adjacent. This costs a
    /// fifth of a separate lookup for each key.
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
            if number % ADJACENCY_CHECK_INTERVAL == 0 {
                if seeks > ADJACENCY_CHECK_INTERVAL / 4 {
                    return Ok(());
                }
                seeks = 0;
            }
            let mut steps = 0;
            while steps < MAX_NEXT_CALLS && rows.key().is_some_and(|current| current < key) {
                rows.next();
                steps += 1;
            }
            if rows.key().is_none_or(|current| current < key) {
                rows.status().map_err(|error| self.storage_error(error))?;
                rows.seek(key);
                seeks += 1;
            }
            let row = rows.item().filter(|(current, _)| *current == key);
            values.push(row.map(|(_, value)| value.to_vec()));
        }
        rows.status().map_err(|error| self.storage_error(error))
    }

    fn storage_error(&self, error: rocksdb::Error) -> Error {
        storage_error("read", self.db.path(), error)
    }
}

impl ReadRows for RocksReader<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let value = self
            .db
            .get_pinned_cf_opt(column_family(self.db, space), key, &self.options())
            .map_err(|error| self.storage_error(error))?;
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
            let value = value.map_err(|error| self.storage_error(error))?;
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
        rows.status().map_err(|error| self.storage_error(error))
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
