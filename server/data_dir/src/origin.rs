//! Computes the origin of a restored state. A restore stores it with the state, and members compare
//! it to recognize whether they were restored together.
//!
//! The origin consists of two checksums. [`origin_of`] covers only the newest revisions. Released
//! versions compute and compare it, so it must not change. [`content_of`] covers all data.
//!
//! Guarantees the same checksums for all states from one snapshot, and for a state and its own
//! snapshot, however far a compaction has progressed in each.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow;

use metastore_engine::Keyspace;
use metastore_mvcc::{KeyValue, Revision, Snapshot, is_deletion};
use metastore_state_machine::LogPosition;
use metastore_state_machine::exported_state::{AuthState, ClusterState, for_each_lease};

/// The number of the newest revisions whose records [`origin_of`] includes.
const REVISIONS: i64 = 1_000;

/// Returns the first checksum of the origin, which is never 0. It includes the `position` at which
/// the log begins, because members with different positions cannot share a log.
pub(crate) fn origin_of(state: &Snapshot, position: LogPosition) -> anyhow::Result<u64> {
    // The records up to the compact revision are left out. A compaction may be in progress, so they
    // can differ between two copies of a state.
    let compacted = state.compactions()?.scheduled.max(0);
    let after = |revision: i64| Revision::start_of(revision.saturating_add(1)).to_key();
    // Find the newest revision. `Keyspace::Meta` has a row for each record, without its value.
    let mut newest = compacted;
    state
        .view
        .scan(Keyspace::Meta, &after(compacted), None, &mut |key, _| {
            newest = Revision::from_key(key).map_or(newest, |revision| revision.main);
            ControlFlow::Continue(())
        })?;

    let mut checksum = 0;
    let mut add = |bytes: &[u8]| {
        checksum = crc32c::crc32c_append(checksum, bytes);
        ControlFlow::Continue(())
    };

    let auth = AuthState::of(state)?;
    let numbers = [position.index, auth.revision, compacted.cast_unsigned()];
    let _ = add(&numbers.map(u64::to_be_bytes).concat());
    let first = after(compacted.max(newest - REVISIONS));
    state
        .view
        .scan(Keyspace::Record, &first, None, &mut |key, record| {
            add(key)?;
            add(record)
        })?;
    for_each_lease(state, &mut |lease| add(&lease.id.to_be_bytes()))?;

    // The bit above the checksum keeps the result from being 0, which means that there was no
    // restore.
    Ok(1 << 32 | u64::from(checksum))
}

/// Returns the second checksum of the origin. It covers everything that a client can read in a
/// state, or that decides the outcome of a request: keys with their old revisions, leases, alarms,
/// users and roles.
pub(crate) fn content_of(state: &Snapshot) -> anyhow::Result<u64> {
    let mut sum = sum_of_records(state)?;

    // The TTL is left out. A change archive may lack it, and versions differ in what they assume
    // then.
    for_each_lease(state, &mut |lease| {
        sum.add(checksum(&[b"lease", &lease.id.to_be_bytes()]));
        ControlFlow::Continue(())
    })?;

    for alarm in ClusterState::read_from(state)?.alarms {
        let kind = alarm.alarm.to_be_bytes();
        sum.add(checksum(&[b"alarm", &kind, &alarm.member_id.to_be_bytes()]));
    }

    let auth = AuthState::of(state)?;
    sum.add(checksum(&[
        b"auth",
        &[auth.enabled.into()],
        &auth.revision.to_be_bytes(),
    ]));
    for (name, row) in &auth.users {
        sum.add(checksum(&[b"user", name, row]));
    }
    for (name, row) in &auth.roles {
        sum.add(checksum(&[b"role", name, row]));
    }
    Ok(sum.0)
}

/// Adds up the checksums of the records that remain when the scheduled compaction has finished.
fn sum_of_records(state: &Snapshot) -> anyhow::Result<Sum> {
    let compactions = state.compactions()?;
    let is_compacting = compactions.finished < compactions.scheduled;
    let mut sum = Sum::default();

    // An unfinished compaction has left records that a later one of the same key supersedes. To
    // take them out of the sum again, this map has the checksum of each key's last record, by the
    // hash of the key. That needs less memory than the member's index of these keys will.
    let mut last_checksums = BTreeMap::new();
    let hasher = RandomState::new();

    state.records(&mut |revision, record| {
        // A revision that was raised without a change has a record without a key, which does not
        // count.
        let Some(decoded) = KeyValue::decode(record).filter(|decoded| !decoded.key.is_empty())
        else {
            return ControlFlow::Continue(());
        };

        let is_compacted = revision.main <= compactions.scheduled;
        // The compaction also removes deletions.
        let own = if is_compacted && is_deletion(record) {
            0
        } else {
            checksum(&[&revision.to_key(), record])
        };
        sum.add(own);

        if is_compacted && is_compacting {
            let superseded = last_checksums.insert(hasher.hash_one(decoded.key), own);
            sum.subtract(superseded.unwrap_or(0));
        }
        ControlFlow::Continue(())
    })?;
    Ok(sum)
}

