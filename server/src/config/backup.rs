//! The flags of a member's own backups.

use std::path::{Path, PathBuf};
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
    let max_bytes = size(values, "backup-max-bytes")?.unwrap_or(of_quota.max(MIN_DEFAULT_BYTES));
    Ok(Some(Options {
        directory,
        limits: Limits {
            retention: retention.positive().unwrap_or(Duration::MAX),
            max_bytes,
            reserve_bytes: size(values, "backup-reserve-bytes")?,
        },
        member: data.clone(),
    }))
}

/// Returns the value of a flag for which 0 means the default.
fn size(values: &Values, flag: &'static str) -> Result<Option<u64>, ConfigError> {
    match values.unsigned(flag) {
        0 => Ok(None),
        bytes @ ..MIN_BYTES => Err(ConfigError::InvalidValue {
            flag,
            value: bytes.to_string(),
            reason: "it is less than 1 MiB; add a unit, as in 20Gi",
        }),
        bytes => Ok(Some(bytes)),
    }
}

fn check_place(backups: &Path, data: &Location) -> Result<(), &'static str> {
    let text = backups.to_string_lossy();
    if text.contains("://") || text.starts_with('~') {
        return Err("name a local directory, without a scheme or ~");
    }
    data.check_backup_path(backups)
}

#[cfg(test)]
mod tests {
    use metastore_engine::Kind;

    use super::*;

    #[test]
    fn backups_need_a_local_directory() {
        let data = Location {
            directory: "/data".into(),
            log_directory: None,
            engine: Kind::Memory,
        };
        assert_eq!(check_place("/backups".as_ref(), &data), Ok(()));
        for rejected in ["/data", "s3://a", "~/a"] {
            assert!(check_place(rejected.as_ref(), &data).is_err(), "{rejected}");
        }
    }
}
