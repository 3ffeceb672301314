//! The flags of a member's own backups.

use std::ffi::OsStr;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use metastore_backup::{Limits, Options};
use metastore_data_dir::Location;

use super::ConfigError;
use crate::flag::values::Values;

/// The default size holds this many full stores, because one snapshot may have half of it.
const STORES_BY_DEFAULT: u64 = 4;
const MIN_DEFAULT_BYTES: u64 = 8 << 30;
const MIN_BYTES: u64 = 1 << 20;
/// A number in a configuration file means nanoseconds.
const MIN_RETENTION: Duration = Duration::from_secs(1);
/// The names in a data directory that members and etcd use.
const RESERVED_NAMES: [&str; 6] = [
    "member",
    "fixtures",
    "damaged",
    "restoring",
    "metastore",
    "proxy",
];

pub(super) fn options(
    values: &Values,
    data: &Location,
    quota: Option<u64>,
) -> Result<Option<Options>, ConfigError> {
    let Some(directory) = values.some_text("backup-dir").map(PathBuf::from) else {
        return Ok(None);
    };
    let invalid = |flag, value: &dyn ToString, reason| ConfigError::InvalidValue {
        flag,
        value: value.to_string(),
        reason,
    };
    check_place(&directory, data)
        .map_err(|reason| invalid("backup-dir", &directory.display(), reason))?;
    let retention = values.duration("backup-retention");
    if retention.0 != 0 && retention.to_std() < Some(MIN_RETENTION) {
        let reason = "it is less than a second; add a unit, as in 72h";
        return Err(invalid("backup-retention", &retention, reason));
    }
    let of_quota = quota.unwrap_or_default().saturating_mul(STORES_BY_DEFAULT);
    let max_bytes = match values.unsigned("backup-max-bytes") {
        0 => of_quota.max(MIN_DEFAULT_BYTES),
        bytes @ ..MIN_BYTES => {
            let reason = "it is less than 1 MiB; add a unit, as in 20Gi";
            return Err(invalid("backup-max-bytes", &bytes, reason));
        }
        bytes => bytes,
    };
    let member_directories = data.log_directory.iter().chain([&data.directory]);
    Ok(Some(Options {
        directory,
        limits: Limits {
            retention: retention.positive().unwrap_or(Duration::MAX),
            max_bytes,
        },
        member_directories: member_directories.cloned().collect(),
    }))
}

/// Rejects a directory that a restore or a repair would replace, or that would prevent them.
fn check_place(backups: &Path, data: &Location) -> Result<(), &'static str> {
    let text = backups.to_string_lossy();
    if text.contains("://") || text.starts_with('~') {
        return Err("name a local directory, without a scheme or ~");
    }
    let resolve = |path: &Path| absolute(path).unwrap_or_else(|_| path.to_owned());
    let (backups, log) = (resolve(backups), data.log_directory.as_deref().map(resolve));
    let is_reserved = |name: &OsStr| RESERVED_NAMES.iter().any(|reserved| name == *reserved);
    let inside = backups.strip_prefix(resolve(&data.directory)).ok();
    let names = inside.map(|path| Vec::from_iter(path.iter()));
    let is_usable = match names.as_deref() {
        Some([name]) => !is_reserved(name) && log.as_ref() != Some(&backups),
        Some(names) => names.contains(&OsStr::new("..")),
        None => log.is_none_or(|log| !backups.starts_with(log)),
    };
    is_usable.then_some(()).ok_or(
        "name a folder of its own beside `member`, such as <data-dir>/backups, or one outside --data-dir and --wal-dir",
    )
}

#[cfg(test)]
mod tests {
    use metastore_engine::Kind;

    use super::*;

    #[test]
    fn backups_are_beside_the_files_of_the_member_or_elsewhere() {
        let data = Location {
            directory: "/data/".into(),
            log_directory: Some("/wal".into()),
            engine: Kind::Memory,
        };
        for usable in ["/data/backups/", "/data-backups", "/data/../backups"] {
            assert_eq!(check_place(usable.as_ref(), &data), Ok(()), "{usable}");
        }
        for rejected in [
            "/data",
            "/data/./member",
            "/data/a/b",
            "/wal/a",
            "s3://a",
            "~/a",
        ] {
            assert!(check_place(rejected.as_ref(), &data).is_err(), "{rejected}");
        }
    }
}
