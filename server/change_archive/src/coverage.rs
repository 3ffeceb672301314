//! Reads an archive without applying it, to tell which histories, revisions and times it has.
//!
//! Files that nothing continues are the leaves of the `lineage`. A leaf has a history of its own,
//! unless another one has all of its changes, and made no further change while it saw none.

use std::cmp::Reverse;
use std::iter::successors;

use metastore_proto::changespb::Piece;

use crate::lineage::{File, Lineage};
use crate::observation::PRECISION_MS;
use crate::timeline::Span;

/// The files of one history in an archive.
#[derive(Debug, Default)]
pub struct Branch {
    /// Its first revision that no earlier branch has.
    pub(crate) first_revision: i64,
    pub last_revision: i64,
    /// When that was received; 0 if it precedes the archive.
    pub changed_ms: i64,
    /// When the observation of its last file began; 0 in the files of earlier versions.
    pub observed_since_ms: i64,
    /// The last time in its last file.
    pub end_ms: i64,
    /// The position of that file.
    pub(crate) leaf: usize,
    /// The times that no earlier branch has.
    pub spans: Vec<Span>,
    /// For each span, the leaf whose ancestors have it.
    pub(crate) span_leaves: Vec<usize>,
}

#[derive(Debug, Default)]
pub struct Coverage {
    /// The revision of the snapshot.
    pub snapshot: i64,
    /// The first is the original one. Without an intact piece there is none.
    pub branches: Vec<Branch>,
    /// Why the remaining files are of no use.
    pub damage: Option<anyhow::Error>,
    parents: Vec<Option<usize>>,
}

impl Coverage {
    /// Returns the coverage of an archive that cannot be opened.
    pub fn of_damaged(damage: anyhow::Error) -> Self {
        Self {
            damage: Some(damage),
            ..Self::default()
        }
    }

    /// Returns for each file up to a leaf whether it is that leaf or one of its ancestors.
    pub(crate) fn files_up_to(&self, leaf: usize) -> Vec<bool> {
        let mut is_needed = vec![false; leaf + 1];
        for position in successors(Some(leaf), |position| self.parents[*position]) {
            is_needed[position] = true;
        }
        is_needed
    }
}

/// Reads the `pieces` up to the first damage. They follow a snapshot with the revision `snapshot`.
pub fn read_coverage(
    snapshot: i64,
    mut pieces: impl Iterator<Item = anyhow::Result<Piece>>,
) -> Coverage {
    let mut lineage = Lineage::after(snapshot);
    let damage = pieces.try_for_each(|piece| lineage.add(&piece?)).err();

    let tree = Tree::new(snapshot, &lineage.files);
    Coverage {
        snapshot,
        branches: tree.branches(),
        damage,
        parents: lineage.files.iter().map(|file| file.parent).collect(),
    }
}

/// How a leaf compares with one that has at least its revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relation {
    SameHistory,
    /// The other has all of its changes, but had further ones before it saw none.
    RolledBack,
    OtherChanges,
}

struct Tree<'f> {
    snapshot: i64,
    files: &'f [File],
    /// For each file, the leaf that its original continuation leads to.
    leaves: Vec<usize>,
}

impl<'f> Tree<'f> {
    fn new(snapshot: i64, files: &'f [File]) -> Self {
        let rank = |child: usize| (!files[child].is_same_observation, files[child].written_ms);
        let mut original_children = vec![None::<usize>; files.len()];
        let mut leaves = Vec::from_iter(0..files.len());
        for (position, file) in files.iter().enumerate().rev() {
            if let Some(child) = original_children[position] {
                leaves[position] = leaves[child];
            }
            if let Some(parent) = file.parent
                && original_children[parent].is_none_or(|other| rank(position) <= rank(other))
            {
                original_children[parent] = Some(position);
            }
        }
        Self {
            snapshot,
            files,
            leaves,
        }
    }

