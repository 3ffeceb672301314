//! Converts etcd's range request to a query of the store, for single ranges and for those in
//! transactions.

use metastore_mvcc::Query;
use metastore_proto::etcdserverpb::RangeRequest;

/// Converts a range request. The API has already rejected unknown sort criteria.
#[must_use]
pub fn query_from_request(request: RangeRequest) -> Query {
    Query {
        order: request.sort_order(),
        target: request.sort_target(),
        key: request.key,
        end: request.range_end,
        limit: request.limit,
        revision: request.revision,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }
}
