//! Checks at a start that the log is where the member last used it, according to the marker file.
//!
//! Guarantees that a member which is started without its `--wal-dir` does not continue with another
//! log while its own still exists. A log is only reported as lost if it cannot be elsewhere. A path
//! that the flag names is trusted.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use metastore_wal as wal;

use super::marker::Marker;
use super::{Error, names};

/// The default directory of the log, in the directory `member`.
pub(super) const DEFAULT_LOG_DIR: &str = "log";

/// Where the path of a log comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogChoice {
    /// The path was given, as by `--wal-dir`, and is trusted.
    Given,
    /// The path is the default one, so the user may have forgotten the flag.
    Default,
}

/// Rejects the log of another member, and a path without a log if the marker file of `member`
/// records one. For the default path, also rejects a change of the path while the former one still
/// contains a log.
pub(super) fn check_log_path(
    log: &Path,
    choice: LogChoice,
    member: &Path,
    marker: &Marker,
) -> Result<(), Error> {
    let former = marker.log(member);
    if choice == LogChoice::Default
        && let Some(former) = former.clone()
        && has_log_at_former_path(&former, log)?
    {
        let log = log.to_owned();
        return Err(Error::LogMoved { log, former });
    }

    // An empty log is not rejected here, because it is reported as missing when it is opened.
    if marker.is_other_log(log) && contains_log(log)? {
        return Err(Error::OtherLog(log.to_owned()));
    }

    // The path is accepted if the marker file records no path yet, or if there is a segment.
    if former.is_none() || has_segment(log)? {
        return Ok(());
    }

    // The member has had a log, and this path has none. That proves a loss only if the log has been
    // a plain directory in `member`, and the path is neither a link nor a mount now. Behind those,
    // the log may just not be available yet.
    let is_external = relative_log_path(log, member)
        .map_or(log.is_symlink(), |name| name != Path::new(DEFAULT_LOG_DIR));
    if choice == LogChoice::Default && marker.has_log_inside() && !is_external {
        Err(Error::LogLost(log.to_owned()))
    } else {
        Err(Error::LogMissing(log.to_owned()))
    }
}

/// Returns whether the former path of the log is another one than `log`, and still contains a log.
fn has_log_at_former_path(former: &Path, log: &Path) -> Result<bool, Error> {
    if former.canonicalize().ok() == log.canonicalize().ok() {
        return Ok(false);
    }
    match contains_log(former) {
        // The former disk may have failed, and the log may have been restored here.
        Err(error) if contains_log(log)? => {
            tracing::warn!(%error, "cannot check whether the former log directory still contains a log");
            Ok(false)
        }
        result => result,
    }
}

/// Returns whether a directory contains a log, even a corrupt one. An empty log does not count,
/// because earlier versions created one when `--wal-dir` was missing.
pub(super) fn contains_log(directory: &Path) -> Result<bool, Error> {
    Ok(has_segment(directory)? && !wal::is_blank(directory).unwrap_or(false))
}

pub(crate) fn has_segment(directory: &Path) -> Result<bool, Error> {
    Ok(names(directory)?.iter().any(|name| name.ends_with(".wal")))
}

/// Returns the path of an existing log in the form that the marker file of `member` records. That
/// is [`DEFAULT_LOG_DIR`] for a plain directory at the default path. It is the full path for any
/// other directory, and for one behind a link or a mount.
pub(super) fn relative_log_path(log: &Path, member: &Path) -> io::Result<PathBuf> {
    let log = log.canonicalize()?;
    let member = member.canonicalize()?;
    let is_one_disk = log.metadata()?.dev() == member.metadata()?.dev();
    Ok(name_without_links(log, &member, is_one_disk))
}

