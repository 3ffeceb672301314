//! Reports what fills the store: to root with the names of keys, and as metrics without them.

use std::collections::HashMap;

use bytes::Bytes;
use metastore_metrics::{Scrape, report};
use metastore_mvcc::{Group, Grouping, Store, Usage};
use metastore_proto::metastorepb::{GroupUsage, KeyUsage, UsageRequest, UsageResponse};
use metastore_proto::printable_key;
use metastore_watch::WatchableStore;

use crate::quota::Quota;

/// Maximum number of keys in each list of a response.
const MAX_KEYS: usize = 100;
/// Number of groups that have metrics of their own.
const MAX_GROUPS_IN_METRICS: usize = 100;

pub(crate) fn describe(
    request: &UsageRequest,
    store: &Store,
    watchable: &WatchableStore,
    quota: &Quota,
) -> UsageResponse {
    let (grouping, groups) = match request.depth as usize {
        0 => (store.grouping(), store.groups()),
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
        groups: with_watchers(groups, grouping, watchable),
        largest_keys,
        most_rewritten_keys,
        ..quota.describe()
    }
}

pub(crate) fn report_groups(store: &Store, watchable: &WatchableStore, scrape: &mut Scrape) {
    let (mut groups, mut other) = (Vec::new(), None::<Usage>);
    for group in store.groups() {
        if group.prefix.is_some() && groups.len() < MAX_GROUPS_IN_METRICS {
            groups.push(group);
        } else {
            *other.get_or_insert_default() += group.usage;
        }
    }
    groups.extend(other.map(|usage| Group {
        prefix: None,
        usage,
    }));
    let groups = with_watchers(groups, store.grouping(), watchable);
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
        // The sum of the other groups would fall whenever one of them becomes large.
        Counter "metastore_group_writes_total" ["group"] = each(|group| (!group.is_other).then_some(group.writes)), "Puts and deleted keys in a group.";
    }
}

/// Returns the label of a group. Unlike the two names here, prefixes end with a slash.
fn label(group: &GroupUsage) -> String {
    match &group.prefix[..] {
        _ if group.is_other => "other".to_owned(),
        [] => "none".to_owned(),
        prefix => printable_key(prefix),
    }
}

fn with_watchers(
    groups: Vec<Group>,
    grouping: Grouping,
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
            .and_then(|prefix| watchers.get(prefix))
            .copied()
            .unwrap_or(0),
        is_other: prefix.is_none(),
        prefix: prefix.map_or_else(Bytes::new, Bytes::from),
        keys: usage.keys,
        bytes: usage.bytes,
        history_bytes: usage.history_bytes,
        writes: usage.writes,
    };
    groups.into_iter().map(describe).collect()
}
