//! Files of changes, in the format of `proto/proto/changes.proto`.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use metastore_engine::replace_file;
use metastore_proto::changespb::Piece;
use metastore_proto::mvccpb::Event;
use metastore_transport::remote::MAX_MESSAGE_BYTES;
use prost::Message;

const COMPLETE_SUFFIX: &str = ".changes";
/// Upper limit of a piece: one message of a server, and its leases.
const MAX_PIECE_BYTES: usize = 2 * MAX_MESSAGE_BYTES;

/// The end of the archived changes.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ArchiveEnd {
    /// The archive is complete up to this revision.
    pub(super) revision: i64,
    /// The last change, if there was one since the snapshot. It identifies the cluster's history.
    pub(super) newest: Option<Event>,
}

/// A directory with files of changes. Their names sort in the order of the changes: the last revision in a file, and
/// the time at which it was written, in milliseconds since the Unix epoch.
#[derive(Debug, Clone)]
pub struct ArchiveDirectory(pub PathBuf);

impl ArchiveDirectory {
    /// Returns the end of the archived changes; `None` if there are none.
    pub(super) fn archive_end(&self) -> anyhow::Result<Option<ArchiveEnd>> {
        let mut last = None::<String>;
        let entries = fs::read_dir(&self.0);
        for entry in entries.with_context(|| self.0.display().to_string())? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name.ends_with(COMPLETE_SUFFIX) && last.as_ref().is_none_or(|last| *last < name) {
                last = Some(name);
            }
        }
        last.map(|name| self.end_of(&name).with_context(|| name.clone()))
            .transpose()
    }

    fn end_of(&self, name: &str) -> anyhow::Result<ArchiveEnd> {
        let revision = name.split('-').next().unwrap_or_default();
        let mut end = ArchiveEnd {
            revision: revision.parse().context("no name of a file of changes")?,
            newest: None,
        };
        let mut pieces = PieceReader(BufReader::new(File::open(self.0.join(name))?)).peekable();
        // After a power failure a file may be empty.
        ensure!(pieces.peek().is_some(), "the file is empty: remove it");
        for piece in pieces {
            let piece = piece?;
            let last = piece.changes.and_then(|mut response| response.events.pop());
            end.newest = last.or(piece.newest).or(end.newest);
        }
        Ok(end)
    }

    /// Adds a file with everything up to a revision, atomically.
    pub(super) fn write_file(
        &self,
        revision: i64,
        now_ms: i64,
        pieces: &[Piece],
    ) -> anyhow::Result<()> {
        let path = self
            .0
            .join(format!("{revision:020}-{now_ms:013}{COMPLETE_SUFFIX}"));
        let temporary = path.with_extension("part");
        let result = replace_file(&path, &temporary, &encoded(pieces)?);
        result.with_context(|| path.display().to_string())
    }
}

pub(super) fn encoded(pieces: &[Piece]) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for piece in pieces {
        let length = u32::try_from(piece.encoded_len())?;
        bytes.extend_from_slice(&length.to_be_bytes());
        piece.encode(&mut bytes)?;
    }
    Ok(bytes)
}

/// Reads the pieces of several files, one after another.
pub(super) struct PieceReader<R>(pub(super) R);

impl<R: BufRead> PieceReader<R> {
    fn read(&mut self) -> anyhow::Result<Piece> {
        let length = self.read_bytes(4)?;
        let length = length
            .iter()
            .fold(0, |sum, byte| (sum << 8) | usize::from(*byte));
        ensure!(length <= MAX_PIECE_BYTES, "this is no file of changes");
        let piece = self.read_bytes(length)?;
        Piece::decode(piece.as_slice()).context("this is no file of changes")
    }

    /// Reads this number of bytes. Memory is allocated as they arrive, because the file may be much shorter.
    fn read_bytes(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = (&mut self.0).take(length as u64).read_to_end(&mut bytes)?;
        if read == length {
            Ok(bytes)
        } else {
            Err(io::Error::other("a file of changes was cut"))
        }
    }
}

impl<R: BufRead> Iterator for PieceReader<R> {
    type Item = anyhow::Result<Piece>;

    fn next(&mut self) -> Option<Self::Item> {
        let is_over = match self.0.fill_buf() {
            Ok(rest) => rest.is_empty(),
            Err(error) => return Some(Err(error.into())),
        };
        (!is_over).then(|| self.read())
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::WatchResponse;
    use metastore_proto::mvccpb::KeyValue;

    use super::*;

    fn event(revision: i64) -> Event {
        Event {
            kv: Some(KeyValue {
                key: "k".into(),
                mod_revision: revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        }
    }

    fn changes(revisions: &[i64]) -> Piece {
        Piece {
            changes: Some(WatchResponse {
                events: revisions.iter().copied().map(event).collect(),
                ..WatchResponse::default()
            }),
            ..Piece::default()
        }
    }

    #[test]
    fn archive_end_is_the_newest_revision_of_all_files() {
        let root = tempfile::tempdir().expect("a directory");
        let archived = ArchiveDirectory(root.path().to_owned());
        assert_eq!(archived.archive_end().expect("readable"), None);
        let newest = |revision| {
            let newest = Some(event(revision));
            Some(ArchiveEnd { revision, newest })
        };
        let pieces = [changes(&[7, 8]), changes(&[9, 10])];
        archived.write_file(10, 5, &pieces).expect("added");
        archived.write_file(9, 6, &[changes(&[9])]).expect("added");
        assert_eq!(archived.archive_end().expect("readable"), newest(10));
        // There were no changes.
        let unchanged = Piece {
            newest: Some(event(10)),
            ..Piece::default()
        };
        archived.write_file(10, 7, &[unchanged]).expect("added");
        assert_eq!(archived.archive_end().expect("readable"), newest(10));
        // A file that a killed process has left is ignored.
        fs::write(root.path().join("99999999999999999999-1.part"), "").expect("written");
        assert_eq!(archived.archive_end().expect("readable"), newest(10));
    }

    #[test]
    fn empty_file_is_an_error() {
        let root = tempfile::tempdir().expect("a directory");
        let archived = ArchiveDirectory(root.path().to_owned());
        archived.write_file(9, 5, &[changes(&[9])]).expect("added");
        archived.write_file(10, 6, &[]).expect("added");
        let error = archived.archive_end().expect_err("rejected");
        assert!(format!("{error:#}").contains("the file is empty"));
    }

    #[test]
    fn truncated_files_are_errors() {
        let pieces = [changes(&[7]), changes(&[8, 9])];
        let complete = encoded(&pieces).expect("encoded");
        let read = |bytes: &[u8]| PieceReader(bytes).collect::<anyhow::Result<Vec<_>>>();
        assert_eq!(read(&complete).expect("whole"), pieces);
        let first = encoded(&pieces[..1]).expect("encoded").len();
        for length in (1..complete.len()).filter(|length| *length != first) {
            assert!(read(&complete[..length]).is_err(), "cut to {length}");
        }
    }
}
