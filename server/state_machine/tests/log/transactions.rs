//! Tests what a transaction compares, sees and leaves unchanged.

use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::{Compare, PutRequest, RangeRequest};
use metastore_proto::requests::{self, IntoOp, compare, delete, delete_range, get, put, range};
use metastore_state_machine::{Error, Response};

use crate::member::Member;
use crate::requests::{txn, value_of};

fn keep_value(key: &'static str) -> PutRequest {
    PutRequest {
        ignore_value: true,
        ..put(key, "")
    }
}

#[test]
fn unknown_compares_count_as_equal() {
    let mut member = Member::new();
    let mut succeeds = |target, result| {
        let compare = Compare {
            target,
            result,
            key: "a".into(),
            ..Default::default()
        };
        match member
            .accept(Request::Txn(requests::txn([compare], [], [])))
            .response
        {
            Response::Txn { succeeded, .. } => succeeded,
            other => panic!("{other:?}"),
        }
    };
    assert!(succeeds(99, CompareResult::Equal as i32));
    assert!(!succeeds(99, CompareResult::Less as i32));
    assert!(succeeds(CompareTarget::Mod as i32, 99));
}

#[test]
fn rejected_transaction_changes_nothing() {
    let mut member = Member::new();
    member.accept(Request::Put(put("a", "1")));
    let no_lease = PutRequest {
        lease: 77,
        ..put("b", "")
    };
    let future = RangeRequest {
        revision: 3,
        ..get("a")
    };
    for (last, error) in [
        (no_lease.op(), Error::LeaseNotFound),
        (future.op(), Error::FutureRevision),
        (keep_value("b").op(), Error::KeyNotFound),
    ] {
        let request = txn([put("a", "2").op(), delete("a").op(), last]);
        assert_eq!(member.reject(request), error);
    }
    assert_eq!(member.store().revision(), 2);
    assert_eq!(&*value_of(&member, "a").unwrap().value, b"1");
}

#[test]
fn ignore_value_fails_for_a_key_deleted_by_the_transaction() {
    let mut member = Member::new();
    for key in ["a", "b", "c"] {
        member.accept(Request::Put(put(key, "1")));
    }
    let deletion = |key, end| delete_range(key, end).op();
    let keep = || keep_value("b").op();
    let nested = |operation| requests::txn([], [operation], []).op();
    for (key, range_end) in [("b", ""), ("a", "c"), ("b", "\0")] {
        let operations = [nested(deletion(key, range_end)), nested(keep())];
        assert_eq!(member.reject(txn(operations)), Error::KeyNotFound);
    }
    assert_eq!(member.store().revision(), 4);
    let written = put("b", "2").op();
    let operations = [deletion("b", ""), written, keep(), deletion("a", "")];
    member.accept(txn(operations));
    assert_eq!(&*value_of(&member, "b").unwrap().value, b"2");
    let operations = [
        deletion("a", "b"),
        deletion("c", ""),
        keep(),
        deletion("b", ""),
    ];
    member.accept(txn(operations));
}

#[test]
fn unknown_sort_orders_and_targets_are_ignored() {
    let mut member = Member::new();
    member.accept(Request::Put(put("a", "1")));
    let mut body = |sort_order, sort_target| {
        let range = RangeRequest {
            sort_order,
            sort_target,
            limit: -4,
            ..range("a", "\0")
        };
        match member.accept(txn([range.op()])).response {
            Response::Txn { body, .. } => body,
            other => panic!("{other:?}"),
        }
    };
    let unsorted = body(0, 0);
    assert_eq!(body(9, 3), unsorted);
    assert_eq!(body(1, 9), unsorted);
}

#[test]
fn nested_compares_ignore_earlier_writes_of_the_transaction() {
    let mut member = Member::new();
    let absent = compare("a", CompareResult::Equal, TargetUnion::Version(0));
    let nested = requests::txn([absent], [put("b", "seen").op()], []);
    member.accept(txn([put("a", "").op(), nested.op()]));
    assert_eq!(&*value_of(&member, "b").unwrap().value, b"seen");
}
