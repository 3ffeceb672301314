//! Short constructors for common requests of etcd's API, for tests and for code that sends requests
//! itself. Other fields are set with struct update syntax:
//! `PutRequest { lease, ..put("key", "value") }`.

use bytes::Bytes;

use crate::commandpb::{Command, command};
use crate::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest, request_op,
};

pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    }
}

/// Returns a linearizable read of one key.
pub fn get(key: impl Into<Bytes>) -> RangeRequest {
    range(key, Bytes::new())
}

/// Returns a linearizable read of `[key, end)`.
pub fn range(key: impl Into<Bytes>, end: impl Into<Bytes>) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: end.into(),
        ..Default::default()
    }
}

/// Returns a read of every key with this prefix.
pub fn prefix(prefix: &str) -> RangeRequest {
    range(prefix.to_owned(), prefix_end(prefix))
}

/// Returns a read of all keys.
pub fn all() -> RangeRequest {
    range("\0", "\0")
}

pub fn delete(key: impl Into<Bytes>) -> DeleteRangeRequest {
    delete_range(key, Bytes::new())
}

pub fn delete_range(key: impl Into<Bytes>, end: impl Into<Bytes>) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.into(),
        range_end: end.into(),
        prev_kv: false,
    }
}

/// Returns a watch of one key that starts at the current revision.
pub fn watch(key: impl Into<Bytes>) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.into(),
        ..Default::default()
    }
}

pub fn watch_prefix(prefix: &str) -> WatchCreateRequest {
    WatchCreateRequest {
        range_end: prefix_end(prefix),
        ..watch(prefix.to_owned())
    }
}

/// Returns the `range_end` for all keys that start with `prefix`, like `GetPrefixRangeEnd` of
/// etcd's client.
pub fn prefix_end(prefix: impl AsRef<[u8]>) -> Bytes {
    let mut end = prefix.as_ref().to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end.into();
        }
    }
    // The prefix is empty or has only bytes 0xff, so no key follows all those that have it. The
    // range is unbounded.
    Bytes::from_static(b"\0")
}

pub fn txn(
    compare: impl IntoIterator<Item = Compare>,
    success: impl IntoIterator<Item = RequestOp>,
    failure: impl IntoIterator<Item = RequestOp>,
) -> TxnRequest {
    TxnRequest {
        compare: compare.into_iter().collect(),
        success: success.into_iter().collect(),
        failure: failure.into_iter().collect(),
    }
}

/// Returns a comparison of one key. The variant of `union` determines which property of the key is
/// compared.
pub fn compare(key: impl Into<Bytes>, result: CompareResult, union: TargetUnion) -> Compare {
    let target = match union {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        range_end: Bytes::new(),
        target_union: Some(union),
    }
}

/// Returns a comparison that requires this mod revision, or a missing key for 0. Kubernetes uses it
/// for every write.
pub fn unchanged_since(key: impl Into<Bytes>, mod_revision: i64) -> Compare {
    let union = TargetUnion::ModRevision(mod_revision);
    compare(key, CompareResult::Equal, union)
}

/// A request that a transaction can contain.
pub trait IntoOp {
    fn op(self) -> RequestOp;
}

macro_rules! into_op {
    ($($request:ty => $variant:ident),*) => {
        $(impl IntoOp for $request {
            fn op(self) -> RequestOp {
                RequestOp { request: Some(request_op::Request::$variant(self)) }
            }
        })*
    };
}
into_op!(
    PutRequest => RequestPut,
    RangeRequest => RequestRange,
    DeleteRangeRequest => RequestDeleteRange,
    TxnRequest => RequestTxn
);

/// Returns a command for the raft log without a `caller`, which is the user on whose behalf a
/// command is applied.
pub fn command(request: command::Request) -> Command {
    Command {
        caller: None,
        request: Some(request),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn prefix_end_is_after_all_keys_with_the_prefix() {
        for (prefix, end) in [
            (&b"a/"[..], &b"a0"[..]),
            (b"a\xff", b"b"),
            (b"\xff\xff", b"\0"),
            (b"", b"\0"),
        ] {
            assert_eq!(super::prefix_end(prefix), end, "{prefix:?}");
        }
    }
}
