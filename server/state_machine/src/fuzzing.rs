//! The fuzz targets of the state machine: the commands in the log, and its rows in the keyspace
//! `System`. The fuzzer mutates the valid input that this module generates, and the state machine
//! must not panic.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, mpsc};

use metastore_engine::{Batch, Engine, Keyspace, Kind};
use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};
use metastore_mvcc::Store;
use metastore_proto::authpb::Permission;
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{ClusterVersion, Entry, MemberAdd, UserAdd};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthUserGrantRoleRequest, CompactionRequest, DeleteRangeRequest, LeaseCheckpoint,
    LeaseCheckpointRequest, LeaseGrantRequest, PutRequest, TxnRequest,
};
use metastore_proto::requests::{IntoOp, command, delete_range, put, txn, unchanged_since};
use prost::Message;

use crate::exported_state::{AuthState, ClusterState, for_each_lease};
use crate::{AppliedState, ENTRY_FORMAT, FatalError, LogPosition, Options, StateMachine};

/// Applies the entries of a log, and loads the resulting state. Each part of the input is an entry.
pub const COMMANDS: Decoder = Decoder {
    name: "log-commands",
    generate: || vec![join_parts(&entries())],
    decode: |input| {
        let files = directory();
        let engine = open_engine(files.path());
        let is_valid = apply_entries(&engine, &split_parts(input)).is_ok();
        open(&engine).expect("a state machine can load what it has stored");
        is_valid
    },
    memory_factor: MEMORY_FACTOR,
};

/// Loads the rows of the keyspace `System`. The parts of the input are their names and values in
/// turn.
pub const ROWS: Decoder = Decoder {
    name: "state-rows",
    generate: || vec![join_parts(&rows())],
    decode: |input| load_rows(&split_parts(input)).is_ok(),
    memory_factor: MEMORY_FACTOR,
};

/// The memory that a target may need, as a multiple of its input. It is high, because a short
/// operation can copy a long value, and each user has the permissions of its roles.
const MEMORY_FACTOR: usize = 2_000;

type Failure = Box<dyn std::error::Error>;

fn open_engine(directory: &Path) -> Arc<dyn Engine> {
    let options = metastore_engine::Options::default();
    metastore_engine::open(Kind::Memory, directory, options).expect("an engine")
}

fn open(engine: &Arc<dyn Engine>) -> Result<StateMachine, FatalError> {
    let (store, writer) = Store::open(engine.clone(), metastore_mvcc::Options::default())?;
    let options = Options {
        member_id: 1,
        cluster_id: 1,
    };
    StateMachine::open(store, writer, options)
}

fn apply_entries(engine: &Arc<dyn Engine>, entries: &[impl AsRef<[u8]>]) -> Result<(), Failure> {
    let mut machine = open(engine)?;
    for (index, entry) in (1..).zip(entries) {
        let encoded: &[u8] = entry.as_ref();
        let entry = Entry::decode(encoded)?;
        machine.apply(LogPosition { term: 1, index }, &entry, false)?;
        machine.publish_events();
    }
    machine.store().flush()?;
    Ok(())
}

fn load_rows(parts: &[&[u8]]) -> Result<(), Failure> {
    let files = directory();
    let engine = open_engine(files.path());
    let mut batch = Batch::new();
    for row in parts.chunks_exact(2) {
        batch.put(Keyspace::System, row[0], row[1]);
    }
    engine.write(&batch)?;

    let machine = open(&engine)?;
    let snapshot = machine.store().persisted_snapshot()?;
    AppliedState::read_from(&snapshot)?;
    ClusterState::read_from(&snapshot)?;
    AuthState::of(&snapshot)?;
    for_each_lease(&snapshot, &mut |_| ControlFlow::Continue(()))?;
    Ok(())
}

/// Returns the names and values of the rows after all [`commands`].
fn rows() -> Vec<Vec<u8>> {
    let files = directory();
    let engine = open_engine(files.path());
    apply_entries(&engine, &entries()).expect("valid entries");
    finish_compaction(&engine);
    let mut parts = Vec::new();
    let result = engine.scan(Keyspace::System, &[], None, &mut |name, value| {
        parts.extend([name.to_vec(), value.to_vec()]);
        ControlFlow::Continue(())
    });
    result.expect("rows are in memory");
    parts
}

