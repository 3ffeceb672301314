//! The flags of a point-in-time recovery, and the report of what a restore has reached.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use metastore_data_dir::change_archive::{
    ArchiveReader, ReachedTime, RecoveryTarget, Replayed, format_time, parse_time, unix_millis,
};

use super::progress::ProgressPrinter;
use crate::duration::GoDuration;

#[derive(Args)]
pub(super) struct RecoveryArgs {
    /// Changes after the snapshot: the directory of `metastore archive-changes`, or its files concatenated in the order of their names. Files may be compressed with gzip.
    #[arg(long, value_name = "PATH")]
    pub(super) changes: Option<PathBuf>,
    /// Restore the changes up to this revision.
    #[arg(
        long,
        value_name = "REVISION",
        requires = "changes",
        conflicts_with = "until_time"
    )]
    until_revision: Option<i64>,
    /// Restore the state at this time, such as 2026-11-23T20:40:52Z or 2026-11-23T21:40:52.5+01:00, or this long ago, such as 20m.
    #[arg(long, value_name = "TIME", requires = "changes", value_parser = |text: &str| time(text, SystemTime::now()))]
    until_time: Option<i64>,
}

impl RecoveryArgs {
    /// Opens the archive, if the flags name one.
    pub(super) fn open(
        &self,
        progress: &ProgressPrinter,
    ) -> anyhow::Result<Option<(ArchiveReader, RecoveryTarget)>> {
        let Some(path) = &self.changes else {
            return Ok(None);
        };
        let archive = ArchiveReader::open(path)?;
        for path in &archive.ignored {
            progress.print(&format!(
                "ignoring {}: it is not named like a file of changes",
                path.display()
            ));
        }
        let target = match (self.until_revision, self.until_time) {
            (Some(revision), _) => RecoveryTarget::Revision(revision),
            (None, Some(time)) => RecoveryTarget::Time(time),
            (None, None) => RecoveryTarget::End,
        };
        Ok(Some((archive, target)))
    }
}

/// Describes the revision and the time of the restored state, and what could not be verified.
pub(super) fn describe_reached(
    replayed: Option<Replayed>,
    revision: i64,
    snapshot: &Path,
) -> String {
    let mut text = String::new();
    if let Some(replayed) = replayed {
        if replayed.has_legacy_files {
            text += "an earlier version has archived changes without checksums, so damage and short gaps may go unnoticed\n";
        }
        if !replayed.is_history_compared {
            text += "the archive has no change or hash that shows whether it belongs to this snapshot\n";
        }
        text += &format!(
            "the snapshot has revision {}, and the applied changes go up to {}\n",
            replayed.snapshot, replayed.revision
        );
    }
    let (revision, time) = replayed.map_or((revision, ReachedTime::Unknown), |replayed| {
        (replayed.revision, replayed.time)
    });
    let time = match time {
        ReachedTime::At(time) => format!("at {}", format_time(time)),
        ReachedTime::Before(time) => format!("at an unknown time before {}", format_time(time)),
        // etcd's format has no time.
        ReachedTime::Unknown => match snapshot.metadata().and_then(|file| file.modified()) {
            Ok(time) => format!(
                "of the snapshot, whose file was last modified at {}",
                format_time(unix_millis(time))
            ),
            Err(_) => "of the snapshot".to_owned(),
        },
    };
    format!("{text}reached revision {revision}, the state {time}")
}

/// Parses a time, or a duration before `now`. Returns Unix time in milliseconds.
fn time(text: &str, now: SystemTime) -> Result<i64, &'static str> {
    let text = text.trim();
    let ago = || now.checked_sub(GoDuration::parse(text).ok()?.positive()?);
    parse_time(text).or_else(|| ago().map(unix_millis)).ok_or(
        "expected a time with its zone, such as 2026-11-23T20:40:52Z or 2026-11-23T21:40:52+01:00, or a duration before now, such as 20m",
    )
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_duration_is_a_time_before_now() {
        let now = UNIX_EPOCH + Duration::from_secs(3600);
        assert_eq!(time("20m", now), Ok(2_400_000));
        assert_eq!(time("1970-01-01T00:40:00Z", now), Ok(2_400_000));
        for text in ["20", "-20m", "00:40"] {
            assert!(time(text, now).is_err(), "{text}");
        }
    }
}
