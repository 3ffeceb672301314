//! The format of the log's records: their header, checksums, padding and mask. The module `ops`
//! defines what their bodies contain.
//!
//! A segment consists of *records*, each starting at a sector. A record contains everything that
//! was queued when it was written. It is synced before the next one is started, so only the last
//! record of a log can be incomplete. Its header contains the numbers of the log, the segment and
//! the record, so that no other data can be mistaken for the record.
//!
//! Every sector of a record has several non-zero bytes, whatever its content. To ensure that, a
//! body with long stretches of zeros is combined by XOR with a pseudo-random *mask* (see
//! [`finish_record`]). So a sector of zeros means that a write did not reach the disk, and no
//! flipped byte can look like that.

use std::path::Path;

use super::error::Error;

/// The unit that a disk writes completely or not at all.
pub(super) const SECTOR: usize = 512;
/// Bytes before the body of a record.
pub(super) const HEADER_BYTES: usize = 64;
/// The record format that this version writes, and the latest that it reads.
pub(super) const FORMAT: u32 = 1;
/// Maximum length of a record's body.
pub(super) const MAX_BODY_BYTES: usize = 1 << 30;

/// The first bytes of each record; none of them is zero.
const MAGIC: [u8; 8] = *b"\x89MSlog\r\n";
/// The byte that fills the rest of a record's last sector.
const PADDING: u8 = 0xa5;
/// A sector with fewer non-zero bytes could be mistaken for one that was never written.
const MIN_NON_ZERO_BYTES: usize = 8;

/// The header of a record. On disk it has these fields, with their lengths in bytes: magic 8, CRC
/// of the rest of the header 4, format 4, log 8, segment 8, sequence 8, body length 4, body CRC 4,
/// mask 4, and then zeros. All numbers are little endian.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordHeader {
    /// The random number that the log has got at its creation.
    pub(super) log: u64,
    pub(super) segment: u64,
    /// Number of the record in the log.
    pub(super) sequence: u64,
    pub(super) body_bytes: u32,
    /// CRC-32C of the body as it is on disk, with its padding.
    pub(super) body_crc: u32,
    /// The key of the pseudo-random mask with which the body is combined by XOR; 0 for no mask.
    pub(super) mask: u32,
}

/// The content of a sector at which a record is expected.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SectorKind {
    Record(RecordHeader),
    /// A sector of zeros.
    Unwritten,
    /// A record of a later format.
    UnsupportedFormat(u32),
    Garbage,
}

impl RecordHeader {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        out[..8].copy_from_slice(&MAGIC);
        out[12..16].copy_from_slice(&FORMAT.to_le_bytes());
        out[16..24].copy_from_slice(&self.log.to_le_bytes());
        out[24..32].copy_from_slice(&self.segment.to_le_bytes());
        out[32..40].copy_from_slice(&self.sequence.to_le_bytes());
        out[40..44].copy_from_slice(&self.body_bytes.to_le_bytes());
        out[44..48].copy_from_slice(&self.body_crc.to_le_bytes());
        out[48..52].copy_from_slice(&self.mask.to_le_bytes());
        let crc = crc32c::crc32c(&out[12..]);
        out[8..12].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Classifies the first sector of a record.
    pub(super) fn classify_sector(sector: &[u8]) -> SectorKind {
        if is_zero(sector) {
            return SectorKind::Unwritten;
        }

        let mut input = ByteReader::new(sector);
        let Some((magic, crc)) = input.take(8).zip(input.u32()) else {
            return SectorKind::Garbage;
        };
        let rest = sector.get(12..HEADER_BYTES);
        if magic != MAGIC || rest.map(crc32c::crc32c) != Some(crc) {
            return SectorKind::Garbage;
        }

        match input.u32() {
            Some(FORMAT) => {
                Self::fields(&mut input).map_or(SectorKind::Garbage, SectorKind::Record)
            }
            Some(format) => SectorKind::UnsupportedFormat(format),
            None => SectorKind::Garbage,
        }
    }

    fn fields(input: &mut ByteReader<'_>) -> Option<Self> {
        let header = Self {
            log: input.u64()?,
            segment: input.u64()?,
            sequence: input.u64()?,
            body_bytes: input.u32()?,
            body_crc: input.u32()?,
            mask: input.u32()?,
        };
        // The highest numbers are invalid, so that every segment and every record has a next one.
        if header.segment == u64::MAX || header.sequence == u64::MAX {
            return None;
        }
        Some(header)
    }

