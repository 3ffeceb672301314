//! Uploads, downloads, copies and deletes the change archive of a backup. The archive is a
//! directory next to the backup's file: `monday.changes` for `monday.db.gz`. `metastore follow`
//! creates the files in it, whose names sort in the order of the changes. They are stored
//! compressed.

use std::path::Path;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;

use crate::compression::unpack;
use crate::location::{BackupLocation, LocationArgs};

/// Environment variable with which the operator tells the commands `download` and `remove` that a
/// backup has no change archive. It is a variable because earlier versions of this binary ignore an
/// unknown variable, but would reject an unknown argument.
pub(crate) const WITHOUT_CHANGES_ENV: &str = "METASTORE_WITHOUT_CHANGES";
const DIRECTORY_SUFFIX: &str = ".changes";
const BACKUP_SUFFIXES: [&str; 2] = [".db.gz", ".db"];
const COMPRESSED_SUFFIX: &str = ".gz";
/// Number of concurrent requests. Several are sent at once, because most files are small.
const MAX_CONCURRENT_DOWNLOADS: usize = 16;

/// The change archive of one backup, by the location of its directory.
pub(crate) struct ChangeArchive(BackupLocation);

impl ChangeArchive {
    /// Returns the change archive of the backup at this location.
    pub(crate) fn for_backup(backup: &LocationArgs) -> anyhow::Result<Self> {
        let mut directory = backup.clone();
        directory.place = directory_for(&backup.place);
        Ok(Self(directory.open()?))
    }

    /// Returns the names of the files in order. They are the names that `metastore follow` has
    /// given them, without the suffix of the compression.
    async fn names(&self) -> anyhow::Result<Vec<String>> {
        let files = self.0.names().await?.into_iter();
        let mut names: Vec<_> = files
            .filter_map(|name| name.strip_suffix(COMPRESSED_SUFFIX).map(str::to_owned))
            // The directory may contain files of other software, such as `._<name>` on a volume
            // that macOS has mounted.
            .filter(|name| name.ends_with(".changes") && !name.starts_with('.'))
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    fn file_location(&self, name: &str) -> BackupLocation {
        self.0.child(&format!("{name}{COMPRESSED_SUFFIX}"))
    }

    /// Downloads the newest file into a local directory, if there is one. Returns its name. An
    /// empty file, which a power failure may have left, is deleted from the archive, and the file
    /// before it is taken.
    pub(crate) async fn download_newest(&self, to: &Path) -> anyhow::Result<Option<String>> {
        for name in self.names().await?.into_iter().rev() {
            let location = self.file_location(&name);
            if location.sync_existing().await?.is_some() {
                location.read(&to.join(&name)).await?;
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Uploads a local file, unless the archive already has a file with this name that is not
    /// empty. Such a file has the same content.
    pub(crate) async fn upload(&self, directory: &Path, name: &str) -> anyhow::Result<()> {
        let location = self.file_location(name);
        if location.sync_existing().await?.is_none() {
            location.write(&directory.join(name), None).await?;
        }
        Ok(())
    }

    /// Copies all files of another change archive.
    pub(crate) async fn copy(&self, from: &Self) -> anyhow::Result<()> {
        let names = from.names().await?;
        let copied = names.iter().map(|name| {
            let original = from.file_location(name);
            let copy = self.file_location(name);
            async move { copy.copy(&original).await }
        });
        let mut copied = stream::iter(copied).buffer_unordered(MAX_CONCURRENT_DOWNLOADS);
        while copied.try_next().await?.is_some() {}
        Ok(())
    }

    /// Downloads all files into a single uncompressed one.
    pub(crate) async fn download_all(&self, to: &Path) -> anyhow::Result<()> {
        let names = self.names().await?;
        ensure!(!names.is_empty(), "the backup has no archived changes");

        let mut file = File::create(to).await?;
        let contents = names.iter().map(|name| {
            let location = self.file_location(name);
            async move { anyhow::Ok((name, location.read_stored().await?)) }
        });
        let mut contents = stream::iter(contents).buffered(MAX_CONCURRENT_DOWNLOADS);
        while let Some((name, content)) = contents.try_next().await? {
            let unpacked = unpack(&content, &mut file).await;
            unpacked.with_context(|| format!("reading {name}"))?;
        }
        Ok(file.flush().await?)
    }

    /// Deletes the change archive, if it exists.
    pub(crate) async fn remove(&self) -> anyhow::Result<()> {
        let names = self.0.names().await?;
        let removed = names.iter().map(|name| {
            let location = self.0.child(name);
            async move { location.remove().await }
        });
        let mut removed = stream::iter(removed).buffer_unordered(MAX_CONCURRENT_DOWNLOADS);
        while removed.try_next().await?.is_some() {}
        self.0.remove_directory()
    }
}

/// Returns the directory of a backup's change archive.
fn directory_for(backup: &str) -> String {
    let mut suffixes = BACKUP_SUFFIXES.iter();
    let name = suffixes.find_map(|suffix| backup.strip_suffix(suffix));
    format!("{}{DIRECTORY_SUFFIX}", name.unwrap_or(backup))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::BucketArgs;

    #[test]
    fn a_change_archive_is_next_to_its_backup() {
        for (backup, directory) in [
            (
                "s3://backups/orders/monday.db.gz",
                "s3://backups/orders/monday.changes",
            ),
            ("/backups/monday.db", "/backups/monday.changes"),
            ("/backups/monday", "/backups/monday.changes"),
        ] {
            assert_eq!(directory_for(backup), directory);
        }
    }

    #[tokio::test]
    async fn change_files_are_concatenated_in_order() {
        let volume = tempfile::tempdir().unwrap();
        let scratch = tempfile::tempdir().unwrap();
        let backup = LocationArgs {
            place: volume.path().join("monday.db.gz").display().to_string(),
            service: BucketArgs::default(),
        };
        let changes = ChangeArchive::for_backup(&backup).unwrap();
        let all = scratch.path().join("all");
        assert!(changes.download_all(&all).await.is_err());
        assert_eq!(changes.download_newest(scratch.path()).await.unwrap(), None);
        for name in ["0009-1.changes", "0010-2.changes", "0010-3.changes"] {
            std::fs::write(scratch.path().join(name), name).unwrap();
            changes.upload(scratch.path(), name).await.unwrap();
            // The response was lost.
            changes.upload(scratch.path(), name).await.unwrap();
        }
        for stray in ["notes.gz", "._0009-1.changes.gz"] {
            std::fs::write(volume.path().join("monday.changes").join(stray), "x").unwrap();
        }
        changes.download_all(&all).await.unwrap();
        let expected = "0009-1.changes0010-2.changes0010-3.changes";
        assert_eq!(std::fs::read_to_string(&all).unwrap(), expected);
        // A power failure occurred before the newest file was durable.
        let truncated = volume.path().join("monday.changes/0011-4.changes.gz");
        std::fs::write(&truncated, "").unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let last = changes.download_newest(elsewhere.path()).await.unwrap();
        assert_eq!(last.as_deref(), Some("0010-3.changes"));
        let downloaded = elsewhere.path().join("0010-3.changes");
        assert_eq!(
            std::fs::read_to_string(downloaded).unwrap(),
            "0010-3.changes"
        );
        assert!(!truncated.exists());
        changes.remove().await.unwrap();
        assert_eq!(std::fs::read_dir(volume.path()).unwrap().count(), 0);
        changes.remove().await.unwrap();
    }
}
