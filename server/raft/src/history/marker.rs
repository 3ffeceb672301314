//! The file `OUTDATED`, a marker that keeps a member from starting after another member has shown
//! that it has lost entries, or that the two have diverged. Without the file, the member would run
//! again whenever that other member is down. The file is in the *state directory*, which is the
//! folder of the member's engine.
//!
//! The first line of the file has the index of a lost entry, or is empty if the member has
//! diverged. The rest is the reason.

use std::path::Path;
use std::{fs, io};

use metastore_engine::replace_file;

use crate::error::{DataState, Failure};

const FILE: &str = "OUTDATED";

/// What the file records about the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Marker {
    /// The log lacks the entry at `index`, which the member has acknowledged.
    Lost { index: u64 },
    /// The member's cluster lacks entries that the member counts as committed.
    Diverged,
}

impl Marker {
    /// The marker of a founder that has started again with an empty directory, and has accepted no
    /// write. No log reaches this index, so `check` never finds that the lost entries are back.
    pub(crate) const LOST_EVERYTHING: Self = Self::Lost { index: u64::MAX };

    /// Returns what the marker proves about the member's data.
    pub(crate) fn data_state(self) -> DataState {
        match self {
            Self::Lost { .. } => DataState::Outdated,
            Self::Diverged => DataState::MayBeOnlyCopy,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartMode {
    Normal,
    /// An administrator has decided to continue with this member's data, whatever it lacks.
    ForceNewCluster,
}

struct Content {
    marker: Marker,
    reason: String,
}

/// Writes the file into a state directory. It is durable on return.
pub(crate) fn save(directory: &Path, marker: Marker, reason: &str) -> io::Result<()> {
    let index = match marker {
        Marker::Lost { index } => index.to_string(),
        Marker::Diverged => String::new(),
    };
    let file = directory.join(FILE);
    let content = format!("{index}\n{reason}\n");
    replace_file(&file, &file.with_extension("new"), content.as_bytes())
}

/// Returns why the member must not start, if the file exists. Deletes the file instead if the lost
/// entries are back, or if a new cluster is forced.
pub(crate) fn check(
    directory: &Path,
    log_length: u64,
    mode: StartMode,
) -> io::Result<Option<Failure>> {
    let file = directory.join(FILE);
    let Some(Content { marker, reason }) = read_content(&file)? else {
        return Ok(None);
    };

    let has_entries_again = match marker {
        Marker::Lost { index } => index < log_length,
        Marker::Diverged => false,
    };
    if mode == StartMode::ForceNewCluster || has_entries_again {
        fs::remove_file(file)?;
        fs::File::open(directory)?.sync_all()?;
        return Ok(None);
    }

    Ok(Some(Failure {
        reason: format!(
            "{} records that this member must be replaced: {}",
            file.display(),
            reason.trim_end()
        ),
        data: marker.data_state(),
    }))
}

/// Returns whether a state directory records that a log of this length lacks acknowledged entries.
/// The tools that read a stopped member report that as a finding.
pub fn has_lost_entries(directory: &Path, log_length: u64) -> bool {
    match read(directory) {
        Some(Marker::Lost { index }) => index >= log_length,
        Some(Marker::Diverged) | None => false,
    }
}

/// Returns the marker of a state directory; none if the file does not exist or cannot be read. This
/// is for reading what is left of a stopped member, any of whose files may be damaged. A start uses
/// `check` instead, which fails for an unreadable file.
pub(crate) fn read(directory: &Path) -> Option<Marker> {
    match read_content(&directory.join(FILE)) {
        Ok(Some(content)) => Some(content.marker),
        Ok(None) | Err(_) => None,
    }
}

/// Reads the file; returns none if it does not exist.
fn read_content(file: &Path) -> io::Result<Option<Content>> {
    let content = match metastore_files::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        content => String::from_utf8_lossy(&content?).into_owned(),
    };

    let (index, reason) = content.split_once('\n').unwrap_or_default();
    // An empty or unreadable first line counts as `Diverged`, with which the member's data is taken
    // for the only copy of a write.
    let marker = match index.parse() {
        Ok(index) => Marker::Lost { index },
        Err(_) => Marker::Diverged,
    };
    let reason = reason.to_owned();
    Ok(Some(Content { marker, reason }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_stays_until_the_entries_are_back_or_a_cluster_is_forced() {
        let directory = tempfile::tempdir().unwrap();
        let find = |length, mode| {
            let failure = check(directory.path(), length, mode).unwrap();
            failure.map(|failure| failure.data)
        };
        save(directory.path(), Marker::Lost { index: 7 }, "rolled back").unwrap();
        assert!(has_lost_entries(directory.path(), 7) && !has_lost_entries(directory.path(), 8));
        assert_eq!(find(7, StartMode::Normal), Some(DataState::Outdated));
        assert_eq!(find(8, StartMode::Normal), None);
        save(directory.path(), Marker::Diverged, "founded again").unwrap();
        assert_eq!(
            find(u64::MAX, StartMode::Normal),
            Some(DataState::MayBeOnlyCopy)
        );
        assert_eq!(find(0, StartMode::ForceNewCluster), None);
        assert_eq!(find(0, StartMode::Normal), None);
    }
}
