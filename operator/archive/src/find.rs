//! The command `find`, which finds the newest backup of a cluster in a directory. It runs before
//! the restore in the same pod, if the restore asks for the `newest` backup. It needs no object of
//! Kubernetes, because each backup contains the name of its source cluster and its time.
//!
//! `restore` and `prepare` read the result from the scratch directory, which the containers share.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail};

use crate::location::{ListedBackup, LocationArgs};

/// File in the scratch directory with the name of the backup.
const RESULT_FILE: &str = "found";
/// Allowed difference between the clock of the storage and that of the node which wrote a backup.
/// S3 rejects requests with a greater difference.
const MAX_CLOCK_SKEW_SECONDS: i64 = 15 * 60;
/// Maximum length of the error that is quoted for a skipped file. The note with it becomes part of
/// an event.
const MAX_ERROR_CHARS: usize = 300;

/// Find the newest backup of a cluster in a directory.
#[derive(clap::Args)]
pub(crate) struct FindArgs {
    /// Namespace and name of the cluster that was backed up, separated by a slash.
    #[arg(long = "origin", value_name = "ORIGIN")]
    source_cluster: String,
    /// Ignore backups that were taken after this time, in seconds since the Unix epoch.
    #[arg(long)]
    before: Option<i64>,
    /// Report unreadable files that were skipped in a second line of the result.
    #[arg(long, env = "METASTORE_REPORT_SKIPPED")]
    report_skipped: bool,
    #[command(flatten)]
    location: LocationArgs,
}

/// Returns the name of the backup's file, and the note about skipped files if that is requested. It
/// also writes the name into the scratch directory, for the restore.
pub(crate) async fn find(args: &FindArgs, scratch: &Path) -> anyhow::Result<String> {
    let files = args.location.open()?.backups().await?;
    let (name, note) = select(&files, &args.source_cluster, args.before)
        .with_context(|| format!("searching {}", args.location.place))?;
    fs::write(scratch.join(RESULT_FILE), &name)?;

    Ok(match note {
        Some(note) if args.report_skipped => format!("{name}\n{note}"),
        Some(note) => {
            eprintln!("{note}");
            name
        }
        None => name,
    })
}

/// Returns the name of the newest backup of a cluster, and a note if unreadable files were skipped.
///
/// The time of an unreadable file's data is unknown, so that file may be the newest backup, and
/// then the search fails. But the storage knows when the file was written, and its data is older
/// than that. So an unreadable file is skipped if it was written before the snapshot of the
/// selected backup was taken.
fn select(
    files: &[ListedBackup],
    cluster: &str,
    before: Option<i64>,
) -> anyhow::Result<(String, Option<String>)> {
    let unreadable = files
        .iter()
        .filter_map(|file| Some((file, file.header.as_ref().err()?)));
    let found = newest(files, cluster, before);
    let Some((last, error)) = unreadable.clone().max_by_key(|(file, _)| file.modified) else {
        return Ok((found?.1, None));
    };

    let count = unreadable.count();
    let last_name = &last.name;
    match found {
        Ok((time, name)) if last.modified + MAX_CLOCK_SKEW_SECONDS < i64::from(time) => {
            let error: String = error
                .replace('\n', " ")
                .chars()
                .take(MAX_ERROR_CHARS)
                .collect();
            let note = format!(
                "skipped older files that cannot be read ({count}), such as {last_name}: {error}"
            );
            Ok((name, Some(note)))
        }
        Ok((_, name)) => bail!(
            "{last_name} may be the newest backup, but cannot be read: make it readable, or name the file {name} instead of \
             `newest`: {error}"
        ),
        Err(_) => bail!(
            "{last_name} may be the newest backup, but cannot be read, and no readable one matches: {error}"
        ),
    }
}

/// Returns the location of the backup that [`find()`] has found in a directory.
pub(crate) fn found_backup(
    directory: &LocationArgs,
    scratch: &Path,
) -> anyhow::Result<LocationArgs> {
    let name = fs::read_to_string(scratch.join(RESULT_FILE)).context("no backup was found")?;
    let mut file = directory.clone();
    file.place = format!("{}/{name}", directory.place.trim_end_matches('/'));
    Ok(file)
}

