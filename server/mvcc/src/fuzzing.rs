//! The fuzz target for the rows of the keyspace `Meta`, from which a store builds its index. These
//! rows can come from another member in a snapshot, so invalid ones must cause an error and not a
//! panic.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use metastore_engine::{Batch, Engine, Keyspace, Kind};
use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};

use crate::system_rows::FINISHED_REVISION_KEY;
use crate::{Error, Options, Query, Store};

/// Builds the index from its rows, and then reads, overwrites and deletes all keys. The first part
/// of the input is the revision of the last compaction; the others are the keys and values of the
/// rows in turn.
pub const INDEX_ROWS: Decoder = Decoder {
    name: "index-rows",
    generate: || vec![join_parts(&write_rows())],
    decode: |input| load_rows(&split_parts(input)).is_ok(),
    // This is the memory that a byte of input may need. The shortest row has only 14 bytes, but its
    // key gets an entry in the index, and an event each for the put and the deletion.
    memory_factor: 200,
};

/// All keys, in etcd's encoding of ranges.
const ALL_KEYS: &[u8] = b"\0";

fn open_engine(directory: &Path) -> Arc<dyn Engine> {
    let options = metastore_engine::Options::default();
    metastore_engine::open(Kind::Memory, directory, options).expect("an engine")
}

fn load_rows(parts: &[&[u8]]) -> Result<(), Error> {
    let files = directory();
    let engine = open_engine(files.path());
    let mut batch = Batch::new();
    if let Some((compacted, rows)) = parts.split_first() {
        batch.put(Keyspace::System, FINISHED_REVISION_KEY, compacted);
        for row in rows.chunks_exact(2) {
            batch.put(Keyspace::Meta, row[0], row[1]);
        }
    }
    engine.write(&batch)?;

    let (store, mut writer) = Store::open(engine, Options::default())?;
    for revision in [0, store.revision() / 2] {
        // Only keys are read, because the input contains no records.
        store.range(&Query {
            revision,
            keys_only: true,
            ..Query::range(ALL_KEYS, ALL_KEYS)
        })?;
    }

    let mut txn = writer.begin();
    let mut keys = Vec::new();
    txn.visit(ALL_KEYS, ALL_KEYS, &mut |visited| {
        keys.push(visited.key.to_vec());
        ControlFlow::Continue(())
    })?;
    for key in &keys {
        txn.put(key, "value", 0);
    }
    let deleted = txn.delete_range(ALL_KEYS, ALL_KEYS, false)?;
    assert_eq!(deleted.count, keys.len() as i64);
    Ok(())
}

/// Creates two keys, overwrites one, and deletes it. Returns the parts of a valid input for
/// [`INDEX_ROWS`].
fn write_rows() -> Vec<Vec<u8>> {
    let files = directory();
    let engine = open_engine(files.path());
    let (store, mut writer) =
        Store::open(engine.clone(), Options::default()).expect("an empty store");

    for (key, lease) in [("a", 0), ("b", 7), ("a", 0)] {
        writer.begin().put(key, "value", lease);
    }
    let mut txn = writer.begin();
    txn.delete_range("a", "", false).expect("deleted");
    let deletion = txn.commit();
    writer.set_applied(b"applied");
    store.flush().expect("written");

    let mut parts = vec![deletion.to_be_bytes().to_vec()];
    let result = engine.scan(Keyspace::Meta, &[], None, &mut |key, row| {
        parts.extend([key.to_vec(), row.to_vec()]);
        ControlFlow::Continue(())
    });
    result.expect("rows are in memory");
    parts
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_index_rows_are_loaded_or_rejected() {
        super::INDEX_ROWS.test();
    }
}
