//! The commands `follow` and `check`. `follow` continuously archives the changes of a cluster since
//! a backup, and runs in a Job of its own. `check` is the readiness probe of that Job.
//!
//! A child process, `metastore follow`, writes the changes into local files, and this command
//! uploads each file. After a restart the command first downloads the newest file.
//! `metastore follow` continues after the last change in that file, so no change is missing however
//! often the command is interrupted.

use std::fs;
use std::path::Path;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::FutureExt as _;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::changes::ChangeArchive;
use crate::location::LocationArgs;
use crate::member::ClusterArgs;
use crate::metastore;

/// Subdirectory of the scratch directory for `metastore follow`.
const WORK_DIR: &str = "following";
/// File in the scratch directory that is written whenever the archive has caught up with the
/// cluster. It contains the number of seconds within which it is expected to be written again.
/// `check` compares the file's age with that number.
const HEARTBEAT_FILE: &str = "stored";
/// Time by which the next write of [`HEARTBEAT_FILE`] may be late, for example because a member
/// restarts.
const MAX_HEARTBEAT_DELAY: Duration = Duration::from_secs(20);
/// Timeout for the upload of a file, including retries. A broken connection fails much earlier.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// Time after SIGTERM in which the changes that were already received are uploaded. It exceeds the
/// 20 seconds for which `metastore follow` may wait for changes. It ends before Kubernetes kills
/// the pod, which is after 30 seconds by default.
const STOP_TIMEOUT: Duration = Duration::from_secs(28);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Exit code of `metastore follow` if it cannot continue and a new snapshot is needed.
const EXIT_HISTORY_LOST: i32 = 3;

/// Archive the changes of a cluster since a backup continuously.
#[derive(clap::Args)]
pub(crate) struct ArchiveChangesArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Revision of the backup.
    #[arg(long)]
    after: i64,
    /// Maximum time in seconds until a change is archived.
    #[arg(long)]
    every: u32,
    #[command(flatten)]
    location: LocationArgs,
}

/// Archives changes until the cluster no longer has the revisions that the archive needs next. The
/// result is then `Ok` with the reason, because another attempt would not help. A signal ends the
/// command with an error.
pub(crate) async fn archive_changes(
    args: &ArchiveChangesArgs,
    scratch: &Path,
) -> anyhow::Result<String> {
    let mut sigterm = signal(SignalKind::terminate())?;
    let changes = ChangeArchive::for_backup(&args.location)?;
    let stop = Notify::new();
    let mut storing = pin!(store(
        &args.cluster,
        args.after,
        args.every,
        &changes,
        scratch,
        stop.notified()
    ));

    tokio::select! {
        reason = &mut storing => return reason,
        _ = sigterm.recv() => stop.notify_one(),
    }

    // After a signal the last changes are still uploaded, because the cluster may be deleted
    // together with this pod. That is skipped if the backup's file no longer exists: its change
    // archive is deleted with it, so nothing would ever delete a file that is uploaded now.
    let finish = async {
        if args.location.open()?.size().await?.is_some() {
            storing.await?;
        }
        anyhow::Ok(())
    };
    if let Err(error) = async { timeout(STOP_TIMEOUT, finish).await? }.await {
        eprintln!("the last changes may not be archived: {error:#}");
    }

    // The result is an error, so that the Job starts another pod.
    bail!("terminated by a signal")
}

/// Checks whether all changes were archived a moment ago.
pub(crate) fn check(scratch: &Path) -> anyhow::Result<String> {
    let path = scratch.join(HEARTBEAT_FILE);
    let every = fs::read_to_string(&path).context("no changes are archived yet")?;
    // The file is empty while it is written. The number then counts as 0, which does no harm,
    // because the file is new.
    let every = every.parse::<u64>().unwrap_or_default();

    let age = fs::metadata(path)?
        .modified()?
        .elapsed()
        .unwrap_or_default()
        .as_secs();
    ensure!(
        age <= every + MAX_HEARTBEAT_DELAY.as_secs(),
        "the last changes were archived {age} seconds ago"
    );
    Ok("changes are archived".into())
}

