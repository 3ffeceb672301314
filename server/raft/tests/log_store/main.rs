//! Runs openraft's own test suite on the log store, and additional tests.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "in a test a panic is the verdict"
)]

mod machine;

use futures::StreamExt;
use metastore_member_id::MemberId;
use metastore_proto::commandpb::{self, command::Request};
use metastore_proto::requests::{command, put};
use metastore_raft::log_store::{LogReader, LogStore};
use metastore_raft::types::{Entry, LogId, Proposal, TypeConfig, Vote, encode_entry, log_id};
use metastore_wal::Options;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, RaftLogReader, StorageError};
use tempfile::TempDir;

use machine::Machine;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, Machine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let log = LogStore::open(options(&directory)).unwrap();
        Ok((directory, log, Machine::default()))
    }
}

fn options(directory: &TempDir) -> Options {
    let mut options = Options::new(directory.path().join("log"));
    options.segment_bytes = 64 << 10;
    options.first_segment_bytes = 4 << 10;
    options.reserve_bytes = 0;
    options
}

/// Options with a cache so small that almost everything is read from files.
fn uncached(directory: &TempDir) -> Options {
    let mut options = options(directory);
    options.cache_bytes = 1;
    options
}

fn entry(term: u64, index: u64, size: usize) -> Entry {
    let write = command(Request::Put(put("key", vec![7; size])));
    let proposal = Proposal::from_entry(commandpb::Entry {
        format: 1,
        origin: 1,
        sequence: index,
        commands: vec![write],
    });
    Entry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(proposal),
    }
}

async fn append(log: &mut LogStore, entries: impl IntoIterator<Item = Entry>) {
    let (sender, receiver) = TypeConfig::oneshot();
    let entries = Vec::from_iter(entries);
    log.append(entries, IOFlushed::signal(sender))
        .await
        .unwrap();
    receiver.await.unwrap().unwrap();
}

/// Returns the ids of the entries in one message to a follower.
async fn message(reader: &mut LogReader, start: u64, end: u64) -> Vec<LogId> {
    let entries = reader.limited_get_log_entries(start, end).await.unwrap();
    entries.iter().map(|entry| entry.log_id).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passes_the_test_suite_of_openraft() {
    Suite::test_all(Builder).await.unwrap();
}

#[tokio::test]
async fn restores_the_log_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(options(&directory)).unwrap();
    let entries: Vec<Entry> = (0..500)
        .map(|index| entry(1 + index / 200, index, 300))
        .collect();
    for part in entries.chunks(37) {
        append(&mut log, part.to_vec()).await;
    }
    log.save_vote(&Vote::new_committed(3, MemberId::new(7)))
        .await
        .unwrap();
    log.save_committed(Some(log_id(3, 480))).await.unwrap();
    log.purge(log_id(1, 99)).await.unwrap();
    drop(log);

    let mut log = LogStore::open(options(&directory)).unwrap();
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 99)));
    assert_eq!(state.last_log_id, Some(log_id(3, 499)));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(3, 480)));
    let mut reader = log.get_log_reader().await;
    assert_eq!(
        reader.read_vote().await.unwrap(),
        Some(Vote::new_committed(3, MemberId::new(7)))
    );
    let read = reader.try_get_log_entries(..).await.unwrap();
    assert_eq!(read, entries[100..]);
    let mut keys = async |range| reader.get_key_log_ids(range).await.unwrap();
    let all = keys(log_id(1, 100)..=log_id(3, 499)).await;
    assert_eq!(all, [log_id(1, 199), log_id(2, 399), log_id(3, 499)]);
    let part = keys(log_id(1, 150)..=log_id(2, 300)).await;
    assert_eq!(part, [log_id(1, 199), log_id(2, 300)]);
}

#[tokio::test]
async fn limits_the_bytes_of_a_message_but_returns_at_least_one_entry() {
    let directory = tempfile::tempdir().unwrap();
    for options in [options(&directory), uncached(&directory)] {
        let mut log = LogStore::open(options).unwrap();
        if log.get_log_state().await.unwrap().last_log_id.is_none() {
            let entries =
                (0..20).map(|index| entry(1, index, if index == 0 { 3 << 20 } else { 200_000 }));
            append(&mut log, entries).await;
        }
        let mut reader = log.get_log_reader().await;
        assert_eq!(message(&mut reader, 0, 20).await, [log_id(1, 0)]);
        let expected = [1, 2, 3, 4, 5].map(|index| log_id(1, index));
        assert_eq!(message(&mut reader, 1, 20).await, expected);
        assert_eq!(message(&mut reader, 18, 99).await.len(), 2);
        assert!(message(&mut reader, 20, 99).await.is_empty());
    }
}

#[tokio::test]
async fn messages_start_at_the_requested_index() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(options(&directory)).unwrap();
    append(&mut log, (0..20).map(|index| entry(1, index, 10))).await;
    log.purge(log_id(1, 9)).await.unwrap();
    let mut reader = log.get_log_reader().await;
    assert!(message(&mut reader, 9, 20).await.is_empty());
    assert_eq!(message(&mut reader, 10, 20).await.len(), 10);
    assert_eq!(reader.try_get_log_entries(0..20).await.unwrap().len(), 10);
    assert_eq!(reader.entries_stream(0..20).await.count().await, 10);
}

#[tokio::test]
async fn streams_read_from_files_and_then_from_memory() {
    let directory = tempfile::tempdir().unwrap();
    let mut options = options(&directory);
    options.cache_bytes = 50_000;
    let mut log = LogStore::open(options).unwrap();
    let entries: Vec<Entry> = (0..3000).map(|index| entry(1, index, 900)).collect();
    append(&mut log, entries.clone()).await;
    let read: Vec<Entry> = log.entries(10..2990).map(Result::unwrap).collect().await;
    assert_eq!(read, entries[10..2990]);
}

#[tokio::test]
async fn the_entries_that_openraft_collects_for_applying_have_no_content() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(options(&directory)).unwrap();
    append(&mut log, (0..3).map(|index| entry(1, index, 1_000))).await;
    let mut reader = log.get_log_reader().await;
    let entries = reader.entries_stream(1..3).await.map(Result::unwrap);
    let sizes = entries.map(|entry| (entry.log_id.index, encode_entry(&entry).len()));
    assert_eq!(sizes.collect::<Vec<_>>().await, [(1, 0), (2, 0)]);
}
