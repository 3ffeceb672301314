//! Copies the readable rows of a corrupt engine to an empty one, for `snapshot save --salvage`. The
//! caller tries several sources with [`copy_rows`], applies the rest of the raft log to the copy,
//! and finally calls [`remove_lost_values`].
//!
//! Each version of a key has a record in the keyspace `Record`, and a row in `Meta`. A lost row of
//! `Meta` is computed from the record. If the record is lost, the row in `Meta` still has
//! everything but the value. The copy then gets a record with a placeholder as its value, so that
//! later commands of the log get their original revisions. The keyspace `System` has the rest of
//! the state, such as leases and users.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use metastore_engine::{Batch, Engine, Keyspace, ReadRows, SalvagedRows};

use crate::meta_row::MetaRow;
use crate::system_rows::{APPLIED_KEY, SCHEDULED_REVISION_KEY};
use crate::{Error, KeyValue, Revision, put_record};

const PLACEHOLDER: &[u8] = b"\0lost value \x9c\x41\xe7\x0b\x5d\xf2\x86\x3a\xc8\x17\x6e\xb4";

type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), Error>;

/// What a copy is known to contain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Completeness {
    /// The copy has all revisions, although some may have a placeholder as their value.
    pub has_revisions: bool,
    /// No value of the copy is a placeholder.
    pub has_values: bool,
    /// The copy has all rows of `System`, and none of them is outdated.
    pub has_system_rows: bool,
    /// The copy has the position in the log to which its rows belong.
    pub has_applied: bool,
}

impl Completeness {
    pub fn is_complete(self) -> bool {
        self.has_revisions && self.has_values && self.has_system_rows
    }
}

/// Adds the rows of `source` that `target` lacks. `known` says what `target` already has, and is
/// updated.
///
/// # Errors
/// Fails if the target fails. Unreadable rows of the source are no error.
pub fn copy_rows(
    source: &SalvagedRows,
    target: &dyn Engine,
    known: &mut Completeness,
) -> Result<(), Error> {
    // The rows of `Meta` are needed only if some records could not be read.
    if !known.has_revisions {
        let has_records = scan_revisions(source, Keyspace::Record, &mut |key, record| {
            write_record(target, key, record)
        })?;
        known.has_values = has_records;
        known.has_revisions = has_records
            || scan_revisions(source, Keyspace::Meta, &mut |key, row| {
                write_placeholder(target, key, row)
            })?;
    }

    if !known.has_values {
        known.has_values = true;
        // Each lost value is looked up singly. A lookup reads fewer blocks than a scan, so it can
        // succeed where the scan has failed.
        scan(target, Keyspace::Record, &[], &mut |key, record| {
            if KeyValue::decode(record).is_some_and(|kv| kv.value == PLACEHOLDER) {
                match source.rows.get(Keyspace::Record, key) {
                    Ok(Some(record)) => write_record(target, key, &record)?,
                    _ => known.has_values = false,
                }
            }
            Ok(())
        })??;
    }

    if !known.has_system_rows {
        let mut add = |name: &[u8], value: &[u8]| match target.get(Keyspace::System, name)? {
            Some(_) => Ok(()),
            None => write_system(target, name, value),
        };
        let is_read = scan(&*source.rows, Keyspace::System, &[], &mut add)?.is_ok();
        // If the source is not exact, its rows can be missing or outdated although all reads
        // succeed.
        let is_exact = source.is_complete[Keyspace::System as usize];
        known.has_system_rows = is_read && is_exact;

        // The row with the position in the log is also looked up singly, in case the scan has
        // failed before it.
        if let Ok(applied) = source.rows.get(Keyspace::System, APPLIED_KEY) {
            known.has_applied |= is_exact;
            applied.map_or(Ok(()), |applied| add(APPLIED_KEY, &applied))?;
        }
    }
    Ok(())
}

/// Removes each placeholder, together with the earlier versions of its key, one of which would
/// otherwise appear in place of the lost value. The old revisions are then incomplete, so the store
/// is marked as compacted at `revision`. Returns the keys whose current value is lost. No store may
/// be using the engine.
pub fn remove_lost_values(engine: &dyn Engine, revision: i64) -> Result<Vec<Vec<u8>>, Error> {
    // For each key with a placeholder, the revision of its last one.
    let mut placeholders = BTreeMap::new();
    scan(engine, Keyspace::Record, &[], &mut |key, record| {
        if let Some(kv) = KeyValue::decode(record).filter(|kv| kv.value == PLACEHOLDER) {
            placeholders.insert(kv.key.to_vec(), key.to_vec());
        }
        Ok(())
    })??;

    // In both scans, `key` is the key of the row, which is a revision. `changed` is the client's
    // key.
    scan(engine, Keyspace::Meta, &[], &mut |key, row| {
        let changed = MetaRow::decode(row).map(|row| row.key).unwrap_or_default();
        if placeholders
            .get(changed)
            .is_some_and(|last| key <= &last[..])
        {
            let mut batch = Batch::new();
            batch.delete(Keyspace::Record, key);
            batch.delete(Keyspace::Meta, key);
            engine.write(&batch)?;
        } else {
            // The key has a version after its last placeholder, so its current value is not lost.
            placeholders.remove(changed);
        }
        Ok(())
    })??;

    write_system(engine, SCHEDULED_REVISION_KEY, &revision.to_be_bytes())?;
    Ok(placeholders.into_keys().collect())
}