/// Returns the time and the name of the newest readable backup of `cluster` that was not taken
/// after `before`.
fn newest(
    files: &[ListedBackup],
    cluster: &str,
    before: Option<i64>,
) -> anyhow::Result<(u32, String)> {
    let count = files.len();
    // These files are readable, but their header names no cluster.
    let unknown = files.iter().filter(|file| file.header == Ok(None)).count();
    let backups = files.iter().filter_map(|file| {
        let header = file.header.as_ref().ok()?.as_ref()?;
        (header.cluster == cluster).then(|| (header.time, file.name.clone()))
    });
    let mut backups: Vec<_> = backups.collect();
    backups.sort_unstable();

    let Some((oldest, _)) = backups.first().cloned() else {
        bail!(
            "there is no backup of {cluster}: of {count} backups, {unknown} do not contain the name of their cluster; \
             to restore one of those, name its file"
        );
    };

    let is_in_time = |time: u32| before.is_none_or(|before| i64::from(time) <= before);
    match backups.into_iter().rfind(|(time, _)| is_in_time(*time)) {
        Some(backup) => Ok(backup),
        None => bail!(
            "all backups of {cluster} are newer than the requested time: the oldest was taken {} seconds later",
            i64::from(oldest) - before.unwrap_or_default()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::BucketArgs;
    use crate::compression::BackupHeader;

    fn backup(name: &str, cluster: &str, time: u32) -> ListedBackup {
        let cluster = cluster.to_owned();
        ListedBackup {
            name: name.to_owned(),
            modified: time.into(),
            header: Ok(Some(BackupHeader { cluster, time })),
        }
    }

    #[test]
    fn an_unreadable_file_is_skipped_only_if_it_cannot_be_the_newest() {
        let select_beside = |modified: i64, before: Option<i64>| {
            let archived = ListedBackup {
                name: "archived".into(),
                modified,
                header: Err("403\nInvalidObjectState".into()),
            };
            let files = [
                backup("monday", "shop/orders", 10_000),
                archived,
                backup("friday", "shop/orders", 50_000),
            ];
            select(&files, "shop/orders", before).map_err(|error| error.to_string())
        };
        let note =
            "skipped older files that cannot be read (1), such as archived: 403 InvalidObjectState";
        assert_eq!(
            select_beside(20_000, None),
            Ok(("friday".into(), Some(note.into())))
        );
        for (modified, before, advice) in [
            (60_000, None, "name the file friday"),
            // The clocks may differ.
            (49_500, None, "name the file friday"),
            (20_000, Some(30_000), "name the file monday"),
            // It may be a later copy of a backup from before that time.
            (40_000, Some(30_000), "name the file monday"),
            (100, Some(5_000), "no readable one matches"),
        ] {
            let error = select_beside(modified, before).unwrap_err();
            assert!(error.starts_with("archived may be the newest"), "{error}");
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn the_newest_backup_of_the_cluster_is_found() {
        let files = || {
            vec![
                backup("c", "shop/orders", 300),
                backup("a", "shop/orders", 100),
                backup("b", "shop/orders", 200),
                backup("d", "shop/invoices", 400),
                ListedBackup {
                    header: Ok(None),
                    ..backup("e", "", 500)
                },
            ]
        };
        let find_newest = |cluster, before| {
            select(&files(), cluster, before)
                .map(|(name, _)| name)
                .map_err(|e| e.to_string())
        };
        assert_eq!(find_newest("shop/orders", None).unwrap(), "c");
        assert_eq!(find_newest("shop/orders", Some(299)).unwrap(), "b");
        assert_eq!(find_newest("shop/orders", Some(100)).unwrap(), "a");
        let too_new = find_newest("shop/orders", Some(90)).unwrap_err();
        assert!(too_new.ends_with("taken 10 seconds later"), "{too_new}");
        let missing = find_newest("test/orders", None).unwrap_err();
        assert!(missing.contains("no backup of test/orders"), "{missing}");
        assert!(missing.contains("of 5 backups, 1 do not"), "{missing}");
    }

    #[tokio::test]
    async fn written_backups_are_found_without_their_change_archives() {
        let (volume, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let state = scratch.path().join("state");
        fs::write(&state, "state").unwrap();
        let directory = LocationArgs {
            place: format!("{}/orders/", volume.path().display()),
            service: BucketArgs::default(),
        };
        let mut args = FindArgs {
            source_cluster: "shop/orders".into(),
            before: None,
            report_skipped: true,
            location: directory.clone(),
        };
        assert!(find(&args, scratch.path()).await.is_err());
        for (name, time) in [("monday.db.gz", 100), ("tuesday.db.gz", 200)] {
            let mut file = directory.clone();
            file.place += name;
            let header = backup(name, "shop/orders", time).header.unwrap();
            let location = file.open().unwrap();
            location.write(&state, header.as_ref()).await.unwrap();
        }
        let changes = volume.path().join("orders/tuesday.changes");
        fs::create_dir(&changes).unwrap();
        fs::write(changes.join("1.db.gz"), "no backup").unwrap();
        fs::write(volume.path().join("orders/etcd.db"), "a snapshot").unwrap();
        let name = find(&args, scratch.path()).await.unwrap();
        assert_eq!(name, "tuesday.db.gz");
        args.before = Some(199);
        find(&args, scratch.path()).await.unwrap();
        let file = found_backup(&directory, scratch.path()).unwrap();
        let copy = scratch.path().join("copy");
        file.open().unwrap().read(&copy).await.unwrap();
        assert!(file.place.ends_with("/orders/monday.db.gz"));
        assert_eq!(fs::read_to_string(copy).unwrap(), "state");
    }
}
