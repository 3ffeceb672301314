//! The superseded versions of one key in the index, oldest first. A write appends the version that
//! it replaces, reads at older revisions search the versions, and a compaction removes the oldest
//! ones.
//!
//! Appending takes O(1) and never copies many versions, and finding a version takes O(log n). The
//! cost of removing the oldest versions depends only on their number. So a key with a million
//! versions is as fast as one with ten.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::index::version::Version;
use crate::revision::Revision;

/// Up to this number of versions, one small vector is cheaper than chunks.
const FEW: usize = 64;
/// Number of versions in a chunk.
const CHUNK: usize = 256;

/// Versions in ascending order of their revisions.
#[derive(Debug, Clone)]
pub(crate) enum OldVersions {
    /// One version, as most keys have. It needs no allocation.
    One(Version),
    Few(Vec<Version>),
    /// Many versions, in chunks that are never copied.
    Many(Chunks),
}

/// Chunks of versions. The first `skip` versions of the first chunk count as removed. Clones share
/// the chunks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Chunks {
    chunks: VecDeque<Arc<Vec<Version>>>,
    skip: usize,
}

impl OldVersions {
    pub(crate) fn push(&mut self, version: Version) {
        match self {
            Self::One(first) => *self = Self::Few(vec![*first, version]),
            Self::Few(versions) if versions.len() < FEW => {
                if versions.len() == versions.capacity() {
                    versions.reserve_exact(versions.len().clamp(1, 8));
                }
                versions.push(version);
            }
            Self::Few(versions) => {
                let mut chunks = Chunks::default();
                chunks.chunks.push_back(Arc::new(std::mem::take(versions)));
                chunks.push(version);
                *self = Self::Many(chunks);
            }
            Self::Many(chunks) => chunks.push(version),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::One(_) => false,
            Self::Few(versions) => versions.is_empty(),
            Self::Many(chunks) => chunks.chunks.is_empty(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Few(versions) => versions.len(),
            // All chunks before the last one are full.
            Self::Many(Chunks { chunks, skip }) => chunks
                .back()
                .map_or(0, |last| (chunks.len() - 1) * CHUNK + last.len() - skip),
        }
    }

    /// Returns the versions from main revision `from` on.
    pub(crate) fn since(&self, from: i64) -> impl Iterator<Item = &Version> {
        let (first, chunks) = match self {
            Self::One(version) => (std::slice::from_ref(version), None),
            Self::Few(versions) => (&versions[..], None),
            Self::Many(Chunks { chunks, skip }) => {
                let first = chunks.front().map_or(&[][..], |first| &first[*skip..]);
                (first, Some(chunks.iter().skip(1).map(|chunk| &chunk[..])))
            }
        };
        let slices = std::iter::once(first).chain(chunks.into_iter().flatten());
        slices.flat_map(move |slice| &slice[slice.partition_point(|version| version.main < from)..])
    }

    /// Returns the newest version at main revision `at`.
    pub(crate) fn at(&self, at: i64) -> Option<&Version> {
        self.newest_where(|version| version.main <= at)
    }

    /// Returns the newest version before `revision`.
    pub(crate) fn before(&self, revision: Revision) -> Option<&Version> {
        self.newest_where(|version| version.revision() < revision)
    }

    /// Moves up to `max` versions that were written before `keep_from` to `out`. Returns whether no
    /// such version is left.
    pub(crate) fn drain_before(
        &mut self,
        keep_from: Revision,
        max: usize,
        out: &mut Vec<Version>,
    ) -> bool {
        match self {
            Self::One(version) => {
                if version.revision() >= keep_from {
                    return true;
                }
                if max == 0 {
                    return false;
                }
                out.push(*version);
                *self = Self::Few(Vec::new());
                true
            }
            Self::Few(versions) => {
                let garbage = versions.partition_point(|version| version.revision() < keep_from);
                out.extend(versions.drain(..garbage.min(max)));
                garbage <= max
            }
            Self::Many(chunks) => chunks.drain_before(keep_from, max, out),
        }
    }

    /// Returns the newest version for which `is_before` is true. It must be true for all older
    /// versions too.
    fn newest_where(&self, is_before: impl Fn(&Version) -> bool) -> Option<&Version> {
        let last_of = |versions: &'_ [Version]| {
            versions
                .partition_point(|version| is_before(version))
                .checked_sub(1)
        };
        match self {
            Self::One(version) => is_before(version).then_some(version),
            Self::Few(versions) => versions.get(last_of(versions)?),
            Self::Many(Chunks { chunks, skip }) => {
                let chunk = chunks
                    .partition_point(|chunk| is_before(&chunk[0]))
                    .checked_sub(1)?;
                let versions = &chunks[chunk];
                let at = last_of(versions)?;
                // A version among the first `skip` ones counts as removed.
                (chunk > 0 || at >= *skip).then(|| &versions[at])
            }
        }
    }
}

impl Chunks {
    fn push(&mut self, version: Version) {
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push(version),
            _ => {
                let mut chunk = Vec::with_capacity(CHUNK);
                chunk.push(version);
                self.chunks.push_back(Arc::new(chunk));
            }
        }
    }

    fn drain_before(&mut self, keep_from: Revision, max: usize, out: &mut Vec<Version>) -> bool {
        let mut remaining = max;
        while let Some(chunk) = self.chunks.front() {
            let rest = &chunk[self.skip..];
            let garbage = rest.partition_point(|version| version.revision() < keep_from);
            let count = garbage.min(remaining);
            out.extend_from_slice(&rest[..count]);
            remaining -= count;
            self.skip += count;

            if self.skip < chunk.len() {
                return garbage == count;
            }
            self.chunks.pop_front();
            self.skip = 0;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn version(number: i64) -> Version {
        Version {
            main: number / 2,
            create: 1,
            version: number + 1,
            sub: (number % 2) as u32,
            record_len: 10,
        }
    }

    proptest! {
        #[test]
        fn old_versions_match_a_vector(
            steps in proptest::collection::vec((prop_oneof![1..4usize, 1..600usize], 0..900usize, 0..700usize), 1..12),
            probes in proptest::collection::vec(0..4000i64, 20),
        ) {
            let mut older = OldVersions::Few(Vec::new());
            let mut model: VecDeque<Version> = VecDeque::new();
            let mut next = 0;
            for (pushes, drains, max) in steps {
                for _ in 0..pushes {
                    if older.is_empty() {
                        older = OldVersions::One(version(next));
                    } else {
                        older.push(version(next));
                    }
                    model.push_back(version(next));
                    next += 1;
                }
                let keep_from = model[drains.min(model.len() - 1)].revision();
                let mut drained = Vec::new();
                let done = older.drain_before(keep_from, max, &mut drained);
                let garbage = model.iter().filter(|v| v.revision() < keep_from).count();
                let expected: Vec<_> = model.drain(..garbage.min(max)).collect();
                prop_assert_eq!(drained, expected);
                prop_assert_eq!(done, garbage <= max);
                prop_assert_eq!(older.is_empty(), model.is_empty());
                for probe in &probes {
                    prop_assert_eq!(older.at(*probe), model.iter().rfind(|v| v.main <= *probe));
                    let revision = version(*probe).revision();
                    prop_assert_eq!(older.before(revision), model.iter().rfind(|v| v.revision() < revision));
                }
            }
        }
    }
}
