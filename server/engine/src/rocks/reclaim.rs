//! Releases the disk space of deleted rows, by making RocksDB compact its tombstones (its entries
//! for deletions) together with the rows that they delete. This runs for a defragmentation
//! (`Engine::reclaim_space`), and in the thread of `sst_merger` when there are many tombstones.
//!
//! One key range of limited size is compacted at a time, concurrently with reads, writes and
//! RocksDB's own compactions. Files that no tombstone covers are not rewritten.

use std::ops::ControlFlow;

use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, LiveFile, properties};

use super::database::{column_family, column_family_name, storage_error};
use crate::{Error, Keyspace, ReclaimProgress, StoredRecords};

/// Total size of the SST files in one key range.
const RANGE_BYTES: usize = 64 << 20;

/// With fewer tombstones than this, the thread of `sst_merger` reclaims nothing. The deleted rows
/// then remain until RocksDB's own compactions remove them, or until a later check finds more.
const MIN_TOMBSTONES: u64 = 200_000;

/// Reclaiming is worth the work only if at least one in this number of entries is a tombstone.
const ENTRIES_PER_TOMBSTONE: u64 = 4;

/// A key range of a keyspace, including both ends. If `to` is `None`, the range includes the last
/// key.
#[derive(Debug, PartialEq, Eq)]
struct Range {
    space: Keyspace,
    from: Vec<u8>,
    to: Option<Vec<u8>>,
}

/// Compacts all keyspaces range by range. Calls `progress` after each range, and stops if that
/// breaks.
pub(super) fn reclaim(
    db: &DB,
    progress: &dyn Fn(ReclaimProgress) -> ControlFlow<()>,
) -> Result<(), Error> {
    let files = db
        .live_files()
        .map_err(|error| storage_error("list tables", db.path(), error))?;
    let ranges: Vec<Range> = Keyspace::ALL
        .into_iter()
        .flat_map(|space| ranges(space, &files))
        .collect();

    let errors_before = background_errors(db);
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // The engine has no compaction filter, so files of the last level are rewritten only where a
    // higher level overlaps them.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::IfHaveCompactionFilter);

    let total = ranges.len() as u64;
    for (done, range) in (1..).zip(&ranges) {
        db.compact_range_cf_opt(
            column_family(db, range.space),
            Some(&range.from),
            range.to.as_ref(),
            &options,
        );
        // A manual compaction returns no error, so the counter of background errors is compared.
        if background_errors(db) != errors_before {
            return Err(Error::Storage {
                action: "compact",
                source: "a background job failed, see the file LOG".into(),
            });
        }
        if progress(ReclaimProgress { done, total }).is_break() {
            break;
        }
    }
    Ok(())
}

/// Returns the number and size of the records in the SST files. It parses RocksDB's sums of the
/// files' properties, which look like `# entries=7; # deletions=2; raw value size=512; …`.
pub(super) fn measure_records(db: &DB, file_bytes: u64) -> Option<StoredRecords> {
    let family = column_family(db, Keyspace::Record);
    let text = db
        .property_value_cf(family, properties::AGGREGATED_TABLE_PROPERTIES)
        .ok()??;
    let number = |name: &str| -> Option<u64> {
        let value = text.split("; ").find_map(|part| part.strip_prefix(name));
        value?.parse().ok()
    };
    Some(StoredRecords {
        rows: number("# entries=")?.saturating_sub(number("# deletions=")?),
        value_bytes: number("raw value size=")?,
        file_bytes,
    })
}

/// Returns whether there are so many tombstones that their rows should be deleted now. RocksDB
/// alone would wait too long: it considers the size of the files, and a tombstone is smaller than
/// the row that it deletes.
pub(super) fn has_enough_tombstones(files: &[LiveFile]) -> bool {
    let tombstones: u64 = files.iter().map(|file| file.num_deletions).sum();
    let entries: u64 = files.iter().map(|file| file.num_entries).sum();
    tombstones >= MIN_TOMBSTONES && tombstones * ENTRIES_PER_TOMBSTONE >= entries
}

/// Splits the keys of a keyspace into ranges of about [`RANGE_BYTES`]. Each range ends where a file
/// ends.
fn ranges(space: Keyspace, files: &[LiveFile]) -> Vec<Range> {
    let mut tables: Vec<(&[u8], usize)> = files
        .iter()
        // Files of level 0 are left out, because each of them can cover all keys.
        .filter(|file| file.column_family_name == column_family_name(space) && file.level > 0)
        .filter_map(|file| Some((file.end_key.as_deref()?, file.size)))
        .collect();
    tables.sort_unstable();

    let mut ranges = Vec::new();
    let mut from = Vec::new();
    let mut bytes = 0;
    for (end, size) in tables {
        bytes += size;
        if bytes >= RANGE_BYTES {
            bytes = 0;
            // The smallest key after this file.
            let next = [end, &[0]].concat();
            let from = std::mem::replace(&mut from, next);
            ranges.push(Range {
                space,
                from,
                to: Some(end.to_vec()),
            });
        }
    }

    ranges.push(Range {
        space,
        from,
        to: None,
    });
    ranges
}

fn background_errors(db: &DB) -> u64 {
    db.property_int_value(properties::BACKGROUND_ERRORS)
        .ok()
        .flatten()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(number: u8, level: i32, num_entries: u64, num_deletions: u64) -> LiveFile {
        LiveFile {
            column_family_name: "meta".to_owned(),
            name: String::new(),
            size: RANGE_BYTES / 2,
            level,
            start_key: Some(vec![number]),
            end_key: Some(vec![number, 9]),
            num_entries,
            num_deletions,
        }
    }

    #[test]
    fn ranges_cover_all_keys_and_end_at_ssts() {
        let range = |from: &[u8], to: Option<&[u8]>| Range {
            space: Keyspace::Meta,
            from: from.to_vec(),
            to: to.map(<[u8]>::to_vec),
        };
        assert_eq!(ranges(Keyspace::Meta, &[]), [range(&[], None)]);
        let files: Vec<_> = [3, 1, 2, 5, 4]
            .map(|number| table(number, 6, 1, 0))
            .into_iter()
            .chain([table(0, 0, 1, 0)])
            .collect();
        assert_eq!(
            ranges(Keyspace::Meta, &files),
            [
                range(&[], Some(&[2, 9])),
                range(&[2, 9, 0], Some(&[4, 9])),
                range(&[4, 9, 0], None),
            ]
        );
        assert_eq!(
            ranges(Keyspace::Record, &files),
            [Range {
                space: Keyspace::Record,
                ..range(&[], None)
            }]
        );
    }

    #[test]
    fn reclaims_ranges_with_many_tombstones() {
        assert!(!has_enough_tombstones(&[]));
        assert!(!has_enough_tombstones(&[table(1, 6, 1000, 1000)]));
        assert!(!has_enough_tombstones(&[table(1, 6, 1_000_000, 240_000)]));
        assert!(has_enough_tombstones(&[
            table(1, 6, 700_000, 0),
            table(2, 0, 300_000, 250_000)
        ]));
    }
}