fn write_system(target: &dyn Engine, name: &[u8], value: &[u8]) -> Result<(), Error> {
    let mut batch = Batch::new();
    batch.put(Keyspace::System, name, value);
    Ok(target.write(&batch)?)
}

fn revision_of(key: &[u8]) -> Result<Revision, Error> {
    Revision::from_key(key).ok_or_else(|| Error::Corrupt(format!("{key:02x?} is not a revision")))
}

fn write_record(target: &dyn Engine, key: &[u8], record: &[u8]) -> Result<(), Error> {
    let mut batch = Batch::new();
    put_record(&mut batch, revision_of(key)?, record)?;
    Ok(target.write(&batch)?)
}

/// Creates the record for a row of `Meta`, unless the target has it already. A put gets the
/// placeholder as its value. A deletion has no value, so nothing of it is lost.
fn write_placeholder(target: &dyn Engine, key: &[u8], row: &[u8]) -> Result<(), Error> {
    if target.get(Keyspace::Meta, key)?.is_some() {
        return Ok(());
    }
    let unreadable = || Error::Corrupt(format!("index row {key:02x?} is unreadable"));
    let row = MetaRow::decode(row).ok_or_else(unreadable)?;
    let mut kv = KeyValue {
        key: row.key,
        create_revision: row.create,
        version: row.version,
        lease: row.lease,
        ..KeyValue::default()
    };

    if row.version > 0 {
        kv.mod_revision = revision_of(key)?.main;
        kv.value = PLACEHOLDER;
    }

    let mut record = Vec::new();
    kv.encode(&mut record);
    write_record(target, key, &record)
}

/// Visits the committed rows of `Record` or `Meta`. After an unreadable row, it continues at the
/// next readable revision. Returns whether no row is missing.
fn scan_revisions(
    source: &SalvagedRows,
    space: Keyspace,
    visit: Visitor<'_>,
) -> Result<bool, Error> {
    let mut from = Some(0);
    let mut is_complete = source.is_complete[space as usize];
    while let Some(mut main) = from.take() {
        let start = Revision::start_of(main).to_key();
        let read = scan(&*source.rows, space, &start, &mut |key, row| {
            main = revision_of(key)?.main;
            // The rows from `uncommitted_from` on belong to a transaction whose last part is
            // missing.
            match &source.uncommitted_from {
                Some(end) if key >= &end[..] => Ok(()),
                _ => visit(key, row),
            }
        })?;

        if read.is_err() {
            is_complete = false;
            from = find_readable(main, |main| {
                let start = Revision::start_of(main).to_key();
                source
                    .rows
                    .scan(space, &start, None, &mut |_, _| ControlFlow::Break(()))
                    .is_ok()
            });
        }
    }
    Ok(is_complete)
}

/// Returns the first readable main revision after the unreadable ones that follow `bad`. It doubles
/// the distance until it finds a readable revision, and then bisects.
fn find_readable(mut bad: i64, is_readable: impl Fn(i64) -> bool) -> Option<i64> {
    let mut steps = (0..63).map_while(|shift| bad.checked_add(1 << shift));
    let mut good = steps.find(|main| is_readable(*main))?;
    while good - bad > 1 {
        let middle = bad.midpoint(good);
        if is_readable(middle) {
            good = middle;
        } else {
            bad = middle;
        }
    }
    Some(good)
}

/// Visits the rows from `from` on. The outer error comes from `visit`, and the inner one from
/// reading `rows`.
fn scan(
    rows: &(impl ReadRows + ?Sized),
    space: Keyspace,
    from: &[u8],
    visit: Visitor<'_>,
) -> Result<Result<(), metastore_engine::Error>, Error> {
    let mut visited = Ok(());
    let read = rows.scan(space, from, None, &mut |key, row| {
        visited = visit(key, row);
        match visited {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    });
    visited.map(|()| read)
}
