//! Reads the keys, leases, alarms and users of a snapshot file into an empty engine. A restore and
//! an import of etcd's data directory both begin with this.
//!
//! A restore can also *raise* the revision (`--bump-revision`). As in etcd, that is stored as an
//! empty record, which belongs to no key.

use std::ops::ControlFlow;

use metastore_engine::{Batch, Engine, Keyspace};
use metastore_mvcc::{CompactionState, Revision, is_deletion, put_compaction_state, put_record};
use metastore_proto::authpb::{Role, User};
use metastore_proto::etcdserverpb::AlarmMember;
use metastore_state_machine::Lease;
use metastore_state_machine::exported_state::{AuthState, put_alarm, put_lease};
use prost::Message;

use crate::schema::{self, bucket};
use crate::{Error, SnapshotFile};

const BATCH_BYTES: usize = 1 << 20;

/// Says by how much to raise the newest revision. All revisions up to the new one count as
/// compacted, so that watchers must start again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RevisionBump {
    pub by: u64,
    /// The newest revision that clients may have seen. If it is greater than the state's own
    /// revision, `by` is added to it instead.
    pub seen: i64,
}

impl RevisionBump {
    /// Returns the raised revision for a state whose newest revision is `newest`.
    fn of(self, newest: i64) -> Result<i64, Error> {
        let Self { by: amount, seen } = self;
        let newest = newest.max(seen);
        let by = i64::try_from(amount).ok();
        let raised = by.and_then(|by| newest.checked_add(by));
        // The next write needs a revision too, so the maximum itself is not allowed.
        let raised = raised.filter(|raised| *raised < i64::MAX);
        raised.ok_or_else(|| {
            std::io::Error::other(format!("revision {newest} cannot be raised by {amount}")).into()
        })
    }
}

/// The progress or the result of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Imported {
    /// The newest revision so far.
    pub revision: i64,
    /// Number of records, including superseded ones and deletions.
    pub records: u64,
    /// Total size of the values so far.
    pub bytes: u64,
    /// The revision of the newest empty record, if the revision was ever raised. Raising a revision
    /// includes a compaction, which in etcd removes all earlier records of this kind. So an import
    /// and a further raise keep only the newest one.
    pub raised: Option<Revision>,
}

/// Reads the keys, leases, alarms, users and roles of a snapshot file into an empty engine. Calls
/// `progress` regularly, which can cancel the import.
///
/// The function does not flush the engine, and does not import the members: the caller must define
/// them.
///
/// # Errors
/// Fails if the file is corrupt, the engine fails, or `progress` cancels.
pub fn import(
    source: &SnapshotFile,
    engine: &dyn Engine,
    revision_bump: Option<RevisionBump>,
    progress: &mut dyn FnMut(Imported) -> ControlFlow<()>,
) -> Result<Imported, Error> {
    let mut import = Importer {
        engine,
        batch: Batch::with_capacity(BATCH_BYTES + BATCH_BYTES / 4),
        batch_bytes: 0,
        imported: Imported {
            revision: 1,
            records: 0,
            bytes: 0,
            raised: None,
        },
        progress,
    };

    source.for_each(bucket::KEY, &mut |key, record| import.record(key, record))?;
    source.for_each(bucket::LEASE, &mut |key, row| import.lease(key, row))?;
    source.for_each(bucket::ALARM, &mut |key, _| {
        let alarm = AlarmMember::decode(key).map_err(|_| Error::corrupt(bucket::ALARM, key))?;
        put_alarm(&mut import.batch, &alarm);
        Ok(())
    })?;
    read_auth(source)?.put_into(&mut import.batch);

    let compactions = compactions(source)?;
    import.finish(compactions, revision_bump)
}

/// Raises the newest revision like [`import`], for a state that was changed after it was
/// `imported`. `newest` is the current revision of that state. Returns the new revision.
///
/// # Errors
/// Fails if the engine fails, or if the new revision exceeds the maximum.
pub fn bump_revision(
    engine: &dyn Engine,
    imported: &Imported,
    newest: i64,
    revision_bump: RevisionBump,
) -> Result<i64, Error> {
    let raised = revision_bump.of(newest)?;

    let mut batch = Batch::new();
    if let Some(former) = imported.raised {
        batch.delete(Keyspace::Record, &former.to_key());
    }
    put_record(&mut batch, Revision::start_of(raised), &[])?;

    let compactions = CompactionState {
        scheduled: raised,
        // The engine already contains the progress of the compaction, and -1 leaves it as it is.
        finished: -1,
    };
    put_compaction_state(&mut batch, compactions);
    engine.write(&batch)?;
    Ok(raised)
}

/// Returns the revision that [`import`] would reach.
pub fn read_revision(source: &SnapshotFile) -> Result<i64, Error> {
    let mut newest = 1;
    source.for_each(bucket::KEY, &mut |key, _| {
        let corrupt = || Error::corrupt(bucket::KEY, key);
        let (revision, _) = schema::read_record_key(key).ok_or_else(corrupt)?;
        newest = revision.main;
        Ok(())
    })?;
    Ok(newest.max(compactions(source)?.scheduled))
}