    fn branches(&self) -> Vec<Branch> {
        let main_leaves = self.find_main_leaves();
        let mut branches: Vec<Branch> = Vec::new();
        // For each file, the span of its branch that the next file can continue.
        let mut last_spans = vec![None::<usize>; self.files.len()];
        for (position, file) in self.files.iter().enumerate() {
            let leaf = self.leaves[position];
            let main_leaf = main_leaves[leaf];
            let known = branches.iter().position(|known| known.leaf == main_leaf);
            let index = known.unwrap_or(branches.len());
            if known.is_none() {
                branches.push(self.begin_branch(file, main_leaf, &branches));
            }
            let branch = &mut branches[index];

            let mut last_span = match file.parent {
                Some(parent) if self.leaves[parent] == leaf => last_spans[parent],
                _ => None,
            };
            for span in &file.spans {
                // Damage has cut off a transaction.
                if span.last_revision > self.files[leaf].end.revision.max(self.snapshot) {
                    break;
                }
                match last_span {
                    Some(last) if span.is_continuation => branch.spans[last].extend(*span),
                    _ => {
                        last_span = Some(branch.spans.len());
                        branch.spans.push(*span);
                        branch.span_leaves.push(leaf);
                    }
                }
            }
            last_spans[position] = last_span;
        }
        branches
    }

    fn begin_branch(&self, first: &File, leaf: usize, earlier: &[Branch]) -> Branch {
        let last = &self.files[leaf];
        let last_revision = last.end.revision.max(self.snapshot);
        let is_repeated = |other: &Branch| self.compare(leaf, other.leaf) != Relation::OtherChanges;
        let first_revision = if earlier.is_empty() {
            self.snapshot
        } else if earlier.iter().any(is_repeated) {
            last_revision.saturating_add(1)
        } else {
            first.previous_revision.max(self.snapshot).saturating_add(1)
        };
        Branch {
            first_revision,
            last_revision,
            changed_ms: last.timeline.changed_ms,
            observed_since_ms: last.timeline.observed_since_ms,
            end_ms: last.timeline.latest_ms,
            leaf,
            ..Branch::default()
        }
    }

    /// Returns for each leaf the one with the highest revision in its history.
    fn find_main_leaves(&self) -> Vec<usize> {
        let positions = 0..self.files.len();
        let mut leaves = Vec::from_iter(positions.filter(|file| self.leaves[*file] == *file));
        leaves.sort_by_key(|leaf| Reverse((self.files[*leaf].end.revision, *leaf)));

        let mut main_leaves = Vec::from_iter(0..self.files.len());
        let mut histories: Vec<usize> = Vec::new();
        for leaf in leaves {
            let is_same = |other: &&usize| self.compare(leaf, **other) == Relation::SameHistory;
            match histories.iter().find(is_same) {
                Some(other) => main_leaves[leaf] = *other,
                None => histories.push(leaf),
            }
        }
        main_leaves
    }

    fn compare(&self, leaf: usize, other: usize) -> Relation {
        let leaf = &self.files[leaf];
        if leaf.end.revision < self.snapshot {
            return Relation::SameHistory;
        }

        let mut has_changes = leaf.end.revision == self.snapshot;
        let mut next_change_ms = None;
        for position in successors(Some(other), |position| self.files[*position].parent) {
            let file = &self.files[position];
            if file.end.revision < leaf.end.revision {
                break;
            }
            if file.end.revision > leaf.end.revision {
                next_change_ms = Some(file.timeline.changed_ms);
            }
            has_changes |= file.end == leaf.end || file.marks.contains(&leaf.end);
        }
        if !has_changes {
            return Relation::OtherChanges;
        }

        let Some(next_change_ms) = next_change_ms else {
            return Relation::SameHistory;
        };
        if self.is_relieved_by(leaf, other) {
            return Relation::SameHistory;
        }

        let mut last_possible_ms = next_change_ms;
        if leaf.timeline.observed_since_ms <= next_change_ms {
            // Two archivers that run at the same time have two clocks.
            last_possible_ms = next_change_ms.saturating_add(PRECISION_MS);
        }
        if leaf.timeline.probed_ms > last_possible_ms {
            return Relation::RolledBack;
        }
        Relation::SameHistory
    }

    /// Returns whether another archiver has taken over from the observation in which a leaf ends.
    /// That leaf is then not the one that has returned to older files, whatever the clocks say.
    fn is_relieved_by(&self, leaf: &File, other: usize) -> bool {
        let since_ms = leaf.timeline.observed_since_ms;
        let positions = successors(Some(other), |position| self.files[*position].parent);
        let mut files = positions.map(|position| &self.files[position]);
        let last_shared = files.find(|file| file.timeline.observed_since_ms == since_ms);
        since_ms > 0 && last_shared.is_some_and(|file| file.end.revision <= leaf.end.revision)
    }
}
