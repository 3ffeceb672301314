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

    pub(crate) fn count_key(&mut self, change: &Change<'_>) {
        if self.keys == 0 {
            self.prefix = change.key.to_vec();
        }
        let pairs = self.prefix.iter().zip(change.key);
        let common = pairs.take_while(|(one, other)| one == other).count();
        self.prefix.truncate(common);

        self.keys += 1;
        self.last_revision = change.revision;
        self.ended = change.time;
    }

    pub(crate) fn count_object(&mut self, mut resource: String, unreadable: Option<Unreadable>) {
        if self.resources.len() >= MAX_RESOURCES && !self.resources.contains_key(&resource) {
            resource = OTHER_RESOURCES.to_owned();
        }
        if let Some(unreadable) = unreadable {
            self.unreadable.insert(resource.clone(), unreadable);
        }
        *self.resources.entry(resource).or_default() += 1;
    }
}
