//! The fuzz target for snapshot files. The fuzzer, and a test in this file, mutate a valid file and
//! pass it to the readers of this crate, which must neither panic nor use too much memory.

use std::fs;
use std::ops::ControlFlow;

use metastore_bbolt::Writer;
use metastore_bbolt::fuzzing::with_checksums;
use metastore_engine::Kind;
use metastore_fuzzing::{Decoder, directory};
use metastore_mvcc::{KeyValue, Revision, Store};
use metastore_proto::authpb::{Role, User};
use metastore_proto::etcdserverpb::{AlarmMember, Member};
use prost::Message;

use crate::schema::{self, LeaseRow, bucket};
use crate::{EtcdCluster, Integrity, SnapshotFile, Status, hash_kv, import};

/// Reads a file in all ways, imports it, and opens the imported store.
pub const SNAPSHOT: Decoder = Decoder {
    name: "snapshot",
    generate: || vec![write_snapshot()],
    decode: |input| {
        let is_valid = read_snapshot(input).is_ok();
        read_snapshot(&with_checksums(input)).is_ok() || is_valid
    },
    memory_factor: 100,
};

fn read_snapshot(input: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    let files = directory();
    let path = files.path().join("snapshot.db");
    fs::write(&path, input)?;

    let source = SnapshotFile::open(&path, Integrity::Ignored, &|_| ControlFlow::Continue(()))?;
    EtcdCluster::read_from(&source)?;
    Status::of(&source, &|_| ControlFlow::Continue(()))?;
    hash_kv(&source, 0, &|_| ControlFlow::Continue(()))?;

    let options = metastore_engine::Options::default();
    let engine = metastore_engine::open(Kind::Memory, &files.path().join("engine"), options)?;
    import(&source, &*engine, None, &mut |_| ControlFlow::Continue(()))?;
    Store::open(engine, metastore_mvcc::Options::default())?;
    Ok(())
}

/// The entries of a bucket in ascending order.
type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// Generates a valid file that has entries in each of etcd's buckets.
fn write_snapshot() -> Vec<u8> {
    let mut writer = Writer::new(Vec::new()).expect("written");
    let removed = vec![(b"9".to_vec(), schema::REMOVED.to_vec())];
    let members = vec![(schema::member_key(8), schema::member_row(&member()))];
    let buckets = [
        (bucket::KEY, records()),
        (bucket::META, meta()),
        (bucket::CLUSTER, cluster()),
        (bucket::MEMBERS, members),
        (bucket::MEMBERS_REMOVED, removed),
        (bucket::LEASE, leases()),
        (bucket::ALARM, alarms()),
        (bucket::AUTH, auth()),
        (bucket::AUTH_ROLES, roles()),
        (bucket::AUTH_USERS, users()),
    ];

    for (name, entries) in buckets {
        let result: std::io::Result<()> = writer.bucket(name.as_bytes(), |bucket| {
            let mut entries = entries.iter();
            entries.try_for_each(|(key, value)| bucket.put(key, value))
        });
        result.expect("written");
    }

    let (pages, header) = writer.finish().expect("written");
    [header.encode(), pages].concat()
}

/// Returns the bucket of keys, with three puts and a deletion.
fn records() -> Entries {
    let put = |main: i64, sub: u32, key: &[u8], version: i64| {
        let mut record = Vec::new();
        let pair = KeyValue {
            key,
            create_revision: 2,
            mod_revision: main,
            version,
            value: &[7; 30],
            lease: 5,
        };
        pair.encode(&mut record);
        (schema::record_key(Revision { main, sub }, false), record)
    };

    let deletion = KeyValue {
        key: b"other",
        ..KeyValue::default()
    };
    let mut deleted = Vec::new();
    deletion.encode(&mut deleted);

    vec![
        put(2, 0, b"key", 1),
        put(2, 1, b"other", 1),
        put(3, 0, b"key", 2),
        (schema::record_key(Revision::start_of(4), true), deleted),
    ]
}

fn meta() -> Entries {
    let compacted = schema::record_key(Revision::start_of(2), false);
    let number = |number: u64| number.to_be_bytes().to_vec();
    vec![
        (schema::CONF_STATE.to_vec(), schema::conf_state(&[member()])),
        (schema::CONSISTENT_INDEX.to_vec(), number(9)),
        (schema::FINISHED_COMPACTION.to_vec(), compacted.clone()),
        (schema::SCHEDULED_COMPACTION.to_vec(), compacted),
        (schema::STORAGE_VERSION.to_vec(), b"3.6.0".to_vec()),
        (schema::TERM.to_vec(), number(2)),
    ]
}

fn cluster() -> Entries {
    let downgrade = br#"{"target-version":"3.5.0","enabled":true}"#;
    vec![
        (schema::CLUSTER_VERSION.to_vec(), b"3.6.0".to_vec()),
        (schema::DOWNGRADE.to_vec(), downgrade.to_vec()),
    ]
}

fn member() -> Member {
    Member {
        id: 8,
        name: "m1".to_owned(),
        peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
        ..Member::default()
    }
}

fn leases() -> Entries {
    let lease = LeaseRow {
        id: 5,
        ttl: 60,
        remaining: 7,
    };
    vec![(lease.id.to_be_bytes().to_vec(), lease.encode_to_vec())]
}

fn alarms() -> Entries {
    let alarm = AlarmMember {
        member_id: 8,
        alarm: 1,
    };
    vec![(alarm.encode_to_vec(), Vec::new())]
}

fn auth() -> Entries {
    vec![
        (schema::AUTH_ENABLED.to_vec(), vec![1]),
        (schema::AUTH_REVISION.to_vec(), 3_u64.to_be_bytes().to_vec()),
    ]
}

fn roles() -> Entries {
    let role = Role {
        name: "root".into(),
        ..Role::default()
    };
    vec![(b"root".to_vec(), role.encode_to_vec())]
}

fn users() -> Entries {
    let user = User {
        name: "root".into(),
        password: "hash".into(),
        roles: vec!["root".to_owned()],
        ..User::default()
    };
    vec![(b"root".to_vec(), user.encode_to_vec())]
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn snapshots_are_imported_or_rejected() {
        super::SNAPSHOT.test();
    }
}
