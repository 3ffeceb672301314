//! Interprets the `--backup-` flags, with which a member keeps backups of its own. The command
//! `metastore backup` has the same limits, and uses this module for them too.

use std::path::{Path, PathBuf};
use std::time::Duration;

use metastore_backup::{Limits, Options};
use metastore_data_dir::Location;

use super::ConfigError;
use crate::duration::GoDuration;
use crate::flag::values::Values;

/// The default of `--backup-max-bytes` is this many times the store's quota, because a single
/// snapshot is allowed only half of that limit.
const STORES_BY_DEFAULT: u64 = 4;
const MIN_DEFAULT_BYTES: u64 = 8 << 30;
const MIN_BYTES: u64 = 1 << 20;
/// A shorter retention is rejected as a probable mistake, because a number without a unit in a
/// configuration file means nanoseconds.
const MIN_RETENTION: Duration = Duration::from_secs(1);

/// Returns the options of the backups, or none if `--backup-dir` is not set. `quota` is the store's
/// quota in bytes.
pub(super) fn options(
    values: &Values,
    data: &Location,
    quota: Option<u64>,
) -> Result<Option<Options>, ConfigError> {
    let Some(directory) = values.some_text("backup-dir").map(PathBuf::from) else {
        return Ok(None);
    };
    check_place(&directory, data)
        .map_err(|reason| invalid("backup-dir", &directory.display(), reason))?;

    let flags = LimitFlags {
        retention: values.duration("backup-retention"),
        max_bytes: values.unsigned("backup-max-bytes"),
        reserve_bytes: values.unsigned("backup-reserve-bytes"),
    };
    Ok(Some(Options {
        directory,
        limits: flags.limits(quota.unwrap_or_default())?,
        member: data.clone(),
    }))
}

/// The flags that a member shares with `metastore backup`.
pub(crate) struct LimitFlags {
    pub(crate) retention: GoDuration,
    pub(crate) max_bytes: u64,
    pub(crate) reserve_bytes: u64,
}

impl LimitFlags {
    /// Returns the limits for a store with this quota.
    pub(crate) fn limits(&self, quota_bytes: u64) -> Result<Limits, ConfigError> {
        let retention = self.retention;
        // A retention of 0 means no limit. A negative one is converted to `None`, and so is
        // rejected.
        if retention.0 != 0 && retention.to_std() < Some(MIN_RETENTION) {
            let reason = "it is less than a second; add a unit, as in 72h";
            return Err(invalid("backup-retention", &retention, reason));
        }

        let of_quota = quota_bytes.saturating_mul(STORES_BY_DEFAULT);
        let max_bytes = size("backup-max-bytes", self.max_bytes)?;
        Ok(Limits {
            retention: retention.positive().unwrap_or(Duration::MAX),
            max_bytes: max_bytes.unwrap_or(of_quota.max(MIN_DEFAULT_BYTES)),
            reserve_bytes: size("backup-reserve-bytes", self.reserve_bytes)?,
        })
    }
}

fn invalid(flag: &'static str, value: &dyn ToString, reason: &'static str) -> ConfigError {
    ConfigError::InvalidValue {
        flag,
        value: value.to_string(),
        reason,
    }
}

/// Returns the value of a flag for a size, or none if the value is 0, which selects the default.
fn size(flag: &'static str, bytes: u64) -> Result<Option<u64>, ConfigError> {
    match bytes {
        0 => Ok(None),
        1..MIN_BYTES => Err(invalid(
            flag,
            &bytes,
            "it is less than 1 MiB; add a unit, as in 20Gi",
        )),
        _ => Ok(Some(bytes)),
    }
}

/// Rejects a path that looks like a URL, or that starts with a `~` which no shell has expanded.
pub(crate) fn check_local(backups: &Path) -> Result<(), &'static str> {
    let text = backups.to_string_lossy();
    if text.contains("://") || text.starts_with('~') {
        return Err("name a local directory, without a scheme or ~");
    }
    Ok(())
}

/// Does the check of `check_local`, and also rejects a path that a restore or a repair of the
/// member's own directories would replace, or that would prevent those operations.
fn check_place(backups: &Path, data: &Location) -> Result<(), &'static str> {
    check_local(backups)?;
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
