//! Splits the state that is sent to a follower into chunks of rows, and decodes the rows of a chunk
//! for the receiver.
//!
//! The same state is always split at the same keys, so a chunk is identified by its number, and an
//! interrupted transfer can resume.

use std::ops::ControlFlow;

use bytes::Bytes;
use metastore_engine::{Error, Keyspace};
use metastore_proto::peerpb::{SnapshotChunk, SnapshotHeader};
use tokio::sync::mpsc;

use super::cache::{ChunkStart, PinnedSnapshot};

const CHUNK_BYTES: usize = 1 << 20;

/// Reads the chunks from number `skip` on, and sends them until the channel is closed. The first
/// chunk that is sent contains the header. Blocks on the disk.
pub(super) fn read_chunks(
    pinned: &PinnedSnapshot,
    header: SnapshotHeader,
    skip: u64,
    sender: &mpsc::Sender<SnapshotChunk>,
) {
    let mut header = Some(header);
    let (mut number, mut start) = pinned.nearest_chunk_start(skip);

    loop {
        let chunk = match read_chunk(pinned, &start) {
            Ok(chunk) => chunk,
            Err(error) => {
                tracing::error!(error = %error, "failed to read a snapshot; the transfer stops");
                return;
            }
        };

        let last = chunk.next.is_none();
        // The last chunk ends the transfer, so it is sent even if the receiver has it.
        if number >= skip || last {
            let rows = Bytes::from(chunk.rows);
            let chunk = SnapshotChunk {
                header: header.take(),
                checksum: crc32c::crc32c(&rows),
                rows,
                number,
                last,
            };
            if metastore_blocking::send_blocking(sender, chunk).is_err() {
                return;
            }
        }

        let Some(next) = chunk.next else { return };
        number += 1;
        pinned.record_chunk_start(number, &next);
        start = next;
    }
}

impl PinnedSnapshot {
    /// Returns the number and the start of the nearest chunk at or before `number` whose start is
    /// known.
    fn nearest_chunk_start(&self, number: u64) -> (u64, ChunkStart) {
        let starts = self.starts.lock();
        let count = usize::try_from(number)
            .unwrap_or(usize::MAX)
            .min(starts.len());
        let first = ChunkStart {
            space: Keyspace::ALL[0],
            key: Vec::new(),
        };
        let start = starts[..count].last().cloned();
        (count as u64, start.unwrap_or(first))
    }

    /// Records where chunk `number` starts. Chunk 0 is not recorded, because it starts at the first
    /// key.
    fn record_chunk_start(&self, number: u64, start: &ChunkStart) {
        let mut starts = self.starts.lock();
        if starts.len() as u64 + 1 == number {
            starts.push(start.clone());
        }
    }
}

struct EncodedChunk {
    rows: Vec<u8>,
    /// The start of the next chunk; none after the last.
    next: Option<ChunkStart>,
}

fn read_chunk(pinned: &PinnedSnapshot, start: &ChunkStart) -> Result<EncodedChunk, Error> {
    let mut rows = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
    let mut next = None;
    let view = pinned.view();

    for space in Keyspace::ALL
        .into_iter()
        .filter(|space| *space >= start.space)
    {
        let from: &[u8] = if space == start.space {
            &start.key
        } else {
            &[]
        };
        view.scan(space, from, None, &mut |key, value| {
            if rows.len() >= CHUNK_BYTES {
                let key = key.to_vec();
                next = Some(ChunkStart { space, key });
                return ControlFlow::Break(());
            }
            put_row(&mut rows, space, key, value);
            ControlFlow::Continue(())
        })?;
        if next.is_some() {
            break;
        }
    }

    Ok(EncodedChunk { rows, next })
}

/// Appends a row: its keyspace, the lengths of its key and value, and then these two.
fn put_row(rows: &mut Vec<u8>, space: Keyspace, key: &[u8], value: &[u8]) {
    rows.push(space as u8);
    rows.extend_from_slice(&(key.len() as u32).to_le_bytes());
    rows.extend_from_slice(&(value.len() as u32).to_le_bytes());
    rows.extend_from_slice(key);
    rows.extend_from_slice(value);
}

pub(crate) struct Row<'r> {
    pub(crate) space: Keyspace,
    pub(crate) key: &'r [u8],
    pub(crate) value: &'r [u8],
}

/// Returns the first row of a chunk, and the bytes after it; none if the row is truncated or its
/// keyspace is unknown.
pub(crate) fn split_first_row(rows: &[u8]) -> Option<(Row<'_>, &[u8])> {
    let (&number, rows) = rows.split_first()?;
    let (key_length, rows) = rows.split_first_chunk::<4>()?;
    let (value_length, rows) = rows.split_first_chunk::<4>()?;
    let (key, rows) = rows.split_at_checked(u32::from_le_bytes(*key_length) as usize)?;
    let (value, rest) = rows.split_at_checked(u32::from_le_bytes(*value_length) as usize)?;
    let space = *Keyspace::ALL.get(number as usize)?;
    Some((Row { space, key, value }, rest))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metastore_engine::Batch;

    use super::*;
    use crate::snapshot::cache::tests::pinned;

    /// Creates a state of a few MiB.
    fn large_state() -> Arc<PinnedSnapshot> {
        let mut batch = Batch::new();
        for number in 0..40_u32 {
            let key = number.to_be_bytes();
            batch.put(Keyspace::Record, &key, &[number as u8; 100_000]);
            batch.put(Keyspace::System, &key, b"row");
        }
        pinned(&batch)
    }

    fn chunks(pinned: &PinnedSnapshot, skip: u64) -> Vec<SnapshotChunk> {
        let (sender, mut receiver) = mpsc::channel(100);
        read_chunks(pinned, SnapshotHeader::default(), skip, &sender);
        drop(sender);
        std::iter::from_fn(|| receiver.try_recv().ok()).collect()
    }

    #[test]
    fn resumes_an_interrupted_transfer_at_any_chunk() {
        let all = chunks(&large_state(), 0);
        assert_eq!(all.len(), 4);
        for skip in 0..=all.len() {
            let snapshot = large_state();
            for pass in 0..2 {
                let rest = chunks(&snapshot, skip as u64);
                // The last chunk ends the transfer, so it is sent even if the receiver has it.
                let expected = &all[skip.min(all.len() - 1)..];
                assert_eq!(rest.len(), expected.len(), "skip {skip}, pass {pass}");
                assert!(rest[0].header.is_some());
                for (chunk, expected) in rest.iter().zip(expected) {
                    assert_eq!(
                        (chunk.number, chunk.checksum, chunk.last),
                        (expected.number, expected.checksum, expected.last)
                    );
                }
            }
        }
    }

    #[test]
    fn an_empty_state_is_one_last_chunk() {
        let all = chunks(&pinned(&Batch::new()), 0);
        assert!(all.len() == 1 && all[0].last && all[0].rows.is_empty());
    }
}
