//! Checks that archived changes belong to the history in an engine. Equal revisions prove nothing:
//! after a restore or a recovery a cluster uses them again.
//!
//! Every archived change whose revision the engine already has is compared with its record: those
//! that are in the snapshot, those in duplicate files, and the change before each file. A member's
//! hash covers all other records.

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

pub(crate) struct HistoryCheck<'e> {
    engine: &'e Arc<dyn Engine>,
    snapshot: i64,
    /// The snapshot may lack records up to this revision.
    compacted: i64,
    /// The position of the next change, if it continues a transaction.
    next: Option<Revision>,
    hashes: Vec<HashKvResponse>,
    is_snapshot_compared: bool,
}

impl<'e> HistoryCheck<'e> {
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

    /// Compares the last change of a revision that the engine has.
    pub(crate) fn compare_newest(&mut self, event: &Event) -> anyhow::Result<()> {
        let main = revision(event);
        let key = record_of(event)?.key;
        ensure!(main > 0, "a change without a revision");
        let [from, to] = [main, main + 1].map(|main| Revision::start_of(main).to_key());
        let mut stored = None;
        self.engine
            .scan(Keyspace::Record, &from, Some(&to), &mut |_, record| {
                if KeyValue::decode(record).is_some_and(|record| record.key == key) {
                    stored = Some(record.to_vec());
                }
                ControlFlow::Continue(())
            })?;
        // No compaction removes the newest put.
        let is_live = main == self.snapshot && event.r#type() == EventType::Put;
        ensure!(stored.is_some() || !is_live, self.mismatch(main));
        self.compare(event, stored)
    }

    /// Compares the changes of a response up to `stored`, the newest revision in the engine.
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
            self.compare(
                event,
                self.engine.get(Keyspace::Record, &position.to_key())?,
            )?;
            position.sub += 1;
            self.next = Some(position);
        }
        if !response.fragment {
            self.end_transaction()?;
        }
        Ok(())
    }

    fn end_transaction(&mut self) -> anyhow::Result<()> {
        if let Some(next) = self.next.take() {
            let further = self.engine.get(Keyspace::Record, &next.to_key())?;
            ensure!(further.is_none(), self.mismatch(next.main));
        }
        Ok(())
    }

    fn compare(&mut self, event: &Event, stored: Option<Vec<u8>>) -> anyhow::Result<()> {
        let main = revision(event);
        let is_same = match &stored {
            Some(stored) => KeyValue::decode(stored) == Some(record_of(event)?),
            None => main <= self.compacted,
        };
        ensure!(is_same, self.mismatch(main));
        self.is_snapshot_compared |= stored.is_some() && main == self.snapshot;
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

    /// Compares the last hash that the engine, which ends at `newest`, has the records for. Returns
    /// its revision.
    pub(crate) fn finish(&self, newest: i64) -> anyhow::Result<Option<i64>> {
        // A member that is past the snapshot has applied its compaction.
        let lacks_compaction = self.hashes.iter().any(|hash| {
            hash.hash_revision > self.snapshot && hash.compact_revision.max(0) < self.compacted
        });
        ensure!(!lacks_compaction, self.mismatch(self.compacted));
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
        self.is_snapshot_compared || hash_revision >= Some(self.snapshot)
    }
}
