//! Encodes and decodes the body of a record. A body is a sequence of *ops*, which are the changes
//! of the log: an entry, a vote, a truncation, a purge, a commit, or the state at the start of a
//! segment. Each op has a kind, a length and its content.
//!
//! "State" means the log's own state here, and a "run" says at which index the entries of a term
//! begin.

use bytes::BufMut;
use metastore_member_id::MemberId;

use super::format::ByteReader;
use super::log_summary::{LogSummary, Position, TermRun, Vote};
use super::sparse_index::EntryLocation;

/// Bytes before the content of an op.
pub(super) const OP_HEADER_BYTES: usize = 8;
/// Bytes of an entry's op before its payload: the op's header, a checksum, the term and the index.
pub(super) const ENTRY_HEADER_BYTES: usize = OP_HEADER_BYTES + 20;
/// Maximum length of every op but entries and segment states.
pub(super) const MAX_SMALL_OP_BYTES: usize = 32;

/// The numbers of the kinds of ops. A number is never reused.
mod kind {
    pub(super) const ENTRY: u8 = 1;
    pub(super) const VOTE: u8 = 2;
    pub(super) const TRUNCATE: u8 = 3;
    pub(super) const PURGE: u8 = 4;
    pub(super) const COMMITTED: u8 = 5;
    pub(super) const STATE: u8 = 6;
}

/// The first op of each segment, with the state of the log before that segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SegmentState {
    /// Length of this segment's file.
    pub(super) capacity: u64,
    pub(super) log_summary: LogSummary,
    /// The previous segment; none for the first.
    pub(super) previous: Option<SegmentSummary>,
}

/// Where a finished segment ends and where its entries are, so that recovery need not read that
/// segment again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SegmentSummary {
    pub(super) segment: u64,
    /// The offset at which its last record ends.
    pub(super) end: u64,
    pub(super) locations: Vec<EntryLocation>,
}

/// One op as it is read back.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Op<'a> {
    Entry(Position, &'a [u8]),
    Vote(Vote),
    TruncateAfter(Option<Position>),
    Purge(Position),
    Committed(Position),
    State(SegmentState),
}

fn put_header(out: &mut Vec<u8>, kind: u8, len: usize) {
    out.put_u8(kind);
    out.put_bytes(0, 3);
    out.put_u32_le(u32::try_from(len).expect("the writer bounds an op by MAX_BODY_BYTES"));
}

fn put_position(out: &mut Vec<u8>, at: Position) {
    out.put_u64_le(at.term);
    out.put_u64_le(at.index);
}

