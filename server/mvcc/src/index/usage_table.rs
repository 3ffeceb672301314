//! The usage of each group of keys and of each tracked prefix. Tracked prefixes are counted in
//! addition to the groups, and can overlap them (`Options::tracked_prefixes`). Every change of the
//! index updates this table, so that quotas and usage reports need no scan.
//!
//! Each revision is counted in exactly one group, so the groups add up to the size of the store. A
//! *slot* is the index of a group in the list of usages.

use std::collections::BTreeMap;

use crate::index::keys::PackedKey;
use crate::index::version::Version;
use crate::size::revision_bytes;
use crate::usage::{Group, Grouping, MAX_GROUPS, MAX_PREFIX_BYTES, Usage};

/// The slot in which all groups beyond [`MAX_GROUPS`] are counted together.
const OTHER: usize = 0;

#[derive(Debug)]
pub(crate) struct UsageTable {
    grouping: Grouping,
    /// The slot of each group, by its prefix.
    slots: BTreeMap<Box<[u8]>, usize>,
    /// The usage in each slot.
    groups: Vec<Usage>,
    /// The slots of groups that have no revisions left. New groups use them again.
    free: Vec<usize>,
    /// The slot of all keys that start with `last_prefix`. It saves a lookup, because consecutive
    /// writes are usually in the same group.
    last_slot: Option<usize>,
    last_prefix: Vec<u8>,
    tracked: Vec<(Box<[u8]>, Usage)>,
}

impl Default for UsageTable {
    fn default() -> Self {
        Self::new(Grouping::default(), &[])
    }
}

impl UsageTable {
    pub(crate) fn new(grouping: Grouping, tracked: &[Box<[u8]>]) -> Self {
        let tracked = tracked.iter().cloned();
        Self {
            grouping,
            slots: BTreeMap::new(),
            groups: vec![Usage::default()],
            free: Vec::new(),
            last_slot: None,
            last_prefix: Vec::new(),
            tracked: tracked.map(|prefix| (prefix, Usage::default())).collect(),
        }
    }

    /// Counts a put or a deletion. `superseded` is the previous current version.
    pub(crate) fn count_write(
        &mut self,
        key: PackedKey<'_>,
        version: &Version,
        superseded: Option<&Version>,
    ) {
        let bytes = revision_bytes(version.record_len);
        let superseded = superseded.filter(|old| old.is_live());

        self.update(key, |usage| {
            usage.writes += 1;
            if version.is_live() {
                usage.keys += 1;
                usage.bytes += bytes;
            } else {
                usage.history_bytes += bytes;
            }
            if let Some(old) = superseded {
                usage.keys -= 1;
                usage.bytes -= revision_bytes(old.record_len);
                usage.history_bytes += revision_bytes(old.record_len);
            }
        });
    }

    /// Counts the removal of a superseded version or a deletion. When the last revision of a group
    /// is removed, the group gives up its slot.
    pub(crate) fn count_removal(&mut self, key: &[u8], version: &Version) {
        let bytes = revision_bytes(version.record_len);
        let slot = self.update(key.into(), |usage| usage.history_bytes -= bytes);
        if self.groups[slot].total_bytes() == 0 {
            self.groups[slot] = Usage::default();
            self.last_slot = None;
            self.free
                .extend(self.slots.remove(self.grouping.prefix(key)));
        }
    }

    /// Resets the numbers of writes. The store calls this after loading the index, because the
    /// loaded versions are not new writes.
    pub(crate) fn reset_writes(&mut self) {
        self.groups.iter_mut().for_each(|usage| usage.writes = 0);
        self.tracked
            .iter_mut()
            .for_each(|(_, usage)| usage.writes = 0);
    }

    pub(crate) fn groups(&self) -> Vec<Group> {
        let named = self
            .slots
            .iter()
            .map(|(prefix, slot)| (Some(prefix), *slot));
        let other = self.has_other().then_some((None, OTHER));
        let group = |(prefix, slot): (Option<&Box<[u8]>>, usize)| Group {
            prefix: prefix.cloned(),
            usage: self.groups[slot],
        };
        named.chain(other).map(group).collect()
    }

    /// Returns the usage of a group. For a group without a slot, it returns the common usage of all
    /// such groups.
    pub(crate) fn group(&self, prefix: &[u8]) -> Usage {
        self.groups[self.slots.get(prefix).copied().unwrap_or(OTHER)]
    }

    pub(crate) fn tracked(&self, prefix: &[u8]) -> Option<Usage> {
        let tracked = self
            .tracked
            .iter()
            .find(|(tracked, _)| **tracked == *prefix);
        tracked.map(|(_, usage)| *usage)
    }

    /// Changes the usage of a key's group and of its tracked prefixes. Returns the slot of the
    /// group.
    fn update(&mut self, key: PackedKey<'_>, change: impl Fn(&mut Usage)) -> usize {
        let slot = match self.last_slot {
            Some(slot) if key.starts_with(&self.last_prefix) => slot,
            _ => self.find_slot(key),
        };
        change(&mut self.groups[slot]);
        for (prefix, usage) in &mut self.tracked {
            if key.starts_with(prefix) {
                change(usage);
            }
        }
        slot
    }

    /// Returns the slot of a key's group, and assigns one to a new group. Remembers the slot for
    /// the next key.
    fn find_slot(&mut self, key: PackedKey<'_>) -> usize {
        self.last_prefix.clear();
        key.copy(0..key.len().min(MAX_PREFIX_BYTES), &mut self.last_prefix);
        // `is_complete` says that every key with this prefix is in this group. That is not so if
        // the key is too short for the grouping: `/a/x` can be in the group `/a/`, and `/a/b/x` in
        // `/a/b/`. Only a complete prefix may be remembered.
        let (prefix, is_complete) = self.grouping.split(&self.last_prefix);

        let slot = match self.slots.get(prefix) {
            Some(slot) => *slot,
            // As long as the slot `OTHER` counts any revisions, some may belong to this group. So
            // the group gets no slot of its own.
            None if self.has_other() || self.slots.len() == MAX_GROUPS => OTHER,
            None => {
                let slot = self.free.pop().unwrap_or_else(|| {
                    self.groups.push(Usage::default());
                    self.groups.len() - 1
                });
                self.slots.insert(prefix.into(), slot);
                slot
            }
        };

        self.last_prefix.truncate(prefix.len());
        self.last_slot = is_complete.then_some(slot);
        slot
    }

    fn has_other(&self) -> bool {
        self.groups[OTHER].total_bytes() > 0
    }
}
