//! A burst: deletions that belong together, such as those of one namespace within a few seconds.
//!
//! `metastore history --deleted` prints one entry for each burst. `deletions` decides where bursts
//! begin and end, and the types here only count. An object of Kubernetes counts as deleted when it
//! is *marked* with a `deletionTimestamp`.

use std::collections::BTreeMap;

use crate::change::{Change, When};
use crate::metadata::Unreadable;

/// The maximum number of resources that a burst names. Further ones are counted under
/// [`OTHER_RESOURCES`].
const MAX_RESOURCES: usize = 64;
const OTHER_RESOURCES: &str = "others";

/// What was deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// Keys that are not objects of Kubernetes.
    Keys,
    /// Objects of this namespace, or objects without a namespace.
    Objects(Option<String>),
    /// A namespace, with all objects that were deleted after the namespace was marked.
    Namespace(String),
    /// A CustomResourceDefinition, with its objects that were deleted after the definition was
    /// marked.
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
    /// The longest common prefix of all keys. If there is only one key, it is that key.
    pub prefix: Vec<u8>,
    /// The number of objects of each resource.
    pub resources: BTreeMap<String, u64>,
    /// The resources whose values could not be decoded. Their objects may have been marked earlier
    /// than this burst shows.
    pub unreadable: BTreeMap<String, Unreadable>,
}

impl Burst {
    /// Begins an empty burst at the revision and time of a change. The change is not counted yet.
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

    /// Returns the last revision before the burst, which is the one to restore.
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

    /// Adds to the number of deleted objects of a resource.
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

/// A burst that has not ended. Its last revision is counted separately, because a further key of
/// that revision can still show that the whole revision belongs to the next burst: one whose value
/// was written after this burst began.
#[derive(Debug)]
pub(crate) struct OpenBurst {
    /// The deletions before the last revision.
    pub(crate) earlier: Option<Burst>,
    /// The deletions of the last revision.
    pub(crate) last: Burst,
}

impl OpenBurst {
    pub(crate) fn begin(subject: Subject, change: &Change<'_>) -> Self {
        Self {
            earlier: None,
            last: Burst::begin(subject, change),
        }
    }

    /// Makes the revision of a change the last revision of the burst. The change is not counted
    /// yet.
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
