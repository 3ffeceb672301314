//! Groups the deletions of a store into bursts, for `metastore history --deleted`. The command
//! passes each change to [`Deletions::add`], and prints each burst with the revision before it.
//!
//! An object of Kubernetes counts as deleted when it is *marked* with a `deletionTimestamp`, or
//! when it is deleted without such a mark.
//!
//! - A burst has the deletions in one namespace. For other keys, it has those below one first
//!   segment, such as `/config/`. It ends when the deletions pause.
//! - The burst of a marked namespace or CustomResourceDefinition lasts until that object is gone.
//! - Changes without an exact time show no pause. There, a burst of other keys ends when a key
//!   below its segment is put.
//!
//! The revision before a burst has the last value of each key in the burst. To guarantee this, the
//! deletion of a value that was written after the burst began starts the next burst. The exception
//! is the burst of a marked namespace or definition.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;

use crate::burst::{Burst, OpenBurst, Subject};
use crate::change::{Change, When};
use crate::metadata::{self, Unreadable};
use crate::object_key::{ObjectKey, Roots};

/// A longer pause ends a burst. The recorded time of a change is accurate to three seconds.
const MAX_PAUSE_MS: i64 = 10_000;
/// The maximum duration of a burst. Where deletions never pause, the next burst begins after this
/// time.
pub const MAX_BURST_MS: i64 = 300_000;
/// If more bursts than this would be open at once, all of them are ended.
const MAX_OPEN_BURSTS: usize = 10_000;
/// The maximum number of keys whose last put is remembered. Beyond it, all open bursts are ended,
/// and the puts are forgotten.
const MAX_PUTS: usize = 900_000;
/// The maximum memory for the keys of marked objects.
const MAX_MARK_BYTES: usize = 256 << 20;
/// The memory that a marked object needs besides its key.
const BYTES_PER_MARK: usize = 512;
/// Once this many resources are unreadable, all resources count as unreadable.
const MAX_UNREADABLE_RESOURCES: usize = 10_000;

/// The deletions that the user asks for.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    pub prefix: Vec<u8>,
    pub namespace: Option<String>,
    /// Bursts that end before this Unix time in milliseconds are left out.
    pub since_ms: Option<i64>,
    /// Only this many of the newest bursts are kept.
    pub limit: usize,
}

/// The newest items of a result, oldest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed<T> {
    pub items: Vec<T>,
    /// The number of earlier items that were left out because of the limit.
    pub omitted: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("too many objects are marked for deletion at once to follow them all")]
pub struct TooManyMarks;

/// What the deletions of one burst have in common. The bytes are the root of an object's key (the
/// `--etcd-prefix` of its API server), or the first segment of another key.
type Scope = (Vec<u8>, Subject);

/// Collects the bursts from a sequence of changes.
#[derive(Debug, Default)]
pub struct Deletions {
    filter: Filter,
    /// The keys of the marked objects that still exist, with the revisions that have created them.
    marks: HashMap<Vec<u8>, i64>,
    mark_bytes: usize,
    /// The resources of which a value could not be decoded.
    unreadable: HashMap<String, Unreadable>,
    /// The bursts that have not ended yet, and that a pause will end.
    open: BTreeMap<Scope, OpenBurst>,
    /// The revision of the last put of each key, by the hash of the key. A put that marks an object
    /// does not count.
    puts: HashMap<u64, i64>,
    /// The bursts of the namespaces and definitions that are marked and still exist.
    terminating: BTreeMap<Scope, Burst>,
    /// The bursts that have ended, sorted by their first revision and then by the order in which
    /// they have ended.
    ended: BTreeMap<(i64, u64), Burst>,
    omitted: u64,
}

impl Deletions {
    pub fn new(filter: Filter) -> Self {
        Self {
            filter,
            ..Self::default()
        }
    }

    /// Adds the next change, in the order of revisions.
    ///
    /// # Errors
    /// The marked objects need too much memory.
    pub fn add(&mut self, change: &Change<'_>, roots: &Roots) -> Result<(), TooManyMarks> {
        match roots.parse(change.key) {
            // Objects that have a lease, such as events, are deleted all the time, and are not
            // reported.
            Some(key) if key.is_expiring() => {}
            Some(key) => self.add_object(change, &key)?,
            None if self.is_wanted(change, None) => self.add_key(change),
            None => {}
        }
        Ok(())
    }

