//! Fits small records to the blocks of the file system, so that the disk writes less. The writer
//! asks here how far to pad each record, and where to write zeros ahead of it.
//!
//! A sync writes whole blocks. If one of them has never been written, the sync also commits the
//! file system's journal. That is why a segment is usually filled with zeros before its use. If it
//! was needed before that was finished, the remaining zeros are written ahead of the records.
//!
//! Nothing here affects what a log contains, or when it is durable.

use std::ops::Range;

const BLOCK_BYTES: u64 = 4 << 10;
/// A record counts as small up to this size, which is about that of a commit of ext4's journal. For
/// a longer record, that commit and one more block matter little.
const MAX_SMALL_RECORD_BYTES: u64 = 16 << 10;
/// Zeros are written ahead in steps of this size, so that only one sync of each step commits the
/// journal.
const ZERO_AHEAD_BYTES: u64 = 128 << 10;

/// Returns where a record should end in a segment of `capacity` bytes.
///
/// The next record would write this record's last block again. Padding this record to the end of
/// that block avoids this, but uses up the segment sooner, so that more zeros have to be written.
/// On average it pays if less than half of the block is left, and a record of the same length would
/// not fit into that rest.
pub(super) fn padded_end(record: Range<u64>, capacity: u64) -> u64 {
    let bytes = record.end - record.start;
    let block_end = record.end.next_multiple_of(BLOCK_BYTES);
    let is_rest_small = block_end - record.end < bytes.min(BLOCK_BYTES / 2);
    if is_rest_small && bytes <= MAX_SMALL_RECORD_BYTES && block_end <= capacity {
        block_end
    } else {
        record.end
    }
}

/// Returns where zeros should be written together with a record, if any are due. From `due` on, the
/// segment is only allocated and has never been written. Moves `due` to where the next zeros are
/// due.
pub(super) fn zeros_ahead(record: Range<u64>, due: &mut u64, capacity: u64) -> Option<Range<u64>> {
    if record.end - record.start > MAX_SMALL_RECORD_BYTES {
        // A large record is a sign of a burst of writes, which needs the disk for itself. Such a
        // burst has small records, too, so the zeros are postponed for those as well.
        *due = (record.end + ZERO_AHEAD_BYTES).max(*due);
    }
    if record.end <= *due {
        return None;
    }

    *due = record.end.next_multiple_of(ZERO_AHEAD_BYTES).min(capacity);
    Some(record.end..*due)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::SECTOR;

    /// Returns the bytes that the disk writes for records: their blocks, and the zeros that they
    /// replace.
    fn written(lengths: &[u64], end_of: fn(Range<u64>) -> u64) -> u64 {
        let (mut offset, mut blocks) = (0, 0);
        for bytes in lengths.iter().cycle().take(2400) {
            let end = end_of(offset..offset + bytes);
            blocks += end.div_ceil(BLOCK_BYTES) - offset / BLOCK_BYTES;
            offset = end;
        }
        blocks * BLOCK_BYTES + offset
    }

    #[test]
    fn padding_saves_bytes_for_mixed_lengths_and_costs_little_for_any_single_one() {
        let ratio = |lengths: &[u64]| {
            let padded = written(lengths, |record| padded_end(record, u64::MAX));
            padded as f64 / written(lengths, |record| record.end) as f64
        };
        let lengths: Vec<u64> = (1..40).map(|sectors| sectors * SECTOR as u64).collect();
        for bytes in &lengths {
            assert!(ratio(&[*bytes]) < 1.03, "{bytes}");
        }
        assert!(ratio(&lengths[4..16]) < 0.97);
    }

    #[test]
    fn nothing_is_written_beyond_the_segment() {
        assert_eq!(padded_end(0..3072, 4096), 4096);
        assert_eq!(padded_end(0..3072, 3584), 3072);
        assert_eq!(zeros_ahead(0..3072, &mut 0, 3584), Some(3072..3584));
    }

    #[test]
    fn zeros_are_written_once_and_not_between_large_records() {
        let mut due = 4096;
        let mut zeros = |kib: Range<u64>| {
            let zeros = zeros_ahead(kib.start << 10..kib.end << 10, &mut due, u64::MAX);
            zeros.map(|bytes| bytes.start >> 10..bytes.end >> 10)
        };
        assert_eq!(zeros(0..4), None);
        assert_eq!(zeros(4..5), Some(5..128));
        assert_eq!(zeros(5..10), None);
        assert_eq!(zeros(10..200), None);
        assert_eq!(zeros(200..205), None);
        assert_eq!(zeros(325..330), Some(330..384));
    }
}
