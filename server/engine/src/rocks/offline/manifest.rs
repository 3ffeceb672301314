//! Writes a manifest for tables that have lost theirs (`db/version_edit.cc` and `db/log_format.h`
//! of RocksDB).
//!
//! Each table is listed in level 0, for all keys. An iterator then merges the rows by their own
//! sequence numbers; a lookup can return an older value. Only for reading.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const NAME: &str = "MANIFEST-000000";
const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// The properties of a table are in this many bytes at its end.
const TAIL_BYTES: u64 = 16 << 10;
/// Greater than all file and sequence numbers.
const MAX_NUMBER: u64 = 1 << 55;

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
    /// Returns none unless the file is a table of one of `families`.
    pub(super) fn inspect(folder: &Path, name: &str, families: &[&str]) -> Option<Self> {
        let number = name.strip_suffix(".sst")?.parse().ok()?;
        let file = File::open(folder.join(name)).ok()?;
        let bytes = file.metadata().ok()?.len();
        let mut tail = vec![0; bytes.min(TAIL_BYTES) as usize];
        file.read_exact_at(&mut tail, bytes.saturating_sub(TAIL_BYTES))
            .ok()?;
        // The value of the property `rocksdb.column.family.name` follows the end of its key.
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
    for (id, name) in (0..).zip(families).skip(1) {
        let head = varints(&[tag::FAMILY, id, tag::ADD_FAMILY, name.len() as u64]);
        put_record(&mut manifest, &[&head, name.as_bytes()].concat());
    }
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
            // An internal key: a put with sequence number 0.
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

pub(super) fn set_current(folder: &Path, manifest: &str) -> io::Result<()> {
    fs::write(folder.join(super::CURRENT), format!("{manifest}\n"))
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

/// Appends a short record. Zeros fill a block in which it does not fit; RocksDB skips them.
fn put_record(manifest: &mut Vec<u8>, edit: &[u8]) {
    const FULL_RECORD: u8 = 1;
    if manifest.len() % BLOCK_BYTES + HEADER_BYTES + edit.len() > BLOCK_BYTES {
        manifest.resize(manifest.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    let content = [&[FULL_RECORD], edit].concat();
    let masked = crc32c::crc32c(&content)
        .rotate_right(15)
        .wrapping_add(0xa282_ead8);
    manifest.extend(masked.to_le_bytes());
    manifest.extend((edit.len() as u16).to_le_bytes());
    manifest.extend(content);
}
