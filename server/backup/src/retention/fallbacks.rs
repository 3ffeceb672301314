//! Spares the backups that must stand in for a last copy that is damaged.

use super::{Candidate, LastCopy};
use crate::layout::Name;

/// Spares the predecessors of each damaged last copy, back to the first intact one. The `backups`
/// begin with the oldest. A backup is verified only if that can spare another.
pub(crate) fn spare_fallbacks(
    backups: &mut [Candidate],
    mut is_intact: impl FnMut(Name) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    for position in (1..backups.len()).rev() {
        let backup = backups[position];
        let fallback = match backup.last_copy {
            None => continue,
            // The limits of age and size apply to it, and so to what stands in for it.
            Some(LastCopy::Replaced) => LastCopy::Replaced,
            Some(_) => LastCopy::Fallback,
        };

        let predecessor = &mut backups[position - 1];
        if predecessor.is_subject_to_age_and_size() && !is_intact(backup.name)? {
            predecessor.last_copy = Some(fallback);
        }
    }
    Ok(())
}
