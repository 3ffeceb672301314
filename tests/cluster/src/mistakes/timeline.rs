//! Remembers each history that a watch of the live cluster has shown, and judges by that what the
//! commands show of the past, and what they put back.
//!
//! It does no I/O, and knows nothing of the files of backups.

#[cfg(test)]
mod tests;
mod undelete;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use metastore_proto::mvccpb::KeyValue;
pub(super) use undelete::{Effect, Undelete};

/// The keys that clients change and undelete. The checker does not follow them.
pub(super) const PREFIX: &str = "/app/";

/// All keys at one revision.
pub(super) type Keys = BTreeMap<Bytes, KeyValue>;

pub(super) fn by_key(kvs: Vec<KeyValue>) -> Keys {
    kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}

fn is_deletion(change: &KeyValue) -> bool {
    change.create_revision == 0
}

fn has_prefix(kv: &KeyValue) -> bool {
    kv.key.starts_with(PREFIX.as_bytes())
}

/// The states of one cluster since its first revision, or since the compaction of a restore.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct History {
    pub(super) first_revision: i64,
    pub(super) first_keys: Keys,
    /// The later puts and deletions, oldest first.
    pub(super) changes: Vec<KeyValue>,
}

impl History {
    pub(super) fn revision(&self) -> i64 {
        let last = self.changes.last();
        last.map_or(self.first_revision, |change| change.mod_revision)
    }

    pub(super) fn keys_at(&self, revision: i64) -> Option<Keys> {
        if !(self.first_revision..=self.revision()).contains(&revision) {
            return None;
        }
        let mut keys = self.first_keys.clone();
        for change in self.changes_in(0..=revision) {
            if is_deletion(change) {
                keys.remove(&change.key);
            } else {
                keys.insert(change.key.clone(), change.clone());
            }
        }
        Some(keys)
    }

    pub(super) fn newest_state(&self) -> State {
        let revision = self.revision();
        let keys = self.keys_at(revision).unwrap_or_default();
        State { revision, keys }
    }

    fn changes_in(&self, revisions: RangeInclusive<i64>) -> impl Iterator<Item = &KeyValue> {
        let changes = self.changes.iter();
        changes.filter(move |change| revisions.contains(&change.mod_revision))
    }

    fn is_continued_by(&self, other: &Self) -> bool {
        self.first_revision == other.first_revision
            && self.first_keys == other.first_keys
            && other.changes.starts_with(&self.changes)
    }

    /// Returns whether a listing has exactly the changes that lead through these revisions.
    fn agrees_with(&self, listing: &Listing, revisions: &RangeInclusive<i64>) -> bool {
        if self.first_revision > *revisions.start() || self.revision() < *revisions.end() {
            return false;
        }
        let later = revisions.start() + 1..=*revisions.end();
        let changes = self.changes_in(later.clone());

        match &listing.items {
            Items::Versions(key, versions) => {
                let expected = changes.filter(|change| change.key == key);
                let listed = versions.iter().filter(|one| later.contains(&one.revision));
                listed.cloned().eq(expected.map(Version::of))
            }
            Items::Bursts(bursts) => {
                let mut deletions = changes.filter(|one| is_deletion(one) && has_prefix(one));
                let is_listed = |deletion: &KeyValue| {
                    let revision = deletion.mod_revision;
                    bursts.iter().any(|one| one.revisions.contains(&revision))
                };
                let mut inner = bursts.iter().filter(|burst| {
                    later.contains(burst.revisions.start()) && later.contains(burst.revisions.end())
                });
                deletions.all(is_listed) && inner.all(|burst| self.has_burst(burst))
            }
        }
    }

    fn has_burst(&self, burst: &Burst) -> bool {
        let changes = self.changes_in(burst.revisions.clone());
        let deletions = changes.filter(|change| is_deletion(change) && has_prefix(change));
        let revisions = Vec::from_iter(deletions.map(|deletion| deletion.mod_revision));
        revisions.len() == burst.keys
            && revisions.first() == Some(burst.revisions.start())
            && revisions.last() == Some(burst.revisions.end())
    }

