//! Reports what fills the store, in two forms. [`describe`] answers the request of `metastore top`,
//! which only root may send, and includes the names of keys. [`report_groups`] adds metrics for the
//! groups of keys, without the names of single keys.
//!
//! A group without a prefix is the row "other", which sums up the groups that are not listed
//! separately.

mod labels;

use std::cmp::Reverse;
use std::collections::HashMap;

use bytes::Bytes;
use metastore_metrics::{Scrape, report};
use metastore_mvcc::{Group, Grouping, Store};
use metastore_proto::metastorepb::{GroupUsage, KeyUsage, UsageRequest, UsageResponse};
use metastore_proto::printable_key;
use metastore_proto::requests::prefix_end;
use metastore_watch::WatchableStore;

use crate::quota::Quota;
pub(crate) use labels::LabelPolicy;

/// Maximum number of keys in each list of a response.
const MAX_KEYS: usize = 100;
/// The maximum number of groups that have no keys, and are listed only because they are watched.
const MAX_EMPTY_GROUPS: usize = 1024;
/// The maximum number of groups that have metrics of their own.
const MAX_GROUPS_IN_METRICS: usize = 100;

/// Returns the usage of the groups, the largest and the most rewritten keys, and the quotas. The
/// request's `depth` is the number of segments between slashes by which keys are grouped. The depth
/// 0 selects the store's own grouping; any other depth needs a scan of the keys.
pub(crate) fn describe(
    request: &UsageRequest,
    store: &Store,
    watchable: &WatchableStore,
    quota: &Quota,
) -> UsageResponse {
    let (grouping, groups) = match request.depth as usize {
        0 => (store.grouping(), largest_groups(store)),
        depth => (
            Grouping::Segments(depth),
            store.scan_groups(Grouping::Segments(depth)),
        ),
    };

    let key_usage = |key: metastore_mvcc::KeyUsage| KeyUsage {
        key: key.key.into(),
        bytes: key.usage.bytes,
        history_bytes: key.usage.history_bytes,
        revisions: key.usage.writes,
    };
    let top_keys = store.top_keys((request.keys as usize).min(MAX_KEYS));
    let [largest_keys, most_rewritten_keys] =
        top_keys.map(|keys| keys.into_iter().map(key_usage).collect());

    UsageResponse {
        size: store.logical_bytes(),
        groups: with_watchers(groups, grouping, store, watchable),
        largest_keys,
        most_rewritten_keys,
        ..quota.describe()
    }
}

/// Returns the largest groups of the store's own grouping. The store counts their usage all the
/// time. But if there are too many groups, it counts only the first ones separately, and sums up
/// the rest in the row "other". Then only a scan finds the largest.
fn largest_groups(store: &Store) -> Vec<Group> {
    let counted = store.groups();
    if counted.iter().all(|group| group.prefix.is_some()) {
        return counted;
    }
    store.scan_groups(store.grouping())
}

