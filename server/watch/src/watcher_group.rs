//! Finds the watchers of a key (`watcherGroup` in etcd's `server/storage/mvcc/watcher_group.go`).
//! All watchers of the same range form a *watcher set*, of the type `S`. Each change is looked up
//! in two groups. The member's dispatcher has one whose sets contain the streams to wake, and each
//! stream has one whose sets contain its watches.
//!
//! Finding the sets of a key costs one hash lookup for all sets of single keys, and one tree search
//! for those of ranges.

use std::collections::HashMap;
use std::sync::Arc;

use metastore_proto::RangeEnd;

use crate::interval_tree::IntervalTree;
use crate::key_range::KeyRange;

/// The index of a watcher set. It is reused after the watcher set is removed.
pub(crate) type SetId = u32;

/// The watcher sets of the dispatcher or of a stream, by their range.
#[derive(Debug, Default)]
pub(crate) struct WatcherGroup<S> {
    singles: HashMap<Arc<[u8]>, SetId>,
    ranges: IntervalTree,
    entries: Vec<Option<Entry<S>>>,
    free: Vec<SetId>,
}

#[derive(Debug)]
struct Entry<S> {
    range: KeyRange,
    set: S,
}

impl<S> WatcherGroup<S> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn find(&self, range: &KeyRange) -> Option<SetId> {
        match &range.to {
            RangeEnd::Single => self.singles.get(&range.from).copied(),
            to => self.ranges.find(&range.from, bound(to)),
        }
    }

    /// Adds a watcher set for a range that has none.
    pub(crate) fn insert(&mut self, range: KeyRange, set: S) -> SetId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            u32::try_from(self.entries.len() - 1).expect("fewer watcher sets than 2^32")
        });

        match &range.to {
            RangeEnd::Single => {
                self.singles.insert(range.from.clone(), id);
            }
            RangeEnd::Before(to) => self.ranges.insert(range.from.clone(), Some(to.clone()), id),
            RangeEnd::Unbounded => self.ranges.insert(range.from.clone(), None, id),
        }

        self.entries[id as usize] = Some(Entry { range, set });
        id
    }

    pub(crate) fn remove(&mut self, id: SetId) -> Option<KeyRange> {
        let Entry { range, .. } = self.entries.get_mut(id as usize)?.take()?;
        self.free.push(id);
        match &range.to {
            RangeEnd::Single => {
                self.singles.remove(&range.from);
            }
            to => self.ranges.remove(&range.from, bound(to)),
        }
        Some(range)
    }

    pub(crate) fn get_mut(&mut self, id: SetId) -> Option<&mut S> {
        Some(&mut self.entries.get_mut(id as usize)?.as_mut()?.set)
    }

    pub(crate) fn range(&self, id: SetId) -> Option<&KeyRange> {
        let entry = self.entries.get(id as usize)?.as_ref()?;
        Some(&entry.range)
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        self.iter().map(|(range, _)| range)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&KeyRange, &S)> {
        self.entries
            .iter()
            .flatten()
            .map(|entry| (&entry.range, &entry.set))
    }

    /// Calls `visit` with each watcher set whose range contains `key`.
    pub(crate) fn for_each_match(&mut self, key: &[u8], mut visit: impl FnMut(SetId, &mut S)) {
        let mut call = |id: SetId| {
            if let Some(entry) = &mut self.entries[id as usize] {
                visit(id, &mut entry.set);
            }
        };

        if !self.singles.is_empty()
            && let Some(&id) = self.singles.get(key)
        {
            call(id);
        }
        self.ranges.stab(key, &mut call);
    }
}

fn bound(to: &RangeEnd<Arc<[u8]>>) -> Option<&[u8]> {
    match to {
        RangeEnd::Before(to) => Some(to),
        RangeEnd::Single | RangeEnd::Unbounded => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_range::decode_key_range;

    fn hits(group: &mut WatcherGroup<&'static str>, key: &[u8]) -> Vec<&'static str> {
        let mut names = Vec::new();
        group.for_each_match(key, |_, name| names.push(*name));
        names.sort_unstable();
        names
    }

    #[test]
    fn key_matches_its_set_and_enclosing_ranges() {
        let range = |key: &[u8], end: &[u8]| decode_key_range(key, end).unwrap();
        let mut group = WatcherGroup::<&str>::default();
        let single = group.insert(range(b"b", b""), "single");
        group.insert(range(b"a", b"c"), "a to c");
        group.insert(range(b"b", b"\0"), "b on");
        assert_eq!(hits(&mut group, b"b"), ["a to c", "b on", "single"]);
        assert_eq!(hits(&mut group, b"a"), ["a to c"]);
        assert_eq!(hits(&mut group, b"z"), ["b on"]);
        assert_eq!(hits(&mut group, b"A"), Vec::<&str>::new());
        assert_eq!(group.find(&range(b"b", b"")), Some(single));
        assert_eq!(group.find(&range(b"c", b"")), None);

        group.remove(single);
        assert_eq!(hits(&mut group, b"b"), ["a to c", "b on"]);
        assert_eq!(
            group.insert(range(b"x", b""), "x"),
            single,
            "ids are reused"
        );
        for range in group.ranges().cloned().collect::<Vec<_>>() {
            let id = group.find(&range).unwrap();
            group.remove(id);
        }
        assert!(group.is_empty());
        assert_eq!(hits(&mut group, b"b"), Vec::<&str>::new());
    }
}
