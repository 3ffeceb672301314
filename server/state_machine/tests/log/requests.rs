//! Commands for the tests, and reads of their effects.

use metastore_proto::commandpb::Downgrade;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, LeaseCheckpoint, LeaseCheckpointRequest,
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp,
};
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::requests;
use prost::Message;

use crate::member::Member;

pub(crate) fn put(key: &str, value: &str, lease: i64) -> Request {
    Request::Put(PutRequest {
        lease,
        ..requests::put(key.to_owned(), value.to_owned())
    })
}

pub(crate) fn delete(key: &'static str, end: &'static str) -> Request {
    Request::DeleteRange(requests::delete_range(key, end))
}

pub(crate) fn compaction(revision: i64, physical: bool) -> Request {
    Request::Compaction(CompactionRequest { revision, physical })
}

pub(crate) fn grant(id: i64, ttl: i64) -> Request {
    Request::LeaseGrant(LeaseGrantRequest { id, ttl })
}

pub(crate) fn revoke(id: i64) -> Request {
    Request::LeaseRevoke(LeaseRevokeRequest { id })
}

pub(crate) fn checkpoint(checkpoints: &[(i64, i64)]) -> Request {
    let checkpoints = checkpoints
        .iter()
        .map(|&(id, remaining_ttl)| LeaseCheckpoint { id, remaining_ttl });
    Request::LeaseCheckpoint(LeaseCheckpointRequest {
        checkpoints: checkpoints.collect(),
    })
}

pub(crate) fn downgrade(target_version: &str) -> Request {
    Request::Downgrade(Downgrade {
        enabled: true,
        target_version: target_version.to_owned(),
    })
}

pub(crate) fn alarm(action: AlarmAction, kind: AlarmType) -> Request {
    Request::Alarm(AlarmRequest {
        action: action.into(),
        member_id: 5,
        alarm: kind.into(),
    })
}

pub(crate) fn txn(success: impl IntoIterator<Item = RequestOp>) -> Request {
    Request::Txn(requests::txn([], success, []))
}

pub(crate) fn keys_of(member: &Member, lease: i64) -> Vec<String> {
    let keys = member.view().lease_keys(lease).unwrap();
    let text = |key: Box<[u8]>| String::from_utf8(key.into()).unwrap();
    keys.into_iter().map(text).collect()
}

pub(crate) fn value_of(member: &Member, key: &str) -> Option<KeyValue> {
    let query = metastore_mvcc::Query::for_key(key.to_owned());
    let page = member.store().range(&query).unwrap();
    let mut kvs = page.kvs.get(1..)?;
    Some(KeyValue::decode_length_delimited(&mut kvs).unwrap())
}
