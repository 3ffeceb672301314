//! Recognizes and removes the files of a member that has failed before it had an identity, for
//! example because it could not join.
//!
//! These files hold no data. If etcd later runs in the same directory, they must not keep its data
//! from being imported.

use std::fs;
use std::path::Path;

use metastore_engine::{Kind, parent_directory};
use metastore_raft::StateDirectory;

use super::log_path::{contains_log, has_segment};
use super::marker::{MARKER, has_later_files, read_marker};
use super::{DataDirectory, Error, LOCK, failure, lock};
use crate::identity::Identity;

impl DataDirectory {
    /// Returns whether a directory has a marker file, but has never had an identity, a log or a
    /// state.
    pub(crate) fn is_unused(directory: &Path) -> bool {
        let member = directory.join("member");
        matches!(read_marker(&member), Ok(Some(marker)) if !marker.has_had_log())
            && !has_later_files(&member)
            && matches!(has_segment(&member.join("log")), Ok(false))
    }

    /// Returns whether this member has no data, and is not about to join a cluster. A start that
    /// has failed can have left an identity and an empty state.
    pub fn is_empty(&self, engine: Kind) -> Result<bool, Error> {
        if self.marker.has_had_log() || contains_log(&self.log)? {
            return Ok(false);
        }

        // An identity that cannot be read may be that of a member that is about to join.
        let may_join = match Identity::load(parent_directory(&self.member)) {
            Ok(Some(identity)) => identity.joins,
            Ok(None) => false,
            Err(_) => true,
        };
        if may_join {
            return Ok(false);
        }

        // The state is read as well, because the first release has recorded no log in the marker
        // file.
        let history = StateDirectory::read_history(&self.state, &self.log, engine);
        Ok(history.state.applied.is_none())
    }

    /// Deletes the files of a member that has never had an identity, a log or a state.
    ///
    /// # Errors
    /// The directory is open, or cannot be changed.
    pub fn remove_if_unused(directory: &Path) -> Result<(), Error> {
        if !Self::is_unused(directory) {
            return Ok(());
        }

        let member = directory.join("member");
        let _lock = lock(&member)?;

        // A start would reject these directories without the marker file, so that file is deleted
        // last.
        for path in ["log", "state"].map(|name| member.join(name)) {
            if path.exists() {
                fs::remove_dir(&path).map_err(failure("remove", &path))?;
            }
        }
        for path in [MARKER, LOCK].map(|name| member.join(name)) {
            fs::remove_file(&path).map_err(failure("remove", &path))?;
        }
        Ok(())
    }
}