fn name_without_links(log: PathBuf, member: &Path, is_one_disk: bool) -> PathBuf {
    if is_one_disk && log == member.join(DEFAULT_LOG_DIR) {
        DEFAULT_LOG_DIR.into()
    } else {
        log
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use metastore_member_id::MemberId;
    use metastore_raft::log_store::LogStore;
    use metastore_raft::{DataState, initial_log};
    use tempfile::TempDir;

    use super::super::DataDirectory;
    use super::super::marker::{MARKER, MARKER_TEMPORARY};
    use super::super::tests::new_location;
    use super::*;
    use crate::Location;

    const SEGMENT: &str = "0000000000000001.wal";
    /// The marker file of an earlier version, which did not record the log's path.
    const EARLIER_MARKER: &str = r#"{"format":1,"engine":"memory"}"#;

    /// Returns a member with its log inside, and the same one with its log in the existing
    /// directory `log` beside it.
    fn log_locations() -> (TempDir, Location, Location, PathBuf) {
        let (root, default_log) = new_location();
        let log = root.path().canonicalize().expect("a path").join("log");
        fs::create_dir(&log).expect("created");
        let separate_log = with_flag(&default_log, &log);
        (root, default_log, separate_log, log)
    }

    fn with_flag(data: &Location, log: &Path) -> Location {
        Location {
            log_directory: Some(log.to_owned()),
            ..data.clone()
        }
    }

    /// Creates an unreadable log in a directory.
    fn put_log(directory: &Path) {
        fs::create_dir_all(directory).expect("created");
        fs::write(directory.join(SEGMENT), "").expect("written");
    }

    /// Simulates a successful start.
    fn start(data: &Location) {
        let directory = DataDirectory::open(data).expect("a data directory");
        put_log(directory.log());
        directory.record_log_path().expect("recorded");
    }

    fn open_error(data: &Location) -> Error {
        DataDirectory::open(data).expect_err("rejected")
    }

    #[test]
    fn missing_log_at_the_default_path_is_corruption() {
        let (_root, default_log, separate_log, _) = log_locations();
        start(&default_log);
        let log = default_log.directory.join("member/log");
        fs::remove_file(log.join(SEGMENT)).expect("removed");
        assert_eq!(open_error(&default_log).data_state(), DataState::Corrupt);
        fs::remove_dir(&log).expect("still empty");
        for _ in 0..2 {
            assert_eq!(open_error(&default_log).data_state(), DataState::Corrupt);
        }
        let error = open_error(&separate_log);
        assert!(matches!(error, Error::LogMissing(_)), "{error}");
    }

    #[test]
    fn missing_flag_is_reported_while_the_former_log_exists() {
        let (_root, default_log, separate_log, log) = log_locations();
        let default_path = default_log.directory.join("member/log");
        start(&separate_log);
        let check_error = || {
            let error = open_error(&default_log);
            let text = error.to_string();
            for path in [&default_path, &log] {
                let flag = format!("--wal-dir={}", path.display());
                assert!(text.contains(&flag), "{text}");
            }
            assert_ne!(error.data_state(), DataState::Corrupt, "{text}");
        };
        check_error();
        fs::create_dir(&default_path).expect("not created by the start");
        check_error();
        put_log(&default_path);
        check_error();
        fs::remove_dir_all(&log).expect("removed");
        start(&default_log);
    }

    #[test]
    fn configured_log_path_takes_precedence() {
        let (_root, default_log, separate_log, log) = log_locations();
        let default_path = default_log.directory.join("member/log");
        start(&default_log);
        // The log was copied and still exists at its former path.
        put_log(&log);
        start(&separate_log);
        start(&with_flag(&default_log, &default_path));
        // From now on the new path is recorded.
        start(&default_log);
    }

    #[test]
    fn empty_log_at_the_former_path_is_ignored() {
        let (_root, default_log, separate_log, log) = log_locations();
        start(&separate_log);
        fs::remove_file(log.join(SEGMENT)).expect("removed");
        put_log(&default_log.directory.join("member/log"));
        drop(LogStore::open(wal::Options::new(log.clone())).expect("started"));
        assert!(log.join(SEGMENT).exists());
        drop(DataDirectory::open(&default_log).expect("a data directory"));
        initial_log::create_initial_log(log, Some(MemberId::new(7))).expect("written");
        let error = open_error(&default_log);
        assert!(matches!(error, Error::LogMoved { .. }), "{error}");
    }

    #[test]
    fn log_of_a_replaced_member_is_rejected() {
        let (_root, _, data, log) = log_locations();
        let directory = DataDirectory::open(&data).expect("a data directory");
        initial_log::create_initial_log(log.clone(), Some(MemberId::new(7))).expect("a log");
        directory.record_log_path().expect("recorded");
        drop(directory);
        drop(DataDirectory::open(&data).expect("the same log"));
        fs::remove_dir_all(&log).expect("removed");
        initial_log::create_initial_log(log, Some(MemberId::new(7))).expect("another log");
        let error = open_error(&data);
        assert!(matches!(error, Error::OtherLog(_)), "{error}");
    }

    #[test]
    fn unreadable_former_path_matters_only_without_another_log() {
        let (_root, default_log, separate_log, log) = log_locations();
        start(&separate_log);
        fs::remove_dir_all(&log).expect("removed");
        // Not a directory any more, so that even its entries cannot be read.
        fs::write(&log, "").expect("written");
        let error = open_error(&default_log);
        assert!(matches!(error, Error::Io { .. }), "{error}");
        put_log(&default_log.directory.join("member/log"));
        start(&default_log);
    }

    #[test]
    fn missing_log_behind_a_symlink_is_not_corruption() {
        let (_root, data, _, disk) = log_locations();
        start(&data);
        let log = data.directory.join("member/log");
        fs::remove_dir_all(&log).expect("removed");
        symlink(&disk, &log).expect("linked");
        let is_missing = || matches!(open_error(&data), Error::LogMissing(_));
        // This holds before the link has been recorded.
        assert!(is_missing());
        fs::remove_dir(&disk).expect("removed");
        assert!(is_missing());
        put_log(&disk);
        start(&data);
        fs::remove_file(&log).expect("removed");
        let error = open_error(&data);
        assert!(matches!(error, Error::LogMoved { .. }), "{error}");
        fs::remove_dir_all(&disk).expect("removed");
        assert!(is_missing());
    }

    #[test]
    fn missing_log_on_another_disk_is_not_corruption() {
        for (log, is_one_disk, expected) in [
            ("/data/member/log", true, DEFAULT_LOG_DIR),
            ("/data/member/log", false, "/data/member/log"),
            ("/data/log", true, "/data/log"),
        ] {
            let name = name_without_links(log.into(), Path::new("/data/member"), is_one_disk);
            assert_eq!(name, Path::new(expected));
        }

        // The marker file of a member whose log is on a disk that is not mounted.
        let (_root, data) = new_location();
        start(&data);
        let member = data.directory.join("member");
        let log = member.canonicalize().expect("a path").join("log");
        let marker = format!(r#"{{"format":1,"engine":"memory","log":{log:?}}}"#);
        fs::write(member.join(MARKER), marker).expect("written");
        drop(DataDirectory::open(&data).expect("a data directory"));
        fs::remove_file(log.join(SEGMENT)).expect("removed");
        let error = open_error(&data);
        assert!(matches!(error, Error::LogMissing(_)), "{error}");
    }

    #[test]
    fn log_can_leave_the_data_directory_only_if_its_path_is_recorded() {
        let (_root, default_log, separate_log, log) = log_locations();
        start(&default_log);
        put_log(&log);
        // The marker file cannot be replaced.
        let obstacle = default_log.directory.join("member").join(MARKER_TEMPORARY);
        fs::create_dir(&obstacle).expect("created");
        let directory = DataDirectory::open(&separate_log).expect("a data directory");
        directory.record_log_path().expect_err("not recorded");
        drop(directory);
        fs::remove_dir(&obstacle).expect("removed");
        start(&separate_log);

        // When the log returns to its default path, nothing depends on the marker file.
        fs::remove_dir_all(&log).expect("removed");
        fs::create_dir(&obstacle).expect("created");
        start(&default_log);
    }

    #[test]
    fn unreadable_log_directory_is_not_reported_as_missing() {
        let (_root, data) = new_location();
        start(&data);
        let log = data.directory.join("member/log");
        fs::remove_dir_all(&log).expect("removed");
        // A link to itself behaves as a failing disk: it is unknown what it contains.
        symlink(&log, &log).expect("linked");
        let text = open_error(&data).to_string();
        let expected = format!("open {}: ", log.display());
        assert!(text.starts_with(&expected), "{text}");
    }

    #[test]
    fn marker_of_an_earlier_version_without_a_log_path_is_accepted() {
        let (_root, data, _, disk) = log_locations();
        start(&data);
        let member = data.directory.join("member");
        fs::write(member.join(MARKER), EARLIER_MARKER).expect("written");
        fs::remove_dir_all(member.join("log")).expect("removed");
        symlink(&disk, member.join("log")).expect("linked");
        // As on a full disk.
        let obstacle = member.join(MARKER_TEMPORARY);
        fs::create_dir(&obstacle).expect("created");
        start(&data);
        let marker = fs::read_to_string(member.join(MARKER)).expect("a marker file");
        assert_eq!(marker, EARLIER_MARKER);
        fs::remove_dir(&obstacle).expect("removed");
        start(&data);
        fs::remove_file(disk.join(SEGMENT)).expect("removed");
        let error = open_error(&data);
        assert!(matches!(error, Error::LogMissing(_)), "{error}");
    }
}
