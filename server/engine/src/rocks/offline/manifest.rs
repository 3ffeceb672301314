//! Writes a RocksDB manifest for tables (SST files) whose manifest is lost, so that
//! `salvage_tables` can open them. The format follows `db/version_edit.cc` and `db/log_format.h` of
//! RocksDB.
//!
//! The manifest lists each table in level 0, and claims that it covers all keys. An iterator then
//! merges the rows by their own sequence numbers, but a lookup can return an older value. A
//! database with such a manifest is only fit for reading.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::rocks::database::CURRENT;

const NAME: &str = "MANIFEST-000000";
/// A manifest is divided into blocks of this size, and each of its records starts with a header of
/// `HEADER_BYTES`.
const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// The properties of a table are in this many bytes at its end.
const TAIL_BYTES: u64 = 16 << 10;
/// A number that is greater than all real file numbers and sequence numbers.
const MAX_NUMBER: u64 = 1 << 55;

/// The tags of the fields in a record of the manifest, which RocksDB calls a version edit.
mod tag {
    pub(super) const LOG_NUMBER: u64 = 2;
    pub(super) const NEXT_FILE: u64 = 3;
    pub(super) const LAST_SEQUENCE: u64 = 4;
    pub(super) const NEW_FILE: u64 = 100;
    pub(super) const FAMILY: u64 = 200;
    pub(super) const ADD_FAMILY: u64 = 201;
}

#[derive(Clone, Copy)]
pub(super) struct Table {
    number: u64,
    bytes: u64,
    /// The index of its column family.
    pub(super) family: usize,
}

impl Table {
    /// Reads what the manifest needs to know about the file `name`. Returns `None` unless the file
    /// is a table of one of `families`.
    pub(super) fn inspect(folder: &Path, name: &str, families: &[&str]) -> Option<Self> {
        let number = name.strip_suffix(".sst")?.parse().ok()?;
        let file = File::open(folder.join(name)).ok()?;
        let bytes = file.metadata().ok()?.len();
        let mut tail = vec![0; bytes.min(TAIL_BYTES) as usize];
        file.read_exact_at(&mut tail, bytes.saturating_sub(TAIL_BYTES))
            .ok()?;

        // The table's properties contain `rocksdb.column.family.name`, directly followed by the
        // name of its family. The search looks for the end of that property's key.
        let family = (0..tail.len()).rev().find_map(|at| {
            let value = tail[at..].strip_prefix(b"name")?;
            families
                .iter()
                .position(|name| value.starts_with(name.as_bytes()))
        })?;

        Some(Self {
            number,
            bytes,
            family,
        })
    }
}

/// Replaces the current manifest. The first of `families` is the default one.
pub(super) fn write(folder: &Path, families: &[&str], tables: &[Table]) -> io::Result<()> {
    let mut manifest = Vec::new();
    // Each column family gets a record that adds it, except the default one, which always exists.
    for (id, name) in (0..).zip(families).skip(1) {
        let head = varints(&[tag::FAMILY, id, tag::ADD_FAMILY, name.len() as u64]);
        put_record(&mut manifest, &[&head, name.as_bytes()].concat());
    }

    // Each table gets a record with its family, level 0, its number and size, its smallest and
    // largest key, and its smallest and largest sequence number.
    for table in tables {
        let mut edit = varints(&[
            tag::FAMILY,
            table.family as u64,
            tag::NEW_FILE,
            0,
            table.number,
            table.bytes,
        ]);
        for bound in [&[][..], &[0xff; 16]] {
            // An internal key is a key followed by eight bytes. These say: a put with sequence
            // number 0.
            edit.push(bound.len() as u8 + 8);
            edit.extend([bound, &1_u64.to_le_bytes()].concat());
        }
        edit.extend(varints(&[0, MAX_NUMBER]));
        put_record(&mut manifest, &edit);
    }

    let numbers = [
        tag::LOG_NUMBER,
        0,
        tag::NEXT_FILE,
        MAX_NUMBER,
        tag::LAST_SEQUENCE,
        MAX_NUMBER,
    ];
    put_record(&mut manifest, &varints(&numbers));

    fs::write(folder.join(NAME), manifest)?;
    set_current(folder, NAME)
}

/// Makes the file `CURRENT` name this manifest.
pub(super) fn set_current(folder: &Path, manifest: &str) -> io::Result<()> {
    fs::write(folder.join(CURRENT), format!("{manifest}\n"))
}

fn varints(numbers: &[u64]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for mut number in numbers.iter().copied() {
        while number >= 0x80 {
            bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        bytes.push(number as u8);
    }
    bytes
}

/// Appends a record, which must be shorter than a block. If the record does not fit into the
/// current block, zeros fill the rest of that block, and RocksDB skips them.
fn put_record(manifest: &mut Vec<u8>, edit: &[u8]) {
    const FULL_RECORD: u8 = 1;
    if manifest.len() % BLOCK_BYTES + HEADER_BYTES + edit.len() > BLOCK_BYTES {
        manifest.resize(manifest.len().next_multiple_of(BLOCK_BYTES), 0);
    }

    let content = [&[FULL_RECORD], edit].concat();
    // RocksDB stores checksums in this masked form.
    let masked = crc32c::crc32c(&content)
        .rotate_right(15)
        .wrapping_add(0xa282_ead8);
    manifest.extend(masked.to_le_bytes());
    manifest.extend((edit.len() as u16).to_le_bytes());
    manifest.extend(content);
}
