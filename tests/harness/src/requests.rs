//! The constructors of `metastore_proto::requests`, and options like those of etcd's client:
//! `prefix("k").with_limit(10).with_keys_only()`.

use bytes::Bytes;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, WatchCreateRequest,
    WatchRequest,
};
pub use metastore_proto::requests::*;

pub fn compaction(revision: i64) -> CompactionRequest {
    let physical = false;
    CompactionRequest { revision, physical }
}

/// Returns a compaction whose response waits until the old revisions are removed.
pub fn physical_compaction(revision: i64) -> CompactionRequest {
    let physical = true;
    CompactionRequest { revision, physical }
}

pub fn create_watch(watch: WatchCreateRequest) -> WatchRequest {
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(watch)),
    }
}

/// Declares a trait whose methods each set one field of a request.
macro_rules! options {
    ($name:ident for $request:ty {
        $($method:ident($($argument:ident: $type:ty)?) => $field:ident = $value:expr;)*
    }) => {
        pub trait $name {
            $(#[must_use] fn $method(self $(, $argument: $type)?) -> Self;)*
        }

        impl $name for $request {
            $(fn $method(self $(, $argument: $type)?) -> Self {
                Self { $field: $value, ..self }
            })*
        }
    };
}

options!(PutExt for PutRequest {
    with_lease(id: i64) => lease = id;
    with_prev_kv() => prev_kv = true;
    with_ignore_value() => ignore_value = true;
    with_ignore_lease() => ignore_lease = true;
});

options!(RangeExt for RangeRequest {
    with_limit(keys: i64) => limit = keys;
    with_revision(revision: i64) => revision = revision;
    with_sort_order(order: impl Into<i32>) => sort_order = order.into();
    with_sort_target(target: impl Into<i32>) => sort_target = target.into();
    with_min_mod_revision(revision: i64) => min_mod_revision = revision;
    with_max_mod_revision(revision: i64) => max_mod_revision = revision;
    with_min_create_revision(revision: i64) => min_create_revision = revision;
    with_max_create_revision(revision: i64) => max_create_revision = revision;
    with_serializable() => serializable = true;
    with_keys_only() => keys_only = true;
    with_count_only() => count_only = true;
});

options!(DeleteExt for DeleteRangeRequest {
    with_prev_kv() => prev_kv = true;
});

options!(WatchExt for WatchCreateRequest {
    with_range_end(end: impl Into<Bytes>) => range_end = end.into();
    with_start_revision(revision: i64) => start_revision = revision;
    with_prev_kv() => prev_kv = true;
    with_progress_notify() => progress_notify = true;
    with_fragment() => fragment = true;
});
