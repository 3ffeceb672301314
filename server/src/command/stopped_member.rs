//! Opens the data directory of a member that does not run, for `defrag`, `snapshot save` and
//! `etcdutl migrate`.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use metastore_data_dir::etcd::current_data_dir;
use metastore_data_dir::{DataDirectory, Error};
use metastore_engine::Kind;

use crate::duration::GoDuration;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Opens and locks the directory, and returns it with the kind of its engine. A data directory of
/// etcd is not changed.
///
/// While another process uses the directory, this retries until `timeout` has passed. A timeout of
/// 0 means no limit, and `None` means a single attempt.
pub(super) fn open(
    directory: &Path,
    timeout: Option<GoDuration>,
) -> anyhow::Result<(DataDirectory, Kind)> {
    let start = Instant::now();
    let limit = match timeout {
        None => Some(Duration::ZERO),
        Some(GoDuration(0)) => None,
        Some(timeout) => Some(timeout.to_std().unwrap_or_default()),
    };

    loop {
        // If the member has imported the data of etcd, its current data directory is that import.
        match DataDirectory::open_existing(&current_data_dir(directory)?) {
            Err(Error::InUse(_)) if limit.is_none_or(|limit| start.elapsed() < limit) => {
                thread::sleep(RETRY_INTERVAL);
            }
            opened => return Ok(opened?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use metastore_data_dir::Location;

    use super::*;

    fn error(directory: &Path, timeout: Option<GoDuration>) -> String {
        let opened = open(directory, timeout);
        opened.expect_err("an error").to_string()
    }

    #[test]
    fn a_directory_in_use_is_opened_when_it_is_free() {
        let root = tempfile::tempdir().expect("a directory");
        let location = Location {
            directory: root.path().join("a.etcd"),
            log_directory: None,
            engine: Kind::Memory,
        };
        let member = DataDirectory::open(&location).expect("a data directory");
        let directory = &location.directory;
        assert!(error(directory, None).contains("in use"));
        let start = Instant::now();
        let timeout = GoDuration::from_millis(200);
        assert!(error(directory, Some(timeout)).contains("in use"));
        assert!(start.elapsed() >= Duration::from_millis(200));
        thread::scope(|scope| {
            let opened = scope.spawn(|| open(directory, Some(GoDuration(0))).map(|(_, kind)| kind));
            drop(member);
            let kind = opened.join().expect("no panic").expect("opened");
            assert_eq!(kind, Kind::Memory);
        });
    }

    #[test]
    fn a_directory_of_etcd_is_not_changed() {
        let directory = tempfile::tempdir().expect("a directory");
        assert!(error(directory.path(), None).contains("holds no data of MetaStore"));
        let member = directory.path().join("member");
        fs::create_dir_all(member.join("snap")).expect("created");
        assert!(error(directory.path(), None).contains("use the etcdutl of etcd"));
        assert_eq!(fs::read_dir(member).expect("readable").count(), 1);
    }
}
