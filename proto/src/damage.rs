//! How a running member reports damage of its files to other members, to clients and to the
//! operator.

use std::fmt;

/// The texts by which the operator recognizes damage in the errors of a `Status` response.
pub(crate) const FILES_DAMAGED: &str = "data files are damaged";
pub(crate) const FILES_GONE: &str = "data files are gone";

/// What damage means for a member, from the mildest to the worst. Hello responses and the metric
/// for damage report a severity as its number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    #[default]
    Intact = 0,
    /// The member is about to replace the damaged file. From this severity on, it avoids
    /// leadership.
    Repairing = 1,
    /// Some reads fail. From this severity on, the member is not ready.
    Corrupt = 2,
    /// The member applies no entries and serves no keys. It still votes and stores the log.
    Halted = 3,
    /// The files were deleted, moved or replaced. The member takes no part in raft.
    Gone = 4,
}

/// Damage and its cause. Its text also says what to do. The operator recognizes damage by the part
/// of the text before the cause, so that part must not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub severity: Severity,
    pub cause: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fact, advice) = self.severity.describe();
        write!(f, "metastore: {fact}: {}; {advice}", self.cause)
    }
}

impl Severity {
    /// Returns two texts for messages: what has happened, and what follows from it for the member
    /// and its administrator.
    pub fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Intact => (
                "data files are intact",
                "the damaged file is no longer in use",
            ),
            Self::Repairing => (
                "a data file is damaged",
                "this member has its content, and replaces it; check the disk",
            ),
            Self::Corrupt => (
                FILES_DAMAGED,
                "this member still votes: replace it, or restore a backup if no other member is intact",
            ),
            Self::Halted => (
                FILES_DAMAGED,
                "this member applies no more entries, but still votes: replace it, or restore a backup if no other member is intact",
            ),
            Self::Gone => (
                FILES_GONE,
                "this member no longer votes or accepts writes: replace it if the others have a quorum; otherwise run \
                 `etcdctl snapshot save` against it before you stop it, and restore that file",
            ),
        }
    }
}
