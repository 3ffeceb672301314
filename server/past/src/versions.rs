//! Collects the newest versions of one key, for `metastore history`. The command passes each
//! change of the store to [`Versions::add`], and prints the result.

use std::collections::VecDeque;

use crate::change::{Change, When};
use crate::deletions::Listed;
use crate::metadata::{self, Unreadable};
use crate::object_key::Roots;

/// The maximum total size of the values that are kept. Older versions are left out beyond it.
const MAX_VALUE_BYTES: usize = 64 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    Created,
    Changed,
    /// An object of Kubernetes was written with a `deletionTimestamp`.
    Marked,
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    pub revision: i64,
    pub time: When,
    pub event: Event,
    pub lease: i64,
    pub value_bytes: usize,
    /// The value, if [`Versions::keep_values`] was called and this is not a deletion.
    pub value: Option<Vec<u8>>,
    /// Why the object may have a `deletionTimestamp` that is not shown. For a deletion, this
    /// describes the previous value.
    pub unreadable: Option<Unreadable>,
    /// The revision to restore to undo this change. For an object with a `deletionTimestamp`, it is
    /// the revision before that was first set.
    pub revision_before: i64,
}

#[derive(Debug, Default)]
pub struct Versions {
    key: Vec<u8>,
    since_ms: Option<i64>,
    limit: usize,
    keeps_values: bool,
    /// The `create_revision` of the last put. It changes when the key is created again.
    create_revision: i64,
    /// The revision at which the current object first had a `deletionTimestamp`.
    marked: Option<i64>,
    /// Why the last value could not be decoded.
    unreadable: Option<Unreadable>,
    newest: VecDeque<Version>,
    /// The total size of the values in `newest`.
    value_bytes: usize,
    omitted: u64,
}

impl Versions {
    /// Keeps up to `limit` versions of the key that are not older than `since_ms`, a Unix time in
    /// milliseconds.
    pub fn new(key: &[u8], since_ms: Option<i64>, limit: usize) -> Self {
        Self {
            key: key.to_vec(),
            since_ms,
            limit,
            ..Self::default()
        }
    }

    pub fn keep_values(&mut self) {
        self.keeps_values = true;
    }

    /// Adds the next change of any key, in the order of revisions.
    pub fn add(&mut self, change: &Change<'_>, roots: &Roots) {
        if change.key != self.key {
            return;
        }
        if !change.is_deletion() {
            self.read_mark(change, roots);
        }

        let event = match self.marked {
            _ if change.is_deletion() => Event::Deleted,
            Some(_) => Event::Marked,
            None if change.create_revision == change.revision => Event::Created,
            None => Event::Changed,
        };
        let has_value = self.keeps_values && !change.is_deletion();
        self.push(Version {
            revision: change.revision,
            time: change.time,
            event,
            lease: change.lease,
            value_bytes: change.value.len(),
            value: has_value.then(|| change.value.to_vec()),
            unreadable: self.unreadable,
            revision_before: self.marked.unwrap_or(change.revision) - 1,
        });
    }

    pub fn finish(self) -> Listed<Version> {
        Listed {
            items: self.newest.into(),
            omitted: self.omitted,
        }
    }

    /// Updates `marked` and `unreadable` from the value of a put.
    fn read_mark(&mut self, change: &Change<'_>, roots: &Roots) {
        if change.create_revision != self.create_revision {
            self.create_revision = change.create_revision;
            self.marked = None;
        }
        if roots.parse(change.key).is_none() {
            return;
        }

        let decoded = metadata::decode(change.value);
        self.unreadable = decoded.as_ref().err().copied();
        match decoded {
            Ok(metadata) if metadata.is_marked => {
                self.marked.get_or_insert(change.revision);
            }
            Ok(_) => self.marked = None,
            Err(_) => {}
        }
    }

    /// Adds a version unless it is too old, and drops the oldest ones beyond the limits.
    fn push(&mut self, version: Version) {
        if self
            .since_ms
            .is_some_and(|since| version.time.is_before(since))
        {
            return;
        }

        let kept_bytes = |version: &Version| version.value.as_ref().map_or(0, Vec::len);
        self.value_bytes += kept_bytes(&version);
        self.newest.push_back(version);

        // The limit of size never drops the newest version, however large its value is.
        while self.newest.len() > self.limit
            || (self.newest.len() > 1 && self.value_bytes > MAX_VALUE_BYTES)
        {
            self.value_bytes -= self.newest.pop_front().map_or(0, |old| kept_bytes(&old));
            self.omitted += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::EXAMPLES;

    const KEY: &[u8] = b"/registry/pods/shop/web";

    fn add(versions: &mut Versions, revision: i64, create_revision: i64, value: &[u8]) {
        let mut roots = Roots::default();
        roots.learn(b"/registry/namespaces/kube-system", b"k8s:enc:");
        let change = Change {
            revision,
            time: When::At(revision),
            key: KEY,
            create_revision,
            lease: 0,
            value,
        };
        versions.add(&change, &roots);
    }

    #[test]
    fn a_deletion_goes_back_to_before_the_first_mark() {
        let [unmarked, marked] = EXAMPLES[0];
        let mut versions = Versions::new(KEY, None, 10);
        add(&mut versions, 10, 10, unmarked);
        add(&mut versions, 20, 10, unmarked);
        add(&mut versions, 30, 10, marked);
        add(&mut versions, 40, 10, marked);
        add(&mut versions, 50, 0, b"");
        add(&mut versions, 60, 60, b"k8s:enc:");
        add(&mut versions, 70, 0, b"");

        let listed = versions.finish().items;
        assert!(listed.iter().all(|version| version.value.is_none()));
        let summary = |one: &Version| (one.event, one.revision_before, one.unreadable);
        let expected = [
            (Event::Created, 9, None),
            (Event::Changed, 19, None),
            (Event::Marked, 29, None),
            (Event::Marked, 29, None),
            (Event::Deleted, 29, None),
            (Event::Created, 59, Some(Unreadable::Encrypted)),
            (Event::Deleted, 69, Some(Unreadable::Encrypted)),
        ];
        assert_eq!(Vec::from_iter(listed.iter().map(summary)), expected);
    }

    #[test]
    fn the_newest_versions_are_kept_within_the_limits() {
        for (value_bytes, kept) in [(1, 3), (MAX_VALUE_BYTES / 2, 2)] {
            let mut versions = Versions::new(KEY, Some(2), 3);
            versions.keep_values();
            let value = vec![0; value_bytes];
            for revision in 1..=5 {
                add(&mut versions, revision, 1, &value);
            }
            let listed = versions.finish();
            assert_eq!(
                (listed.items.len(), listed.omitted),
                (kept, 4 - kept as u64)
            );
            assert_eq!(listed.items[kept - 1].revision, 5);
        }
    }
}
