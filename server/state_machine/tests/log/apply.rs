//! Tests the effects of single commands, and the state after a restart.

use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{ClusterVersion, Command, Entry, MemberAttributes, MemberRemove};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, Member as ClusterMember, RangeRequest, RequestOp,
    TxnRequest,
};
use metastore_state_machine::{
    AppliedCommand, AppliedState, ApplyEvent, Error, FatalError, Lease, LogPosition, Response,
};

use crate::member::{Member, entry};
use crate::requests::{
    alarm, checkpoint, delete, downgrade, grant, keys_of, put, put_request, rejection, revoke, txn,
};

#[test]
fn restart_restores_the_state() {
    let mut member = Member::new();
    let voter = ClusterMember {
        id: 1,
        name: "one".into(),
        peer_urls: vec!["http://one:2380".into()],
        ..Default::default()
    };
    let learner = ClusterMember {
        id: 2,
        is_learner: true,
        ..Default::default()
    };
    let position = member.position();
    member
        .machine
        .apply_membership(position, b"raft", &[voter.clone(), learner]);
    let removal = MemberRemove { member_id: 2 };
    member.apply(Request::MemberRemove(removal)).unwrap();
    let position = member.position();
    member
        .machine
        .apply_membership(position, b"raft2", &[voter]);
    member.apply(grant(1, 60)).unwrap();
    member.apply(grant(2, 70)).unwrap();
    member.apply(grant(3, 80)).unwrap();
    member.apply(put("a", "", 1)).unwrap();
    member.apply(put("b", "", 1)).unwrap();
    member.apply(checkpoint(&[(2, 33), (9, 1)])).unwrap();
    member.apply(revoke(3)).unwrap();
    member
        .apply(alarm(AlarmAction::Activate, AlarmType::Nospace))
        .unwrap();
    let attributes = MemberAttributes {
        member_id: 1,
        name: "one".into(),
        client_urls: vec!["http://one:2379".into()],
    };
    member.apply(Request::MemberAttributes(attributes)).unwrap();
    let version = ClusterVersion {
        version: "3.7.0".into(),
    };
    member.apply(Request::ClusterVersion(version)).unwrap();
    member.apply(downgrade("3.6.0")).unwrap();
    member.flush();
    let (before, position) = (member.view(), member.machine.applied());
    let (leases, members) = (before.leases(), before.members());
    let snapshot = member.store().snapshot().unwrap();
    let bookkeeping = AppliedState {
        applied: position,
        raft_membership: Some(b"raft2".to_vec()),
    };
    assert_eq!(AppliedState::read_from(&snapshot).unwrap(), bookkeeping);

    let mut member = member.restart();
    let after = member.view();
    assert_eq!(after.leases(), leases);
    let (id, ttl, remaining) = (2, 70, 33);
    let lease = Lease { id, ttl, remaining };
    assert_eq!(after.lease(2), Some(lease));
    assert_eq!(keys_of(&member, 1), ["a", "b"]);
    assert_eq!(after.members(), members);
    assert!(members.is_removed(2));
    assert_eq!(members.cluster_version(), Some("3.7.0"));
    assert_eq!(members.cluster_id(), 7);
    assert_eq!(after.local_member().unwrap().client_urls.len(), 1);
    assert_eq!(member.machine.raft_membership(), Some(&b"raft2"[..]));
    assert_eq!(member.machine.applied(), position);
    assert!(after.has_alarm(AlarmType::Nospace));
    assert_eq!(rejection(member.apply(put("a", "", 0))), Error::NoSpace);
}

#[test]
fn entries_are_applied_once() {
    let mut member = Member::new();
    let entry = entry(vec![put("a", "1", 0), put("a", "2", 0)]);
    let position = LogPosition { term: 3, index: 9 };
    assert_eq!(
        member.machine.apply(position, &entry, true).unwrap().len(),
        2
    );
    assert!(
        member
            .machine
            .apply(position, &entry, true)
            .unwrap()
            .is_empty()
    );
    member
        .machine
        .apply_empty_entry(LogPosition { term: 3, index: 8 });
    assert_eq!(member.machine.applied(), Some(position));
    assert_eq!(member.store().revision(), 3);
}

