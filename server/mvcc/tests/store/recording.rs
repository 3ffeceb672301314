//! An engine that records all batches, so that tests can simulate a crash after any of them. It can also fail on
//! request.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use metastore_engine::{
    Batch, Engine, EngineSnapshot, Error, Keyspace, Kind, Locality, ReadRows, ReclaimProgress,
};
use parking_lot::Mutex;

use crate::support::open_engine;

pub(crate) struct Recording {
    directory: tempfile::TempDir,
    engine: Arc<dyn Engine>,
    batches: Mutex<Vec<Written>>,
    failure: Mutex<Option<ErrorKind>>,
}

enum Written {
    Batch(Batch),
    Part(Batch, bool),
}

impl Recording {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let engine = open_engine(&directory);
        Self {
            directory,
            engine,
            batches: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// Makes all writes fail, or succeed again.
    pub(crate) fn fail(&self, failure: Option<ErrorKind>) {
        *self.failure.lock() = failure;
    }

    fn check(&self) -> Result<(), Error> {
        match *self.failure.lock() {
            None => Ok(()),
            Some(kind) => Err(Error::Io {
                action: "write",
                path: "disk".into(),
                source: kind.into(),
            }),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.batches.lock().len()
    }

    /// Returns the state of the engine after a crash that followed the first `batches` batches.
    pub(crate) fn prefix(&self, batches: usize) -> Self {
        let mut copy = Self::new();
        for operation in &self.batches.lock()[..batches] {
            match operation {
                Written::Batch(batch) => copy.write(batch).unwrap(),
                Written::Part(batch, is_last) => copy.write_part(batch, *is_last).unwrap(),
            }
        }
        copy.reopen();
        let mut batches = copy.batches.lock();
        let is_last = |operation: &Written| matches!(operation, Written::Part(_, true));
        let committed = batches.iter().rposition(is_last).map_or(0, |at| at + 1);
        let mut number = 0;
        batches.retain(|operation| {
            number += 1;
            number <= committed || matches!(operation, Written::Batch(_))
        });
        drop(batches);
        copy
    }

    /// Opens the committed state of the engine, as after a crash.
    fn reopen(&mut self) {
        self.engine.flush().unwrap();
        let other = Self::new();
        drop(std::mem::replace(&mut self.engine, other.engine));
        self.engine = open_engine(&self.directory);
    }
}

impl ReadRows for Recording {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.engine.get(space, key)
    }

    fn get_many(
        &self,
        space: Keyspace,
        keys: &[&[u8]],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Vec<u8>>>, Error> {
        assert!(keys.is_sorted(), "keys ascend");
        self.engine.get_many(space, keys, locality)
    }

    fn scan(
        &self,
        space: Keyspace,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        self.engine.scan(space, from, to, visit)
    }
}

impl Engine for Recording {
    fn write(&self, batch: &Batch) -> Result<(), Error> {
        self.check()?;
        let mut batches = self.batches.lock();
        self.engine.write(batch)?;
        batches.push(Written::Batch(batch.clone()));
        Ok(())
    }

    fn write_part(&self, batch: &Batch, is_last: bool) -> Result<(), Error> {
        self.check()?;
        let mut batches = self.batches.lock();
        self.engine.write_part(batch, is_last)?;
        batches.push(Written::Part(batch.clone(), is_last));
        Ok(())
    }

    fn flush(&self) -> Result<(), Error> {
        Ok(())
    }

    fn estimated_flush_bytes(&self) -> u64 {
        0
    }

    fn snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error> {
        self.engine.snapshot()
    }

    fn committed_snapshot(&self) -> Result<Box<dyn EngineSnapshot>, Error> {
        self.engine.committed_snapshot()
    }

    fn reclaim_space(
        &self,
        progress: &dyn Fn(ReclaimProgress) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        self.engine.reclaim_space(progress)
    }

    fn scrub(&self, position: &mut Vec<u8>, max_bytes: u64) -> Result<bool, Error> {
        self.engine.scrub(position, max_bytes)
    }

    fn is_gone(&self) -> bool {
        self.engine.is_gone()
    }

    fn disk_bytes(&self) -> u64 {
        0
    }

    fn memory_bytes(&self) -> u64 {
        0
    }

    fn stalls(&self) -> u64 {
        0
    }

    fn stall_time(&self) -> Duration {
        Duration::ZERO
    }

    fn kind(&self) -> Kind {
        Kind::Memory
    }
}
