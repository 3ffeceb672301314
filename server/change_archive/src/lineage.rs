//! Finds for each file of an archive its parent, which is the file that it continues. `coverage`
//! derives the histories of the archive from the result.
//!
//! The files form a tree. Two files have the same parent if two archivers ran at the same time.
//! They also do if a machine was reset to a disk image, and a copy of the archive has the files
//! from both before and after the reset.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use crc32c::{crc32c, crc32c_append};
use metastore_proto::changespb::Piece;
use metastore_proto::mvccpb::Event;
use prost::Message;

use crate::pieces::{FileCounter, events, is_legacy, next_revision, revision};
use crate::timeline::{Span, Timeline};

/// A revision, with the checksum of all changes from the snapshot up to it. Two files with an equal
/// mark have the same history up to that revision. It is unrelated to the mark of a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) revision: i64,
    checksum: u32,
}

/// The summary of a file.
pub(crate) struct File {
    /// The position of the file that this one continues, which is an earlier one. It is none for a
    /// file that continues the snapshot.
    pub(crate) parent: Option<usize>,
    /// Whether the file begins in the observation in which its parent ends.
    pub(crate) is_same_observation: bool,
    /// The time in the file's name; 0 if it is unknown.
    pub(crate) written_ms: i64,
    /// The revision before the file's changes.
    pub(crate) previous_revision: i64,
    /// The mark of the file's last complete revision.
    pub(crate) end: Mark,
    /// The marks of the revisions in this file at which earlier files end. They show whether this
    /// file has the same changes as those files.
    pub(crate) marks: Vec<Mark>,
    /// The checksum of the last change so far, if that is known.
    last_change: Option<u32>,
    /// The state at the end of the file of the timeline, which decides from the pieces which times
    /// are confirmed.
    pub(crate) timeline: Timeline,
    /// The times that the file confirms.
    pub(crate) spans: Vec<Span>,
}

/// The summaries of the files that were read so far.
pub(crate) struct Lineage {
    /// The revision of the snapshot that the archive continues.
    snapshot: i64,
    pub(crate) files: Vec<File>,
    /// The positions of the finished files, by their last revision.
    by_revision: BTreeMap<i64, Vec<usize>>,
    counter: FileCounter,
}

impl Lineage {
    pub(crate) fn after(snapshot: i64) -> Self {
        Self {
            snapshot,
            files: Vec::new(),
            by_revision: BTreeMap::new(),
            counter: FileCounter::default(),
        }
    }

    /// Adds the next piece of the archive.
    ///
    /// # Errors
    /// The piece continues neither the snapshot nor an earlier file.
    pub(crate) fn add(&mut self, piece: &Piece) -> anyhow::Result<()> {
        let position = self.counter.count(piece);
        if position == self.files.len() {
            self.begin_file(piece)?;
        }

        let file = &mut self.files[position];
        let last = file.timeline.revision.max(self.snapshot);
        let next = next_revision(piece);
        ensure!(next <= last.saturating_add(1), missing_message(last, next));

        file.add_times(piece, self.snapshot);
        file.add_changes(piece, self.snapshot, &self.by_revision);
        Ok(())
    }

    fn begin_file(&mut self, piece: &Piece) -> anyhow::Result<()> {
        if let Some(finished) = self.files.last() {
            let positions = self.by_revision.entry(finished.end.revision).or_default();
            positions.push(self.files.len() - 1);
        }

        let previous_revision = next_revision(piece) - 1;
        let mut file = File {
            parent: self.find_parent(piece, previous_revision)?,
            is_same_observation: false,
            written_ms: piece.written_ms,
            previous_revision,
            end: Mark {
                revision: previous_revision,
                checksum: 0,
            },
            marks: Vec::new(),
            last_change: piece.newest.as_ref().map(checksum),
            timeline: Timeline::after(self.snapshot),
            // Most files have one span, and a day has many thousands of files.
            spans: Vec::with_capacity(1),
        };

        if let Some(parent) = file.parent.map(|parent| &self.files[parent]) {
            file.is_same_observation = parent.timeline.observed_since_ms == piece.observed_since_ms;
            file.end = parent.end;
            file.last_change = parent.last_change.or(file.last_change);
            file.timeline = parent.timeline;
        }
        self.files.push(file);
        Ok(())
    }

