//! Reads key-values by their revision. A read finds the revision of a key in the index, and comes
//! here if the value is not cached there. The value is then among the recent events, which the
//! store keeps in memory, or in the open transaction, or in the engine.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use metastore_engine::{Keyspace, Locality};

use crate::event::{Event, EventKind, PrevKv};
use crate::revision::{REVISION_KEY_BYTES, Revision};
use crate::shared::StoreInner;
use crate::{Error, record};

/// An encoded key-value and its source.
#[derive(Debug, Clone)]
pub(crate) enum Fetched {
    /// From the recent events or the open transaction.
    Recent(Arc<[u8]>),
    /// From the engine.
    Stored(Vec<u8>),
}

impl Deref for Fetched {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Recent(kv) => kv,
            Self::Stored(kv) => kv,
        }
    }
}

impl From<Fetched> for Arc<[u8]> {
    fn from(fetched: Fetched) -> Self {
        match fetched {
            Fetched::Recent(kv) => kv,
            Fetched::Stored(kv) => kv.into(),
        }
    }
}

impl Fetched {
    fn of(event: &Event) -> Option<Self> {
        (event.kind == EventKind::Put).then(|| Self::Recent(Arc::clone(&event.kv)))
    }
}

impl StoreInner {
    /// Returns the key-values that were written at some revisions, in the same order. An element is
    /// `None` if its revision does not exist or is a deletion.
    pub(crate) fn fetch(&self, revisions: &[Revision]) -> Result<Vec<Option<Fetched>>, Error> {
        self.fetch_batch(revisions, &mut Locality::default())
    }

    /// Does the same as [`Self::fetch`], for one of several batches of a request. All of them share
    /// `locality`.
    pub(crate) fn fetch_batch(
        &self,
        revisions: &[Revision],
        locality: &mut Locality,
    ) -> Result<Vec<Option<Fetched>>, Error> {
        let mut values: Vec<Option<Fetched>> = vec![None; revisions.len()];
        // `missing` gets the positions of the revisions that are older than the recent events, and
        // so must be read from the engine.
        let mut missing: Vec<usize> = Vec::new();
        {
            let recent = self.recent.read();
            for (at, revision) in revisions.iter().enumerate() {
                if *revision < recent.first_revision() {
                    missing.push(at);
                } else if let Some(event) = recent.find(*revision) {
                    values[at] = Fetched::of(event);
                }
            }
        }
        self.fetch_uncommitted(revisions, &mut values);
        if missing.is_empty() {
            return Ok(values);
        }

        // The engine expects its keys in ascending order.
        missing.sort_unstable_by_key(|at| revisions[*at]);
        self.engine_reads
            .fetch_add(missing.len() as u64, Ordering::Relaxed);
        let keys: Vec<[u8; REVISION_KEY_BYTES]> =
            missing.iter().map(|at| revisions[*at].to_key()).collect();
        let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
        let stored = self.engine.get_many(Keyspace::Record, &keys, locality)?;

        for (at, stored) in missing.into_iter().zip(stored) {
            values[at] = stored
                .filter(|kv| !record::is_deletion(kv))
                .map(Fetched::Stored);
        }
        Ok(values)
    }

    /// Fills in the values that the open transaction has written. Only that transaction can request
    /// them.
    fn fetch_uncommitted(&self, revisions: &[Revision], values: &mut [Option<Fetched>]) {
        let committed = self.revision();
        if revisions.iter().all(|revision| revision.main <= committed) {
            return;
        }
        let index = self.index.read();
        for (revision, value) in revisions.iter().zip(values) {
            if let Some(event) = index.open_event(*revision) {
                *value = Fetched::of(event);
            }
        }
    }

    pub(crate) fn fetch_one(&self, revision: Revision) -> Result<Option<Fetched>, Error> {
        Ok(self.fetch(&[revision])?.pop().flatten())
    }

    /// Returns the key-value that was written at `revision`. Fails if it does not exist.
    pub(crate) fn fetch_existing(&self, revision: Revision) -> Result<Arc<[u8]>, Error> {
        let fetched = self.fetch_one(revision)?;
        fetched
            .map(Arc::from)
            .ok_or_else(|| self.missing_value_error(revision))
    }

    /// Returns the key-value of a [`PrevKv`].
    pub(crate) fn resolve(&self, prev: &PrevKv) -> Result<Option<Arc<[u8]>>, Error> {
        match prev {
            PrevKv::None | PrevKv::Unknown => Ok(None),
            PrevKv::InMemory(kv) => Ok(Some(Arc::clone(kv))),
            PrevKv::Stored(revision) => Ok(self.fetch_one(*revision)?.map(Arc::from)),
        }
    }

    pub(crate) fn missing_value_error(&self, revision: Revision) -> Error {
        Error::Corrupt(format!(
            "the record of revision {}.{} is missing",
            revision.main, revision.sub
        ))
    }
}
