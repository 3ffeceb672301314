//! The sparse index, which finds the location of an entry in a segment from the entry's index in
//! the log. The writer and recovery fill it, and reads from the files begin at its locations.
//!
//! It has one location for about every 16 KiB of log, so that a gibibyte of log needs less than two
//! mebibytes of memory. An entry between two locations is found by reading on from the first of
//! them. Reading on does not get into the next segment, and after a truncation it would meet the
//! truncated entries, which are still in the file. So the first entry of a segment, and the first
//! one after a truncation, always have a location of their own.

use std::collections::VecDeque;

/// Bytes of log between two locations.
const INDEX_INTERVAL_BYTES: u32 = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub(super) index: u64,
    pub(super) segment: u64,
    /// The offset in the segment at which the encoded entry starts.
    pub(super) offset: u32,
    /// The offset at which the body of the entry's record ends. The body has the ops of the record.
    /// At its end, a read skips the padding and the header of the next record.
    pub(super) body_end: u32,
    /// The key of the mask, which is a pseudo-random sequence that was combined with the body of
    /// that record by XOR, and that a reader must remove; 0 for none.
    pub(super) mask: u32,
}

/// The locations of a log, ascending by index and by position in the files.
#[derive(Debug, Default)]
pub(super) struct SparseIndex {
    list: VecDeque<EntryLocation>,
    /// The index of the entry that reading on from the last location would reach next; none if the
    /// next entry needs a location of its own.
    next: Option<u64>,
}

impl SparseIndex {
    /// Adds the next entry of the log. Entries must be added in the order of the files.
    pub(super) fn push(&mut self, location: EntryLocation) {
        let is_near_last = self.list.back().is_some_and(|last| {
            last.segment == location.segment
                && location.offset - last.offset < INDEX_INTERVAL_BYTES
                && self.next == Some(location.index)
        });
        if !is_near_last {
            self.list.push_back(location);
        }
        self.next = Some(location.index + 1);
    }

    /// Adds the locations of the next segment. Earlier locations with the same or higher indexes
    /// are removed, because their entries have been truncated.
    pub(super) fn extend(&mut self, locations: impl IntoIterator<Item = EntryLocation>) {
        let mut locations = locations.into_iter().peekable();
        if let Some(first) = locations.peek() {
            self.remove_from(first.index);
        }
        self.list.extend(locations);
        self.next = None;
    }

    pub(super) fn into_list(self) -> impl Iterator<Item = EntryLocation> {
        self.list.into_iter()
    }

    /// Removes the locations of the entries after `index`, or all locations if it is none. Reading
    /// on from the last location could still reach truncated entries, so a read must end with the
    /// log.
    pub(super) fn truncate_after(&mut self, index: Option<u64>) {
        self.remove_from(index.map_or(0, |index| index + 1));
        self.next = None;
    }

    fn remove_from(&mut self, index: u64) {
        let length = self.list.partition_point(|location| location.index < index);
        self.list.truncate(length);
    }

    /// Removes the locations in the segments before `segment`.
    pub(super) fn remove_before_segment(&mut self, segment: u64) {
        let count = self
            .list
            .partition_point(|location| location.segment < segment);
        self.list.drain(..count);
    }

    /// Returns the index of the first entry that can be found.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.list.front().map(|location| location.index)
    }

    pub(super) fn of_segment(&self, segment: u64) -> Vec<EntryLocation> {
        let from = self
            .list
            .partition_point(|location| location.segment < segment);
        self.list
            .range(from..)
            .take_while(|location| location.segment == segment)
            .copied()
            .collect()
    }

    /// Returns the locations from which to read the entries `from..to`, each with the index at
    /// which to stop. Returns at most `limit` of them, and none if `from` cannot be found.
    pub(super) fn locations_for(
        &self,
        from: u64,
        to: u64,
        limit: usize,
    ) -> Option<Vec<(EntryLocation, u64)>> {
        let first = self
            .list
            .partition_point(|location| location.index <= from)
            .checked_sub(1)?;

        // The read from each location stops at the next location.
        let stops = self
            .list
            .range(first + 1..)
            .map(|location| location.index)
            .chain([u64::MAX]);
        let covering = self.list.range(first..).copied().zip(stops);
        let needed = covering
            .take_while(|(location, _)| location.index < to)
            .take(limit)
            .map(|(location, stop)| (location, stop.min(to)));
        Some(needed.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(index: u64, segment: u64, offset: u32) -> EntryLocation {
        EntryLocation {
            index,
            segment,
            offset,
            body_end: offset + 100,
            mask: 0,
        }
    }

    fn indexes(locations: &SparseIndex) -> Vec<u64> {
        locations
            .list
            .iter()
            .map(|location| location.index)
            .collect()
    }

    #[test]
    fn indexes_positions_at_intervals_and_after_gaps() {
        let mut locations = SparseIndex::default();
        locations.push(location(0, 1, 512));
        locations.push(location(1, 1, 1024));
        locations.push(location(2, 1, 512 + INDEX_INTERVAL_BYTES));
        locations.push(location(3, 1, 1024 + INDEX_INTERVAL_BYTES));
        locations.push(location(4, 2, 512));
        locations.truncate_after(Some(3));
        locations.push(location(4, 2, 1024));
        locations.push(location(9, 2, 2048));
        assert_eq!(indexes(&locations), [0, 2, 4, 9]);
        assert_eq!(
            locations.of_segment(2),
            [location(4, 2, 1024), location(9, 2, 2048)]
        );
        locations.remove_before_segment(2);
        assert_eq!(indexes(&locations), [4, 9]);
    }

    #[test]
    fn locations_of_a_later_segment_replace_overlapping_ones() {
        let mut locations = SparseIndex::default();
        locations.extend(vec![location(0, 1, 512), location(10, 1, 20_000)]);
        locations.extend(vec![]);
        locations.extend(vec![location(7, 3, 512), location(12, 3, 20_000)]);
        assert_eq!(indexes(&locations), [0, 7, 12]);
    }

    #[test]
    fn locations_stop_at_the_next_location_and_the_end_of_the_range() {
        let mut locations = SparseIndex::default();
        locations.extend(vec![
            location(5, 1, 512),
            location(10, 1, 20_000),
            location(15, 2, 512),
        ]);
        let stops = |from, to, limit| {
            let covering = locations.locations_for(from, to, limit).unwrap();
            covering
                .iter()
                .map(|(location, stop)| (location.index, *stop))
                .collect::<Vec<_>>()
        };
        assert_eq!(stops(5, 6, 9), [(5, 6)]);
        assert_eq!(stops(9, 16, 9), [(5, 10), (10, 15), (15, 16)]);
        assert_eq!(stops(9, 16, 1), [(5, 10)]);
        assert!(locations.locations_for(4, 9, 9).is_none());
    }
}