/// Adds the metrics of the groups to a scrape. They are computed anew each time, so a series
/// disappears as soon as `policy` no longer allows the name of its group. `may_have_auth` says that
/// authentication is enabled, or that the member cannot know yet.
pub(crate) fn report_groups(
    store: &Store,
    watchable: &WatchableStore,
    policy: &LabelPolicy,
    may_have_auth: bool,
    scrape: &mut Scrape,
) {
    // A group that is only watched, and has no data, is named only if its name is public.
    let is_named = |group: &GroupUsage| {
        let is_stored = group.bytes + group.history_bytes > 0;
        (is_stored && policy.allows_all(may_have_auth)) || policy.is_public(&group.prefix, store)
    };

    let mut groups = Vec::new();
    let mut other = None;
    for group in with_watchers(store.groups(), store.grouping(), store, watchable) {
        if !group.is_other && groups.len() < MAX_GROUPS_IN_METRICS && is_named(&group) {
            groups.push(group);
        } else {
            let other = other.get_or_insert_with(|| empty_group(None, 0));
            other.keys += group.keys;
            other.bytes += group.bytes;
            other.history_bytes += group.history_bytes;
            other.watchers += group.watchers;
        }
    }
    groups.extend(other);

    let each = |value: fn(&GroupUsage) -> Option<u64>| {
        groups
            .iter()
            .map(move |group| ([label(group)], value(group)))
    };
    report! { scrape,
        Gauge "metastore_group_keys" ["group"] = each(|group| Some(group.keys)), "Number of keys in a group.";
        Gauge "metastore_group_bytes" ["group"] = each(|group| Some(group.bytes)), "Bytes of the current revisions in a group.";
        Gauge "metastore_group_history_bytes" ["group"] = each(|group| Some(group.history_bytes)), "Bytes of old revisions and deletions in a group.";
        Gauge "metastore_group_watchers" ["group"] = each(|group| Some(group.watchers)), "Watched ranges that start in a group, once for each stream.";
        // The row "other" has no such counter, because its sum would fall whenever one of its
        // groups becomes large and gets a row of its own.
        Counter "metastore_group_writes_total" ["group"] = each(|group| (!group.is_other).then_some(group.writes)), "Puts and deleted keys in a group.";
    }
}

/// Returns the label of a group. Prefixes end with a slash, so none can be mistaken for "other" or
/// "none".
fn label(group: &GroupUsage) -> String {
    match &group.prefix[..] {
        _ if group.is_other => "other".to_owned(),
        [] => "none".to_owned(),
        prefix => printable_key(prefix),
    }
}

/// Returns a row for each of `groups` with the number of its watchers, followed by rows for the
/// empty groups that are watched. Each watcher is counted in exactly one row.
fn with_watchers(
    groups: Vec<Group>,
    grouping: Grouping,
    store: &Store,
    watchable: &WatchableStore,
) -> Vec<GroupUsage> {
    let mut watchers: HashMap<&[u8], u64> = HashMap::new();
    let watched = watchable.watched_keys();
    for (key, streams) in &watched {
        *watchers.entry(grouping.prefix(key)).or_default() += *streams as u64;
    }

    let describe = |Group { prefix, usage }| GroupUsage {
        watchers: prefix
            .as_deref()
            .and_then(|prefix| watchers.remove(prefix))
            .unwrap_or(0),
        is_other: prefix.is_none(),
        prefix: prefix.map_or_else(Bytes::new, Bytes::from),
        keys: usage.keys,
        bytes: usage.bytes,
        history_bytes: usage.history_bytes,
        writes: usage.writes,
    };
    let mut groups: Vec<_> = groups.into_iter().map(describe).collect();

    // The remaining watchers watch groups that have no row. Such a group gets one if it is empty.
    // Otherwise its keys are part of "other", and so are its watchers.
    let other = groups.iter().position(|group| group.is_other);
    // Without a row "other", every group with keys has a row, so the rest must be empty.
    let is_empty =
        |prefix: &[u8]| other.is_none() || store.count_keys(prefix, &prefix_end(prefix)) == 0;
    let mut unlisted = Vec::from_iter(watchers);
    unlisted.sort_unstable_by_key(|&(prefix, watchers)| (Reverse(watchers), prefix));
    let mut other_watchers = 0;
    for (rank, (prefix, watchers)) in unlisted.into_iter().enumerate() {
        if rank < MAX_EMPTY_GROUPS && is_empty(prefix) {
            groups.push(empty_group(Some(prefix), watchers));
        } else {
            other_watchers += watchers;
        }
    }

    match other {
        Some(at) => groups[at].watchers = other_watchers,
        None if other_watchers > 0 => groups.push(empty_group(None, other_watchers)),
        None => {}
    }
    groups
}

fn empty_group(prefix: Option<&[u8]>, watchers: u64) -> GroupUsage {
    GroupUsage {
        is_other: prefix.is_none(),
        prefix: Bytes::copy_from_slice(prefix.unwrap_or_default()),
        watchers,
        ..GroupUsage::default()
    }
}
