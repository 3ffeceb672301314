//! Helpers that all tests of the store share.

use std::sync::Arc;
use std::time::Duration;

use metastore_engine::{Engine, Kind};
use metastore_mvcc::{Options, Store, Writer};
use tempfile::TempDir;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn open_engine(directory: &TempDir) -> Arc<dyn Engine> {
    metastore_engine::open(Kind::Memory, directory.path(), Default::default()).unwrap()
}

pub(crate) fn open_store(directory: &TempDir, options: Options) -> (Store, Writer) {
    Store::open(open_engine(directory), options).unwrap()
}

pub(crate) fn create_store() -> (TempDir, Store, Writer) {
    let directory = tempfile::tempdir().unwrap();
    let (store, writer) = open_store(&directory, Options::default());
    (directory, store, writer)
}

pub(crate) fn wait_for_compaction(store: &Store, revision: i64) {
    let (sender, receiver) = std::sync::mpsc::channel();
    store.on_compacted(revision, Box::new(move || sender.send(()).unwrap()));
    receiver.recv_timeout(TIMEOUT).unwrap();
}

/// The protobuf tags of `RangeResponse.kvs` and `DeleteRangeResponse.prev_kvs`.
pub(crate) const KVS: u8 = 0x12;
pub(crate) const PREV_KVS: u8 = 0x1a;

pub(crate) fn elements(mut kvs: &[u8], tag: u8) -> Vec<Vec<u8>> {
    let mut elements = Vec::new();
    while let Some((first, mut rest)) = kvs.split_first() {
        assert_eq!(*first, tag);
        let len = prost::encoding::decode_varint(&mut rest).unwrap() as usize;
        let (kv, rest) = rest.split_at(len);
        elements.push(kv.to_vec());
        kvs = rest;
    }
    elements
}
