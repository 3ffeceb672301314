//! Encodes and decodes the content of a file of changes, in the format of
//! `proto/proto/changes.proto`: a sequence of pieces, each after its length.
//!
//! Guarantees that a corrupt piece and an incomplete file are errors, also among concatenated
//! files. A wrong length costs no more memory than the intact piece.
//!
//! A legacy piece is one that an earlier version has written. It has neither a checksum nor a
//! number.

use std::io::BufRead;

use anyhow::{Context, bail, ensure};
use crc32c::crc32c;
use metastore_proto::changespb::Piece;
use metastore_proto::mvccpb::Event;
use metastore_transport::remote::MAX_MESSAGE_BYTES;
use prost::Message;
use prost::encoding::{WireType, decode_key};

/// The revision of an empty store, which has no change.
pub const FIRST_REVISION: i64 = 1;

/// The maximum size of a piece, which has one watch response, the change before it, and its leases.
const MAX_PIECE_BYTES: usize = 3 * MAX_MESSAGE_BYTES;
const MAX_VARINT_BYTES: usize = 10;
/// The first byte of a piece: field 15 of the type fixed32, which earlier versions skip.
const CHECKSUM_TAG: u8 = 0x7d;
/// The first byte of a legacy piece: the key of the field `heard_ms`, the time at which the piece
/// was received.
const TIME_TAG: u8 = 0x08;
const CORRUPT: &str = "the file is corrupt, or is no file of changes";
pub(crate) const TRUNCATED: &str = "a file of changes is truncated";

/// Returns the revision of a change; 0 if the event has no key-value.
pub(crate) fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

pub(crate) fn events(piece: &Piece) -> &[Event] {
    piece
        .changes
        .as_ref()
        .map_or(&[], |changes| &changes.events)
}

/// Returns the revision with which a piece continues the history: that of its first change, but at
/// least the one after the revision that the piece names as preceding it. A piece names that
/// revision in `previous_revision`, or by repeating its last change in `newest`.
pub(crate) fn next_revision(piece: &Piece) -> i64 {
    let previous = piece
        .newest
        .as_ref()
        .map_or(piece.previous_revision, revision);
    let first = events(piece).first().map_or(0, revision);
    previous.saturating_add(1).max(first)
}

pub(crate) fn is_legacy(piece: &Piece) -> bool {
    piece.number == 0
}

/// Tells to which file of an archive each piece belongs. Consecutive legacy pieces count as one
/// file.
#[derive(Default)]
pub(crate) struct FileCounter {
    files: usize,
    is_in_legacy_file: bool,
}

impl FileCounter {
    /// Counts the next piece, and returns the position of its file, from 0.
    pub(crate) fn count(&mut self, piece: &Piece) -> usize {
        let begins_legacy_file = is_legacy(piece) && !self.is_in_legacy_file;
        if self.files == 0 || piece.number == 1 || begins_legacy_file {
            self.files += 1;
        }
        self.is_in_legacy_file = is_legacy(piece);
        self.files - 1
    }
}

/// Numbers and encodes the next pieces of a file. `count` is the number of pieces that the file has
/// so far, and is increased.
pub(crate) fn encode_pieces(pieces: Vec<Piece>, count: &mut u32) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for mut piece in pieces {
        *count = count.checked_add(1).context("a file has too many pieces")?;
        piece.number = *count;
        let body = piece.encode_to_vec();
        let checksum = crc32c(&body).to_le_bytes();
        bytes.extend(u32::try_from(1 + checksum.len() + body.len())?.to_be_bytes());
        bytes.push(CHECKSUM_TAG);
        bytes.extend(checksum);
        bytes.extend(body);
    }
    Ok(bytes)
}

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn encode_legacy_file(pieces: &[Piece]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for piece in pieces {
        bytes.extend((piece.encoded_len() as u32).to_be_bytes());
        bytes.extend(piece.encode_to_vec());
    }
    bytes
}

