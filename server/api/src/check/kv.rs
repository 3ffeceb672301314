//! Validates the ranges, puts and deletions of the KV service, whether they are requests of their
//! own or operations of a transaction. The names in parentheses are those of etcd's functions.

use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

use crate::error::{self, RpcError};

/// Rejects a range without a key or with an unknown sort order (`checkRangeRequest`).
pub(crate) fn range(request: &RangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    if SortOrder::try_from(request.sort_order).is_err()
        || SortTarget::try_from(request.sort_target).is_err()
    {
        return Err(error::INVALID_SORT_OPTION);
    }
    Ok(())
}

/// Does the same as [`range`], and rejects ranges that cannot be streamed
/// (`checkRangeStreamRequest`).
pub(crate) fn range_stream(request: &RangeRequest) -> Result<(), RpcError> {
    range(request)?;

    let unsorted = request.sort_order == SortOrder::None as i32;
    let by_key = request.sort_target == SortTarget::Key as i32
        && request.sort_order == SortOrder::Ascend as i32;
    if !unsorted && !by_key {
        return Err(error::RANGE_STREAM_SORT);
    }

    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters.iter().any(|&bound| bound != 0) {
        return Err(error::RANGE_STREAM_FILTERS);
    }
    Ok(())
}

/// Rejects a put without a key. Also rejects a put that has a value or a lease although it asks to
/// keep the current one (`checkPutRequest`).
pub(crate) fn put(request: &PutRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(error::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(error::LEASE_PROVIDED);
    }
    Ok(())
}

/// Rejects a deletion without a key (`checkDeleteRequest`).
pub(crate) fn delete_range(request: &DeleteRangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use metastore_proto::requests::{self, delete, get};

    use super::*;

    fn sorted(sort_order: i32, sort_target: i32) -> RangeRequest {
        RangeRequest {
            sort_order,
            sort_target,
            ..get("k")
        }
    }

    #[test]
    fn requires_a_key() {
        assert_eq!(range(&get("")), Err(error::EMPTY_KEY));
        assert_eq!(put(&requests::put("", "")), Err(error::EMPTY_KEY));
        assert_eq!(delete_range(&delete("")), Err(error::EMPTY_KEY));
    }

    #[test]
    fn rejects_unknown_sort_orders() {
        assert_eq!(range(&sorted(0, 0)), Ok(()));
        assert_eq!(range(&sorted(2, 4)), Ok(()));
        for (order, target) in [(3, 0), (0, 5), (-1, 0)] {
            let expected = Err(error::INVALID_SORT_OPTION);
            assert_eq!(range(&sorted(order, target)), expected, "{order} {target}");
        }
    }

    #[test]
    fn rejects_range_streams_with_sorting_or_filters() {
        let unsupported = || Err(error::RANGE_STREAM_SORT);
        for (order, target, expected) in [
            (SortOrder::None, SortTarget::Key, Ok(())),
            (SortOrder::Ascend, SortTarget::Key, Ok(())),
            (SortOrder::Descend, SortTarget::Key, unsupported()),
            (SortOrder::None, SortTarget::Version, Ok(())),
            (SortOrder::Ascend, SortTarget::Version, unsupported()),
        ] {
            let request = sorted(order.into(), target.into());
            assert_eq!(range_stream(&request), expected, "{order:?} {target:?}");
        }
        let filtered = RangeRequest {
            max_create_revision: 7,
            ..get("k")
        };
        assert_eq!(range_stream(&filtered), Err(error::RANGE_STREAM_FILTERS));
    }

    #[test]
    fn rejects_values_and_leases_that_are_ignored() {
        let ignoring = |value: &'static str, lease, ignore_value, ignore_lease| {
            put(&PutRequest {
                lease,
                ignore_value,
                ignore_lease,
                ..requests::put("k", value)
            })
        };
        assert_eq!(ignoring("v", 0, true, false), Err(error::VALUE_PROVIDED));
        assert_eq!(ignoring("", 1, false, true), Err(error::LEASE_PROVIDED));
        assert_eq!(ignoring("", 0, true, true), Ok(()));
    }
}
