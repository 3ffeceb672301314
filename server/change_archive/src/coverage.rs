//! Reads an archive without applying it, to tell which histories, revisions and times it has.
//! `snapshot status` prints the result, and a restore selects its files from it.
//!
//! The files form a tree (see `lineage`), whose leaves are the files that nothing continues. Each
//! leaf ends a history of its own, except if two archivers have watched the same cluster. So a leaf
//! A belongs to the history of a leaf B if B has all changes of A, and B has no further change from
//! a time at which the archiver of A still saw none.

use std::cmp::Reverse;
use std::iter::successors;

use metastore_proto::changespb::Piece;

use crate::lineage::{File, Lineage};
use crate::observation::PRECISION_MS;
use crate::timeline::Span;

/// The files of one history in an archive.
#[derive(Debug, Default)]
pub struct Branch {
    /// The first revision of this branch that no earlier branch has. It is above `last_revision` if
    /// an earlier branch has all of them.
    pub(crate) first_revision: i64,
    pub last_revision: i64,
    /// When the last revision was received; 0 if that revision precedes the archive.
    pub changed_ms: i64,
    /// When the observation of the branch's last file began; 0 in the files of earlier versions.
    pub observed_since_ms: i64,
    /// The last time in the branch's last file.
    pub end_ms: i64,
    /// The position of the branch's last file in the archive.
    pub(crate) leaf: usize,
    /// The confirmed times of the files that no earlier branch has.
    pub spans: Vec<Span>,
    /// For each span, the position of the leaf to which its files lead. A restore to a time in the
    /// span applies the ancestors of that leaf.
    pub(crate) span_leaves: Vec<usize>,
}

/// The histories, revisions and times that one archive can restore.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The revision of the snapshot.
    pub snapshot: i64,
    /// The first branch is the original one. An archive without an intact piece has no branch.
    pub branches: Vec<Branch>,
    /// The error at which reading has stopped. The files from there on are of no use.
    pub damage: Option<anyhow::Error>,
    /// For each file, the position of the file that it continues.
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

/// How a leaf compares with another leaf whose revision is at least as high.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relation {
    SameHistory,
    /// The other leaf has all changes of this one, and further changes from a time at which this
    /// leaf's archiver still saw none.
    RolledBack,
    /// The other leaf lacks changes that this one has.
    OtherChanges,
}

/// The files of an archive, as the tree in which each file is a child of the one it continues.
struct Tree<'f> {
    snapshot: i64,
    files: &'f [File],
    /// For each file, the position of the leaf that is reached by always following the original
    /// child. Of several files that continue a file, the original child is the one in the same
    /// observation as that file. If there is none, it is the one that was written first.
    leaves: Vec<usize>,
}

impl<'f> Tree<'f> {
    fn new(snapshot: i64, files: &'f [File]) -> Self {
        // The child with the lowest rank is the original one.
        let rank = |child: usize| (!files[child].is_same_observation, files[child].written_ms);
        let mut original_children = vec![None::<usize>; files.len()];
        let mut leaves = Vec::from_iter(0..files.len());

        // A child comes after its parent, so going backwards finds all children of a file before
        // the file itself.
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

    /// Assigns each file, and so its spans, to the branch of its history.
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
                // This span ends in a transaction that damage has cut off.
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

    /// Returns a branch without spans that begins with the file `first`, and ends with `leaf`.
    fn begin_branch(&self, first: &File, leaf: usize, earlier: &[Branch]) -> Branch {
        let last = &self.files[leaf];
        let last_revision = last.end.revision.max(self.snapshot);

        let is_repeated = |other: &Branch| self.compare(leaf, other.leaf) != Relation::OtherChanges;
        let first_revision = if earlier.is_empty() {
            self.snapshot
        } else if earlier.iter().any(is_repeated) {
            // An earlier branch has all of these revisions.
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

    /// Returns for each leaf its main leaf: the leaf of the same history that has the highest
    /// revision. The result is indexed by the positions of files.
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

    /// Compares the leaves at two positions, of which `other` has at least the revision of `leaf`.
    fn compare(&self, leaf: usize, other: usize) -> Relation {
        let leaf = &self.files[leaf];
        // A leaf that ends before the snapshot has no change in which it could differ.
        if leaf.end.revision < self.snapshot {
            return Relation::SameHistory;
        }

        // Search the ancestors of `other`, from the newest. `has_changes` says whether they have
        // the changes of `leaf`. An equal revision with an equal checksum shows that, either at the
        // end of a file or within it (`marks`). A leaf that ends at the snapshot has no changes
        // that they could lack. `next_change_ms` is the time of the last change in the first file
        // that goes beyond `leaf`, and stays `None` if no file does.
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
            if file.end == leaf.end || file.marks.contains(&leaf.end) {
                has_changes = true;
            }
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

        // If the leaf's archiver still saw no change after `other` had received the next one, the
        // two have watched different histories.
        let mut last_possible_ms = next_change_ms;
        if leaf.timeline.observed_since_ms <= next_change_ms {
            // The two archivers ran at the same time, and their clocks may differ a little.
            last_possible_ms = next_change_ms.saturating_add(PRECISION_MS);
        }
        if leaf.timeline.probed_ms > last_possible_ms {
            return Relation::RolledBack;
        }
        Relation::SameHistory
    }

    /// Returns whether the branch of `other` forks off from the observation in which `leaf` ends.
    /// Then a second archiver has only taken over from that of `leaf`. The archiver of `leaf` has
    /// not started again from older files, as it would after a rollback, so the times of the two
    /// are not compared.
    fn is_relieved_by(&self, leaf: &File, other: usize) -> bool {
        let since_ms = leaf.timeline.observed_since_ms;
        let positions = successors(Some(other), |position| self.files[*position].parent);
        let mut files = positions.map(|position| &self.files[position]);
        let last_shared = files.find(|file| file.timeline.observed_since_ms == since_ms);
        // The files of earlier versions name no observation, and have 0 here.
        since_ms > 0 && last_shared.is_some_and(|file| file.end.revision <= leaf.end.revision)
    }
}