    /// Returns the length of the whole record, with its padding.
    pub(super) fn record_bytes(&self) -> u64 {
        record_bytes(self.body_bytes as usize) as u64
    }
}

/// Returns the length of a record with a body of `body` bytes.
pub(super) fn record_bytes(body: usize) -> usize {
    (HEADER_BYTES + body).next_multiple_of(SECTOR)
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    // The bytes are compared with zeros, because a comparison uses the widest vector instructions
    // that the processor has.
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes
        .chunks(ZEROS.len())
        .all(|block| *block == ZEROS[..block.len()])
}

/// Returns whether one of the sectors is all zero, which means that it was never written.
pub(super) fn has_unwritten_sector(record: &[u8]) -> bool {
    record.chunks(SECTOR).any(is_zero)
}

/// Where a record is written.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordPlace {
    pub(super) log: u64,
    pub(super) segment: u64,
    pub(super) sequence: u64,
    /// The record's offset in the segment.
    pub(super) offset: u64,
}

/// Turns `buffer`, which contains space for the header followed by the body, into a record. Returns
/// the header.
///
/// If the body has a sector of almost only zeros, masks are tried until one leaves no such sector.
pub(super) fn finish_record(buffer: &mut Vec<u8>, place: RecordPlace) -> RecordHeader {
    let body = buffer.len() - HEADER_BYTES;
    buffer.resize(record_bytes(body), PADDING);

    let at = place.offset + HEADER_BYTES as u64;
    // The keys are odd, so none is 0, which stands for no mask. Clients do not know the log's
    // number, so they cannot craft entries that defeat the masks.
    let mut next = place.log as u32 | 1;
    let mut mask = 0;
    // The first sector is not checked, because the header gives it enough non-zero bytes.
    while buffer.chunks(SECTOR).skip(1).any(is_sparse) {
        let body = &mut buffer[HEADER_BYTES..];
        // This removes the previous mask.
        apply_mask(mask, at, body);
        mask = next;
        next = next.wrapping_add(2);
        apply_mask(mask, at, body);
    }

    let header = RecordHeader {
        log: place.log,
        segment: place.segment,
        sequence: place.sequence,
        body_bytes: u32::try_from(body).expect("the writer bounds a body by MAX_BODY_BYTES"),
        body_crc: crc32c::crc32c(&buffer[HEADER_BYTES..]),
        mask,
    };
    buffer[..HEADER_BYTES].copy_from_slice(&header.encode());
    header
}

fn is_sparse(sector: &[u8]) -> bool {
    let non_zero = sector.iter().filter(|byte| **byte != 0);
    non_zero.take(MIN_NON_ZERO_BYTES).count() < MIN_NON_ZERO_BYTES
}

/// Applies the mask `key` to bytes at `offset` of a segment. Applying it again removes it.
pub(super) fn apply_mask(key: u32, offset: u64, bytes: &mut [u8]) {
    if key == 0 {
        return;
    }

    // The mask consists of words of eight bytes, which are aligned in the segment.
    let unaligned = (offset.next_multiple_of(8) - offset) as usize;
    let (unaligned, words) = bytes.split_at_mut(unaligned.min(bytes.len()));
    for (at, byte) in (offset % 8..).zip(unaligned) {
        *byte ^= mask_word(key, offset / 8)[at as usize];
    }
    for (word, bytes) in (offset.div_ceil(8)..).zip(words.chunks_mut(8)) {
        for (byte, mask) in bytes.iter_mut().zip(mask_word(key, word)) {
            *byte ^= mask;
        }
    }
}

/// Returns the splitmix64 hash of the key and the position.
fn mask_word(key: u32, word: u64) -> [u8; 8] {
    let mut z = ((u64::from(key) << 32) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (z ^ (z >> 31)).to_le_bytes()
}

/// A record whose checksum is correct.
#[derive(Debug)]
pub(super) struct VerifiedRecord {
    pub(super) header: RecordHeader,
    /// The body without mask and padding.
    pub(super) body: Vec<u8>,
}

/// Verifies the checksum of `record`, which includes the header. Returns none if it is wrong.
pub(super) fn verify_record(
    header: RecordHeader,
    offset: u64,
    record: &[u8],
) -> Option<VerifiedRecord> {
    let masked = &record[HEADER_BYTES..];
    if crc32c::crc32c(masked) != header.body_crc {
        return None;
    }
    let mut body = masked[..header.body_bytes as usize].to_vec();
    apply_mask(header.mask, offset + HEADER_BYTES as u64, &mut body);
    Some(VerifiedRecord { header, body })
}

/// Reads values from bytes; every method returns none when there are not enough bytes left.
#[derive(Debug)]
pub(super) struct ByteReader<'a> {
    remaining: &'a [u8],
}