    /// Ends all bursts that a pause would end. The caller uses this if the time until the next
    /// change is unknown.
    pub fn pause(&mut self) {
        for burst in std::mem::take(&mut self.open).into_values() {
            self.end(burst.finish());
        }
    }

    /// Ends all bursts, and returns the newest ones.
    pub fn finish(mut self) -> Listed<Burst> {
        self.pause();
        for burst in std::mem::take(&mut self.terminating).into_values() {
            self.end(burst);
        }
        Listed {
            items: self.ended.into_values().collect(),
            omitted: self.omitted,
        }
    }

    /// Adds a change of a key that is not an object of Kubernetes.
    fn add_key(&mut self, change: &Change<'_>) {
        let scope = || (first_segment(change.key).to_vec(), Subject::Keys);
        if change.is_deletion() {
            self.open_burst(scope(), change).count_key(change);
            return;
        }

        self.add_put(change);
        // Without an exact time no pause shows, so a put ends the burst.
        if !matches!(change.time, When::At(_))
            && let Some(burst) = self.open.remove(&scope())
        {
            self.end(burst.finish());
        }
    }

    fn add_put(&mut self, change: &Change<'_>) {
        if self.puts.len() >= MAX_PUTS {
            self.pause();
            self.puts.clear();
        }
        let hash = self.puts.hasher().hash_one(change.key);
        self.puts.insert(hash, change.revision);
    }

    /// Adds a change of an object of Kubernetes. A marked object is counted at its first mark, and
    /// not again when it is deleted.
    fn add_object(&mut self, change: &Change<'_>, key: &ObjectKey<'_>) -> Result<(), TooManyMarks> {
        let marked_creation = self.marks.get(change.key).copied();
        if change.is_deletion() {
            match marked_creation {
                Some(_) => self.remove_mark(change, key),
                None => self.count_object(change, key),
            }
            return Ok(());
        }

        let is_marked = match metadata::decode(change.value) {
            Ok(metadata) => metadata.is_marked,
            Err(unreadable) => {
                if self.unreadable.len() < MAX_UNREADABLE_RESOURCES {
                    self.unreadable.insert(key.resource(), unreadable);
                }
                // If the value cannot be decoded, the object keeps the state that it had.
                marked_creation == Some(change.create_revision)
            }
        };

        // The object was already counted at its first mark.
        if is_marked && marked_creation == Some(change.create_revision) {
            return Ok(());
        }

        // A mark that is still recorded here is outdated. It can belong to an earlier object with
        // this key, whose deletion is missing from the changes.
        if marked_creation.is_some() {
            self.remove_mark(change, key);
        }
        if is_marked {
            self.add_mark(change, key)?;
            self.count_object(change, key);
        } else {
            self.add_put(change);
        }
        Ok(())
    }

    fn add_mark(&mut self, change: &Change<'_>, key: &ObjectKey<'_>) -> Result<(), TooManyMarks> {
        self.mark_bytes += change.key.len() + BYTES_PER_MARK;
        if self.mark_bytes > MAX_MARK_BYTES {
            return Err(TooManyMarks);
        }
        self.marks
            .insert(change.key.to_vec(), change.create_revision);

        if let Some(scope) = scope_of_contents(key) {
            let burst = Burst::begin(scope.1.clone(), change);
            self.terminating.insert(scope, burst);
        }
        Ok(())
    }

    /// Forgets the mark of an object. If that is a namespace or a definition, its burst ends.
    fn remove_mark(&mut self, change: &Change<'_>, key: &ObjectKey<'_>) {
        self.marks.remove(change.key);
        self.mark_bytes -= change.key.len() + BYTES_PER_MARK;

        let burst = scope_of_contents(key).and_then(|scope| self.terminating.remove(&scope));
        if let Some(mut burst) = burst {
            if change.is_deletion() {
                burst.last_revision = change.revision;
                burst.ended = change.time;
            }
            self.end(burst);
        }
    }

