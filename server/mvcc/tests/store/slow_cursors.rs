//! Tests cursors whose revision is compacted while they are open.

use std::time::Duration;

use metastore_mvcc::{Error, Options, Query, SortOrder, Store, Writer};

use crate::support::{create_store, open_engine, open_store, wait_for_compaction};

fn fill(writer: &mut Writer) {
    for number in 0..600 {
        writer
            .begin()
            .put(format!("k{number:03}"), format!("{number:50}"), number % 3);
    }
}

fn clear_and_compact(store: &Store, writer: &mut Writer) {
    writer.begin().delete_range("k", "l", false).unwrap();
    writer.begin().put("k300", "new", 0);
    writer.compact(store.revision()).unwrap();
    writer.set_applied(b"1");
    store.flush().unwrap();
    wait_for_compaction(store, store.revision());
}

#[test]
fn a_compaction_neither_waits_for_cursors_nor_changes_their_results() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        pin_timeout: Duration::from_secs(3600),
        ..Options::default()
    };
    let (store, mut writer) = open_store(&directory, options);
    fill(&mut writer);
    let changes: [fn(&mut Query); 6] = [
        |_| {},
        |query| query.keys_only = true,
        |query| query.limit = 400,
        |query| query.revision = 500,
        |query| query.min_mod_revision = 100,
        |query| query.order = SortOrder::Descend,
    ];
    let started = changes.map(|change| {
        let mut query = Query::range("k", "l");
        change(&mut query);
        let expected = store.range(&query).unwrap();
        let mut cursor = store.range_cursor(query).unwrap();
        (expected, cursor.next(1000).unwrap().unwrap(), cursor)
    });
    clear_and_compact(&store, &mut writer);
    clear_and_compact(&store, &mut writer);
    assert_eq!(store.history_bytes(), 0);
    for (expected, mut actual, mut cursor) in started {
        let rest = cursor.remaining().unwrap();
        assert_eq!(actual.kvs.len() + rest.bytes as usize, expected.kvs.len());
        while let Some(mut part) = cursor.next(1000).unwrap() {
            part.kvs = [actual.kvs, part.kvs].concat();
            part.kv_count += actual.kv_count;
            actual = part;
        }
        assert_eq!(actual, expected);
    }
}

#[test]
fn only_cursors_beyond_the_limit_fail_after_the_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        pin_timeout: Duration::ZERO,
        detached_keys: 1000,
        ..Options::default()
    };
    let (store, mut writer) = open_store(&directory, options);
    fill(&mut writer);
    let [mut first, mut second, mut small] =
        ["k", "k", "k3"].map(|from| store.range_cursor(Query::range(from, "l")).unwrap());
    clear_and_compact(&store, &mut writer);
    assert_eq!(first.next(usize::MAX).unwrap().unwrap().kv_count, 600);
    assert!(matches!(second.next(1), Err(Error::Compacted { .. })));
    assert_eq!(small.next(usize::MAX).unwrap().unwrap().kv_count, 300);
}

#[test]
fn cursors_and_backups_retain_too_much_memory_after_a_compaction() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        retained_memory_bytes: 20_000,
        ..Options::default()
    };
    let (store, mut writer) = open_store(&directory, options);
    for is_backup in [false, true] {
        fill(&mut writer);
        writer.set_applied(b"1");
        let backup = is_backup.then(|| store.snapshot_for_backup().unwrap());
        let cursor = (!is_backup).then(|| store.range_cursor(Query::range("k", "l")).unwrap());
        assert!(!store.is_retaining_too_much());
        clear_and_compact(&store, &mut writer);
        assert!(store.is_retaining_too_much());
        drop((backup, cursor));
        assert!(!store.is_retaining_too_much());
    }
}

#[test]
fn a_backup_of_replaced_content_retains_too_much() {
    let (_directory, store, writer) = create_store();
    let backup = store.snapshot_for_backup().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let _replaced = store.replace_engine(open_engine(&directory)).unwrap();
    drop(writer);
    assert!(store.is_retaining_too_much());
    drop(backup);
    assert!(!store.is_retaining_too_much());
}

#[test]
fn a_cursor_on_replaced_content_retains_too_much() {
    let (_directory, store, writer) = create_store();
    let cursor = store.range_cursor(Query::range("k", "l")).unwrap();
    assert!(!store.is_retaining_too_much());
    let directory = tempfile::tempdir().unwrap();
    let _replaced = store.replace_engine(open_engine(&directory)).unwrap();
    drop(writer);
    assert!(store.is_retaining_too_much());
    drop(cursor);
    assert!(!store.is_retaining_too_much());
}
