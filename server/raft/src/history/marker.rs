//! The file that keeps a member from starting after another one has shown that it has lost data.
//! Without it, the member would run again whenever that one is down.

use std::path::Path;
use std::{fs, io};

use metastore_engine::replace_file;

use crate::error::{DataState, Failure};

const FILE: &str = "OUTDATED";
/// The lost index of a founder that has started again with an empty directory, and has accepted no
/// write.
pub(crate) const EVERYTHING: u64 = u64::MAX;

/// Saves the reason. `lost_index` is an acknowledged entry that the log lacks; none if the member
/// has entries of its own.
pub(crate) fn save(directory: &Path, lost_index: Option<u64>, reason: &str) -> io::Result<()> {
    let index = lost_index.map_or_else(String::new, |index| index.to_string());
    let file = directory.join(FILE);
    let content = format!("{index}\n{reason}\n");
    replace_file(&file, &file.with_extension("new"), content.as_bytes())
}

/// Returns why the member must not start. Deletes the file if the lost entries are back, or if
/// `is_forced`.
pub(crate) fn check(
    directory: &Path,
    log_length: u64,
    is_forced: bool,
) -> io::Result<Option<Failure>> {
    let file = directory.join(FILE);
    let Some((lost_index, reason)) = read(&file)? else {
        return Ok(None);
    };
    if is_forced || lost_index.is_some_and(|index| index < log_length) {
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
        data: data_state(lost_index),
    }))
}

/// Returns what a finding with this `lost_index` proves about the member's data.
pub(crate) fn data_state(lost_index: Option<u64>) -> DataState {
    match lost_index {
        Some(_) => DataState::Outdated,
        None => DataState::MayBeOnlyCopy,
    }
}

/// Returns whether a state directory records that a log of this length lacks acknowledged entries.
pub fn has_lost_entries(directory: &Path, log_length: u64) -> bool {
    read_lost_index(directory).flatten() >= Some(log_length)
}

/// Returns the `lost_index` of [`save`], if the file can be read.
pub(crate) fn read_lost_index(directory: &Path) -> Option<Option<u64>> {
    Some(read(&directory.join(FILE)).ok()??.0)
}

fn read(file: &Path) -> io::Result<Option<(Option<u64>, String)>> {
    let content = match metastore_files::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        content => String::from_utf8_lossy(&content?).into_owned(),
    };
    let (index, reason) = content.split_once('\n').unwrap_or_default();
    Ok(Some((index.parse().ok(), reason.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_stays_until_the_entries_are_back_or_a_cluster_is_forced() {
        let directory = tempfile::tempdir().unwrap();
        let find = |length, is_forced| {
            let failure = check(directory.path(), length, is_forced).unwrap();
            failure.map(|failure| failure.data)
        };
        save(directory.path(), Some(7), "rolled back").unwrap();
        assert!(has_lost_entries(directory.path(), 7) && !has_lost_entries(directory.path(), 8));
        assert_eq!(find(7, false), Some(DataState::Outdated));
        assert_eq!(find(8, false), None);
        save(directory.path(), None, "founded again").unwrap();
        assert_eq!(find(u64::MAX, false), Some(DataState::MayBeOnlyCopy));
        assert_eq!(find(0, true), None);
        assert_eq!(find(0, false), None);
    }
}
