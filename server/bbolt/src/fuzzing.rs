//! The fuzz target for bbolt's files. The fuzzer, and a test in this file, mutate valid files and
//! pass them to the reader, which must neither panic nor use too much memory.

use std::ops::ControlFlow;

use metastore_fuzzing::{Decoder, file};

use crate::page::{HEADER_BYTES, META_BYTES, PAGE_BYTES, fnv1a};
use crate::{Database, Error, Writer};

/// The fuzz target, which reads all entries of all buckets. It reads each input twice: as it is,
/// and with corrected checksums.
pub const DATABASE: Decoder = Decoder {
    name: "bbolt",
    generate,
    decode: |input| {
        let is_valid = read(input).is_ok();
        read(&with_checksums(input)).is_ok() || is_valid
    },
    memory_factor: 10,
};

fn read(input: &[u8]) -> Result<(), Error> {
    let database = Database::open(file(input))?;
    let mut bytes = 0;
    database.for_each(&mut |_, entry| {
        bytes += entry.map_or(0, |(key, value)| key.len() + value.len());
        ControlFlow::Continue(())
    })?;

    assert!(bytes <= input.len(), "the file has more data than bytes");
    Ok(())
}

/// Corrects the checksums of both meta pages. Otherwise the reader would reject every mutation of
/// these pages at once, and never decode it.
#[must_use]
pub fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut file = input.to_vec();
    for page in [0, PAGE_BYTES] {
        let start = page + HEADER_BYTES;
        if let Some(meta) = file.get_mut(start..start + META_BYTES) {
            let (content, checksum) = meta.split_at_mut(META_BYTES - 8);
            checksum.copy_from_slice(&fnv1a(content).to_le_bytes());
        }
    }
    file
}

/// Generates a small file, and one with branches and overflow pages.
fn generate() -> Vec<Vec<u8>> {
    let small_entries: Vec<_> = (0..300_u16).map(|key| (key, vec![7; 20])).collect();
    [
        database(&[("key", &[(1, vec![7; 40])])]),
        database(&[
            ("key", &small_entries),
            ("large", &[(1, vec![7; 9_000]), (2, Vec::new())]),
            ("meta", &[(1, vec![7; 8])]),
        ]),
    ]
    .into()
}

type Entries<'e> = &'e [(u16, Vec<u8>)];

fn database(buckets: &[(&str, Entries<'_>)]) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new()).expect("written");
    for (name, entries) in buckets {
        let result: std::io::Result<()> = writer.bucket(name.as_bytes(), |bucket| {
            let mut entries = entries.iter();
            entries.try_for_each(|(key, value)| bucket.put(&key.to_be_bytes(), value))
        });
        result.expect("written");
    }

    let (pages, header) = writer.finish().expect("written");
    [header.encode(), pages].concat()
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn files_are_read_or_rejected() {
        super::DATABASE.test();
    }
}
