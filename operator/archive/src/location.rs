//! Reads, writes, lists and deletes the files of backups and change archives. A file is in a bucket
//! or on a mounted volume, and the commands treat both alike through [`BackupLocation`].
//!
//! Guarantees:
//! - A file is either complete or does not exist.
//! - After `write` has returned, the file survives a power failure.
//! - No file is overwritten, provided that the credentials may read it.
//! - The required memory does not depend on the size of the file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use sha2::{Digest as _, Sha256};
use tokio::fs::File;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, sink};

use crate::bucket::{self, BucketArgs};
use crate::compression::{BackupHeader, Decompressor, FileDigest, compress, to_hex};

/// Size of one part of an upload. Buckets allow 10,000 parts, so a file can have 156 GiB.
const PART_BYTES: usize = 16 * 1024 * 1024;
const MAX_CONCURRENT_PARTS: usize = 2;
/// Suffix of the backups whose header names their source cluster.
const BACKUP_SUFFIX: &str = ".db.gz";
/// Number of bytes at the start of a backup that are enough to read that header.
const HEADER_BYTES: u64 = 1024;
/// Number of files whose headers are read concurrently.
const MAX_CONCURRENT_READS: usize = 16;

/// The location of a file, and how to access it. The credentials of a bucket come from the
/// environment: see [`bucket`].
#[derive(clap::Args, Clone)]
pub(crate) struct LocationArgs {
    /// The file: a local path, or a URL in a bucket such as `s3://<bucket>/<path>`.
    #[arg(long)]
    pub(crate) place: String,
    #[command(flatten)]
    pub(crate) service: BucketArgs,
}

/// The location of a file, or of a directory with files.
pub(crate) struct BackupLocation {
    store: Arc<dyn ObjectStore>,
    path: object_store::path::Path,
    /// The path if the location is on a mounted volume; `None` in a bucket.
    local: Option<PathBuf>,
}

/// The file of a backup in a directory.
pub(crate) struct ListedBackup {
    pub(crate) name: String,
    /// The Unix time at which the file was written, according to the storage.
    pub(crate) modified: i64,
    /// The source cluster and the time from the file's header, if it has them. An error says why
    /// the file cannot be read.
    pub(crate) header: Result<Option<BackupHeader>, String>,
}

impl LocationArgs {
    /// Returns the location. A file need not exist there yet.
    pub(crate) fn open(&self) -> anyhow::Result<BackupLocation> {
        if self.place.starts_with('/') {
            return Ok(BackupLocation {
                store: Arc::new(LocalFileSystem::new()),
                path: object_store::path::Path::from_absolute_path(&self.place)?,
                local: Some(PathBuf::from(&self.place)),
            });
        }
        let (store, path) = bucket::open(&self.place, &self.service)?;
        Ok(BackupLocation {
            store,
            path,
            local: None,
        })
    }
}