/// Reads the users and roles of the file.
pub fn read_auth(source: &SnapshotFile) -> Result<AuthState, Error> {
    let mut auth = AuthState {
        revision: 1,
        ..AuthState::default()
    };

    source.for_each(bucket::AUTH, &mut |key, value| {
        match key {
            schema::AUTH_ENABLED => auth.enabled = value == [1],
            schema::AUTH_REVISION => {
                let revision = value.try_into();
                let revision = revision.map_err(|_| Error::corrupt(bucket::AUTH, key))?;
                auth.revision = u64::from_be_bytes(revision);
            }
            _ => {}
        }
        Ok(())
    })?;

    source.for_each(bucket::AUTH_USERS, &mut |name, row| {
        if str::from_utf8(name).is_err() || User::decode(row).is_err() {
            return Err(Error::corrupt(bucket::AUTH_USERS, name));
        }
        auth.users.push((name.to_vec(), row.to_vec()));
        Ok(())
    })?;
    source.for_each(bucket::AUTH_ROLES, &mut |name, row| {
        if str::from_utf8(name).is_err() || Role::decode(row).is_err() {
            return Err(Error::corrupt(bucket::AUTH_ROLES, name));
        }
        auth.roles.push((name.to_vec(), row.to_vec()));
        Ok(())
    })?;
    Ok(auth)
}

/// Reads the revisions of the scheduled and of the finished compaction. Each is -1 if there is
/// none.
pub(crate) fn compactions(source: &SnapshotFile) -> Result<CompactionState, Error> {
    let mut compactions = CompactionState {
        scheduled: -1,
        finished: -1,
    };

    source.for_each(bucket::META, &mut |key, value| {
        let field = match key {
            schema::SCHEDULED_COMPACTION => &mut compactions.scheduled,
            schema::FINISHED_COMPACTION => &mut compactions.finished,
            _ => return Ok(()),
        };
        let (revision, _) =
            schema::read_record_key(value).ok_or_else(|| Error::corrupt(bucket::META, key))?;
        *field = revision.main;
        Ok(())
    })?;

    compactions.scheduled = compactions.scheduled.max(compactions.finished);
    Ok(compactions)
}

/// Collects rows in a batch, and writes it to the engine whenever it is full.
struct Importer<'i> {
    engine: &'i dyn Engine,
    batch: Batch,
    batch_bytes: usize,
    imported: Imported,
    progress: &'i mut dyn FnMut(Imported) -> ControlFlow<()>,
}

impl Importer<'_> {
    fn record(&mut self, key: &[u8], record: &[u8]) -> Result<(), Error> {
        let corrupt = || Error::corrupt(bucket::KEY, key);
        let (revision, deletion) = schema::read_record_key(key).ok_or_else(corrupt)?;
        self.imported.revision = revision.main;
        self.imported.records += 1;
        // An empty record has raised the revision. `finish` writes only the newest of them.
        if record.is_empty() {
            self.imported.raised = Some(revision);
            return Ok(());
        }

        // The key and the content of a record each say whether it is a deletion, and must agree.
        if deletion != is_deletion(record) {
            return Err(corrupt());
        }
        put_record(&mut self.batch, revision, record).map_err(|_| corrupt())?;
        self.fill(record.len())
    }

    fn lease(&mut self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let corrupt = || Error::corrupt(bucket::LEASE, key);
        let row = schema::LeaseRow::decode(row).map_err(|_| corrupt())?;
        if row.id.to_be_bytes() != key {
            return Err(corrupt());
        }

        let lease = Lease {
            id: row.id,
            ttl: row.ttl,
            remaining: row.remaining,
        };
        put_lease(&mut self.batch, lease);
        // The row of a lease counts with an estimated size.
        self.fill(64)
    }

    /// Counts `bytes` that were added to the batch. If the batch is full, this writes it and
    /// reports the progress.
    fn fill(&mut self, bytes: usize) -> Result<(), Error> {
        self.imported.bytes += bytes as u64;
        self.batch_bytes += bytes;
        if self.batch_bytes < BATCH_BYTES {
            return Ok(());
        }

        self.write()?;
        match (self.progress)(self.imported) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Error::cancelled()),
        }
    }

    fn write(&mut self) -> Result<(), Error> {
        self.engine.write(&self.batch)?;
        self.batch.clear();
        self.batch_bytes = 0;
        Ok(())
    }

    /// Raises the revision if that is requested, and writes the last batch with the state of
    /// compactions.
    fn finish(
        mut self,
        mut compactions: CompactionState,
        revision_bump: Option<RevisionBump>,
    ) -> Result<Imported, Error> {
        let newest = self.imported.revision.max(compactions.scheduled);
        self.imported.revision = newest;
        if let Some(revision_bump) = revision_bump {
            let raised = revision_bump.of(newest)?;
            self.imported.revision = raised;
            self.imported.raised = Some(Revision::start_of(raised));
            compactions.scheduled = raised;
        }
        if let Some(revision) = self.imported.raised {
            put_record(&mut self.batch, revision, &[])?;
        }

        put_compaction_state(&mut self.batch, compactions);
        self.write()?;
        Ok(self.imported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_cannot_be_raised_to_the_maximum() {
        let raised = |by: u64| RevisionBump { by, seen: 5 }.of(2).ok();
        let max = i64::MAX as u64 - 6;
        assert_eq!(raised(max), Some(i64::MAX - 1));
        assert_eq!(raised(max + 1), None);
        assert_eq!(raised(u64::MAX), None);
    }
}
