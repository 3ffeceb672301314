//! The commands `download` and `upload`, which together copy a backup and its change archive to
//! another location without changing the files. They are the two containers of the Job for a copy.
//!
//! `download` fetches the files into the scratch directory, and `upload` sends them to the new
//! location, so each needs the credentials of one location only. Both can be interrupted and
//! repeated at any point. Both read back everything that they have written.

use std::path::Path;

use anyhow::ensure;

use crate::bucket::BucketArgs;
use crate::changes::{self, ChangeArchive};
use crate::compression::FileDigest;
use crate::location::LocationArgs;
use crate::metastore::snapshot_status;
use crate::save::SavedBackup;

/// The backup in the scratch directory, between `download` and `upload`.
const DOWNLOADED_FILE: &str = "brought.db.gz";

/// Download a backup and its change archive.
#[derive(clap::Args)]
pub(crate) struct DownloadArgs {
    /// SHA-256 of the file in hexadecimal, if known.
    #[arg(long)]
    sha256: Option<String>,
    /// The backup has no change archive, so the key needs no permission to list the bucket.
    #[arg(long, env = changes::WITHOUT_CHANGES_ENV)]
    without_changes: bool,
    #[command(flatten)]
    location: LocationArgs,
}

/// Downloads the backup. Returns its size.
pub(crate) async fn download(args: &DownloadArgs, scratch: &Path) -> anyhow::Result<String> {
    let from = &args.location;
    let to = downloaded_backup(scratch);
    let digest = if args.without_changes {
        copy_without_changes(from, &to).await?
    } else {
        copy(from, &to).await?
    };

    let expected = args.sha256.as_ref();
    ensure!(
        expected.is_none_or(|expected| *expected == digest.sha256),
        "the backup has changed since it was written: its SHA-256 is {}",
        digest.sha256
    );
    Ok(format!("{} bytes", digest.bytes))
}

/// Uploads the downloaded backup to its new location. Returns the revision, size and SHA-256 of the
/// file as JSON (`SavedBackup`), like the command `save`, but without a hash of the keys.
pub(crate) async fn upload(location: &LocationArgs, scratch: &Path) -> anyhow::Result<String> {
    let downloaded = downloaded_backup(scratch);
    let digest = copy(&downloaded, location).await?;

    // The result has the revision and the version, which only the decompressed snapshot shows.
    let snapshot = scratch.join("snapshot.db");
    downloaded.open()?.read(&snapshot).await?;
    let content = snapshot_status(&snapshot).await?;
    Ok(serde_json::to_string(&SavedBackup::new(
        content, digest, None,
    ))?)
}

fn downloaded_backup(scratch: &Path) -> LocationArgs {
    local_location(&scratch.join(DOWNLOADED_FILE))
}

fn local_location(file: &Path) -> LocationArgs {
    LocationArgs {
        place: file.display().to_string(),
        service: BucketArgs::default(),
    }
}

/// Copies a backup and its change archive. Returns the size and the hash of the backup's file.
async fn copy(from: &LocationArgs, to: &LocationArgs) -> anyhow::Result<FileDigest> {
    let digest = copy_without_changes(from, to).await?;
    ChangeArchive::for_backup(to)?
        .copy(&ChangeArchive::for_backup(from)?)
        .await?;
    Ok(digest)
}

async fn copy_without_changes(
    from: &LocationArgs,
    to: &LocationArgs,
) -> anyhow::Result<FileDigest> {
    to.open()?.copy(&from.open()?).await
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_copy_equals_its_original_and_includes_the_changes() {
        let (volume, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let from = volume.path().join("monday.db.gz");
        let to = volume.path().join("copies/monday.db.gz");
        let state = scratch.path().join("state");
        fs::write(&state, "state").unwrap();
        let original = local_location(&from);
        let written = original.open().unwrap().write(&state, None).await.unwrap();
        let changes = ChangeArchive::for_backup(&original).unwrap();
        for name in ["0009-1.changes", "0010-2.changes"] {
            fs::write(scratch.path().join(name), name).unwrap();
            changes.upload(scratch.path(), name).await.unwrap();
        }

        let mut args = DownloadArgs {
            sha256: Some("ab".into()),
            without_changes: true,
            location: original,
        };
        let error = download(&args, scratch.path()).await.unwrap_err();
        assert!(error.to_string().contains(&written.sha256), "{error}");
        args.sha256 = Some(written.sha256.clone());
        download(&args, scratch.path()).await.unwrap();
        let downloaded_changes = scratch.path().join("brought.changes");
        assert!(!downloaded_changes.exists(), "they were not requested");
        args.without_changes = false;
        download(&args, scratch.path()).await.unwrap();
        // A power failure occurred before the first file was durable.
        fs::create_dir(volume.path().join("copies")).unwrap();
        fs::write(&to, "").unwrap();
        // The second run continues where the first one was interrupted.
        for _ in 0..2 {
            let copied = copy(&downloaded_backup(scratch.path()), &local_location(&to))
                .await
                .unwrap();
            assert_eq!(copied, written);
        }
        assert!(fs::read(&from).unwrap() == fs::read(&to).unwrap());
        let all = scratch.path().join("all");
        let copied = ChangeArchive::for_backup(&local_location(&to)).unwrap();
        copied.download_all(&all).await.unwrap();
        let expected = "0009-1.changes0010-2.changes";
        assert_eq!(fs::read_to_string(&all).unwrap(), expected);
    }

    #[tokio::test]
    async fn a_copy_never_replaces_another_file() {
        let (scratch, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let to = new.path().join("copy.db.gz");
        fs::write(scratch.path().join(DOWNLOADED_FILE), "original").unwrap();
        fs::write(&to, "another").unwrap();
        let result = copy(&downloaded_backup(scratch.path()), &local_location(&to)).await;
        assert!(result.is_err());
        assert_eq!(fs::read_to_string(&to).unwrap(), "another");
    }
}