#[test]
fn entry_with_a_newer_format_stops_the_member() {
    let mut member = Member::new();
    let newer = Entry {
        format: 2,
        ..entry(vec![put("a", "1", 0)])
    };
    let fatal_error = member.apply_entry(&newer, true).unwrap_err();
    assert!(
        matches!(fatal_error, FatalError::UnsupportedFormat { found: 2, .. }),
        "{fatal_error}"
    );
    let fatal_error = member.apply_entry(&entry(Vec::new()), true).unwrap_err();
    assert!(
        matches!(fatal_error, FatalError::UnsupportedFormat { found: 2, .. }),
        "{fatal_error}"
    );
    let position = member.position();
    member.machine.apply_empty_entry(position);
    member.machine.apply_membership(position, b"raft", &[]);
    assert_eq!(member.machine.applied(), None);
    assert_eq!(member.store().revision(), 1);
}

#[test]
fn unknown_command_stops_the_member() {
    let mut member = Member::new();
    let unknown = Entry {
        commands: vec![Command::default()],
        ..entry(Vec::new())
    };
    let fatal_error = member.apply_entry(&unknown, true).unwrap_err();
    assert!(
        matches!(fatal_error, FatalError::UnknownCommand { index: 0 }),
        "{fatal_error}"
    );
    assert!(member.apply_entry(&entry(Vec::new()), true).is_err());
}

#[test]
fn invalid_commands_change_nothing() {
    let mut member = Member::new();
    let version = ClusterVersion {
        version: "three".into(),
    };
    let outcome = member.apply(Request::ClusterVersion(version));
    assert_eq!(rejection(outcome), Error::MalformedVersion);
    let outcome = member.apply(downgrade("two"));
    assert_eq!(rejection(outcome), Error::MalformedVersion);
    let action = AlarmRequest {
        action: 99,
        member_id: 1,
        alarm: 1,
    };
    member.apply(Request::Alarm(action)).unwrap();
    member
        .apply(alarm(AlarmAction::Activate, AlarmType::None))
        .unwrap();
    assert!(member.view().alarms(AlarmType::None).is_empty());
    let unknown = MemberAttributes {
        member_id: 3,
        ..Default::default()
    };
    member.apply(Request::MemberAttributes(unknown)).unwrap();
    assert!(member.view().members().is_empty());
    member.apply(txn(Vec::new())).unwrap();
    assert_eq!(member.store().revision(), 1);
}

#[test]
fn nospace_alarm_allows_deletions_until_disarmed() {
    let mut member = Member::new();
    member.apply(grant(1, 60)).unwrap();
    member.apply(put("a", "1", 0)).unwrap();
    member
        .apply(alarm(AlarmAction::Activate, AlarmType::Nospace))
        .unwrap();
    let nested_put = TxnRequest {
        failure: vec![RequestOp {
            request: Some(Operation::RequestPut(put_request("a", "", 0))),
        }],
        ..Default::default()
    };
    for request in [
        put("a", "2", 0),
        grant(2, 60),
        txn(vec![Operation::RequestTxn(nested_put)]),
    ] {
        assert_eq!(rejection(member.apply(request)), Error::NoSpace);
    }
    member.apply(delete("a", "")).unwrap();
    member.apply(txn(Vec::new())).unwrap();
    member.apply(revoke(1)).unwrap();
    let compaction = CompactionRequest {
        revision: 2,
        physical: false,
    };
    member.apply(Request::Compaction(compaction)).unwrap();
    member
        .apply(alarm(AlarmAction::Deactivate, AlarmType::Nospace))
        .unwrap();
    member.apply(put("a", "2", 0)).unwrap();
}

#[test]
fn corrupt_alarm_precedes_nospace_alarm() {
    let mut member = Member::new();
    member.apply(grant(1, 60)).unwrap();
    for kind in [AlarmType::Nospace, AlarmType::Corrupt] {
        member.apply(alarm(AlarmAction::Activate, kind)).unwrap();
    }
    let compaction = CompactionRequest {
        revision: 1,
        physical: false,
    };
    for request in [
        put("a", "", 0),
        delete("a", ""),
        txn(Vec::new()),
        grant(2, 60),
        revoke(1),
        Request::Compaction(compaction),
    ] {
        assert_eq!(rejection(member.apply(request)), Error::Corrupt);
    }
    member.apply(checkpoint(&[(1, 5)])).unwrap();
    let alarms = member.apply(alarm(AlarmAction::Get, AlarmType::None));
    let Response::Alarm { alarms } = alarms.unwrap().response else {
        panic!("an alarm request is answered with alarms");
    };
    assert_eq!(alarms.len(), 2);
}

