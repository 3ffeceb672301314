//! Finds out whether all members can report indexes that count revisions.
//!
//! Tools compare the indexes of members, so all must report the same kind. Each member announces in its Hello messages
//! that it can; earlier versions do not.
//!
//! Guarantees: the result is false while a member is known to run an earlier version. A member that is down does not
//! change it, even after a restart of this one: the indexes are needed most when a quorum is lost.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

/// An empty file in the state directory that exists while the result is true.
const FILE: &str = "COUNTS_REVISIONS";

/// The announcements of the other members, and their result.
pub(crate) struct IndexAgreement {
    file: PathBuf,
    is_agreed: AtomicBool,
    /// Whether each member that has been in contact since the start can count revisions.
    announced: Mutex<BTreeMap<u64, bool>>,
}

impl IndexAgreement {
    pub(crate) fn load(state_directory: &Path) -> Self {
        let file = state_directory.join(FILE);
        Self {
            is_agreed: AtomicBool::new(file.exists()),
            file,
            announced: Mutex::default(),
        }
    }

    pub(crate) fn is_agreed(&self) -> bool {
        self.is_agreed.load(Relaxed)
    }

    pub(crate) fn record(&self, member: u64, can_count: bool) {
        self.announced.lock().insert(member, can_count);
    }

    /// Recomputes the result. `others` are all other members. `is_agreed_elsewhere`: one of them already reports the
    /// agreement, which also covers those that are down.
    pub(crate) fn update(&self, others: &[u64], is_agreed_elsewhere: bool) {
        let mut announced = self.announced.lock();
        announced.retain(|id, _| others.contains(id));
        let assumed = self.is_agreed() || is_agreed_elsewhere;
        let can_count = |id| announced.get(id).copied().unwrap_or(assumed);
        let is_agreed = others.iter().all(can_count);
        if self.is_agreed.swap(is_agreed, Relaxed) == is_agreed {
            return;
        }
        let saved = if is_agreed {
            fs::write(&self.file, "")
        } else {
            fs::remove_file(&self.file)
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "failed to save the kind of raft indexes; after a restart the other members are asked again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_version_prevents_the_agreement_until_it_is_upgraded_or_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let agreement = IndexAgreement::load(directory.path());
        let decide = |others: &[u64], elsewhere| {
            agreement.update(others, elsewhere);
            agreement.is_agreed()
        };
        agreement.record(2, true);
        assert!(!decide(&[2, 3], false), "3 is unknown");
        agreement.record(3, false);
        assert!(!decide(&[2, 3], true));
        agreement.record(3, true);
        assert!(decide(&[2, 3], false));
        agreement.record(2, false);
        assert!(!decide(&[2, 3], false), "2 is rolled back");
        assert!(decide(&[3], false));
    }

    #[test]
    fn a_member_that_is_down_changes_nothing() {
        let [restarted, joined] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        IndexAgreement::load(restarted.path()).update(&[], false);
        for (directory, elsewhere) in [(&restarted, false), (&joined, true)] {
            let agreement = IndexAgreement::load(directory.path());
            agreement.update(&[2, 3], elsewhere);
            assert!(agreement.is_agreed());
        }
    }
}
