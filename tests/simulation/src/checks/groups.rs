//! Checks the sums that a member maintains for its groups of keys.

use anyhow::{Result, ensure};
use metastore_mvcc::{EMPTY_STORE_BYTES, Group, Store};

/// Fails unless the groups add up to the size of the store, and have the current keys that a scan of its index finds.
pub(crate) fn check(store: &Store) -> Result<()> {
    let (groups, size) = (store.groups(), store.logical_bytes());
    let sum: u64 = groups.iter().map(|group| group.usage.total_bytes()).sum();
    ensure!(
        EMPTY_STORE_BYTES + sum == size,
        "the groups do not add up to the size of the store, {size}: {groups:?}"
    );
    let (counted, scanned) = (sizes(groups), sizes(store.scan_groups(store.grouping())));
    ensure!(
        counted == scanned,
        "the groups differ from those in the index: {counted:?} instead of {scanned:?}"
    );
    Ok(())
}

/// Returns the prefix, the keys and the current bytes of each group that has keys, ordered by prefix.
fn sizes(groups: Vec<Group>) -> Vec<(String, [u64; 2])> {
    let sizes = groups.into_iter().map(|Group { prefix, usage }| {
        let prefix = prefix.unwrap_or_default().escape_ascii().to_string();
        (prefix, [usage.keys, usage.bytes])
    });
    let mut sizes: Vec<_> = sizes.filter(|(_, sizes)| *sizes != [0; 2]).collect();
    sizes.sort();
    sizes
}
