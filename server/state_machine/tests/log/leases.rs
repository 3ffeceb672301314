//! Tests which keys belong to a lease, and what its revocation deletes.

use std::sync::Arc;
use std::sync::mpsc::channel;

use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::PutRequest;
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::requests;
use metastore_state_machine::{Error, MAX_LEASE_TTL_SECONDS, Response};
use prost::Message;

use crate::member::Member;
use crate::requests::{delete, grant, keys_of, put, revoke, value_of};

#[test]
fn puts_move_keys_between_leases() {
    let mut member = Member::new();
    for id in [1, 2] {
        member.accept(grant(id, 60));
    }
    member.accept(put("a", "", 1));
    member.accept(put("b", "", 1));
    member.accept(put("a", "", 2));
    assert_eq!(keys_of(&member, 1), ["b"]);
    assert_eq!(keys_of(&member, 2), ["a"]);
    member.accept(put("b", "", 0));
    assert!(keys_of(&member, 1).is_empty());
    member.accept(delete("a", "\0"));
    assert!(keys_of(&member, 2).is_empty());
    assert_eq!(member.reject(put("c", "", 3)), Error::LeaseNotFound);
}

#[test]
fn ignore_lease_and_ignore_value_require_an_existing_key() {
    let mut member = Member::new();
    member.accept(grant(1, 60));
    let keep_lease = Request::Put(PutRequest {
        ignore_lease: true,
        ..requests::put("a", "new")
    });
    let keep_value = Request::Put(PutRequest {
        ignore_value: true,
        prev_kv: true,
        ..requests::put("a", "")
    });
    assert_eq!(member.reject(keep_lease.clone()), Error::KeyNotFound);
    member.accept(put("a", "old", 1));
    member.accept(keep_lease);
    assert_eq!(keys_of(&member, 1), ["a"]);
    let applied = member.accept(keep_value);
    let Response::Put { prev: Some(prev) } = applied.response else {
        panic!("expected the previous key-value");
    };
    assert_eq!(KeyValue::decode(&*prev).unwrap().lease, 1);
    let kv = value_of(&member, "a").unwrap();
    assert_eq!((&*kv.value, kv.lease, kv.version), (&b"new"[..], 0, 3));
    assert!(keys_of(&member, 1).is_empty());
}

#[test]
fn revoking_a_lease_deletes_its_keys_at_one_revision_in_ascending_order() {
    let mut member = Member::new();
    member.accept(grant(1, 60));
    for key in ["c", "a", "b"] {
        member.accept(put(key, "", 1));
    }
    let revoked = member.accept(revoke(1));
    assert_eq!(revoked.revision, 5);
    let events = member.store().events(5, &Default::default()).unwrap();
    let keys: Vec<&[u8]> = events.events.iter().map(|event| event.key()).collect();
    assert_eq!(keys, [b"a", b"b", b"c"]);
    assert_eq!(member.view().lease(1), None);
    assert_eq!(member.reject(revoke(1)), Error::LeaseNotFound);
    member.accept(grant(1, 60));
    assert!(keys_of(&member, 1).is_empty());
}

#[test]
fn lease_and_keys_are_deleted_atomically() {
    let mut member = Member::new();
    member.accept(grant(1, 60));
    for key in ["a", "b"] {
        member.accept(put(key, "", 1));
    }
    let (view, (sender, receiver)) = (member.view(), channel());
    let at_commit = move |_: i64| sender.send(view.lease(1)).unwrap();
    member.store().on_commit(Arc::new(at_commit));
    member.accept(revoke(1));
    assert_eq!(receiver.recv().unwrap(), None);
    assert_eq!(value_of(&member, "a"), None);
}

#[test]
fn invalid_leases_are_rejected_as_by_etcd() {
    let mut member = Member::new();
    assert_eq!(member.reject(grant(0, 5)), Error::LeaseNotFound);
    let too_long = MAX_LEASE_TTL_SECONDS + 1;
    assert_eq!(member.reject(grant(1, too_long)), Error::LeaseTtlTooLarge);
    member.accept(grant(1, MAX_LEASE_TTL_SECONDS));
    assert_eq!(member.reject(grant(1, 5)), Error::LeaseExists);
    member.accept(grant(-1, -5));
    assert_eq!(member.view().lease_count(), 2);
}
