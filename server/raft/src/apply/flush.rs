//! Makes the applied state durable, and records up to which log entry it is. openraft calls that
//! position a snapshot of this member. The task that purges the log requests the flushes.
//!
//! openraft treats an error of a snapshot as fatal, but a full disk must not stop the member. So
//! the flush runs outside of openraft, where it can fail and be retried, and openraft is notified
//! only after a success.

use std::io;
use std::sync::Arc;

use metastore_mvcc::{Error, Snapshot, Store};
use metastore_state_machine::AppliedState;
use parking_lot::Mutex;

use crate::log::store::{LogStore, PurgeLimit};
use crate::types::{self, SnapshotMeta};

pub(crate) struct StateFlusher {
    store: Store,
    /// The position up to which the state is durable.
    durable: Mutex<SnapshotMeta>,
    /// Tells the log which entries are flushed, so that it can assert that no other one is purged.
    purge_limit: Arc<PurgeLimit>,
}

impl StateFlusher {
    /// Creates the flusher for a store that was just opened, whose state is therefore durable.
    pub(crate) fn new(store: Store, log: &LogStore) -> io::Result<Self> {
        let snapshot = store.snapshot().map_err(failed)?;
        let durable = snapshot_meta(&snapshot)?;
        let purge_limit = log.purge_limit();
        purge_limit.set_flushed(durable.last_log_id);
        Ok(Self {
            store,
            durable: Mutex::new(durable),
            purge_limit,
        })
    }

    /// Makes everything durable that was applied before the call. Blocks on the disk.
    ///
    /// # Errors
    /// The engine cannot flush. The state that was durable before stays durable. The caller should
    /// retry after [`io::ErrorKind::StorageFull`], and after [`io::ErrorKind::Interrupted`], which
    /// means that a received snapshot has replaced the state or that the store has stopped.
    pub(crate) fn flush(&self) -> io::Result<()> {
        // The engines are compared afterwards, because the failure of an engine that a received
        // snapshot has replaced meanwhile does not matter.
        let engine = self.store.engine();
        self.flush_once().map_err(|error| {
            let replaced = !Arc::ptr_eq(&engine, &self.store.engine());
            if replaced {
                io::Error::new(io::ErrorKind::Interrupted, error)
            } else {
                error
            }
        })
    }

    fn flush_once(&self) -> io::Result<()> {
        // The position is read before the flush, so the flush includes it.
        let snapshot = self.store.snapshot().map_err(failed)?;
        let position = snapshot_meta(&snapshot)?;
        drop(snapshot);

        self.store.flush().map_err(failed)?;
        self.set_durable(position);
        Ok(())
    }

    /// Records that the state is durable up to `position`, after a flush or the installation of a
    /// snapshot. An earlier position than the recorded one is ignored.
    pub(crate) fn set_durable(&self, position: SnapshotMeta) {
        let mut durable = self.durable.lock();
        if position.last_log_id > durable.last_log_id {
            self.purge_limit.set_flushed(position.last_log_id);
            *durable = position;
        }
    }

    pub(crate) fn durable(&self) -> SnapshotMeta {
        self.durable.lock().clone()
    }
}

fn snapshot_meta(snapshot: &Snapshot) -> io::Result<SnapshotMeta> {
    let applied_state = AppliedState::read_from(snapshot).map_err(io::Error::other)?;
    types::position_of(&applied_state)
}

/// Converts an error of the store, so that its kind tells whether the flush may be retried.
fn failed(error: Error) -> io::Error {
    match &error {
        source if source.is_out_of_space() => io::Error::new(io::ErrorKind::StorageFull, error),
        Error::Stopped => io::Error::new(io::ErrorKind::Interrupted, error),
        _ => io::Error::other(error),
    }
}

#[cfg(test)]
mod tests {
    use metastore_engine::Kind;
    use metastore_state_machine::{LogPosition, StateMachine};
    use openraft::storage::RaftLogStorage;

    use super::*;

    #[tokio::test]
    #[should_panic(expected = "entry 1 is purged, but only those below 1 are flushed")]
    async fn an_applied_entry_is_not_purged_before_its_flush() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("state");
        let engine = metastore_engine::open(Kind::Memory, &state, Default::default()).unwrap();
        let (store, writer) = Store::open(engine, Default::default()).unwrap();
        let mut machine = StateMachine::open(store.clone(), writer, Default::default()).unwrap();
        let options = metastore_wal::Options::new(directory.path().join("log"));
        let mut log = LogStore::open(options).unwrap();
        let flusher = StateFlusher::new(store, &log).unwrap();
        machine.apply_empty_entry(LogPosition { term: 1, index: 0 });
        flusher.flush().unwrap();
        machine.apply_empty_entry(LogPosition { term: 1, index: 1 });
        for index in 0..2 {
            log.purge(types::log_id(1, index)).await.unwrap();
        }
    }
}
