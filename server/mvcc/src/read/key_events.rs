//! Returns the events of some keys from their versions in the index. Watchers of a few keys use
//! this to catch up, instead of scanning the events of all keys in the engine.
//!
//! The result is the same as the events of these keys in such a scan. The cost depends on the
//! number of keys and of their events, not on the changes of other keys.

use std::ops::ControlFlow;

use metastore_proto::KeyRange;

use crate::Error;
use crate::event::{EventLimits, Events, PrevKv};
use crate::index::Version;
use crate::index::deletion_run::deletion_event;
use crate::read::events::stored_event;
use crate::shared::StoreInner;

/// Maximum number of keys whose versions are checked for one result. That takes about as long as a
/// scan of a thousand events.
const MAX_KEYS: usize = 1 << 16;
/// Number of keys that can be checked in the time in which one revision is scanned.
const KEYS_PER_REVISION: usize = 16;

/// The oldest versions that the requested keys have from the first requested revision on.
struct OldestVersions {
    /// Each version comes with its key if it is a deletion. The key of a put is read with its
    /// record.
    versions: Vec<(Version, Vec<u8>)>,
    /// Versions from this main revision on are not included.
    end: i64,
}

impl OldestVersions {
    /// Sorts the versions, and keeps only whole main revisions that are within the limits. `end` is
    /// lowered to the first revision that is dropped. The first revision may exceed the limit for
    /// bytes.
    fn truncate(&mut self, limits: &EventLimits) {
        self.versions
            .sort_unstable_by_key(|(version, _)| version.revision());
        // A version can occur twice, because ranges can overlap.
        self.versions
            .dedup_by_key(|(version, _)| version.revision());

        let mut bytes = 0;
        let mut main = 0;
        for (count, (version, _)) in self.versions.iter().enumerate() {
            // The limit for events ends the result even within a revision, which is then dropped as
            // a whole. The limit for bytes ends it only where a new revision starts.
            if count >= limits.events.min(limits.revision_events)
                || bytes >= limits.bytes && version.main != main
            {
                self.end = version.main;
                break;
            }
            bytes += version.record_len as usize;
            main = version.main;
        }

        let end = self.end;
        self.versions.retain(|(version, _)| version.main < end);
    }
}

impl StoreInner {
    /// See [`crate::Store::key_events`].
    pub(crate) fn key_events(
        &self,
        ranges: &[KeyRange<&[u8]>],
        from: i64,
        limits: &EventLimits,
    ) -> Result<Option<Events>, Error> {
        let revision = self.revision();
        // The index is complete only after the compaction revision. The deletions at exactly that
        // revision are only in the engine.
        let is_in_index = || from > self.compact_revision();
        if from > revision || !is_in_index() {
            return Ok(None);
        }
        let Some(oldest) = self.oldest_versions(ranges, from, revision + 1, limits) else {
            return Ok(None);
        };

        let puts = oldest
            .versions
            .iter()
            .filter(|(version, _)| version.is_live());
        let revisions: Vec<_> = puts.map(|(version, _)| version.revision()).collect();
        let mut records = self.fetch(&revisions)?.into_iter();

        let mut scratch = Vec::new();
        let events = oldest.versions.iter().map(|(version, key)| {
            let at = version.revision();
            if version.is_live() {
                let event = records
                    .next()
                    .flatten()
                    .and_then(|row| stored_event(at, &row));
                return event.ok_or_else(|| self.missing_value_error(at));
            }
            Ok(deletion_event(
                key[..].into(),
                at,
                PrevKv::Unknown,
                &mut scratch,
            ))
        });
        let mut events: Result<Vec<_>, _> = events.collect();
        if let Ok(events) = &mut events
            && limits.with_prev
        {
            self.set_prev_kvs(events);
        }

        // There is no result if the first revision alone exceeds the limits, or if a compaction has
        // passed `from` meanwhile. A missing record is an error only after this check, because such
        // a compaction may have removed it.
        if oldest.end == from || !is_in_index() {
            return Ok(None);
        }
        Ok(Some(Events {
            events: events?,
            next: oldest.end,
            revision,
        }))
    }

    /// Returns the oldest versions that the keys in `ranges` have in the main revisions
    /// `[from, end)`. Returns `None` if there are so many keys that a scan of all events is
    /// cheaper.
    fn oldest_versions(
        &self,
        ranges: &[KeyRange<&[u8]>],
        from: i64,
        end: i64,
        limits: &EventLimits,
    ) -> Option<OldestVersions> {
        let mut max_keys = ((end - from) as usize)
            .saturating_mul(KEYS_PER_REVISION)
            .min(MAX_KEYS);

        let mut oldest = OldestVersions {
            versions: Vec::new(),
            end,
        };
        for key_range in ranges {
            let flow = self.visit_leaves(*key_range, &|_| true, &mut |leaf, range| {
                let Some(remaining) = max_keys.checked_sub(range.len()) else {
                    return ControlFlow::Break(());
                };
                max_keys = remaining;
                for at in range {
                    for version in leaf.entries()[at].since(from) {
                        if version.main >= oldest.end {
                            break;
                        }
                        let key = (!version.is_live()).then(|| leaf.key(at).to_vec());
                        oldest.versions.push((*version, key.unwrap_or_default()));
                        // Versions beyond the limits are dropped on the way, to bound the memory.
                        if oldest.versions.len() / 2 > limits.events {
                            oldest.truncate(limits);
                        }
                    }
                }
                ControlFlow::Continue(())
            });
            flow.continue_value()?;
        }

        oldest.truncate(limits);
        Some(oldest)
    }
}