/// Archives the changes after the revision `after`, each within `every` seconds. It ends when
/// `stop` resolves, or when the cluster no longer has the revisions that the archive needs next. In
/// both cases the result is `Ok` with the reason.
pub(crate) async fn store(
    cluster: &ClusterArgs,
    after: i64,
    every: u32,
    changes: &ChangeArchive,
    scratch: &Path,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<String> {
    let directory = scratch.join(WORK_DIR);
    fs::create_dir_all(&directory)?;
    let mut last = changes.download_newest(&directory).await?;

    let mut child = metastore::follow(cluster, after, every, &directory)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("starting metastore")?;
    let stderr = child.stderr.take().context("its stderr")?;
    let last_message = tokio::spawn(metastore::forward_stderr(stderr));
    let stdout = child.stdout.take().context("its stdout")?;
    let mut lines = BufReader::new(stdout).lines();

    // `metastore follow` prints lines that start with the revision it has reached. Each line is the
    // occasion to upload the files that are complete.
    let mut stop = pin!(stop.fuse());
    let mut is_stopped = false;
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line?,
            () = &mut stop => {
                let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
                kill_process(pid.context("metastore has exited")?, Signal::TERM)?;
                is_stopped = true;
                continue;
            }
        };
        let Some(line) = line else { break };

        let previous = last.clone();
        while let Err(error) = upload_completed(&directory, changes, &mut last).await {
            eprintln!("retrying after an error: {error:#}");
            sleep(RETRY_INTERVAL).await;
        }

        let revision = line.split(' ').next().unwrap_or_default();
        if last != previous {
            eprintln!("all changes up to revision {revision} are archived");
        }
        // The line contains only the revision when the cluster has no newer changes.
        if revision == line {
            fs::write(scratch.join(HEARTBEAT_FILE), every.to_string())?;
        }
    }

    if is_stopped && child.wait().await?.success() {
        return Ok("stopped".into());
    }
    wait_for_exit(child, last_message.await?).await
}

/// Uploads every complete file whose name comes after `last`, and advances `last`, which is `None`
/// while the archive has no file. `metastore follow` gives a file the suffix `.changes` when it is
/// complete. After each upload the preceding local file is deleted, so of the uploaded files only
/// the last one is kept in the local directory.
async fn upload_completed(
    directory: &Path,
    changes: &ChangeArchive,
    last: &mut Option<String>,
) -> anyhow::Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.ends_with(".changes") && Some(&name) > last.as_ref() {
            names.push(name);
        }
    }
    names.sort_unstable();

    for name in names {
        timeout(UPLOAD_TIMEOUT, changes.upload(directory, &name)).await??;
        if let Some(former) = last.replace(name) {
            fs::remove_file(directory.join(former))?;
        }
    }
    Ok(())
}

/// Waits until `metastore follow` has exited. Returns its last `message` as `Ok` if the archive
/// cannot be continued, and as an error otherwise.
async fn wait_for_exit(mut child: Child, message: String) -> anyhow::Result<String> {
    let status = child.wait().await?;
    ensure!(
        status.code() == Some(EXIT_HISTORY_LOST),
        "metastore follow: {message}"
    );
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::BucketArgs;

    #[tokio::test]
    async fn each_file_is_uploaded_once_and_the_last_one_remains() {
        let (volume, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let backup = LocationArgs {
            place: volume.path().join("monday.db.gz").display().to_string(),
            service: BucketArgs::default(),
        };
        let changes = ChangeArchive::for_backup(&backup).unwrap();
        let mut last = None;
        let archive = volume.path().join("monday.changes");
        let count = |directory: &Path| fs::read_dir(directory).unwrap().count();
        for (name, files) in [
            ("1-1.changes", 1),
            ("1-2.part", 1),
            ("2-3.changes", 2),
            ("3-4.changes", 3),
        ] {
            fs::write(directory.path().join(name), name).unwrap();
            upload_completed(directory.path(), &changes, &mut last)
                .await
                .unwrap();
            upload_completed(directory.path(), &changes, &mut last)
                .await
                .unwrap();
            assert_eq!(count(&archive), files, "{name}");
        }
        assert_eq!(last.as_deref(), Some("3-4.changes"));
        // An incomplete file is not changed.
        assert_eq!(count(directory.path()), 2);
    }

    #[test]
    fn the_check_fails_without_a_recent_heartbeat() {
        let scratch = tempfile::tempdir().unwrap();
        assert!(check(scratch.path()).is_err());
        let heartbeat = scratch.path().join(HEARTBEAT_FILE);
        let earlier = std::time::SystemTime::now() - 2 * MAX_HEARTBEAT_DELAY;
        for (every, is_recent) in [("3600", true), ("10", false)] {
            fs::write(&heartbeat, every).unwrap();
            let file = fs::File::options().write(true).open(&heartbeat).unwrap();
            file.set_modified(earlier).unwrap();
            assert_eq!(check(scratch.path()).is_ok(), is_recent, "{every}");
        }
    }
}