fn put_option<T>(out: &mut Vec<u8>, value: Option<T>, put: impl FnOnce(&mut Vec<u8>, T)) {
    out.put_u8(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

/// Appends an entry; `payload` writes its bytes. The op has a checksum of its own, so that a reader
/// can verify the entry without reading its whole record.
pub(super) fn put_entry(out: &mut Vec<u8>, at: Position, payload: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    put_header(out, kind::ENTRY, 0);
    out.put_u32_le(0);
    put_position(out, at);
    payload(out);

    // The length and the checksum are known only now.
    let len = u32::try_from(out.len() - start - OP_HEADER_BYTES)
        .expect("the writer bounds an op by MAX_BODY_BYTES");
    out[start + 4..start + 8].copy_from_slice(&len.to_le_bytes());
    let crc = crc32c::crc32c(&out[start + 12..]);
    out[start + 8..start + 12].copy_from_slice(&crc.to_le_bytes());
}

pub(super) fn put_vote(out: &mut Vec<u8>, vote: Vote) {
    put_header(out, kind::VOTE, 17);
    put_vote_fields(out, vote);
}

fn put_vote_fields(out: &mut Vec<u8>, vote: Vote) {
    out.put_u64_le(vote.term);
    out.put_u64_le(MemberId::to_optional(vote.member));
    out.put_u8(u8::from(vote.granted));
}

pub(super) fn put_truncate_after(out: &mut Vec<u8>, after: Option<Position>) {
    put_header(out, kind::TRUNCATE, if after.is_some() { 17 } else { 1 });
    put_option(out, after, put_position);
}

pub(super) fn put_purge(out: &mut Vec<u8>, at: Position) {
    put_header(out, kind::PURGE, 16);
    put_position(out, at);
}

pub(super) fn put_committed(out: &mut Vec<u8>, at: Position) {
    put_header(out, kind::COMMITTED, 16);
    put_position(out, at);
}

pub(super) fn put_state(out: &mut Vec<u8>, state: &SegmentState) {
    let start = out.len();
    put_header(out, kind::STATE, 0);
    out.put_u64_le(state.capacity);

    let log_summary = &state.log_summary;
    put_option(out, log_summary.vote, put_vote_fields);
    put_option(out, log_summary.purged, put_position);
    put_option(out, log_summary.committed, put_position);
    put_option(out, log_summary.last, put_position);
    out.put_u32_le(log_summary.runs.len() as u32);
    for run in &log_summary.runs {
        out.put_u64_le(run.first);
        out.put_u64_le(run.term);
    }

    put_option(out, state.previous.as_ref(), |out, previous| {
        out.put_u64_le(previous.segment);
        out.put_u64_le(previous.end);
        out.put_u32_le(previous.locations.len() as u32);
        for location in &previous.locations {
            out.put_u64_le(location.index);
            out.put_u32_le(location.offset);
            out.put_u32_le(location.body_end);
            out.put_u32_le(location.mask);
        }
    });

    let len = u32::try_from(out.len() - start - OP_HEADER_BYTES)
        .expect("a state is far below MAX_BODY_BYTES");
    out[start + 4..start + 8].copy_from_slice(&len.to_le_bytes());
}

/// Returns the maximum length of what [`put_state`] appends.
pub(super) fn max_state_bytes(runs: usize, locations: usize) -> usize {
    OP_HEADER_BYTES + 160 + runs * 16 + locations * 20
}

/// Decodes the next op. The error describes what is wrong with it.
pub(super) fn decode_op<'a>(input: &mut ByteReader<'a>) -> Result<Op<'a>, &'static str> {
    const SHORT: &str = "the record ends within an op";
    let number = input.u8().ok_or(SHORT)?;
    input.take(3).ok_or(SHORT)?;
    let len = input.u32().ok_or(SHORT)?;
    let mut content = ByteReader::new(input.take(len as usize).ok_or(SHORT)?);

    let op = match number {
        kind::ENTRY => return decode_entry(content),
        kind::VOTE => decode_vote(&mut content).map(Op::Vote),
        kind::TRUNCATE => decode_option(&mut content, decode_position)
            .ok()
            .map(Op::TruncateAfter),
        kind::PURGE => decode_position(&mut content).map(Op::Purge),
        kind::COMMITTED => decode_position(&mut content).map(Op::Committed),
        kind::STATE => decode_state(&mut content).map(Op::State),
        _ => return Err("an op of unknown kind"),
    };
    match op {
        Some(op) if content.len() == 0 => Ok(op),
        _ => Err("an op of the wrong length"),
    }
}

/// Decodes an entry and verifies its checksum.
fn decode_entry(mut content: ByteReader<'_>) -> Result<Op<'_>, &'static str> {
    const SHORT: &str = "an entry without its position";
    let crc = content.u32().ok_or(SHORT)?;
    let checked = content.take(content.len()).ok_or(SHORT)?;
    if crc32c::crc32c(checked) != crc {
        return Err("an entry with a wrong checksum");
    }
    let mut content = ByteReader::new(checked);
    let at = decode_position(&mut content).ok_or(SHORT)?;
    let payload = content.take(content.len()).ok_or(SHORT)?;
    Ok(Op::Entry(at, payload))
}

/// What the first bytes of an op tell about it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OpHead {
    /// The length of the whole op.
    pub(super) len: usize,
    /// The index of the entry; none if the op is not an entry.
    pub(super) entry_index: Option<u64>,
}

/// Decodes the first bytes of an op, without verifying it. Returns none if they are too few.
pub(super) fn peek(header: &[u8]) -> Option<OpHead> {
    let mut input = ByteReader::new(header);
    let is_entry = input.u8()? == kind::ENTRY;
    input.take(3)?;
    let len = OP_HEADER_BYTES + input.u32()? as usize;

    let mut entry_index = None;
    if is_entry {
        // The checksum and the term come before the index.
        input.take(12)?;
        entry_index = Some(input.u64()?);
    }
    Some(OpHead { len, entry_index })
}

fn decode_position(input: &mut ByteReader<'_>) -> Option<Position> {
    let term = input.u64()?;
    let index = input.u64()?;
    // The highest index is invalid, so that every position has a next one.
    if index == u64::MAX {
        return None;
    }
    Some(Position { term, index })
}

fn decode_vote(input: &mut ByteReader<'_>) -> Option<Vote> {
    Some(Vote {
        term: input.u64()?,
        member: MemberId::from_optional(input.u64()?),
        granted: input.u8()? != 0,
    })
}

/// The input ends too early, or has an invalid value.
struct InvalidInput;

