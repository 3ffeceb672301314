//! Reads while the log is written, truncated and purged.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use crate::support::{
    append, append_without_waiting, at, directory, item, items, open, options, temporary,
};

#[test]
fn concurrent_readers_see_complete_entries_in_order() {
    const COUNT: u64 = 6000;
    let directory = directory();
    let log = open(&options(directory.path()));
    let (appended, purged) = (AtomicU64::new(0), AtomicU64::new(0));
    thread::scope(|scope| {
        for reader in 1..4u64 {
            let (log, appended, purged) = (&log, &appended, &purged);
            scope.spawn(move || {
                let mut random = reader;
                while appended.load(SeqCst) < COUNT {
                    let end = appended.load(SeqCst);
                    random = random
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(reader);
                    let start = purged.load(SeqCst).max(end.saturating_sub(random >> 54));
                    let read = log.read(start..end).unwrap();
                    // Only entries that were purged meanwhile are missing, at the start.
                    let first = read.first().map_or(end, |entry| entry.at.index);
                    assert!(first == start || first <= purged.load(SeqCst));
                    for (index, entry) in (first..end).zip(&read) {
                        assert_eq!(*entry, item(1, index, (index % 700) as usize));
                    }
                    assert_eq!(read.len() as u64, end - first);
                }
            });
        }
        for index in 0..COUNT {
            append_without_waiting(&log, vec![item(1, index, (index % 700) as usize)]);
            appended.store(index + 1, SeqCst);
            if index % 500 == 499 {
                purged.store(index - 399, SeqCst);
                log.purge(at(1, index - 400)).unwrap();
            }
        }
    });
}

#[test]
fn reads_never_mix_truncated_and_new_entries() {
    let (_directory, mut options) = temporary();
    options.cache_bytes = 1;
    let log = open(&options);
    append(&log, items(1, 0..50, 100));
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            while !is_done.load(SeqCst) {
                let read = log.read(0..1000).unwrap();
                assert!((50..=100).contains(&read.len()));
                // After the common start, all entries have the same term.
                let terms: Vec<u64> = read[50..].iter().map(|entry| entry.at.term).collect();
                assert!(terms.windows(2).all(|pair| pair[0] == pair[1]), "{terms:?}");
                for (index, entry) in (0..).zip(&read) {
                    assert_eq!(*entry, item(entry.at.term, index, 100));
                }
            }
        });
        for term in 2..300 {
            for part in 0..5 {
                let first = 50 + part * 10;
                append_without_waiting(&log, items(term, first..first + 10, 100));
            }
            if term % 3 == 0 {
                append(&log, Vec::new());
            }
            log.truncate_after(Some(at(1, 49))).unwrap();
        }
        is_done.store(true, SeqCst);
        reader.join().unwrap();
    });
}

#[test]
fn few_entries_stay_in_memory_however_small_they_are() {
    let (_directory, mut options) = temporary();
    options.cache_bytes = 16 << 20;
    let log = open(&options);
    append(&log, items(1, 0..2000, 1));
    // The cache is trimmed after each record.
    append(&log, items(1, 2000..2001, 1));
    assert!(log.cached_from() >= 2000 - 512, "{}", log.cached_from());
    assert_eq!(log.read(0..2001).unwrap(), items(1, 0..2001, 1));
}