#[test]
fn events_contain_lease_and_alarm_changes() {
    let mut member = Member::new();
    let events = member.machine.events();
    let (sender, receiver) = mpsc::channel();
    events.set_waker(Arc::new(move || {
        let _ = sender.send(());
    }));
    let requests = vec![grant(1, 60), checkpoint(&[(1, 5)]), revoke(1), revoke(1)];
    member.apply_entry(&entry(requests), false).unwrap();
    receiver.try_recv().unwrap();
    let drained = events.drain();
    assert_eq!(
        drained.events,
        [
            ApplyEvent::LeaseGranted { id: 1, ttl: 60 },
            ApplyEvent::LeaseCheckpointed {
                id: 1,
                remaining: 5
            },
            ApplyEvent::LeaseRevoked { id: 1 },
        ]
    );
    member
        .apply(alarm(AlarmAction::Activate, AlarmType::Nospace))
        .unwrap();
    member
        .apply(alarm(AlarmAction::Activate, AlarmType::Nospace))
        .unwrap();
    assert_eq!(events.drain().events, [ApplyEvent::AlarmsChanged]);
}

#[test]
fn compaction_applies_immediately_and_notifies_when_finished() {
    let mut member = Member::new();
    for value in ["1", "2", "3"] {
        member.apply(put("a", value, 0)).unwrap();
    }
    let compaction = |revision| {
        Request::Compaction(CompactionRequest {
            revision,
            physical: true,
        })
    };
    let AppliedCommand { revision, response } = member.apply(compaction(3)).unwrap();
    let Response::Compaction { done } = response else {
        panic!("a compaction is answered with its handle");
    };
    assert_eq!((revision, done.revision()), (4, 3));
    assert_eq!(rejection(member.apply(compaction(3))), Error::Compacted);
    assert_eq!(
        rejection(member.apply(compaction(5))),
        Error::FutureRevision
    );
    let old = RangeRequest {
        key: "a".into(),
        revision: 2,
        ..Default::default()
    };
    let read = txn(vec![Operation::RequestRange(old)]);
    assert_eq!(rejection(member.apply(read)), Error::Compacted);
    let (sender, receiver) = mpsc::channel();
    done.on_done(Box::new(move || {
        let _ = sender.send(());
    }));
    receiver.recv_timeout(Duration::from_secs(60)).unwrap();
    assert!(done.is_done());
}

#[test]
fn views_show_the_state_of_a_replaced_store() {
    let mut source = Member::new();
    source.apply(grant(4, 60)).unwrap();
    source.apply(put("a", "", 4)).unwrap();
    source.flush();
    let mut target = Member::new();
    target.apply(grant(1, 60)).unwrap();
    let (view, events) = (target.view(), target.machine.events());
    events.drain();
    let directory = tempfile::TempDir::new().unwrap();
    let engine = metastore_engine::open(
        metastore_engine::Kind::Memory,
        directory.path(),
        metastore_engine::Options::default(),
    )
    .unwrap();
    let mut batch = metastore_engine::Batch::new();
    for space in metastore_engine::Keyspace::ALL {
        let mut copy = |key: &[u8], value: &[u8]| {
            batch.put(space, key, value);
            std::ops::ControlFlow::Continue(())
        };
        let engine = source.store().engine();
        engine.scan(space, b"", None, &mut copy).unwrap();
    }
    engine.write(&batch).unwrap();
    let (store, writer) =
        metastore_mvcc::Store::open(engine, metastore_mvcc::Options::default()).unwrap();
    target.machine.replace_store(store, writer).unwrap();
    assert_eq!(view.lease(1), None);
    assert_eq!(view.lease_keys(4).unwrap().len(), 1);
    assert!(events.drain().lost);
    assert_eq!(target.machine.applied(), source.machine.applied());
    assert_eq!(target.hash(0), source.hash(0));
}