impl BackupLocation {
    /// Returns the size of the file, if it exists.
    pub(crate) async fn size(&self) -> anyhow::Result<Option<u64>> {
        match self.store.head(&self.path).await {
            Ok(metadata) => Ok(Some(metadata.size)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            // AWS returns this for a missing file if the key may not list the bucket, and backups
            // must work with such a key. A file that the key may not read gives the same response,
            // and so counts as missing, too. A backup's file is named after its UID, so
            // only a repeated run for the same backup can then overwrite it.
            Err(object_store::Error::PermissionDenied { .. }) => Ok(None),
            Err(error) => Err(error).with_context(|| format!("looking for {}", self.path)),
        }
    }

    /// Returns the size of a file that an interrupted run may have written, and makes the file
    /// durable; `None` if there is no file. An empty file, which a power failure may leave, is
    /// deleted and counts as missing.
    pub(crate) async fn sync_existing(&self) -> anyhow::Result<Option<u64>> {
        let size = self.size().await?;
        if size == Some(0) {
            self.remove().await?;
            return Ok(None);
        }
        if size.is_some() {
            self.sync_if_local().await?;
        }
        Ok(size)
    }

    /// Makes a local file durable.
    async fn sync_if_local(&self) -> anyhow::Result<()> {
        let Some(path) = &self.local else {
            return Ok(());
        };
        let syncing = || format!("syncing {}", path.display());
        sync_file(path).await.with_context(syncing)
    }

    /// Writes a compressed copy of a local file. `header` has the source cluster and the time for
    /// the copy. Fails if a file exists at this location already.
    pub(crate) async fn write(
        &self,
        from: &Path,
        header: Option<&BackupHeader>,
    ) -> anyhow::Result<FileDigest> {
        let exists = self.size().await?.is_some();
        ensure!(!exists, "{} exists already", self.path);

        let mut file = File::open(from).await?;
        let mut copy = self.writer();
        let digest = compress(&mut file, &mut copy, header).await;
        self.commit_copy(copy, digest.map_err(Into::into)).await
    }

    /// Copies a file from another location without changing it, and reads the copy back to compare
    /// it. An existing file is not overwritten unless it is empty, and must have the same content
    /// as the original.
    pub(crate) async fn copy(&self, from: &Self) -> anyhow::Result<FileDigest> {
        // If the copy exists already, the original is read only to compute its size and hash.
        let original = if self.sync_existing().await?.is_some() {
            from.copy_to(&mut sink()).await?
        } else {
            let mut copy = self.writer();
            let result = from.copy_to(&mut copy).await;
            self.commit_copy(copy, result).await?
        };

        let written = self.copy_to(&mut sink()).await?;
        ensure!(
            written == original,
            "{} has the SHA-256 {}, but its original has {}",
            self.path,
            written.sha256,
            original.sha256
        );
        Ok(written)
    }

    /// Copies the file to a stream. Returns its size and hash.
    async fn copy_to(&self, to: &mut (impl AsyncWrite + Unpin)) -> anyhow::Result<FileDigest> {
        let reading = || format!("reading {}", self.path);
        let mut hash = Sha256::new();
        let mut bytes = 0;

        let object = self.store.get(&self.path).await.with_context(reading)?;
        let mut chunks = object.into_stream();
        while let Some(chunk) = chunks.try_next().await.with_context(reading)? {
            hash.update(&chunk);
            bytes += chunk.len() as u64;
            to.write_all(&chunk).await?;
        }
        let sha256 = to_hex(hash);
        Ok(FileDigest { sha256, bytes })
    }

    fn writer(&self) -> BufWriter {
        BufWriter::with_capacity(self.store.clone(), self.path.clone(), PART_BYTES)
            .with_max_concurrency(MAX_CONCURRENT_PARTS)
    }

    /// Publishes `copy` if `result` says that it was written completely, and discards it otherwise.
    async fn commit_copy(
        &self,
        mut copy: BufWriter,
        result: anyhow::Result<FileDigest>,
    ) -> anyhow::Result<FileDigest> {
        let writing = || format!("writing {}", self.path);
        let digest = match result {
            Ok(digest) => digest,
            Err(error) => {
                // The provider charges for uploaded parts until they are deleted.
                if let Err(cleanup_error) = copy.abort().await {
                    eprintln!(
                        "failed to delete uploaded parts of {}: {cleanup_error}",
                        self.path
                    );
                }
                return Err(error).with_context(writing);
            }
        };

        copy.shutdown().await.with_context(writing)?;
        self.sync_if_local().await?;
        Ok(digest)
    }

    /// Writes the decompressed content into a local file. Returns the SHA-256 of the stored file in
    /// hexadecimal.
    pub(crate) async fn read(&self, to: &Path) -> anyhow::Result<String> {
        let reading = || format!("reading {}", self.path);
        let mut file = File::create(to).await?;
        let mut hash = Sha256::new();
        let mut decompressor = Decompressor::new();

        let object = self.store.get(&self.path).await.with_context(reading)?;
        let mut chunks = object.into_stream();
        while let Some(chunk) = chunks.try_next().await.with_context(reading)? {
            hash.update(&chunk);
            let result = decompressor.unpack(&chunk, &mut file).await;
            result.with_context(reading)?;
        }

        let remaining = decompressor.finish().with_context(reading)?;
        file.write_all(&remaining).await?;
        file.flush().await?;
        Ok(to_hex(hash))
    }

    /// Returns a small file as it is stored.
    pub(crate) async fn read_stored(&self) -> anyhow::Result<Vec<u8>> {
        let reading = || format!("reading {}", self.path);
        let object = self.store.get(&self.path).await.with_context(reading)?;
        Ok(object.bytes().await.with_context(reading)?.into())
    }

    /// Returns the location of a file in this directory.
    pub(crate) fn child(&self, name: &str) -> Self {
        Self {
            store: self.store.clone(),
            path: self.path.clone().join(name),
            local: self.local.as_ref().map(|directory| directory.join(name)),
        }
    }

    /// Returns the names of the files in this directory.
    pub(crate) async fn names(&self) -> anyhow::Result<Vec<String>> {
        let files: Vec<_> = self
            .store
            .list(Some(&self.path))
            .try_collect()
            .await
            .with_context(|| format!("listing {}", self.path))?;
        let name = |file: &ObjectMeta| file.location.filename().map(str::to_owned);
        Ok(files.iter().filter_map(name).collect())
    }

    /// Returns the backups in this directory, including those that cannot be read.
    pub(crate) async fn backups(&self) -> anyhow::Result<Vec<ListedBackup>> {
        let listing = self.store.list_with_delimiter(Some(&self.path)).await;
        let listing = listing.with_context(|| format!("listing {}", self.path))?;
        let is_backup = |name: &str, size: u64| name.ends_with(BACKUP_SUFFIX) && size > 0;
        let files = listing.objects.into_iter().filter_map(|file| {
            let name = file.location.filename()?.to_owned();
            is_backup(&name, file.size).then_some((name, file))
        });

        let headers = files.map(|(name, file)| async move {
            let start = 0..file.size.min(HEADER_BYTES);
            let start = self.store.get_range(&file.location, start).await;
            let header = start.map(|start| BackupHeader::read(&start));
            ListedBackup {
                name,
                modified: file.last_modified.timestamp(),
                header: header.map_err(|error| error.to_string()),
            }
        });

        let backups = stream::iter(headers).buffer_unordered(MAX_CONCURRENT_READS);
        Ok(backups.collect().await)
    }

    /// Deletes a local directory, including files that an interrupted run has left. It does nothing
    /// in a bucket, which has no directories.
    pub(crate) fn remove_directory(&self) -> anyhow::Result<()> {
        match self.local.as_ref().map(std::fs::remove_dir_all) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Deletes the file, if it exists.
    pub(crate) async fn remove(&self) -> anyhow::Result<()> {
        match self.store.delete(&self.path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("removing {}", self.path)),
        }
    }
}

/// Makes a file and its directory entry durable.
async fn sync_file(path: &Path) -> io::Result<()> {
    File::open(path).await?.sync_all().await?;
    match path.parent() {
        Some(directory) => File::open(directory).await?.sync_all().await,
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    /// Returns bytes that cannot be compressed.
    fn noise(length: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let mut next = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        };
        (0..length).map(|_| next()).collect()
    }

    /// Checks that a written file can be read, is not overwritten, and can be deleted.
    async fn check_write_read_and_remove(location: &BackupLocation, bytes: &[u8]) {
        let scratch = tempfile::tempdir().unwrap();
        let (from, to) = (scratch.path().join("from"), scratch.path().join("to"));
        std::fs::write(&from, bytes).unwrap();
        assert_eq!(location.size().await.unwrap(), None);
        let digest = location.write(&from, None).await.unwrap();
        assert_eq!(location.size().await.unwrap(), Some(digest.bytes));
        assert_eq!(location.read(&to).await.unwrap(), digest.sha256);
        assert!(
            std::fs::read(&to).unwrap() == bytes,
            "it comes back changed"
        );
        assert!(location.write(&from, None).await.is_err());
        location.remove().await.unwrap();
        assert!(location.read(&to).await.is_err());
        location.remove().await.unwrap();
    }

    #[tokio::test]
    async fn a_bucket_stores_single_and_multipart_uploads() {
        let location = BackupLocation {
            store: Arc::new(InMemory::new()),
            path: object_store::path::Path::parse("orders/monday.db").unwrap(),
            local: None,
        };
        check_write_read_and_remove(&location, b"small").await;
        check_write_read_and_remove(&location, &noise(2 * PART_BYTES + 1)).await;
    }

    #[tokio::test]
    async fn missing_directories_on_a_volume_are_created() {
        let volume = tempfile::tempdir().unwrap();
        let file = volume.path().join("orders/monday.db");
        let location = LocationArgs {
            place: file.display().to_string(),
            service: BucketArgs::default(),
        };
        check_write_read_and_remove(&location.open().unwrap(), b"small").await;
        check_write_read_and_remove(&location.open().unwrap(), &noise(2 * PART_BYTES + 1)).await;
        let entries = std::fs::read_dir(volume.path().join("orders")).unwrap();
        assert_eq!(entries.count(), 0, "something is left beside the file");
    }
}
