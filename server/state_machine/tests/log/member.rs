//! The state machine of one member over the memory engine.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use metastore_engine::{Kind, Options as EngineOptions};
use metastore_mvcc::{HashKv, Options as StoreOptions, Store};
use metastore_proto::commandpb::Entry;
use metastore_proto::commandpb::command::Request;
use metastore_proto::requests::command;
use metastore_state_machine::{
    AppliedCommand, ENTRY_FORMAT, Error, FatalError, LogPosition, Options, Outcome, StateMachine,
    StateView,
};
use tempfile::TempDir;

pub(crate) struct Member {
    pub(crate) machine: StateMachine,
    pub(crate) next_index: u64,
    directory: TempDir,
}

impl Member {
    pub(crate) fn new() -> Self {
        let directory = TempDir::new().unwrap();
        Self {
            machine: open(&directory),
            next_index: 0,
            directory,
        }
    }

    /// Restarts after a crash: everything that was not flushed is lost.
    pub(crate) fn restart(self) -> Self {
        let Self {
            machine, directory, ..
        } = self;
        drop(machine);
        let machine = open(&directory);
        let next_index = machine.applied().map_or(0, |applied| applied.index + 1);
        Self {
            machine,
            next_index,
            directory,
        }
    }

    /// Makes all applied entries durable.
    pub(crate) fn flush(&self) {
        self.store().flush().unwrap();
    }

    pub(crate) fn store(&self) -> &Store {
        self.machine.store()
    }

    pub(crate) fn view(&self) -> StateView {
        self.machine.view()
    }

    pub(crate) fn position(&mut self) -> LogPosition {
        self.next_index += 1;
        LogPosition {
            term: 1,
            index: self.next_index - 1,
        }
    }

    pub(crate) fn apply_entry(
        &mut self,
        entry: &Entry,
        with_outcomes: bool,
    ) -> Result<Vec<Outcome>, FatalError> {
        let position = self.position();
        let outcomes = self.machine.apply(position, entry, with_outcomes);
        self.machine.publish_events();
        outcomes
    }

    /// Applies an entry of one command and returns its outcome.
    pub(crate) fn apply(&mut self, request: Request) -> Outcome {
        let mut outcomes = self.apply_entry(&entry(vec![request]), true).unwrap();
        assert_eq!(outcomes.len(), 1);
        outcomes.remove(0)
    }

    #[track_caller]
    pub(crate) fn accept(&mut self, request: Request) -> AppliedCommand {
        self.apply(request).unwrap()
    }

    #[track_caller]
    pub(crate) fn reject(&mut self, request: Request) -> Error {
        self.apply(request).unwrap_err()
    }

    /// Returns etcd's hash of the keyspace at a revision; 0 stands for the newest.
    pub(crate) fn hash(&self, revision: i64) -> HashKv {
        self.store().hash_kv(revision).unwrap()
    }

    /// Returns the flushed rows of the keyspace `System`, except for the progress of compactions.
    pub(crate) fn system_rows(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.flush();
        let mut rows = BTreeMap::new();
        let mut visit = |name: &[u8], row: &[u8]| {
            if !name.starts_with(b"mvcc/compaction/") {
                rows.insert(name.to_vec(), row.to_vec());
            }
            ControlFlow::Continue(())
        };
        self.store().scan_system(b"", &mut visit).unwrap();
        rows
    }
}

pub(crate) fn entry(requests: Vec<Request>) -> Entry {
    Entry {
        format: ENTRY_FORMAT,
        origin: 1,
        sequence: 1,
        commands: requests.into_iter().map(command).collect(),
    }
}

fn open(directory: &TempDir) -> StateMachine {
    let engine =
        metastore_engine::open(Kind::Memory, directory.path(), EngineOptions::default()).unwrap();
    let (store, writer) = Store::open(engine, StoreOptions::default()).unwrap();
    let options = Options {
        member_id: 1,
        cluster_id: 7,
    };
    StateMachine::open(store, writer, options).unwrap()
}
