//! Converts the events of a watch to the records of a store. A migration uses this for the changes
//! of its source, and a restore for those in a change archive.
//!
//! A watch over all keys returns all changes of a transaction in order, so the position of a record
//! within its revision can be counted.

use anyhow::{Context, bail};
use metastore_engine::Batch;
use metastore_mvcc::{KeyValue, Revision, put_record};
use metastore_proto::etcdserverpb::WatchResponse;
use metastore_proto::mvccpb::{Event, event::EventType};

/// Tracks how far the changes of a watch have been received.
pub struct WatchedChanges {
    /// All changes up to this revision have been received.
    complete_through: i64,
    /// The position that the next change has if it belongs to the same transaction: its revision
    /// (`main`), and its number within that revision (`sub`).
    next: Revision,
}

impl WatchedChanges {
    pub fn after(revision: i64) -> Self {
        Self {
            complete_through: revision,
            next: Revision::start_of(revision + 1),
        }
    }

    /// Returns the newest revision of which all changes have been received.
    pub fn complete_through(&self) -> i64 {
        self.complete_through
    }

    /// Records that everything up to `revision` is complete, because a later revision has been
    /// received.
    pub fn mark_complete_through(&mut self, revision: i64) {
        self.complete_through = revision;
    }

    /// Records that the watch has ended. The next watch starts after [`Self::complete_through`],
    /// and so repeats an incomplete transaction.
    pub fn watch_restarted(&mut self) {
        self.next = Revision::start_of(self.complete_through + 1);
    }

    /// Adds the changes of a watch response to a batch.
    ///
    /// # Errors
    /// The source has cancelled the watch permanently.
    pub fn apply_response(
        &mut self,
        response: &WatchResponse,
        batch: &mut Batch,
    ) -> anyhow::Result<()> {
        if response.compact_revision > 0 {
            bail!(
                "the source has compacted revision {} before it was copied: start again, with a longer retention at the source",
                response.compact_revision - 1
            );
        }
        if response.canceled {
            bail!("the source has ended the watch: {}", response.cancel_reason);
        }

        for event in &response.events {
            self.add(event, batch)?;
        }

        // After a fragment, the rest of the transaction may still arrive.
        if !response.fragment && !response.events.is_empty() {
            self.complete_through = self.next.main;
        }
        Ok(())
    }

    fn add(&mut self, event: &Event, batch: &mut Batch) -> anyhow::Result<()> {
        let kv = event.kv.as_ref().context("an event without a key")?;
        if kv.mod_revision != self.next.main {
            self.next = Revision::start_of(kv.mod_revision);
        }

        let mut record = Vec::new();
        record_of(event)?.encode(&mut record);
        put_record(batch, self.next, &record)?;
        self.next.sub += 1;
        Ok(())
    }
}

/// Returns the record that a store has for a change. The record of a deletion has only the key.
pub fn record_of(event: &Event) -> anyhow::Result<KeyValue<'_>> {
    let kv = event.kv.as_ref().context("an event without a key")?;
    let mut stored = KeyValue {
        key: &kv.key,
        ..Default::default()
    };
    if event.r#type() == EventType::Put {
        stored.create_revision = kv.create_revision;
        stored.mod_revision = kv.mod_revision;
        stored.version = kv.version;
        stored.value = &kv.value;
        stored.lease = kv.lease;
    }
    Ok(stored)
}

#[cfg(test)]
mod tests {
    use metastore_proto::mvccpb;

    use super::*;

    fn response(revisions: &[i64], fragment: bool) -> WatchResponse {
        let event = |revision: &i64| Event {
            kv: Some(mvccpb::KeyValue {
                key: "k".into(),
                create_revision: *revision,
                mod_revision: *revision,
                version: 1,
                ..mvccpb::KeyValue::default()
            }),
            ..Event::default()
        };
        WatchResponse {
            events: revisions.iter().map(event).collect(),
            fragment,
            ..WatchResponse::default()
        }
    }

    #[test]
    fn transaction_is_complete_with_its_last_fragment() {
        let mut changes = WatchedChanges::after(4);
        for (revisions, fragment, complete, (main, sub)) in [
            (&[5, 6, 6][..], true, 4, (6, 2)),
            (&[6], false, 6, (6, 3)),
            (&[], false, 6, (6, 3)),
            (&[7], false, 7, (7, 1)),
        ] {
            let result = changes.apply_response(&response(revisions, fragment), &mut Batch::new());
            result.expect("applied");
            assert_eq!(changes.complete_through(), complete, "{revisions:?}");
            assert_eq!(changes.next, Revision { main, sub }, "{revisions:?}");
        }
    }

    #[test]
    fn change_without_a_next_revision_is_rejected() {
        for revision in [i64::MAX, -1] {
            let mut changes = WatchedChanges::after(4);
            let result = changes.apply_response(&response(&[revision], false), &mut Batch::new());
            result.expect_err("rejected");
            assert_eq!(changes.complete_through(), 4);
        }
    }

    #[test]
    fn compacted_changes_of_the_source_are_reported() {
        let compacted = WatchResponse {
            compact_revision: 9,
            canceled: true,
            ..WatchResponse::default()
        };
        let result = WatchedChanges::after(4).apply_response(&compacted, &mut Batch::new());
        let error = result.expect_err("rejected").to_string();
        assert!(error.contains("compacted revision 8"), "{error}");
    }
}
