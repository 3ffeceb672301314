//! What is known about one backup without opening it: its size, its last revision and its mark.
//!
//! `directory` reads these facts from the files, and `retention` decides on them.

/// What is known about the files of one backup.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// The last revision of the backup.
    pub(crate) revision: i64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) changes_bytes: u64,
    pub(crate) mark: Option<Mark>,
}

impl Usage {
    pub(crate) fn bytes(&self) -> u64 {
        self.snapshot_bytes + self.changes_bytes
    }
}

/// Why the member's data does not continue a backup. An empty file beside the backup records it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The member has lost changes that this backup has. No later revision proves that the member
    /// has got them back, so only an administrator removes this mark.
    Lost,
    /// A restore or recovery has replaced the member's data since this backup, and has raised the
    /// revision.
    Replaced,
}
