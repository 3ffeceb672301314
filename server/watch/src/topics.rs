//! The key ranges of watches. Watches with the same range share a topic.
//!
//! Guarantees: finding the topics of a key costs one hash lookup for all single-key topics, and a tree search for the
//! ranges.

use std::collections::HashMap;
use std::sync::Arc;

use metastore_mvcc::RangeEnd;

use crate::interval_tree::IntervalTree;
use crate::key_range::KeyRange;

/// The index of a topic. It is reused after the topic is removed.
pub(crate) type TopicId = u32;

/// The topics of a hub or a stream, each with an `I` for its subscribers.
#[derive(Debug)]
pub(crate) struct Topics<I> {
    singles: HashMap<Arc<[u8]>, TopicId>,
    ranges: IntervalTree,
    topics: Vec<Option<Topic<I>>>,
    free: Vec<TopicId>,
}

#[derive(Debug)]
struct Topic<I> {
    range: KeyRange,
    interest: I,
}

impl<I> Topics<I> {
    pub(crate) fn new() -> Self {
        Self {
            singles: HashMap::new(),
            ranges: IntervalTree::new(),
            topics: Vec::new(),
            free: Vec::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.topics.len() == self.free.len()
    }

    /// Returns the topic with exactly this range.
    pub(crate) fn find(&self, range: &KeyRange) -> Option<TopicId> {
        match &range.to {
            RangeEnd::Single => self.singles.get(&range.from).copied(),
            to => self.ranges.find(&range.from, bound(to)),
        }
    }

    /// Adds a topic for a range that has none.
    pub(crate) fn insert(&mut self, range: KeyRange, interest: I) -> TopicId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.topics.push(None);
            u32::try_from(self.topics.len() - 1).expect("fewer topics than 2^32")
        });
        match &range.to {
            RangeEnd::Single => {
                self.singles.insert(range.from.clone(), id);
            }
            RangeEnd::Before(to) => self.ranges.insert(range.from.clone(), Some(to.clone()), id),
            RangeEnd::Unbounded => self.ranges.insert(range.from.clone(), None, id),
        }
        self.topics[id as usize] = Some(Topic { range, interest });
        id
    }

    pub(crate) fn remove(&mut self, id: TopicId) -> Option<KeyRange> {
        let Topic { range, .. } = self.topics.get_mut(id as usize)?.take()?;
        self.free.push(id);
        match &range.to {
            RangeEnd::Single => {
                self.singles.remove(&range.from);
            }
            to => self.ranges.remove(&range.from, bound(to)),
        }
        Some(range)
    }

    /// Returns the subscribers of a topic.
    pub(crate) fn get_mut(&mut self, id: TopicId) -> Option<&mut I> {
        Some(&mut self.topics.get_mut(id as usize)?.as_mut()?.interest)
    }

    pub(crate) fn range(&self, id: TopicId) -> Option<&KeyRange> {
        let topic = self.topics.get(id as usize)?.as_ref()?;
        Some(&topic.range)
    }

    /// Returns the ranges of all topics.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        self.topics.iter().flatten().map(|topic| &topic.range)
    }

    /// Calls `visit` with each topic whose range contains `key`.
    pub(crate) fn for_each_match(&mut self, key: &[u8], mut visit: impl FnMut(TopicId, &mut I)) {
        let Self {
            singles,
            ranges,
            topics,
            ..
        } = self;
        let mut call = |id: TopicId| {
            if let Some(topic) = &mut topics[id as usize] {
                visit(id, &mut topic.interest);
            }
        };
        if !singles.is_empty()
            && let Some(&id) = singles.get(key)
        {
            call(id);
        }
        ranges.stab(key, &mut call);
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

    fn hits(topics: &mut Topics<&'static str>, key: &[u8]) -> Vec<&'static str> {
        let mut names = Vec::new();
        topics.for_each_match(key, |_, name| names.push(*name));
        names.sort_unstable();
        names
    }

    #[test]
    fn key_matches_its_topic_and_enclosing_ranges() {
        let range = |key: &[u8], end: &[u8]| decode_key_range(key, end).unwrap();
        let mut topics = Topics::new();
        let single = topics.insert(range(b"b", b""), "single");
        topics.insert(range(b"a", b"c"), "a to c");
        topics.insert(range(b"b", b"\0"), "b on");
        assert_eq!(hits(&mut topics, b"b"), ["a to c", "b on", "single"]);
        assert_eq!(hits(&mut topics, b"a"), ["a to c"]);
        assert_eq!(hits(&mut topics, b"z"), ["b on"]);
        assert_eq!(hits(&mut topics, b"A"), Vec::<&str>::new());
        assert_eq!(topics.find(&range(b"b", b"")), Some(single));
        assert_eq!(topics.find(&range(b"c", b"")), None);

        topics.remove(single);
        assert_eq!(hits(&mut topics, b"b"), ["a to c", "b on"]);
        assert_eq!(
            topics.insert(range(b"x", b""), "x"),
            single,
            "places are reused"
        );
        for range in topics.ranges().cloned().collect::<Vec<_>>() {
            let id = topics.find(&range).unwrap();
            topics.remove(id);
        }
        assert!(topics.is_empty());
        assert_eq!(hits(&mut topics, b"b"), Vec::<&str>::new());
    }
}
