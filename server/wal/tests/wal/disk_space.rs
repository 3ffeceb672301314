//! Segments are created and deleted, syncs are few, and a full disk is reported in time.

use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use metastore_wal::{Error, LogSpace};

use crate::support::{
    append, at, copy, directory, item, items, open, read_all, segments, start, temporary, vote,
};

/// Waits for a condition that a background thread fulfils.
pub(crate) fn eventually(condition: &str, mut is_fulfilled: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_fulfilled() {
        assert!(Instant::now() < deadline, "{condition}");
        std::thread::yield_now();
    }
}

#[test]
fn sequential_appends_need_one_sync_each() {
    let (_directory, mut options) = temporary();
    let sync_count = Arc::new(Mutex::new(0));
    let counter = sync_count.clone();
    options.on_sync = Some(Arc::new(move |_| *counter.lock().unwrap() += 1));
    let log = open(&options);
    for index in 0..50 {
        append(&log, vec![item(1, index, 900)]);
        log.save_committed(at(1, index)).unwrap();
    }
    vote(&log, 3);
    let metrics = log.metrics();
    assert_eq!(
        (metrics.syncs(), metrics.records(), metrics.entries()),
        (51, 51, 50)
    );
    assert_eq!(*sync_count.lock().unwrap(), 51);
    assert!(metrics.bytes() >= 50 * 900);
}

#[test]
fn records_that_nearly_fill_a_block_end_with_it() {
    let (_directory, mut options) = temporary();
    // The committed position does not get a record of its own.
    options.lazy_delay = Duration::from_secs(3600);
    let log = open(&options);
    append(&log, items(1, 0..1, 3000));
    log.save_committed(at(1, 0)).unwrap();
    for index in 1..10 {
        append(&log, vec![item(1, index, 3000)]);
    }
    drop(log);
    let segment = std::fs::read(&segments(&options)[2]).unwrap();
    let is_record = |block: &[u8]| block.starts_with(b"\x89MSlog");
    assert!(segment.chunks(4096).all(is_record));
    let log = open(&options);
    assert_eq!(read_all(&log), items(1, 0..10, 3000));
    assert_eq!(log.log_summary().committed, Some(at(1, 0)));
}

/// `--unsafe-no-fsync`.
#[test]
fn without_fsync_nothing_waits_for_the_disk_and_everything_can_be_read_back() {
    let (_directory, mut options) = temporary();
    options.fsync = false;
    let log = open(&options);
    for index in 0..50 {
        append(&log, vec![item(1, index, 900)]);
    }
    let metrics = log.metrics();
    assert_eq!((metrics.syncs(), metrics.records()), (0, 50));
    drop(log);
    let log = open(&options);
    assert_eq!(log.read(0..50).unwrap().len(), 50);
}

#[test]
fn appends_during_a_sync_share_the_next_one() {
    let (_directory, mut options) = temporary();
    let (entered, in_sync) = channel();
    let (release, released) = channel::<()>();
    let released = Mutex::new(released);
    options.on_sync = Some(Arc::new(move |_| {
        let _ = entered.send(());
        let _ = released.lock().unwrap().recv();
    }));
    let log = open(&options);
    let (sender, receiver) = channel();
    for index in 0..100 {
        let sender = sender.clone();
        log.append(
            vec![item(1, index, 10)],
            Box::new(move |result| sender.send((index, result)).unwrap()),
        )
        .unwrap();
        if index == 0 {
            in_sync.recv().unwrap();
        }
    }
    drop(release);
    for index in 0..100 {
        let (reported, result) = receiver.recv().unwrap();
        assert_eq!(reported, index);
        result.unwrap();
    }
    assert_eq!(log.metrics().syncs(), 2);
}

#[test]
fn purge_removes_only_whole_segments() {
    let (_directory, options) = temporary();
    let log = open(&options);
    for index in 0..100 {
        append(&log, vec![item(1, index, 1000)]);
    }
    let (count, bytes) = (segments(&options).len(), log.retained_bytes());
    let purged_index = log.purge_index_for(40_000).unwrap();
    assert!((30..70).contains(&purged_index));
    log.purge(at(1, purged_index)).unwrap();
    eventually("segments are removed", || {
        segments(&options).len() < count - 2
    });
    assert!((40_000..60_000).contains(&log.retained_bytes()) && log.retained_bytes() < bytes);
    let retained = items(1, purged_index + 1..100, 1000);
    assert_eq!(log.read(0..100).unwrap(), retained);
    assert_eq!(log.purge_index_for(1 << 30), None);
    drop(log);
    let log = open(&options);
    assert_eq!(log.log_summary().purged, Some(at(1, purged_index)));
    assert_eq!(log.read(0..100).unwrap(), retained);
}