/// Decodes what [`put_option`] has written.
fn decode_option<T>(
    input: &mut ByteReader<'_>,
    take: impl FnOnce(&mut ByteReader<'_>) -> Option<T>,
) -> Result<Option<T>, InvalidInput> {
    let is_present = input.u8().ok_or(InvalidInput)? != 0;
    if !is_present {
        return Ok(None);
    }

    let value = take(input).ok_or(InvalidInput)?;
    Ok(Some(value))
}

fn decode_state(input: &mut ByteReader<'_>) -> Option<SegmentState> {
    let capacity = input.u64()?;
    let vote = decode_option(input, decode_vote).ok()?;
    let purged = decode_option(input, decode_position).ok()?;
    let committed = decode_option(input, decode_position).ok()?;
    let last = decode_option(input, decode_position).ok()?;

    let count = input.u32()? as usize;
    // The capacity is limited by the remaining input, so that a wrong count allocates little.
    let mut runs = Vec::with_capacity(count.min(input.len() / 16));
    for _ in 0..count {
        runs.push(TermRun {
            first: input.u64()?,
            term: input.u64()?,
        });
    }
    if !runs.is_sorted_by(|run, next| run.first < next.first) {
        return None;
    }

    let previous = decode_option(input, decode_summary).ok()?;
    Some(SegmentState {
        capacity,
        log_summary: LogSummary {
            vote,
            purged,
            committed,
            last,
            runs,
        },
        previous,
    })
}

fn decode_summary(input: &mut ByteReader<'_>) -> Option<SegmentSummary> {
    let segment = input.u64()?;
    let end = input.u64()?;

    let count = input.u32()? as usize;
    let mut locations = Vec::with_capacity(count.min(input.len() / 20));
    for _ in 0..count {
        locations.push(EntryLocation {
            index: input.u64()?,
            segment,
            offset: input.u32()?,
            body_end: input.u32()?,
            mask: input.u32()?,
        });
    }

    Some(SegmentSummary {
        segment,
        end,
        locations,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    fn state(previous: Option<SegmentSummary>) -> SegmentState {
        let log_summary = LogSummary {
            vote: Some(Vote {
                term: 3,
                member: Some(MemberId::new(9)),
                granted: true,
            }),
            purged: None,
            committed: Some(at(1, 2)),
            last: Some(at(2, 5)),
            runs: vec![TermRun { first: 2, term: 1 }, TermRun { first: 4, term: 2 }],
        };
        SegmentState {
            capacity: 4096,
            log_summary,
            previous,
        }
    }

    #[test]
    fn ops_round_trip() {
        let location = EntryLocation {
            index: 2,
            segment: 4,
            offset: 576,
            body_end: 900,
            mask: 1,
        };
        let full = state(Some(SegmentSummary {
            segment: 4,
            end: 1024,
            locations: vec![location],
        }));
        let vote = Vote {
            term: 1,
            member: Some(MemberId::new(2)),
            granted: false,
        };
        let mut out = Vec::new();
        put_state(&mut out, &full);
        assert!(out.len() <= max_state_bytes(2, 1));
        put_state(&mut out, &state(None));
        put_vote(&mut out, vote);
        put_truncate_after(&mut out, None);
        put_truncate_after(&mut out, Some(at(1, 1)));
        put_purge(&mut out, at(1, 2));
        put_committed(&mut out, at(1, 3));
        let start = out.len();
        put_entry(&mut out, at(1, 4), |out| out.extend_from_slice(b"payload"));
        assert_eq!(out.len() - start, ENTRY_HEADER_BYTES + 7);
        let head = OpHead {
            len: ENTRY_HEADER_BYTES + 7,
            entry_index: Some(4),
        };
        assert_eq!(peek(&out[start..]), Some(head));
        let mut input = ByteReader::new(&out);
        let expected = [
            Op::State(full),
            Op::State(state(None)),
            Op::Vote(vote),
            Op::TruncateAfter(None),
            Op::TruncateAfter(Some(at(1, 1))),
            Op::Purge(at(1, 2)),
            Op::Committed(at(1, 3)),
            Op::Entry(at(1, 4), b"payload"),
        ];
        for op in expected {
            assert_eq!(decode_op(&mut input), Ok(op));
        }
        assert_eq!(input.len(), 0);
    }

    #[test]
    fn positions_without_a_next_index_and_unordered_terms_are_rejected() {
        let decoded = |out: &[u8]| decode_op(&mut ByteReader::new(out)).is_ok();
        for (index, is_valid) in [(u64::MAX - 1, true), (u64::MAX, false)] {
            let mut out = Vec::new();
            put_committed(&mut out, at(1, index));
            assert_eq!(decoded(&out), is_valid, "{index}");
        }
        let mut state = state(None);
        state.log_summary.runs.reverse();
        let mut out = Vec::new();
        put_state(&mut out, &state);
        assert!(!decoded(&out));
    }

    #[test]
    fn truncated_changed_and_unknown_ops_are_rejected() {
        let mut out = Vec::new();
        put_entry(&mut out, at(1, 4), |out| out.extend_from_slice(b"payload"));
        for len in 0..out.len() {
            assert!(decode_op(&mut ByteReader::new(&out[..len])).is_err());
        }
        *out.last_mut().unwrap() ^= 1;
        assert!(decode_op(&mut ByteReader::new(&out)).is_err());
        assert!(decode_op(&mut ByteReader::new(&[99, 0, 0, 0, 0, 0, 0, 0])).is_err());
    }
}
