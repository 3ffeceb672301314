//! Tests the effects of single commands, and the state after a restart.

use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use metastore_engine::{Batch, Keyspace, Kind, open};
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{ClusterVersion, Command, Entry, MemberAttributes, MemberRemove};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction::{Activate, Deactivate, Get};
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, Member as ClusterMember, RangeRequest,
};
use metastore_proto::requests::{self, IntoOp, get};
use metastore_state_machine::{
    AppliedCommand, AppliedState, ApplyEvent, Error, FatalError, Lease, LogPosition, Response,
};

use crate::member::{Member, entry};
use crate::requests::{
    alarm, checkpoint, compaction, delete, downgrade, grant, keys_of, put, revoke, txn,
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
    member.accept(Request::MemberRemove(removal));
    let position = member.position();
    member
        .machine
        .apply_membership(position, b"raft2", &[voter]);
    member.accept(grant(1, 60));
    member.accept(grant(2, 70));
    member.accept(grant(3, 80));
    member.accept(put("a", "", 1));
    member.accept(put("b", "", 1));
    member.accept(checkpoint(&[(2, 33), (9, 1)]));
    member.accept(revoke(3));
    member.accept(alarm(Activate, AlarmType::Nospace));
    let attributes = MemberAttributes {
        member_id: 1,
        name: "one".into(),
        client_urls: vec!["http://one:2379".into()],
    };
    member.accept(Request::MemberAttributes(attributes));
    let version = ClusterVersion {
        version: "3.7.0".into(),
    };
    member.accept(Request::ClusterVersion(version));
    member.accept(downgrade("3.6.0"));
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
    assert_eq!(after.members().get(1).unwrap().client_urls.len(), 1);
    assert_eq!(member.machine.raft_membership(), Some(&b"raft2"[..]));
    assert_eq!(member.machine.applied(), position);
    assert!(after.has_alarm(AlarmType::Nospace));
    assert_eq!(member.reject(put("a", "", 0)), Error::NoSpace);
}

#[test]
fn entries_are_applied_once() {
    let mut member = Member::new();
    let entry = entry(vec![put("a", "1", 0), put("a", "2", 0)]);
    let position = LogPosition { term: 3, index: 9 };
    for outcomes in [2, 0] {
        let applied = member.machine.apply(position, &entry, true).unwrap();
        assert_eq!(applied.len(), outcomes);
    }
    member
        .machine
        .apply_empty_entry(LogPosition { term: 3, index: 8 });
    assert_eq!(member.machine.applied(), Some(position));
    assert_eq!(member.store().revision(), 3);
}

#[test]
#[should_panic(expected = "is applied after")]
fn no_entry_is_skipped() {
    let mut member = Member::new();
    let machine = &mut member.machine;
    machine.apply_empty_entry(LogPosition { term: 3, index: 1 });
    machine.apply_empty_entry(LogPosition { term: 3, index: 3 });
}

#[test]
#[should_panic(expected = "is applied after")]
fn terms_of_applied_entries_never_fall() {
    let mut member = Member::new();
    let machine = &mut member.machine;
    machine.apply_empty_entry(LogPosition { term: 3, index: 1 });
    machine.apply_empty_entry(LogPosition { term: 2, index: 2 });
}

#[test]
fn entry_with_a_newer_format_stops_the_member() {
    let mut member = Member::new();
    let newer = Entry {
        format: 2,
        ..entry(vec![put("a", "1", 0)])
    };
    for entry in [newer, entry(Vec::new())] {
        let error = member.apply_entry(&entry, true).unwrap_err();
        let is_expected = matches!(error, FatalError::UnsupportedFormat { found: 2, .. });
        assert!(is_expected, "{error}");
    }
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
    for request in [Request::ClusterVersion(version), downgrade("two")] {
        assert_eq!(member.reject(request), Error::MalformedVersion);
    }
    let action = AlarmRequest {
        action: 99,
        member_id: 1,
        alarm: 1,
    };
    member.accept(Request::Alarm(action));
    member.accept(alarm(Activate, AlarmType::None));
    assert!(member.view().alarms(AlarmType::None).is_empty());
    let unknown = MemberAttributes {
        member_id: 3,
        ..Default::default()
    };
    member.accept(Request::MemberAttributes(unknown));
    assert!(member.view().members().is_empty());
    member.accept(txn([]));
    assert_eq!(member.store().revision(), 1);
}

