//! A range request and its result, as the store takes and returns them. The caller converts etcd's
//! `RangeRequest` to a [`Query`], and builds the response from the [`RangeResult`].

use bytes::Bytes;
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};

/// The order in which a scan visits the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

/// A range request with the semantics of etcd's fields.
#[derive(Debug, Clone, Default)]
pub struct Query {
    pub key: Bytes,
    /// Empty for only `key`, `"\0"` for all keys from `key` on, otherwise the first key after the
    /// range.
    pub end: Bytes,
    /// Maximum number of returned keys; 0 or less for no limit.
    pub limit: i64,
    /// The revision to read; 0 or less for the newest.
    pub revision: i64,
    /// If the order is `None` and the target is not the key, etcd reads only the first keys of the
    /// range, one more than the limit. It sorts just these by the target, ascending.
    pub order: SortOrder,
    pub target: SortTarget,
    /// Whether to omit the values. Unless the keys are sorted by value, leases are omitted too, as
    /// in etcd 3.7.
    pub keys_only: bool,
    pub count_only: bool,
    /// Exclude keys that were last changed before this revision; 0 for no bound. This bound and the
    /// next three do not affect `RangeResult::count`.
    pub min_mod_revision: i64,
    /// Exclude keys that were last changed after this revision; 0 for no bound.
    pub max_mod_revision: i64,
    /// Exclude keys that were created before this revision; 0 for no bound.
    pub min_create_revision: i64,
    /// Exclude keys that were created after this revision; 0 for no bound.
    pub max_create_revision: i64,
}

impl Query {
    /// Creates a request for one key at the newest revision.
    pub fn for_key(key: impl Into<Bytes>) -> Self {
        Self::range(key, Bytes::new())
    }

    /// Creates a request for the keys in `[key, end)` at the newest revision.
    pub fn range(key: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            end: end.into(),
            ..Self::default()
        }
    }

    /// Returns the limit as a number of keys.
    pub fn max_keys(&self) -> usize {
        let limit = usize::try_from(self.limit).ok();
        limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    /// Returns whether a scan can stop at the limit, because the result consists of the first keys
    /// of the range.
    pub fn stops_at_limit(&self) -> bool {
        self.target == SortTarget::Key && !self.has_revision_filters()
    }

    /// Returns the direction of the scan if the keys are sorted by key.
    pub(crate) fn direction(&self) -> Direction {
        match self.order {
            SortOrder::Descend => Direction::Descending,
            SortOrder::None | SortOrder::Ascend => Direction::Ascending,
        }
    }

    pub(crate) fn has_revision_filters(&self) -> bool {
        self.min_mod_revision != 0
            || self.max_mod_revision != 0
            || self.min_create_revision != 0
            || self.max_create_revision != 0
    }

    pub(crate) fn matches_revision_filters(&self, create: i64, modified: i64) -> bool {
        (self.max_mod_revision == 0 || modified <= self.max_mod_revision)
            && (self.min_mod_revision == 0 || modified >= self.min_mod_revision)
            && (self.max_create_revision == 0 || create <= self.max_create_revision)
            && (self.min_create_revision == 0 || create >= self.min_create_revision)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The key-values, encoded as field 2 of `RangeResponse`: the tag 0x12, the length and the
    /// `KeyValue` for each.
    pub kvs: Vec<u8>,
    pub kv_count: usize,
    /// Whether there are more keys than the limit.
    pub more: bool,
    /// Number of keys in the range at the revision, ignoring the limit and the bounds.
    pub count: i64,
    /// The newest revision at the time of the read, for the response header.
    pub revision: i64,
}
