//! Spares the backups that a restore would need instead of a damaged one.
//!
//! The retention keeps a backup that may be the last good copy of some data. If that backup is
//! itself damaged, its predecessor is the next best copy. The `pruner` applies this rule before it
//! deletes any backup.

use super::{Candidate, LastCopy};
use crate::layout::Name;

/// Spares the predecessors of each damaged last copy, back to the first intact one. `backups` must
/// begin with the oldest. `is_intact` reads all files of a backup, so it is called only if its
/// result can spare another backup.
pub(crate) fn spare_fallbacks(
    backups: &mut [Candidate],
    mut is_intact: impl FnMut(Name) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    for position in (1..backups.len()).rev() {
        let backup = backups[position];
        let fallback = match backup.last_copy {
            None => continue,
            // The limits of age and size apply to a replaced backup, and so also to its fallback.
            Some(LastCopy::Replaced) => LastCopy::Replaced,
            Some(_) => LastCopy::Fallback,
        };

        let predecessor = &mut backups[position - 1];
        // A predecessor that is already spared from all limits needs no further protection.
        if predecessor.is_subject_to_age_and_size() && !is_intact(backup.name)? {
            predecessor.last_copy = Some(fallback);
        }
    }
    Ok(())
}
