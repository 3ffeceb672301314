//! Raises the revision of an open store, with the same result as a restore that raises it.

use std::ops::ControlFlow;

use metastore_engine::{Batch, Engine, Keyspace};

use crate::system_rows::SCHEDULED_REVISION_KEY;
use crate::{Error, Revision, Store, Writer};

impl Writer {
    /// Makes `revision` the newest revision and the compaction revision, atomically and durably.
    /// The applied value and the caller's system rows stay. The store is loaded again, as by
    /// [`Store::replace_engine`].
    ///
    /// # Errors
    /// The engine fails. The store is stopped then.
    pub fn bump_revision(&mut self, revision: i64) -> Result<(Store, Self), Error> {
        let store = self.store().clone();
        assert!(
            revision > store.revision(),
            "invariant violated: revision {revision} is used again"
        );
        store.flush()?;
        self.stop_threads();
        let engine = store.engine();
        let mut batch = Batch::new();
        // A store has at most one empty record, as in etcd. The compaction revision is enough to
        // raise the revision, so an unreadable value does not prevent the recovery of a last copy.
        match find_empty_record(&*engine, store.compact_revision()) {
            Ok(former) => {
                if let Some(key) = former {
                    batch.delete(Keyspace::Record, &key);
                }
                batch.put(
                    Keyspace::Record,
                    &Revision::start_of(revision).to_key(),
                    &[],
                );
            }
            Err(error) if error.is_corruption() => {
                tracing::warn!(%error, "failed to read a record; the revision is raised anyway");
            }
            Err(error) => return Err(error),
        }
        batch.put(
            Keyspace::System,
            SCHEDULED_REVISION_KEY,
            &revision.to_be_bytes(),
        );
        engine.write(&batch)?;
        engine.flush()?;
        store.replace_engine(engine)
    }
}

/// Returns the key of the record with which the revision was last raised.
fn find_empty_record(engine: &dyn Engine, compacted: i64) -> Result<Option<Vec<u8>>, Error> {
    let end = Revision::start_of(compacted + 1).to_key();
    let mut found = None;
    engine.scan(Keyspace::Record, &[], Some(&end), &mut |key, record| {
        if !record.is_empty() {
            return ControlFlow::Continue(());
        }
        found = Some(key.to_vec());
        ControlFlow::Break(())
    })?;
    Ok(found)
}
