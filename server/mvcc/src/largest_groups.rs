//! Finds the largest groups of keys in one pass over ordered keys. The index keeps sums only for
//! the store's own grouping, which says at which prefix keys are divided into groups. This module
//! serves the other usage reports: those with another grouping, and those of a snapshot file.
//!
//! The sums are exact, and the memory does not depend on the number of keys or groups.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::usage::{Group, Grouping, MAX_GROUPS, Usage};

/// Orders groups by size, and those of the same size by prefix.
type Rank = (Reverse<u64>, Box<[u8]>);

#[derive(Debug, Default)]
pub struct LargestGroups {
    grouping: Grouping,
    /// The groups that can still get more keys. Each prefix extends the previous one. Several
    /// groups can be open, because the keys of a group are not always adjacent: `/a/1` and `/a/3`
    /// of the group `/a/` surround the group `/a/2/`. A group is complete once a key lacks its
    /// prefix.
    open: Vec<(Box<[u8]>, Usage)>,
    /// The largest of the complete groups.
    largest: BTreeMap<Rank, Usage>,
    /// The sum of the complete groups that are not among the largest.
    other: Option<Usage>,
}

impl LargestGroups {
    pub fn new(grouping: Grouping) -> Self {
        Self {
            grouping,
            ..Self::default()
        }
    }

    /// Counts a key, which must be greater than all previous ones.
    pub fn add(&mut self, key: &[u8], usage: Usage) {
        while let Some((prefix, sum)) = self.open.pop_if(|(prefix, _)| !key.starts_with(prefix)) {
            self.rank(prefix, sum);
        }

        let prefix = self.grouping.prefix(key);
        match self.open.last_mut() {
            Some((last, sum)) if **last == *prefix => *sum += usage,
            _ => self.open.push((prefix.into(), usage)),
        }
    }

    /// Returns up to [`MAX_GROUPS`] groups and the sum of the others, largest first.
    pub fn finish(mut self) -> Vec<Group> {
        while let Some((prefix, sum)) = self.open.pop() {
            self.rank(prefix, sum);
        }

        let named = self.largest.into_iter();
        let named = named.map(|((_, prefix), usage)| (Some(prefix), usage));
        let all = named.chain(self.other.map(|usage| (None, usage)));
        largest_first(all.map(|(prefix, usage)| Group { prefix, usage }).collect())
    }

    /// Adds a complete group to the largest ones. If there are too many, the smallest joins
    /// `other`.
    fn rank(&mut self, prefix: Box<[u8]>, usage: Usage) {
        self.largest
            .insert((Reverse(usage.total_bytes()), prefix), usage);
        if self.largest.len() > MAX_GROUPS
            && let Some((_, smallest)) = self.largest.pop_last()
        {
            *self.other.get_or_insert_default() += smallest;
        }
    }
}

pub(crate) fn largest_first(mut groups: Vec<Group>) -> Vec<Group> {
    groups.sort_by_key(|group| Reverse(group.usage.total_bytes()));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_groups_are_exact_even_if_others_lie_between_their_keys() {
        let mut keys = BTreeMap::new();
        for number in 0..MAX_GROUPS as u64 + 100 {
            for start in ["/a/", "/registry/b.io/", "c"] {
                keys.insert(format!("{start}{number}"), 1);
                keys.insert(format!("{start}{number}/key"), 10 + number);
            }
        }
        for grouping in [
            Grouping::Segments(3),
            Grouping::Resources(0),
            Grouping::Resources(1),
        ] {
            let mut groups = LargestGroups::new(grouping);
            let mut sums = BTreeMap::<_, u64>::new();
            for (key, &bytes) in &keys {
                groups.add(
                    key.as_bytes(),
                    Usage {
                        bytes,
                        ..Usage::default()
                    },
                );
                *sums
                    .entry(Some(grouping.prefix(key.as_bytes()).into()))
                    .or_default() += bytes;
            }
            let mut expected = Vec::from_iter(sums);
            expected.sort_by_key(|(_, bytes)| Reverse(*bytes));
            let other = expected.drain(MAX_GROUPS..).map(|(_, bytes)| bytes).sum();
            expected.push((None, other));
            expected.sort_by_key(|(_, bytes)| Reverse(*bytes));
            let actual = groups.finish().into_iter();
            assert!(
                actual
                    .map(|group| (group.prefix, group.usage.bytes))
                    .eq(expected),
                "{grouping:?}"
            );
        }
    }
}
