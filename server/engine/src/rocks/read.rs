//! Implements [`ReadRows`] for RocksDB. The engine, its snapshots and the readers of a closed
//! database all read through a [`RocksReader`].
//!
//! Every read verifies the checksums of the blocks. A scan does not put its blocks into the cache,
//! so that it does not evict those that lookups of single keys need.

use std::ops::ControlFlow;
use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{DB, ReadOptions, Snapshot};
use self_cell::self_cell;

use super::database::{Database, column_family, column_family_name, storage_error};
use super::scrub;
use crate::locality::Attempt;
use crate::{EngineSnapshot, Error, Keyspace, Locality, ReadRows, RowVisitor};

/// `get_adjacent` counts its seeks in groups of this many keys. It gives up when more than a
/// quarter of a group have needed a seek.
const ADJACENCY_CHECK_INTERVAL: usize = 16;

/// Maximum number of rows to step over before seeking to the next key.
const MAX_NEXT_CALLS: usize = 4;

/// Size of the reads of a scan of all records. Their blocks are small, and with a system call for
/// each of them the scan takes nearly twice as long. Each file that the scan has reached gets a
/// buffer of this size.
const READAHEAD_BYTES: usize = 64 << 10;

/// Reads from a snapshot, or from the current state if `snapshot` is `None`.
pub(super) struct RocksReader<'a> {
    pub(super) db: &'a DB,
    /// A read that finds corruption stores its place here, as a position from which the scrub can
    /// verify it; see `Engine::take_corrupt_read`. This is `None` for a closed database.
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

    /// Appends the values of `keys` to `values`, by stepping through the rows with one iterator.
    /// For adjacent keys this costs a fifth of separate lookups. It stops early when too many keys
    /// are far apart, and the caller looks up the rest.
    fn get_adjacent(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        values: &mut Vec<Option<Vec<u8>>>,
    ) -> Result<Attempt, Error> {
        let mut rows = self
            .db
            .raw_iterator_cf_opt(column_family(self.db, space), self.options());
        let mut attempt = Attempt::default();
        let mut seeks = 0;
        for (number, &key) in keys.iter().enumerate() {
            // A seek is expensive, because it visits each file of level 0.
            if seeks > ADJACENCY_CHECK_INTERVAL / 4 {
                break;
            }
            if number % ADJACENCY_CHECK_INTERVAL == 0 {
                seeks = 0;
            }

            // The iterator steps over a few rows towards the key, and seeks only if that does not
            // reach it.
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
                attempt.seeks += 1;
            } else {
                attempt.adjacent += 1;
            }

            let row = rows.item().filter(|(current, _)| *current == key);
            values.push(row.map(|(_, value)| value.to_vec()));
        }

        rows.status()
            .map_err(|error| self.read_error(space, keys[0], error))?;
        Ok(attempt)
    }

    /// Makes RocksDB open up to `max_tables` SST files of the keyspace `Record`, by reading the
    /// first key of each. An open file stays readable if it is deleted. The files of the other
    /// keyspaces need no such read, because the store reads them when it is opened.
    pub(super) fn open_tables(&self, max_tables: usize) {
        let space = Keyspace::Record;
        let tables = self.db.live_files().into_iter().flatten();
        let tables = tables.filter(|table| table.column_family_name == column_family_name(space));
        for key in tables.filter_map(|table| table.start_key).take(max_tables) {
            let end = [&key[..], &[0]].concat();
            // The error can be ignored. The scan records corruption itself, and any other error
            // occurs again at the next read of that file.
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

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let mut values = Vec::with_capacity(keys.len());
        if keys.len() >= ADJACENCY_CHECK_INTERVAL && locality.start_batch() {
            locality.record(self.get_adjacent(space, keys, &mut values)?);
        }

        let remaining = keys[values.len()..].iter().copied();
        // The argument `true` says that the keys are sorted.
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
        // A scan that starts later is often short.
        if space == Keyspace::Record && from.is_empty() {
            options.set_readahead_size(READAHEAD_BYTES);
        }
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

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        self.reader().get_many(space, keys, locality)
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
