//! Checks during a replay that the archived changes belong to the history in the engine. Equal
//! revisions prove nothing: after a restore or a recovery, a cluster uses them again.
//!
//! Every archived change whose revision the engine already has is compared with its record. These
//! are the changes that are also in the snapshot, the changes in duplicate files, and the change
//! before each file, which the file repeats. At the end, a hash that a member has computed covers
//! all other records.
//!
//! The position of a record is its revision (`main`) and its number within that revision (`sub`).

use std::ops::ControlFlow;
use std::sync::Arc;

use anyhow::{Context, ensure};
use metastore_engine::{Engine, Keyspace};
use metastore_mvcc::{KeyValue, Revision};
use metastore_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use metastore_proto::mvccpb::{Event, event::EventType};

use crate::pieces::revision;
use metastore_migration::{compare_hashes, record_of};

const ADVICE: &str =
    "use the archive that was started for this snapshot, without files of another one";

pub(crate) struct OverlapCheck<'e> {
    engine: &'e Arc<dyn Engine>,
    /// The revision of the snapshot.
    snapshot: i64,
    /// The compact revision of the snapshot, which may lack records up to this revision. Here and
    /// in a hash, -1 means that there was no compaction.
    compacted: i64,
    /// While a transaction is being compared, the position that its next change must have.
    next: Option<Revision>,
    /// The hashes of the cluster that the archive has contained so far.
    hashes: Vec<HashKvResponse>,
    /// Whether a change was found equal to a record with the snapshot's revision.
    is_snapshot_compared: bool,
}

impl<'e> OverlapCheck<'e> {
    pub(crate) fn new(engine: &'e Arc<dyn Engine>, snapshot: i64, compacted: i64) -> Self {
        Self {
            engine,
            snapshot,
            compacted,
            next: None,
            hashes: Vec::new(),
            // All histories begin with the empty store.
            is_snapshot_compared: snapshot <= 1,
        }
    }

    pub(crate) fn add_hash(&mut self, hash: Option<HashKvResponse>) {
        self.hashes.extend(hash);
    }

    pub(crate) fn has_hash(&self) -> bool {
        !self.hashes.is_empty()
    }

    /// Compares the change that a file repeats from before its beginning. It is the last change of
    /// a revision that the engine already has.
    pub(crate) fn compare_newest(&mut self, event: &Event) -> anyhow::Result<()> {
        let main = revision(event);
        let key = record_of(event)?.key;
        ensure!(main > 0, "a change without a revision");

        // The position of the change within its transaction is unknown, so the record is found by
        // its key.
        let [from, to] = [main, main + 1].map(|main| Revision::start_of(main).to_key());
        let mut stored = None;
        self.engine
            .scan(Keyspace::Record, &from, Some(&to), &mut |_, record| {
                if KeyValue::decode(record).is_some_and(|record| record.key == key) {
                    stored = Some(record.to_vec());
                }
                ControlFlow::Continue(())
            })?;

        // No compaction removes a put at the newest revision, so the snapshot must have its record.
        let is_live = main == self.snapshot && event.r#type() == EventType::Put;
        ensure!(stored.is_some() || !is_live, self.mismatch(main));
        self.compare(event, stored)
    }

    /// Compares the changes of a response up to the revision `stored`, which is the newest in the
    /// engine.
    pub(crate) fn compare_changes(
        &mut self,
        response: &WatchResponse,
        stored: i64,
    ) -> anyhow::Result<()> {
        for event in &response.events {
            let main = revision(event);
            ensure!(main > 0, "a change without a revision");
            if self.next.is_some_and(|next| next.main != main) {
                self.end_transaction()?;
            }
            if main > stored {
                break;
            }

            let mut position = self.next.unwrap_or(Revision::start_of(main));
            let record = self.engine.get(Keyspace::Record, &position.to_key())?;
            self.compare(event, record)?;
            position.sub += 1;
            self.next = Some(position);
        }

        if !response.fragment {
            self.end_transaction()?;
        }
        Ok(())
    }

    /// Checks that the compared transaction has no further record in the engine.
    fn end_transaction(&mut self) -> anyhow::Result<()> {
        if let Some(next) = self.next.take() {
            let further = self.engine.get(Keyspace::Record, &next.to_key())?;
            ensure!(further.is_none(), self.mismatch(next.main));
        }
        Ok(())
    }

    /// Compares a change with its record. The record may only be missing if the snapshot's
    /// compaction can have removed it.
    fn compare(&mut self, event: &Event, stored: Option<Vec<u8>>) -> anyhow::Result<()> {
        let main = revision(event);
        let is_same = match &stored {
            Some(stored) => KeyValue::decode(stored) == Some(record_of(event)?),
            None => main <= self.compacted,
        };
        ensure!(is_same, self.mismatch(main));

        if stored.is_some() && main == self.snapshot {
            self.is_snapshot_compared = true;
        }
        Ok(())
    }

    fn mismatch(&self, revision: i64) -> String {
        let other = if revision <= self.snapshot {
            "the snapshot"
        } else {
            "an earlier file"
        };
        format!(
            "the changes are from another history: {other} has other data at revision {revision}; {ADVICE}"
        )
    }

    /// Compares the engine, whose newest revision is `newest`, with the last archived hash for
    /// which it has the records. Returns the revision of that hash; none if there is no such hash.
    pub(crate) fn finish(&self, newest: i64) -> anyhow::Result<Option<i64>> {
        // A member whose revision is past the snapshot has also applied the snapshot's compaction.
        // A hash that shows otherwise is from another history.
        let lacks_compaction = self.hashes.iter().any(|hash| {
            hash.hash_revision > self.snapshot && hash.compact_revision.max(0) < self.compacted
        });
        ensure!(!lacks_compaction, self.mismatch(self.compacted));

        // The engine has the records for a hash if it has reached the hash's revision, and if the
        // snapshot was not compacted further than the member that has computed the hash.
        let comparable = self.hashes.iter().filter(|hash| {
            (1..=newest).contains(&hash.hash_revision)
                && (self.compacted..=hash.hash_revision).contains(&hash.compact_revision)
        });
        let Some(hash) = comparable.max_by_key(|hash| hash.hash_revision) else {
            return Ok(None);
        };

        compare_hashes(self.engine, hash).with_context(|| {
            format!("the result does not have the cluster's hash, as with changes from another history; {ADVICE}")
        })?;
        Ok(Some(hash.hash_revision))
    }

    /// Returns whether a change, or the hash at `hash_revision`, connects the archive with the
    /// snapshot.
    pub(crate) fn is_compared(&self, hash_revision: Option<i64>) -> bool {
        self.is_snapshot_compared || hash_revision.is_some_and(|hashed| hashed >= self.snapshot)
    }
}