    /// Returns the parent of the file that begins with `piece`, after the revision `previous`; none
    /// if that file continues the snapshot.
    fn find_parent(&self, piece: &Piece, previous: i64) -> anyhow::Result<Option<usize>> {
        if is_legacy(piece) {
            // The pieces of earlier versions need not name the revision before them, so they
            // continue the preceding file.
            return Ok(self.files.len().checked_sub(1));
        }

        // The first piece of a file repeats the last change before that file in `newest`. The
        // candidates end at the right revision, and with that change, as far as both changes are
        // known. The latest candidate comes first.
        let claimed = piece.newest.as_ref().map(checksum);
        let positions = self.by_revision.get(&previous).map_or(&[][..], |all| all);
        let candidates = positions.iter().rev().copied().filter(|position| {
            match (self.files[*position].last_change, claimed) {
                (Some(known), Some(claimed)) => known == claimed,
                _ => true,
            }
        });

        // The parent is the latest candidate that was written before this file. One of the same
        // observation is preferred. Some earlier versions record neither the time of a file nor its
        // observation. Both are then 0, so every candidate counts as earlier, and none is
        // preferred.
        let mut earlier = candidates.clone().filter(|position| {
            piece.written_ms == 0 || self.files[*position].written_ms < piece.written_ms
        });
        let mut own = None;
        if piece.observed_since_ms > 0 {
            own = earlier.clone().find(|position| {
                self.files[*position].timeline.observed_since_ms == piece.observed_since_ms
            });
        }
        if let Some(parent) = own.or_else(|| earlier.next()) {
            return Ok(Some(parent));
        }

        // No candidate was written before this file. If files end at the right revision, but all
        // with another change, this file is from another history.
        let any = candidates.clone().next();
        ensure!(
            any.is_some() || positions.is_empty(),
            "the changes after revision {previous} are from another history than the earlier files"
        );
        // A file that begins at or before the snapshot needs no parent.
        if previous <= self.snapshot {
            return Ok(None);
        }

        // The parent is missing, but another archiver may have written the same changes. So any
        // candidate is accepted, and otherwise a file that has the revision `previous` in its
        // middle.
        let has_previous =
            |file: &File| file.previous_revision < previous && previous < file.end.revision;
        match any.or_else(|| self.files.iter().rposition(has_previous)) {
            Some(parent) => Ok(Some(parent)),
            None => {
                let last = self.by_revision.keys().next_back().copied();
                let last = last.unwrap_or_default().max(self.snapshot);
                bail!(missing_message(last, previous + 1))
            }
        }
    }
}

impl File {
    /// Adds the times that a piece confirms to the spans of the file.
    fn add_times(&mut self, piece: &Piece, snapshot: i64) {
        let before = self.timeline.begin_piece(piece);
        self.add_span(before);

        // The first change shows that the archive begins before the snapshot. Until now, the pieces
        // of an earlier version were taken to confirm the state of the snapshot. They have
        // confirmed an older state, which cannot be restored, so their spans are dropped.
        let first = events(piece).first().map(revision);
        if self.timeline.revision < snapshot && first.is_some_and(|first| first <= snapshot) {
            self.spans.clear();
        }
        let changed = self.timeline.add_changes(piece, i64::MAX);
        self.add_span(changed);
    }

    fn add_span(&mut self, span: Option<Span>) {
        let Some(span) = span else { return };
        match self.spans.last_mut() {
            Some(last) if span.is_continuation => last.extend(span),
            _ => self.spans.push(span),
        }
    }

    /// Advances the end of the file over the changes of a piece. `ends` has the revisions at which
    /// earlier files end, for which this file keeps a mark.
    fn add_changes(&mut self, piece: &Piece, snapshot: i64, ends: &BTreeMap<i64, Vec<usize>>) {
        let Some(changes) = &piece.changes else {
            return;
        };

        let known = self.end.revision;
        let mut last = None;
        for event in changes.events.iter().filter(|new| revision(new) > known) {
            // A change shows that all revisions before its own are complete.
            let complete = revision(event) - 1;
            if complete > self.end.revision {
                self.end.revision = complete;
                if ends.contains_key(&complete) {
                    self.marks.push(self.end);
                }
            }

            let change = checksum(event);
            if revision(event) > snapshot {
                self.end.checksum = crc32c_append(self.end.checksum, &change.to_le_bytes());
            }
            self.last_change = Some(change);
            last = Some(revision(event));
        }

        if let Some(last) = last
            && !changes.fragment
        {
            self.end.revision = last;
            if ends.contains_key(&last) {
                self.marks.push(self.end);
            }
        }
    }
}

fn checksum(event: &Event) -> u32 {
    crc32c(&event.encode_to_vec())
}

pub(crate) fn missing_message(last: i64, next: i64) -> String {
    format!("the changes between revisions {last} and {next} are missing")
}