#[test]
fn nospace_alarm_allows_deletions_until_disarmed() {
    let mut member = Member::new();
    member.accept(grant(1, 60));
    member.accept(put("a", "1", 0));
    member.accept(alarm(Activate, AlarmType::Nospace));
    let nested_put = requests::txn([], [], [requests::put("a", "").op()]);
    for request in [put("a", "2", 0), grant(2, 60), txn([nested_put.op()])] {
        assert_eq!(member.reject(request), Error::NoSpace);
    }
    member.accept(delete("a", ""));
    member.accept(txn([]));
    member.accept(revoke(1));
    member.accept(compaction(2, false));
    member.accept(alarm(Deactivate, AlarmType::Nospace));
    member.accept(put("a", "2", 0));
}

#[test]
fn corrupt_alarm_precedes_nospace_alarm() {
    let mut member = Member::new();
    member.accept(grant(1, 60));
    for kind in [AlarmType::Nospace, AlarmType::Corrupt] {
        member.accept(alarm(Activate, kind));
    }

    for request in [
        put("a", "", 0),
        delete("a", ""),
        txn([]),
        grant(2, 60),
        revoke(1),
        compaction(1, false),
    ] {
        assert_eq!(member.reject(request), Error::Corrupt);
    }
    member.accept(checkpoint(&[(1, 5)]));
    let alarms = member.apply(alarm(Get, AlarmType::None));
    let Response::Alarm { alarms } = alarms.unwrap().response else {
        panic!("expected alarms");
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
    member.accept(alarm(Activate, AlarmType::Nospace));
    member.accept(alarm(Activate, AlarmType::Nospace));
    assert_eq!(events.drain().events, [ApplyEvent::AlarmsChanged]);
}

#[test]
fn compaction_applies_immediately_and_notifies_when_finished() {
    let mut member = Member::new();
    for value in ["1", "2", "3"] {
        member.accept(put("a", value, 0));
    }
    let compaction = |revision| compaction(revision, true);
    let AppliedCommand { revision, response } = member.accept(compaction(3));
    let Response::Compaction { done } = response else {
        panic!("expected the handle of a compaction");
    };
    assert_eq!((revision, done.revision()), (4, 3));
    assert_eq!(member.reject(compaction(3)), Error::Compacted);
    assert_eq!(member.reject(compaction(5)), Error::FutureRevision);
    let old = RangeRequest {
        revision: 2,
        ..get("a")
    };
    assert_eq!(member.reject(txn([old.op()])), Error::Compacted);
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
    source.accept(grant(4, 60));
    source.accept(put("a", "", 4));
    source.flush();
    let mut target = Member::new();
    target.accept(grant(1, 60));
    let (view, events) = (target.view(), target.machine.events());
    events.drain();
    let directory = tempfile::TempDir::new().unwrap();
    let engine = open(Kind::Memory, directory.path(), Default::default()).unwrap();
    let mut batch = Batch::new();
    for space in Keyspace::ALL {
        let mut copy = |key: &[u8], value: &[u8]| {
            batch.put(space, key, value);
            std::ops::ControlFlow::Continue(())
        };
        let engine = source.store().engine();
        engine.scan(space, b"", None, &mut copy).unwrap();
    }
    engine.write(&batch).unwrap();
    let (store, writer) = metastore_mvcc::Store::open(engine, Default::default()).unwrap();
    target.machine.replace_store(store, writer).unwrap();
    assert_eq!(view.lease(1), None);
    assert_eq!(view.lease_keys(4).unwrap().len(), 1);
    assert!(events.drain().lost);
    assert_eq!(target.machine.applied(), source.machine.applied());
    assert_eq!(target.hash(0), source.hash(0));
}
