//! Tests the answers about what fills the store. The model checks the sums of the groups.

use metastore_mvcc::{EMPTY_STORE_BYTES, Grouping, Growth, KeyUsage, MAX_GROUPS, Store, Writer};

use crate::support::{create_store, wait_for_compaction};

fn put(writer: &mut Writer, key: &str, value_len: usize) {
    writer.begin().put(key, vec![0; value_len], 0);
}

fn compact(store: &Store, writer: &mut Writer, revision: i64) {
    writer.compact(revision).unwrap();
    writer.set_applied(b"applied");
    wait_for_compaction(store, revision);
}

#[test]
fn groups_beyond_the_maximum_are_counted_together_until_they_are_gone() {
    let (_directory, store, mut writer) = create_store();
    let other_keys = || {
        let groups = store.groups();
        let sum: u64 = groups.iter().map(|group| group.usage.total_bytes()).sum();
        assert_eq!(sum + EMPTY_STORE_BYTES, store.logical_bytes());
        let other = groups.iter().find(|group| group.prefix.is_none());
        (groups.len(), other.map(|other| other.usage.keys))
    };
    let remove = |writer: &mut Writer, from: &str, to: &str| {
        writer.begin().delete_range(from, to, false).unwrap();
        put(writer, "/0100/k", 1);
        compact(&store, writer, store.revision());
    };
    (0..MAX_GROUPS + 2).for_each(|group| put(&mut writer, &format!("/{group:04}/k"), 1));
    assert_eq!(other_keys(), (MAX_GROUPS + 1, Some(2)));
    remove(&mut writer, "/0000", "/0010");
    put(&mut writer, "/4096/second", 1);
    assert_eq!(other_keys(), (MAX_GROUPS - 9, Some(3)));
    remove(&mut writer, "/4096", "/5");
    put(&mut writer, "/4096/k", 1);
    assert_eq!(other_keys(), (MAX_GROUPS - 9, None));
}

#[test]
fn finds_the_largest_and_the_most_rewritten_keys_as_they_change() {
    let (_directory, store, mut writer) = create_store();
    let top = || {
        let names = |keys: Vec<KeyUsage>| {
            keys.iter()
                .map(|key| String::from_utf8_lossy(&key.key).into_owned())
                .collect::<Vec<_>>()
                .join(" ")
        };
        store.top_keys(2).map(names)
    };
    // These fill many leaves, in an order that splits them in the middle.
    for number in (0..5000).map(|number| number * 7 % 5000) {
        put(
            &mut writer,
            &format!("{number:04}"),
            if number % 1000 == 0 { 100 + number } else { 1 },
        );
    }
    assert_eq!(top(), ["4000 3000", ""]);
    (0..600).for_each(|_| put(&mut writer, "2500", 1));
    (0..2).for_each(|_| put(&mut writer, "4999", 9000));
    put(&mut writer, "4000", 1);
    assert_eq!(top(), ["4999 3000", "2500 4999"]);
    assert_eq!(store.top_keys(1)[1][0].usage.writes, 601);
    compact(&store, &mut writer, store.revision());
    assert_eq!(top(), ["4999 3000", ""]);
    writer.begin().delete_range("4998", "5", false).unwrap();
    assert_eq!(top(), ["3000 2000", "4998 4999"]);
}

#[test]
fn a_scan_with_the_same_grouping_has_the_same_sizes() {
    let (_directory, store, mut writer) = create_store();
    (0..3000).for_each(|number| {
        put(
            &mut writer,
            &format!("/{}/{}", number % 3, number % 2000),
            number,
        )
    });
    writer.begin().delete_range("/1/", "/1/5", false).unwrap();
    assert_eq!(store.scan_groups(Grouping::Segments(1)), store.groups());
}

#[test]
fn finds_the_lowest_revision_that_frees_enough() {
    let (_directory, store, mut writer) = create_store();
    // More revisions than one pass can tell apart.
    (0..40_000).for_each(|number| put(&mut writer, &(number % 100).to_string(), 10));
    let bytes = store.history_bytes() / 10;
    let revision = store.revision_that_frees(bytes);
    let before = store.logical_bytes();
    compact(&store, &mut writer, revision - 1);
    assert!(before - store.logical_bytes() < bytes);
    compact(&store, &mut writer, revision);
    assert!(before - store.logical_bytes() >= bytes);
    assert_eq!(store.revision_that_frees(u64::MAX), store.revision());
}

#[test]
fn predicts_the_growth_of_a_put() {
    let (_directory, store, mut writer) = create_store();
    for (value_len, keys) in [(10, 1), (200, 0), (200, 0), (5, 0)] {
        let (predicted, before) = (store.growth(b"k", value_len, 0), store.in_use_bytes());
        put(&mut writer, "k", value_len);
        let bytes = store.in_use_bytes().saturating_sub(before);
        assert_eq!(predicted, Growth { keys, bytes });
    }
}
