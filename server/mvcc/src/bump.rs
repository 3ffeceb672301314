//! Raises the revision of an open store. A member does this when it is forced to form a new cluster
//! (`--force-new-cluster`), so that revisions which clients may have seen are not used again.
//!
//! The result is the same as that of a restore that raises the revision: as in etcd, an empty
//! record marks the new revision, and all earlier revisions count as compacted.

use std::ops::ControlFlow;

use metastore_engine::{Batch, Engine, Keyspace};

use crate::system_rows::SCHEDULED_REVISION_KEY;
use crate::{Error, Revision, Store, Writer};

impl Writer {
    /// Makes `revision` the newest revision and the compaction revision, atomically and durably.
    /// The store's position in the raft log (see [`Writer::set_applied`]) and the caller's rows in
    /// the keyspace `System` are kept. The store is loaded again, as by [`Store::replace_engine`],
    /// and its new writer is returned; this writer must not be used any more.
    ///
    /// # Errors
    /// Fails if the engine fails. The store is then stopped.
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
        // A store has at most one empty record, as in etcd, so the former one is deleted. If the
        // search for it meets an unreadable record, no new one is written either, because the store
        // could then have two. That is not an error: the compaction revision alone is enough to
        // raise the revision, and this member may be the only one that still has the data, so it
        // must be able to start.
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

/// Returns the key of the empty record with which the revision was last raised, if there is one.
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
