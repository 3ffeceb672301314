//! Validates requests of the KV service except transactions.

use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

use crate::error::{self, RpcError};

/// Rejects a range without a key or with an unknown sort order (`checkRangeRequest`).
pub fn range(request: &RangeRequest) -> Result<(), RpcError> {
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

/// Does the same as [`range`], and rejects ranges that cannot be streamed (`checkRangeStreamRequest`).
pub fn range_stream(request: &RangeRequest) -> Result<(), RpcError> {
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

/// Rejects a put without a key, and one that has a value or lease although it keeps the current one
/// (`checkPutRequest`).
pub fn put(request: &PutRequest) -> Result<(), RpcError> {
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
pub fn delete_range(request: &DeleteRangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_proto::requests::{self, get};

    #[test]
    fn requires_a_key() {
        assert_eq!(range(&RangeRequest::default()), Err(error::EMPTY_KEY));
        assert_eq!(put(&PutRequest::default()), Err(error::EMPTY_KEY));
        assert_eq!(
            delete_range(&DeleteRangeRequest::default()),
            Err(error::EMPTY_KEY)
        );
    }

    #[test]
    fn rejects_unknown_sort_orders() {
        for (order, target, accepted) in [
            (0, 0, true),
            (2, 4, true),
            (3, 0, false),
            (0, 5, false),
            (-1, 0, false),
        ] {
            let request = RangeRequest {
                sort_order: order,
                sort_target: target,
                ..get("k")
            };
            let expected = if accepted {
                Ok(())
            } else {
                Err(error::INVALID_SORT_OPTION)
            };
            assert_eq!(range(&request), expected, "order {order}, target {target}");
        }
    }

    #[test]
    fn rejects_range_streams_with_sorting_or_filters() {
        let plain = get("k");
        assert_eq!(range_stream(&plain), Ok(()));
        let ascending = RangeRequest {
            sort_order: SortOrder::Ascend as i32,
            ..plain.clone()
        };
        assert_eq!(range_stream(&ascending), Ok(()));
        let descending = RangeRequest {
            sort_order: SortOrder::Descend as i32,
            ..plain.clone()
        };
        assert_eq!(range_stream(&descending), Err(error::RANGE_STREAM_SORT));
        let target_without_order = RangeRequest {
            sort_target: SortTarget::Version as i32,
            ..plain.clone()
        };
        assert_eq!(range_stream(&target_without_order), Ok(()));
        let by_version = RangeRequest {
            sort_target: SortTarget::Version as i32,
            sort_order: SortOrder::Ascend as i32,
            ..plain.clone()
        };
        assert_eq!(range_stream(&by_version), Err(error::RANGE_STREAM_SORT));
        let filtered = RangeRequest {
            max_create_revision: 7,
            ..plain
        };
        assert_eq!(range_stream(&filtered), Err(error::RANGE_STREAM_FILTERS));
    }

    #[test]
    fn rejects_values_and_leases_that_are_ignored() {
        let value = PutRequest {
            ignore_value: true,
            ..requests::put("k", "v")
        };
        assert_eq!(put(&value), Err(error::VALUE_PROVIDED));
        let lease = PutRequest {
            lease: 1,
            ignore_lease: true,
            ..requests::put("k", "")
        };
        assert_eq!(put(&lease), Err(error::LEASE_PROVIDED));
        let ignored_only = PutRequest {
            ignore_value: true,
            ignore_lease: true,
            ..requests::put("k", "")
        };
        assert_eq!(put(&ignored_only), Ok(()));
    }
}