/// Returns none if the piece is corrupt.
fn decode(bytes: &[u8]) -> Option<Piece> {
    match bytes.split_first()? {
        (&CHECKSUM_TAG, rest) => {
            let (checksum, body) = rest.split_first_chunk()?;
            if crc32c(body) != u32::from_le_bytes(*checksum) {
                return None;
            }
            Piece::decode(body).ok()
        }
        // Earlier versions write no unknown field, so encoding their piece again gives the same
        // length. That keeps a corrupt piece from passing for a legacy one.
        (&TIME_TAG, _) => Piece::decode(bytes)
            .ok()
            .filter(|piece| is_legacy(piece) && piece.encoded_len() == bytes.len()),
        _ => None,
    }
}

/// Reads the pieces of a file, or of several concatenated ones.
pub(crate) struct PieceReader<R> {
    input: R,
    /// The number of the last piece; 0 between two files.
    number: u32,
}

impl<R: BufRead> PieceReader<R> {
    pub(crate) fn new(input: R) -> Self {
        Self { input, number: 0 }
    }

    fn read(&mut self) -> anyhow::Result<Option<Piece>> {
        if self.input.fill_buf()?.is_empty() {
            ensure!(self.number == 0, TRUNCATED);
            return Ok(None);
        }

        let mut length = Vec::new();
        self.append_bytes(&mut length, 4)?;
        let length = length
            .iter()
            .fold(0, |sum, byte| (sum << 8) | usize::from(*byte));
        ensure!(length <= MAX_PIECE_BYTES, CORRUPT);

        let piece = decode(&self.read_fields(length)?).context(CORRUPT)?;
        // The numbers are consecutive within a file. Legacy pieces have the number 0, and can only
        // come between files.
        ensure!(piece.number.saturating_sub(1) == self.number, TRUNCATED);
        self.number = if piece.is_last { 0 } else { piece.number };
        Ok(Some(piece))
    }

    /// Reads a piece field by field, because no checksum covers its length. If a corrupt `length`
    /// is too large, the reader arrives at the length of the next piece, where it expects another
    /// field. The first byte of a length is no valid key of a field, so the error is found before
    /// more is read.
    fn read_fields(&mut self, length: usize) -> anyhow::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.len() < length {
            let key = self.append_varint(&mut bytes)?;
            let (_, wire_type) = decode_key(&mut &bytes[key..]).ok().context(CORRUPT)?;

            let value_bytes = match wire_type {
                WireType::Varint => {
                    self.append_varint(&mut bytes)?;
                    0
                }
                WireType::LengthDelimited => {
                    let start = self.append_varint(&mut bytes)?;
                    let decoded = prost::decode_length_delimiter(&bytes[start..]);
                    decoded.ok().context(CORRUPT)?
                }
                WireType::ThirtyTwoBit => 4,
                WireType::SixtyFourBit => 8,
                WireType::StartGroup | WireType::EndGroup => bail!(CORRUPT),
            };

            ensure!(bytes.len().saturating_add(value_bytes) <= length, CORRUPT);
            self.append_bytes(&mut bytes, value_bytes)?;
        }
        Ok(bytes)
    }

    /// Moves a varint from the input to `bytes`. Returns the position in `bytes` at which it
    /// begins.
    fn append_varint(&mut self, bytes: &mut Vec<u8>) -> anyhow::Result<usize> {
        let start = bytes.len();
        for position in start..start + MAX_VARINT_BYTES {
            self.append_bytes(bytes, 1)?;
            if bytes[position] < 0x80 {
                return Ok(start);
            }
        }
        bail!(CORRUPT)
    }

    /// Moves `count` bytes from the input to `bytes`. Memory is allocated as they arrive, because
    /// the file may be much shorter than `count`.
    fn append_bytes(&mut self, bytes: &mut Vec<u8>, mut count: usize) -> anyhow::Result<()> {
        while count > 0 {
            let available = self.input.fill_buf()?;
            ensure!(!available.is_empty(), TRUNCATED);
            let part = available.len().min(count);
            bytes.extend_from_slice(&available[..part]);
            self.input.consume(part);
            count -= part;
        }
        Ok(())
    }
}

impl<R: BufRead> Iterator for PieceReader<R> {
    type Item = anyhow::Result<Piece>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}
