//! Deletions that belong together.

use std::collections::BTreeMap;

use crate::change::{Change, When};
use crate::metadata::Unreadable;

/// Further resources of a burst are counted under [`OTHER_RESOURCES`].
const MAX_RESOURCES: usize = 64;
const OTHER_RESOURCES: &str = "others";

/// What was deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// Keys that are no objects of Kubernetes.
    Keys,
    /// Objects of this namespace, or objects without one.
    Objects(Option<String>),
    /// A namespace, with all that was deleted after its mark.
    Namespace(String),
    /// A CustomResourceDefinition, with the objects that were deleted after its mark.
    Definition(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Burst {
    pub subject: Subject,
    /// The revision of the first mark or deletion.
    pub first_revision: i64,
    pub last_revision: i64,
    pub began: When,
    pub ended: When,
    /// The number of deletions.
    pub keys: u64,
    /// The longest prefix of all keys, which is the key if there is only one.
    pub prefix: Vec<u8>,
    /// The number of objects of each resource.
    pub resources: BTreeMap<String, u64>,
    /// The resources whose objects can have been marked earlier than this burst shows.
    pub unreadable: BTreeMap<String, Unreadable>,
}

impl Burst {
    /// Begins a burst at a change, without counting that.
    pub(crate) fn begin(subject: Subject, change: &Change<'_>) -> Self {
        Self {
            subject,
            first_revision: change.revision,
            last_revision: change.revision,
            began: change.time,
            ended: change.time,
            keys: 0,
            prefix: Vec::new(),
            resources: BTreeMap::new(),
            unreadable: BTreeMap::new(),
        }
    }

    /// Returns the last revision that has nothing of this burst.
    pub fn revision_before(&self) -> i64 {
        self.first_revision - 1
    }

    /// Adds a burst that begins after the end of this one.
    pub(crate) fn append(&mut self, later: Self) {
        self.keep_common_prefix(&later.prefix);
        self.keys += later.keys;
        self.last_revision = later.last_revision;
        self.ended = later.ended;

        for (resource, count) in later.resources {
            let unreadable = later.unreadable.get(&resource).copied();
            self.count_objects(resource, count, unreadable);
        }
    }

    fn keep_common_prefix(&mut self, key: &[u8]) {
        let pairs = self.prefix.iter().zip(key);
        let common = pairs.take_while(|(one, other)| one == other).count();
        self.prefix.truncate(common);
    }

    pub(crate) fn count_key(&mut self, change: &Change<'_>) {
        if self.keys == 0 {
            self.prefix = change.key.to_vec();
        }
        self.keep_common_prefix(change.key);

        self.keys += 1;
        self.last_revision = change.revision;
        self.ended = change.time;
    }

    pub(crate) fn count_objects(
        &mut self,
        mut resource: String,
        count: u64,
        unreadable: Option<Unreadable>,
    ) {
        if self.resources.len() >= MAX_RESOURCES && !self.resources.contains_key(&resource) {
            resource = OTHER_RESOURCES.to_owned();
        }
        if let Some(unreadable) = unreadable {
            self.unreadable.insert(resource.clone(), unreadable);
        }
        *self.resources.entry(resource).or_default() += count;
    }
}

/// A burst that has not ended. Its last revision is kept apart, because any key of that can still
/// show that the whole revision begins the next burst.
#[derive(Debug)]
pub(crate) struct OpenBurst {
    pub(crate) earlier: Option<Burst>,
    pub(crate) last: Burst,
}

impl OpenBurst {
    pub(crate) fn begin(subject: Subject, change: &Change<'_>) -> Self {
        Self {
            earlier: None,
            last: Burst::begin(subject, change),
        }
    }

    /// Makes the revision of a change the last one, without counting the change.
    pub(crate) fn advance_to(&mut self, change: &Change<'_>) {
        if change.revision == self.last.first_revision {
            return;
        }
        let next = Burst::begin(self.last.subject.clone(), change);
        let previous = std::mem::replace(&mut self.last, next);
        self.earlier = Some(join(self.earlier.take(), previous));
    }

    pub(crate) fn finish(self) -> Burst {
        join(self.earlier, self.last)
    }
}

fn join(earlier: Option<Burst>, later: Burst) -> Burst {
    let Some(mut burst) = earlier else {
        return later;
    };
    burst.append(later);
    burst
}