impl<'a> ByteReader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { remaining: bytes }
    }

    pub(super) fn len(&self) -> usize {
        self.remaining.len()
    }

    pub(super) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (bytes, remaining) = self.remaining.split_at_checked(len)?;
        self.remaining = remaining;
        Some(bytes)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }
}

pub(super) fn unsupported_format_error(file: &Path, found: u32) -> Error {
    Error::NewerFormat {
        file: file.to_owned(),
        found,
        known: FORMAT,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PLACE: RecordPlace = RecordPlace {
        log: 7,
        segment: 1,
        sequence: 3,
        offset: 1024,
    };

    /// Creates a record, and checks that it reads back as `body`.
    fn round_trip(body: &[u8]) -> (RecordHeader, Vec<u8>) {
        let mut record = vec![0; HEADER_BYTES];
        record.extend_from_slice(body);
        let header = finish_record(&mut record, PLACE);
        let verified = verify_record(header, PLACE.offset, &record).unwrap();
        assert_eq!(verified.body, body);
        (header, record)
    }

    #[test]
    fn records_round_trip_and_fill_whole_sectors() {
        for len in [0, 1, 447, 448, 449, 5000] {
            let body: Vec<u8> = (0..len).map(|at| at as u8).collect();
            let (header, record) = round_trip(&body);
            assert_eq!(record.len() % SECTOR, 0);
            assert_eq!(record.len() as u64, header.record_bytes());
            assert_eq!(
                RecordHeader::classify_sector(&record[..SECTOR]),
                SectorKind::Record(header)
            );
        }
    }

    #[test]
    fn sparse_bodies_are_masked() {
        let mut sparse = vec![0; 4096];
        sparse[1000] = 1;
        for body in [vec![0; 4096], sparse, vec![0; 100_000]] {
            let (header, record) = round_trip(&body);
            assert_ne!(header.mask, 0);
            assert!(!record.chunks(SECTOR).any(is_sparse));
        }
    }

    #[test]
    fn next_mask_is_used_if_the_first_leaves_sparse_sectors() {
        let mut body = vec![0; 2048];
        let first = PLACE.log as u32;
        apply_mask(first, PLACE.offset + HEADER_BYTES as u64, &mut body);
        body[..1024].fill(0);
        let (header, _) = round_trip(&body);
        assert_eq!(header.mask, first + 2);
    }

    #[test]
    fn masks_can_be_removed_in_parts() {
        let plain: Vec<u8> = (0..100).collect();
        let mut masked = plain.clone();
        apply_mask(5, 1003, &mut masked);
        for from in 0..plain.len() {
            for to in from..=plain.len() {
                let mut part = masked[from..to].to_vec();
                apply_mask(5, 1003 + from as u64, &mut part);
                assert_eq!(part, plain[from..to]);
            }
        }
    }

    #[test]
    fn maximum_numbers_are_rejected() {
        for (segment, sequence) in [(u64::MAX, 1), (1, u64::MAX)] {
            let place = RecordPlace {
                segment,
                sequence,
                ..PLACE
            };
            let mut record = vec![0; HEADER_BYTES];
            finish_record(&mut record, place);
            let kind = RecordHeader::classify_sector(&record[..SECTOR]);
            assert_eq!(kind, SectorKind::Garbage);
        }
    }

    proptest! {
        #[test]
        fn changed_bytes_are_detected_and_never_look_torn(
            body in prop_oneof![
                proptest::collection::vec(any::<u8>(), 0..3000),
                (0usize..3000).prop_map(|len| vec![0; len]),
            ],
            at in any::<prop::sample::Index>(),
            change in 1u8..,
        ) {
            let (_, mut record) = round_trip(&body);
            let at = at.index(record.len());
            record[at] ^= change;
            prop_assert!(!has_unwritten_sector(&record));
            if let SectorKind::Record(header) = RecordHeader::classify_sector(&record[..SECTOR]) {
                prop_assert!(verify_record(header, PLACE.offset, &record).is_none());
            }
        }
    }
}
