//! Copies the readable rows of a corrupt engine to an empty one.
//!
//! A row of `Meta` can be computed from its record. If the record is lost, that row still has
//! everything but the value. A placeholder then replaces the value, so that later commands get
//! their original revisions. [`remove_lost_values`] ends this.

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
    /// All revisions, at least as placeholders.
    pub has_revisions: bool,
    pub has_values: bool,
    pub has_system_rows: bool,
    /// The position in the log to which the rows belong.
    pub has_applied: bool,
}

impl Completeness {
    pub fn is_complete(self) -> bool {
        self.has_revisions && self.has_values && self.has_system_rows
    }
}

/// Adds the rows of `source` that `target` lacks.
///
/// # Errors
/// The target has failed.
pub fn copy_rows(
    source: &SalvagedRows,
    target: &dyn Engine,
    known: &mut Completeness,
) -> Result<(), Error> {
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
        // A lookup reads fewer blocks than a scan, so it can still succeed.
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
        let is_exact = source.is_complete[Keyspace::System as usize];
        known.has_system_rows = is_read && is_exact;
        if let Ok(applied) = source.rows.get(Keyspace::System, APPLIED_KEY) {
            known.has_applied |= is_exact;
            applied.map_or(Ok(()), |applied| add(APPLIED_KEY, &applied))?;
        }
    }
    Ok(())
}

/// Removes each placeholder with the earlier versions of its key. The history is then incomplete,
/// so it is marked as compacted at `revision`. Returns the keys whose current value is lost. No
/// store may use the engine.
pub fn remove_lost_values(engine: &dyn Engine, revision: i64) -> Result<Vec<Vec<u8>>, Error> {
    let mut placeholders = BTreeMap::new();
    scan(engine, Keyspace::Record, &[], &mut |key, record| {
        if let Some(kv) = KeyValue::decode(record).filter(|kv| kv.value == PLACEHOLDER) {
            placeholders.insert(kv.key.to_vec(), key.to_vec());
        }
        Ok(())
    })??;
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

/// Creates the record for a row of `Meta`, unless it exists. That of a deletion is complete.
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
        (kv.mod_revision, kv.value) = (revision_of(key)?.main, PLACEHOLDER);
    }
    let mut record = Vec::new();
    kv.encode(&mut record);
    write_record(target, key, &record)
}

/// Visits the committed rows of `Record` or `Meta`, and continues behind unreadable ones. Returns
/// whether none is missing.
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

/// Returns the first readable revision behind the unreadable ones that follow `bad`.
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

/// Visits the rows from `from` on. The outer error is that of `visit`, the inner one that of
/// `rows`.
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
