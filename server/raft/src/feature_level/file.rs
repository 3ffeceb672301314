//! The file in the state directory that keeps the cluster's feature level for the next start.
//!
//! Binaries that support only level 1 use the same file, and only look whether it exists. So the
//! file is missing at level 0, and content that is not a number means level 1. The file is not
//! synced, because the other members correct a wrong level.

use std::path::Path;
use std::{fs, io};

use metastore_proto::FeatureLevel;

/// The file has the name of level 1, which was the only one when the file was introduced.
const FILE: &str = "COUNTS_REVISIONS";

pub(super) fn load(state_directory: &Path) -> FeatureLevel {
    let Ok(content) = metastore_files::read(state_directory.join(FILE)) else {
        return FeatureLevel::NONE;
    };
    let number = String::from_utf8_lossy(&content).trim().parse();
    number.map_or(FeatureLevel::COUNTS_REVISIONS, FeatureLevel)
}

/// Saves the level that this member assumes, at its next start, for the members that it cannot
/// reach.
pub fn save(state_directory: &Path, level: FeatureLevel) -> io::Result<()> {
    let file = state_directory.join(FILE);
    if level == FeatureLevel::NONE {
        fs::remove_file(file)
    } else {
        fs::write(file, level.0.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_of_level_1_share_the_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("COUNTS_REVISIONS");
        for content in [&b""[..], b"\xff\0"] {
            fs::write(&file, content).expect("written");
            assert_eq!(load(directory.path()), FeatureLevel::COUNTS_REVISIONS);
        }
        for level in [2, 1, 0] {
            save(directory.path(), FeatureLevel(level)).expect("saved");
            assert_eq!(load(directory.path()), FeatureLevel(level));
            assert_eq!(file.exists(), level > 0);
        }
    }
}
