//! Reads an archive without applying it, to tell which targets a replay can reach.

use metastore_proto::changespb::Piece;
use metastore_proto::mvccpb::Event;

use crate::pieces::{events, next_revision, revision};
use crate::timeline::Timeline;

/// Times without a gap between them, as Unix time in milliseconds. Both ends can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    pub from_ms: i64,
    pub until_ms: i64,
    /// The revision at its end.
    pub revision: i64,
}

#[derive(Debug, Default)]
pub struct Coverage {
    pub windows: Vec<Window>,
    /// The last revision that can be restored.
    pub revision: i64,
    /// Why the files after that revision are of no use.
    pub damage: Option<anyhow::Error>,
}

/// Reads the `pieces` up to the first damage. They follow a snapshot with the revision `snapshot`.
pub fn read_coverage(
    snapshot: i64,
    mut pieces: impl Iterator<Item = anyhow::Result<Piece>>,
) -> Coverage {
    let mut reader = CoverageReader {
        timeline: Timeline::after(snapshot),
        from_ms: 0,
        newest: None,
        coverage: Coverage {
            revision: snapshot,
            ..Coverage::default()
        },
    };
    reader.coverage.damage = pieces.try_for_each(|piece| reader.add(&piece?)).err();
    reader.end_window();
    reader.coverage
}

struct CoverageReader {
    timeline: Timeline,
    /// The end of the last gap.
    from_ms: i64,
    newest: Option<Event>,
    coverage: Coverage,
}

impl CoverageReader {
    fn add(&mut self, piece: &Piece) -> anyhow::Result<()> {
        let last = self.timeline.revision().max(self.coverage.revision);
        let next = next_revision(piece);
        anyhow::ensure!(
            next <= last + 1,
            "the changes between revisions {last} and {next} are missing"
        );
        if let Some((known, claimed)) = self.newest.as_ref().zip(piece.newest.as_ref()) {
            anyhow::ensure!(
                revision(known) != revision(claimed) || known == claimed,
                "the changes after revision {last} are from another history"
            );
        }
        self.timeline.begin_piece(piece);
        let newest = events(piece).last();
        let is_new = newest.is_some_and(|event| revision(event) > self.timeline.revision());
        if is_new && self.timeline.is_late(piece) {
            self.end_window();
            self.from_ms = piece.heard_ms;
        }
        self.timeline.add_changes(piece, i64::MAX);
        if let Some((newest, changes)) = newest.zip(piece.changes.as_ref()) {
            let complete = revision(newest) - i64::from(changes.fragment);
            self.coverage.revision = self.coverage.revision.max(complete);
            self.newest = Some(newest.clone());
        }
        Ok(())
    }

    fn end_window(&mut self) {
        let Some((start_ms, covered_ms)) = self.timeline.bounds() else {
            return;
        };
        let window = Window {
            from_ms: self.from_ms.max(start_ms),
            // A replay up to the very last time would read the next piece.
            until_ms: covered_ms - i64::from(self.coverage.damage.is_some()),
            revision: self.coverage.revision,
        };
        if window.from_ms <= window.until_ms {
            self.coverage.windows.push(window);
        }
    }
}