    /// Counts the mark or deletion of an object in the burst to which it belongs.
    fn count_object(&mut self, change: &Change<'_>, key: &ObjectKey<'_>) {
        let namespace = if key.is_namespace() {
            Some(key.name)
        } else {
            key.namespace
        };
        if !self.is_wanted(change, namespace) {
            return;
        }

        let resource = key.resource();
        let mut unreadable = self.unreadable.get(&resource).copied();
        if self.unreadable.len() >= MAX_UNREADABLE_RESOURCES {
            unreadable.get_or_insert(Unreadable::UnknownFormat);
        }

        // The object belongs to the burst of a marked namespace or definition if it is that object,
        // or is deleted together with it. If there are several such bursts, the earliest counts.
        let root = key.root.as_bytes();
        let owners = [
            scope_of_contents(key),
            namespace.map(|name| (root.to_vec(), Subject::Namespace(name.to_owned()))),
            Some((root.to_vec(), Subject::Definition(resource.clone()))),
        ];
        let marked_since =
            |scope: Scope| Some((self.terminating.get(&scope)?.first_revision, scope));
        let earliest = owners.into_iter().flatten().filter_map(marked_since).min();

        let burst = match earliest.and_then(|(_, scope)| self.terminating.get_mut(&scope)) {
            Some(burst) => burst,
            None => {
                let subject = Subject::Objects(namespace.map(str::to_owned));
                self.open_burst((root.to_vec(), subject), change)
            }
        };
        burst.count_key(change);
        burst.count_objects(resource, 1, unreadable);
    }

    fn is_wanted(&self, change: &Change<'_>, namespace: Option<&str>) -> bool {
        let wanted = self.filter.namespace.as_deref();
        change.key.starts_with(&self.filter.prefix) && (wanted.is_none() || wanted == namespace)
    }

    /// Returns the burst in which a mark or a deletion is to be counted, which is the last revision
    /// of the scope's open burst. If the change cannot belong to the earlier revisions of that
    /// burst, they are ended first.
    fn open_burst(&mut self, scope: Scope, change: &Change<'_>) -> &mut Burst {
        let hash = self.puts.hasher().hash_one(change.key);
        let last_put = self.puts.remove(&hash);

        // The earlier revisions are over after a pause, at the maximum duration, or if the key was
        // put after they began.
        let is_over = |burst: &mut Burst| {
            !burst.ended.is_near(change.time, MAX_PAUSE_MS)
                || !burst.began.is_near(change.time, MAX_BURST_MS)
                || last_put.is_some_and(|put| put > burst.revision_before())
        };
        if let Some(open) = self.open.get_mut(&scope) {
            open.advance_to(change);
            if let Some(burst) = open.earlier.take_if(is_over) {
                self.end(burst);
            }
        } else if self.open.len() >= MAX_OPEN_BURSTS {
            self.pause();
        }

        let entry = self.open.entry(scope);
        let open =
            entry.or_insert_with_key(|(_, subject)| OpenBurst::begin(subject.clone(), change));
        &mut open.last
    }

    /// Adds a burst to the result, unless it is empty or too old. Drops the oldest burst beyond the
    /// limit.
    fn end(&mut self, burst: Burst) {
        let since_ms = self.filter.since_ms;
        if burst.keys == 0 || since_ms.is_some_and(|since| burst.ended.is_before(since)) {
            return;
        }

        let number = self.omitted + self.ended.len() as u64;
        self.ended.insert((burst.first_revision, number), burst);
        if self.ended.len() > self.filter.limit {
            self.ended.pop_first();
            self.omitted += 1;
        }
    }
}

/// Returns the scope of the objects that Kubernetes deletes together with this one, if it is a
/// namespace or a definition.
fn scope_of_contents(key: &ObjectKey<'_>) -> Option<Scope> {
    let subject = if key.is_namespace() {
        Subject::Namespace(key.name.to_owned())
    } else if key.is_resource_definition() {
        Subject::Definition(key.name.to_owned())
    } else {
        return None;
    };
    Some((key.root.as_bytes().to_vec(), subject))
}

/// Returns a key up to and including its first slash, not counting a leading one. The result is
/// empty if there is no such slash.
fn first_segment(key: &[u8]) -> &[u8] {
    let length = key.iter().skip(1).position(|byte| *byte == b'/');
    length.map_or(&[], |length| &key[..length + 2])
}
