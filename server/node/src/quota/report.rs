//! What the admission of writes and the recovery of a full store both tell the administrator: their
//! metrics, and the largest group of keys, which their warnings name.

use metastore_metrics::metrics;
use metastore_mvcc::{Group, Store, Usage};
use metastore_proto::printable_key;

metrics! {
    pub(super) struct QuotaMetrics {
        rejections: CounterVec<1>(["quota"]) = "metastore_quota_rejections_total", "Writes that this member has rejected before proposing them, by the quota that they would exceed.";
        compactions: Counter = "metastore_quota_compactions_total", "Compactions that this member has started because the store had reached its quota.";
    }
}

/// Returns the printable name and the usage of the largest group, if the store has any.
pub(super) fn largest_group(store: &Store) -> Option<(String, Usage)> {
    store.groups().into_iter().next().map(named_usage)
}

/// Returns the printable name and the usage of a group. The entry without a prefix is named
/// "other": it sums up the groups that the store does not count separately.
pub(super) fn named_usage(group: Group) -> (String, Usage) {
    let name = group.prefix.as_deref().unwrap_or(b"other");
    (printable_key(name), group.usage)
}