#[test]
fn log_continues_after_a_purge_beyond_its_end() {
    let (_directory, options) = temporary();
    let log = open(&options);
    append(&log, items(1, 0..30, 1000));
    log.purge(at(4, 1000)).unwrap();
    assert!(matches!(
        log.append(items(4, 1002..1003, 10), Box::new(|_| ())),
        Err(Error::Gap { expected: 1001, .. })
    ));
    append(&log, items(4, 1001..1040, 1000));
    drop(log);
    let log = open(&options);
    assert_eq!(log.log_summary().purged, Some(at(4, 1000)));
    assert_eq!(read_all(&log), items(4, 1001..1040, 1000));
}

#[test]
fn large_entries_have_separate_segments() {
    let (_directory, options) = temporary();
    let log = open(&options);
    let lens = [100_000, 10, 100_000, 10, 100_000, 10];
    for (index, len) in (0..).zip(lens) {
        append(&log, vec![item(1, index, len)]);
    }
    drop(log);
    let read = read_all(&open(&options));
    assert!(read.iter().map(|entry| entry.bytes.len()).eq(lens));
}

#[test]
fn large_batches_are_split_into_records() {
    let (_directory, mut options) = temporary();
    options.record_bytes = 3000;
    let log = open(&options);
    append(&log, items(1, 0..500, 700));
    assert!(log.metrics().records() > 100);
    let scratch = directory();
    let log = open(&copy(&options, scratch.path()));
    assert_eq!(read_all(&log), items(1, 0..500, 700));
}

#[test]
fn committed_position_is_written_after_the_lazy_delay() {
    let (_directory, mut options) = temporary();
    options.lazy_delay = Duration::from_millis(20);
    let log = open(&options);
    append(&log, items(1, 0..10, 10));
    let syncs = log.metrics().syncs();
    let since = Instant::now();
    for index in 0..8 {
        log.save_committed(at(1, index)).unwrap();
    }
    // Positions that are saved within one delay share a sync.
    let delays = since.elapsed().div_duration_f64(options.lazy_delay) as u64;
    eventually("it is synced", || log.metrics().syncs() > syncs);
    eventually("the last one is written", || {
        let scratch = directory();
        let copied = open(&copy(&options, scratch.path()));
        copied.log_summary().committed == Some(at(1, 7))
    });
    assert!(log.metrics().syncs() <= syncs + 1 + delays);
}

#[test]
fn committed_position_is_written_after_an_idle_time() {
    let (_directory, mut options) = temporary();
    options.lazy_delay = Duration::from_millis(5);
    let log = open(&options);
    append(&log, items(1, 0..3, 10));
    for index in 0..3 {
        // After this time the log's thread no longer wakes by itself.
        std::thread::sleep(4 * options.lazy_delay);
        let syncs = log.metrics().syncs();
        log.save_committed(at(1, index)).unwrap();
        eventually("it is written", || log.metrics().syncs() > syncs);
    }
}

#[test]
fn nearly_full_disk_is_reported_without_data_loss() {
    let (_directory, mut options) = temporary();
    options.reserve_bytes = u64::MAX / 2;
    let (sender, spaces) = channel();
    options.on_space = Some(Arc::new(move |space| {
        let _ = sender.send(space);
    }));
    let log = open(&options);
    assert_eq!(spaces.recv().unwrap(), LogSpace::Full);
    assert_eq!(log.space(), LogSpace::Full);
    // The rest of the segment is still usable.
    append(&log, items(1, 0..3, 1000));
    // More entries wait for disk space, and fail when the log is closed.
    let receiver = start(|done| log.append(items(1, 3..30, 1000), done));
    drop(log);
    assert!(matches!(receiver.recv().unwrap(), Err(Error::Closed)));
    options.reserve_bytes = 0;
    options.on_space = None;
    let log = open(&options);
    assert_eq!(read_all(&log), items(1, 0..3, 1000));
    assert_eq!(log.log_summary().last, Some(at(1, 2)));
    append(&log, items(1, 3..30, 1000));
    assert_eq!(log.space(), LogSpace::Available);
}