/// Waits for the end of the compaction among the commands, so that the engine also has the row with
/// its revision.
fn finish_compaction(engine: &Arc<dyn Engine>) {
    let machine = open(engine).expect("a state machine can load what it has stored");
    let store = machine.store();
    let (sender, receiver) = mpsc::channel();
    let notify = move || {
        let _ = sender.send(());
    };
    store.on_compacted(store.compact_revision(), Box::new(notify));
    receiver.recv().expect("the compaction finishes");
}

fn entries() -> Vec<Vec<u8>> {
    let entry = |request| {
        let entry = Entry {
            format: ENTRY_FORMAT,
            commands: vec![command(request)],
            ..Entry::default()
        };
        entry.encode_to_vec()
    };
    commands().into_iter().map(entry).collect()
}

/// Returns commands that create rows of most kinds. The alarm comes last, because it would block
/// the others.
fn commands() -> Vec<Request> {
    let put = PutRequest {
        lease: 7,
        ..put("key", "value")
    };
    let checkpoint = LeaseCheckpoint {
        id: 7,
        remaining_ttl: 5,
    };
    let member = MemberAdd {
        member_id: 8,
        peer_urls: vec!["http://a:2380".to_owned()],
        is_learner: true,
        learners_max: 1,
    };
    let alarm = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 8,
        alarm: AlarmType::Corrupt.into(),
    };

    let mut commands = vec![
        Request::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }),
        Request::Put(put.clone()),
        Request::Txn(recreate(put)),
        Request::LeaseCheckpoint(LeaseCheckpointRequest {
            checkpoints: vec![checkpoint],
        }),
        Request::Compaction(CompactionRequest {
            revision: 2,
            ..CompactionRequest::default()
        }),
        Request::MemberAdd(member),
        Request::ClusterVersion(ClusterVersion {
            version: "3.6.0".to_owned(),
        }),
    ];
    commands.extend(auth_commands());
    commands.push(Request::Alarm(alarm));
    commands
}

/// Creates a transaction that deletes a key and writes it again in a nested transaction.
fn recreate(put: PutRequest) -> TxnRequest {
    let deletion = DeleteRangeRequest {
        prev_kv: true,
        ..delete_range("a", "z")
    };
    let nested = txn([], [put.op()], []);
    // The comparison requires that the key does not exist. It fails, so the second branch runs.
    txn(
        [unchanged_since("key", 0)],
        [],
        [deletion.op(), nested.op()],
    )
}

fn auth_commands() -> [Request; 5] {
    let permission = Permission {
        key: "a".into(),
        range_end: "b".into(),
        ..Permission::default()
    };
    [
        Request::RoleAdd(AuthRoleAddRequest {
            name: "reader".to_owned(),
        }),
        Request::RoleGrantPermission(AuthRoleGrantPermissionRequest {
            name: "reader".to_owned(),
            perm: Some(permission),
        }),
        Request::UserAdd(UserAdd {
            name: "root".to_owned(),
            password_hash: "hash".into(),
            options: None,
        }),
        Request::UserGrantRole(AuthUserGrantRoleRequest {
            user: "root".to_owned(),
            role: "root".to_owned(),
        }),
        Request::AuthEnable(AuthEnableRequest {}),
    ]
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_commands_are_applied_or_rejected() {
        super::COMMANDS.test();
    }

    #[test]
    fn any_rows_are_loaded_or_rejected() {
        super::ROWS.test();
    }

    #[test]
    fn numbers_without_a_successor_are_rejected() {
        let is_loaded = |name: &str, value: &[u8]| {
            let row = [name.as_bytes(), value];
            super::ROWS.check(&super::join_parts(&row))
        };
        let (revision, position) = (i64::MAX.to_be_bytes(), [0xff; 16]);
        for (name, max) in [
            ("mvcc/compaction/scheduled", &revision[..]),
            ("mvcc/compaction/finished", &revision),
            ("mvcc/applied", &position),
            ("auth/revision", &position[..8]),
        ] {
            assert!(is_loaded(name, &vec![0; max.len()]), "{name}");
            assert!(!is_loaded(name, max), "{name}");
        }
    }
}