/// A sum of checksums. Their order does not matter, and each checksum can be taken out again.
#[derive(Default)]
struct Sum(u64);

impl Sum {
    fn add(&mut self, checksum: u32) {
        self.0 = self.0.wrapping_add(checksum.into());
    }

    fn subtract(&mut self, checksum: u32) {
        self.0 = self.0.wrapping_sub(checksum.into());
    }
}

fn checksum(parts: &[&[u8]]) -> u32 {
    parts
        .iter()
        .fold(0, |checksum, part| crc32c::crc32c_append(checksum, part))
}

#[cfg(test)]
mod tests {
    use metastore_engine::{Batch, Kind, Options};
    use metastore_mvcc::{CompactionState, put_compaction_state, put_record};
    use metastore_proto::etcdserverpb::AlarmMember;
    use metastore_proto::mvccpb;
    use metastore_state_machine::Lease;
    use metastore_state_machine::exported_state::{put_alarm, put_lease};
    use prost::Message;

    use super::*;
    use crate::state_of;

    /// A revision, a key, and its value unless it was deleted.
    type Record = (i64, &'static str, Option<&'static str>);

    const COMPACTED: i64 = 6;
    const ALL_RECORDS: [Record; 6] = [
        (2, "a", Some("superseded")),
        (3, "b", Some("deleted")),
        (4, "a", Some("visible")),
        (5, "b", None),
        (6, "c", Some("visible")),
        (7, "a", Some("later")),
    ];

    fn encode((revision, key, value): Record) -> Vec<u8> {
        let mut record = mvccpb::KeyValue {
            key: key.into(),
            ..mvccpb::KeyValue::default()
        };
        if let Some(value) = value {
            record.value = value.into();
            record.create_revision = revision;
            record.mod_revision = revision;
            record.version = 1;
        }
        record.encode_to_vec()
    }

    /// Returns the checksum of a state whose compaction has reached the revision `finished`.
    fn content(records: &[Record], finished: i64, change: fn(&mut Batch)) -> u64 {
        let mut batch = Batch::new();
        for record in records {
            put_record(&mut batch, Revision::start_of(record.0), &encode(*record)).unwrap();
        }
        let compactions = CompactionState {
            scheduled: COMPACTED,
            finished,
        };
        put_compaction_state(&mut batch, compactions);
        change(&mut batch);

        let directory = tempfile::tempdir().unwrap();
        let engine = metastore_engine::open(Kind::Memory, directory.path(), Options::default());
        let engine = engine.unwrap();
        engine.write(&batch).unwrap();
        content_of(&state_of(&engine).unwrap()).unwrap()
    }

    fn put_auth(batch: &mut Batch, change: fn(&mut AuthState)) {
        let mut auth = AuthState {
            revision: 1,
            ..AuthState::default()
        };
        change(&mut auth);
        auth.put_into(batch);
    }

    #[test]
    fn the_progress_of_a_compaction_does_not_change_the_checksum() {
        let expected = content(&ALL_RECORDS, -1, |_| {});
        assert_eq!(content(&ALL_RECORDS[1..], -1, |_| {}), expected);
        assert_eq!(content(&ALL_RECORDS[2..], -1, |_| {}), expected);

        let remaining = [ALL_RECORDS[2], ALL_RECORDS[4], ALL_RECORDS[5]];
        assert_eq!(content(&remaining, COMPACTED, |_| {}), expected);
    }

    #[test]
    fn each_visible_record_changes_the_checksum() {
        let original = content(&ALL_RECORDS, -1, |_| {});
        for index in 2..ALL_RECORDS.len() {
            let mut records = ALL_RECORDS;
            records[index].2 = Some("other");
            assert_ne!(content(&records, -1, |_| {}), original, "record {index}");
        }
    }

    #[test]
    fn leases_alarms_and_authentication_change_the_checksum() {
        const LEASE: Lease = Lease {
            id: 1,
            ttl: 60,
            remaining: 0,
        };
        let changes: [fn(&mut Batch); 7] = [
            |_| {},
            |batch| put_lease(batch, LEASE),
            |batch| put_lease(batch, Lease { id: 2, ..LEASE }),
            |batch| {
                put_alarm(
                    batch,
                    &AlarmMember {
                        member_id: 1,
                        alarm: 1,
                    },
                )
            },
            |batch| put_auth(batch, |auth| auth.enabled = true),
            |batch| put_auth(batch, |auth| auth.add_root("one")),
            |batch| put_auth(batch, |auth| auth.add_root("other")),
        ];

        let checksums = changes.map(|change| content(&ALL_RECORDS, -1, change));
        let distinct = std::collections::BTreeSet::from(checksums);
        assert_eq!(distinct.len(), changes.len(), "{checksums:?}");
    }
}