    fn has_version(&self, key: &str, version: &Version) -> bool {
        let mut records = self.first_keys.values().chain(&self.changes);
        records.any(|record| record.key == key && Version::of(record) == *version)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct State {
    pub(super) revision: i64,
    pub(super) keys: Keys,
}

/// What `metastore history` prints.
#[derive(Debug)]
pub(super) struct Listing {
    /// The revisions that it says can be restored.
    pub(super) ranges: Vec<RangeInclusive<i64>>,
    pub(super) items: Items,
    /// The revision of each item, with the one to go back to.
    pub(super) ways_back: Vec<(i64, Option<i64>)>,
}

impl Listing {
    /// Returns the revision before the largest burst that has one, or else the last revision.
    pub(super) fn way_back(&self) -> Option<i64> {
        let last = *self.ranges.last()?.end();
        let Items::Bursts(bursts) = &self.items else {
            return Some(last);
        };
        let pairs = bursts.iter().zip(&self.ways_back);
        let ways_back = pairs.filter_map(|(burst, (_, way_back))| Some((burst.keys, (*way_back)?)));
        Some(ways_back.max().map_or(last, |(_, revision)| revision))
    }
}

#[derive(Debug)]
pub(super) enum Items {
    /// Those of this key.
    Versions(String, Vec<Version>),
    /// The deletions of keys with [`PREFIX`].
    Bursts(Vec<Burst>),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Version {
    pub(super) revision: i64,
    pub(super) event: String,
    pub(super) lease: i64,
    pub(super) value: Bytes,
}

impl Version {
    fn of(change: &KeyValue) -> Self {
        let event = match change.version {
            0 => "deleted",
            1 => "created",
            _ => "changed",
        };
        Self {
            revision: change.mod_revision,
            event: event.to_owned(),
            lease: change.lease,
            value: change.value.clone(),
        }
    }
}

#[derive(Debug)]
pub(super) struct Burst {
    pub(super) revisions: RangeInclusive<i64>,
    pub(super) keys: usize,
}

/// The histories that a directory of backups can have.
#[derive(Default)]
pub(super) struct Timeline {
    histories: Vec<History>,
}

impl Timeline {
    pub(super) fn record(&mut self, history: &History) {
        self.histories.retain(|old| !old.is_continued_by(history));
        if !self
            .histories
            .iter()
            .any(|old| history.is_continued_by(old))
        {
            self.histories.push(history.clone());
        }
    }

    pub(super) fn has_state(&self, state: &State) -> bool {
        let mut histories = self.histories.iter();
        histories.any(|history| history.keys_at(state.revision).as_ref() == Some(&state.keys))
    }

    /// Returns whether each line of a listing is true, and each range has all lines of one history.
    pub(super) fn confirms(&self, listing: &Listing) -> bool {
        let is_known = |test: &dyn Fn(&History) -> bool| self.histories.iter().any(test);
        let has_true_lines = match &listing.items {
            Items::Versions(key, versions) => versions
                .iter()
                .all(|version| is_known(&|history| history.has_version(key, version))),
            Items::Bursts(bursts) => bursts
                .iter()
                .all(|burst| is_known(&|history| history.has_burst(burst))),
        };
        let has_ways_back = listing.ways_back.iter().all(|(revision, way_back)| {
            let before = revision - 1;
            let is_kept = listing.ranges.iter().any(|range| range.contains(&before));
            *way_back == is_kept.then_some(before)
        });
        let mut ranges = listing.ranges.iter();
        has_true_lines
            && has_ways_back
            && ranges.all(|range| is_known(&|history| history.agrees_with(listing, range)))
    }

    /// Returns the keys at a revision in each history that a listing can be about.
    pub(super) fn find_pasts(&self, listing: &Listing, revision: i64) -> Vec<Keys> {
        let Some(range) = listing.ranges.iter().find(|one| one.contains(&revision)) else {
            return Vec::new();
        };
        let histories = self.histories.iter();
        let agreeing = histories.filter(|history| history.agrees_with(listing, range));
        agreeing.filter_map(|one| one.keys_at(revision)).collect()
    }
}
