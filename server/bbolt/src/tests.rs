//! Reads written files back, and detects corrupt ones.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::ops::ControlFlow;

use proptest::prelude::*;

use crate::page::{Header, Meta, PAGE_BYTES, kind};
use crate::{Database, Error, FileHeader, Writer};

type Content = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

fn fill<W: Write>(out: W, content: &Content) -> std::io::Result<(W, FileHeader)> {
    let mut writer = Writer::new(out)?;
    for (name, entries) in content {
        writer.bucket(name, |bucket| {
            entries
                .iter()
                .try_for_each(|(key, value)| bucket.put(key, value))
        })?;
    }
    writer.finish()
}

fn written(content: &Content) -> File {
    let mut file = tempfile::tempfile().expect("a file");
    file.seek(SeekFrom::Start(8192)).expect("seekable");
    let (mut file, head) = fill(file, content).expect("written");
    file.seek(SeekFrom::Start(0)).expect("seekable");
    file.write_all(&head.encode()).expect("written");
    assert_eq!(file.metadata().expect("there").len(), head.file_bytes());
    file
}

fn read(file: File) -> Result<Content, Error> {
    let database = Database::open(file)?;
    let mut content = Content::new();
    database.for_each(&mut |name, entry| {
        let entries = content.entry(name.to_vec()).or_default();
        entries.extend(entry.map(|(key, value)| (key.to_vec(), value.to_vec())));
        ControlFlow::Continue(())
    })?;
    for (name, entries) in &content {
        let mut actual = BTreeMap::new();
        let mut put = |key: &[u8], value: &[u8]| {
            actual.insert(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        };
        let bucket = database.bucket(name)?.expect("it was visited");
        bucket.for_each(&mut put)?;
        assert_eq!(&actual, entries);
    }
    Ok(content)
}

fn numbered(count: u32, value_bytes: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let value = |at: u32| vec![at as u8; value_bytes];
    (0..count)
        .map(|at| (at.to_be_bytes().to_vec(), value(at)))
        .collect()
}

#[test]
fn reads_buckets_with_several_levels() {
    let content = Content::from([
        (b"key".to_vec(), numbered(100_000, 100)),
        (b"meta".to_vec(), numbered(3, 8)),
        (b"lease".to_vec(), BTreeMap::new()),
    ]);
    assert_eq!(read(written(&content)).expect("readable"), content);
}

#[test]
fn entries_larger_than_a_page_go_on_in_the_next() {
    let mut entries = numbered(300, 10);
    entries.insert(vec![0, 0, 0, 7, 1], vec![7; 1_000_000]);
    entries.insert(vec![9; 20_000], vec![8; 5]);
    entries.insert([vec![9; 20_000], vec![1]].concat(), vec![8; 4096]);
    let content = Content::from([(b"key".to_vec(), entries)]);
    assert_eq!(read(written(&content)).expect("readable"), content);
}

#[test]
fn padding_takes_little_of_a_file() {
    for value_bytes in [700, 1_400, 2_100, 3_000, 4_100, 6_000, 8_200, 17_000] {
        let content = Content::from([(b"key".to_vec(), numbered(200, value_bytes))]);
        let file = written(&content);

        // The other parts of the file have less than ten pages.
        let limit = 200 * value_bytes * 6 / 5 + 10 * PAGE_BYTES;
        let bytes = file.metadata().expect("there").len();
        assert!(
            bytes <= limit as u64,
            "{bytes} with values of {value_bytes}"
        );
        assert_eq!(read(file).expect("readable"), content);
    }
}

#[test]
fn writing_twice_gives_the_same_header() {
    let content = Content::from([(b"key".to_vec(), numbered(5_000, 50))]);
    let (_, header) = fill(std::io::sink(), &content).expect("counted");
    let (bytes, second_header) = fill(Vec::new(), &content).expect("written");
    assert_eq!(header, second_header);
    assert_eq!(header.file_bytes(), 8192 + bytes.len() as u64);
}

/// The sizes make leaves of one page and of several, some of which end directly before a boundary.
#[test]
fn reserved_entry_without_a_value_changes_no_page_number() {
    let write = |entries: &BTreeMap<Vec<u8>, Vec<u8>>| {
        let mut writer = Writer::new(Vec::new()).expect("written");
        let result = writer.bucket(b"key", |bucket| {
            bucket.reserve_entry_without_value(5);
            entries
                .iter()
                .try_for_each(|(key, value)| bucket.put(key, value))
        });
        result.expect("written");
        writer.finish().expect("written")
    };

    for value_bytes in (1_990..2_030).chain(4_030..4_070) {
        let entries = numbered(6, value_bytes);
        let (_, expected) = write(&entries);

        for previous in entries.keys() {
            let mut entries = entries.clone();
            entries.insert([&previous[..], &[0]].concat(), Vec::new());
            let (pages, header) = write(&entries);
            assert_eq!(header, expected, "{value_bytes} bytes, after {previous:?}");

            let mut file = tempfile::tempfile().expect("a file");
            file.write_all(&[header.encode(), pages].concat())
                .expect("written");
            let content = Content::from([(b"key".to_vec(), entries)]);
            assert_eq!(read(file).expect("readable"), content);
        }
    }
}

#[test]
fn keys_out_of_order_are_rejected() {
    let mut writer = Writer::new(Vec::new()).expect("written");
    let result = writer.bucket(b"key", |bucket| {
        bucket.put(b"b", b"")?;
        bucket.put(b"a", b"")
    });
    let result: std::io::Error = result.expect_err("out of order");
    assert_eq!(result.kind(), std::io::ErrorKind::InvalidInput);
}

#[test]
fn files_of_other_programs_and_short_files_are_rejected() {
    let open = |bytes: &[u8]| {
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(bytes).expect("written");
        Database::open(file)
    };
    assert!(matches!(open(b""), Err(Error::NotBbolt(_))));
    assert!(matches!(open(&[7; 100_000]), Err(Error::NotBbolt(_))));
    let content = Content::from([(b"key".to_vec(), numbered(5_000, 50))]);
    let file = written(&content);
    file.set_len(100_000).expect("cut");
    let result = Database::open(file);
    assert!(
        matches!(
            result,
            Err(Error::Truncated {
                actual: 100_000,
                ..
            })
        ),
        "{result:?}"
    );
}

#[test]
fn one_valid_meta_page_is_sufficient() {
    let content = Content::from([(b"key".to_vec(), numbered(10, 50))]);
    for page in [0, 1] {
        let mut file = written(&content);
        file.seek(SeekFrom::Start(page * 4096 + 20))
            .expect("seekable");
        file.write_all(b"damage").expect("written");
        assert_eq!(read(file).expect("readable"), content);
    }
}

/// Creates a file with these pages after the meta page. The first one is the root of the tree.
fn file_of(pages: &[(Header, Vec<u8>)]) -> File {
    let count = 2 + pages.len() as u64;
    let meta = Meta {
        page_bytes: PAGE_BYTES as u32,
        root: 2,
        freelist: 0,
        pages: count,
        txid: 1,
    };
    let mut content = Vec::new();
    meta.encode(&mut content);
    let meta = (header(0, kind::META, 0, 0), content);
    let unused = (header(1, kind::META, 0, 0), Vec::new());
    let mut bytes = Vec::new();
    for (header, content) in [&meta, &unused].into_iter().chain(pages) {
        let end = bytes.len() + PAGE_BYTES;
        header.encode(&mut bytes);
        bytes.extend_from_slice(content);
        bytes.resize(end, 0);
    }
    let mut file = tempfile::tempfile().expect("a file");
    file.write_all(&bytes).expect("written");
    file
}

fn header(id: u64, kind: u16, count: u16, overflow: u32) -> Header {
    Header {
        id,
        kind,
        count,
        overflow,
    }
}

fn elements(elements: &[[u32; 4]]) -> Vec<u8> {
    let numbers = elements.iter().flatten();
    numbers.flat_map(|number| number.to_le_bytes()).collect()
}

#[test]
fn overlapping_pages_are_errors() {
    let children: Vec<_> = (3..10).map(|id| [0, 0, id, 0]).collect();
    let mut pages = vec![(header(2, kind::BRANCH, 7, 0), elements(&children))];
    // Each of them continues up to the end of the file.
    pages.extend((3_u32..10).map(|id| (header(id.into(), kind::LEAF, 0, 9 - id), Vec::new())));
    let error = read(file_of(&pages)).expect_err("pages overlap");
    assert!(matches!(error, Error::Corrupt { page: 4, .. }), "{error}");
}

#[test]
fn buckets_with_shared_pages_are_errors() {
    let positions = (0..4).map(|at: u32| [1, 64 + at, 1, 16]);
    let mut content = elements(&positions.collect::<Vec<_>>());
    for name in b"abcd" {
        content.push(*name);
        content.extend_from_slice(&elements(&[[3, 0, 0, 0]]));
    }
    let root = (header(2, kind::LEAF, 4, 0), content);
    let shared = (header(3, kind::LEAF, 0, 0), Vec::new());
    let error = read(file_of(&[root, shared])).expect_err("they share a page");
    assert!(matches!(error, Error::Corrupt { page: 3, .. }), "{error}");
}

#[test]
fn overlapping_elements_are_errors() {
    // Both values consist of nearly the whole page.
    let mut content = elements(&[[0, 32, 1, 3_000], [0, 17, 1, 3_000]]);
    content.extend_from_slice(b"ab");
    let page = (header(2, kind::LEAF, 2, 0), content);
    let error = read(file_of(&[page])).expect_err("elements overlap");
    assert!(
        error.to_string().contains("its elements overlap"),
        "{error}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn buckets_round_trip(content in proptest::collection::btree_map(
        proptest::collection::vec(any::<u8>(), 1..10),
        proptest::collection::btree_map(
            proptest::collection::vec(any::<u8>(), 1..40),
            proptest::collection::vec(any::<u8>(), 0..600),
            0..60,
        ),
        0..6,
    )) {
        prop_assert_eq!(read(written(&content)).expect("readable"), content);
    }

    /// Reading a file with random corruption terminates: with ordered keys, or with an error.
    #[test]
    fn corruption_causes_no_panic(changes in proptest::collection::vec((0..200_000_u64, any::<u8>()), 1..20)) {
        let content = Content::from([
            (b"key".to_vec(), numbered(1_000, 100)),
            (b"meta".to_vec(), numbered(3, 8)),
        ]);
        let mut file = written(&content);
        let length = file.metadata().expect("there").len();
        for (offset, byte) in changes {
            file.seek(SeekFrom::Start(offset % length)).expect("seekable");
            file.write_all(&[byte]).expect("written");
        }
        let _ = read(file);
    }
}
