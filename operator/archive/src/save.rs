//! The command `save`, which the Job of a MetaStoreBackup runs. It requests a snapshot from a
//! member, and stores it compressed. It also notes the member's hash of the keys, with which
//! `verify` compares the backup afterwards.
//!
//! The snapshot is downloaded to the local disk first, because the member has to retain the state
//! until the download is complete, and a bucket may be slow.

use std::convert::Infallible;
use std::future::pending;
use std::path::Path;
use std::time::SystemTime;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use crate::archive_changes::store;
use crate::changes::ChangeArchive;
use crate::compression::{BackupHeader, FileDigest};
use crate::error_message::error_message;
use crate::location::{BackupLocation, LocationArgs};
use crate::member::{ClusterArgs, Member, choose_member};
use crate::metastore::{SnapshotStatus, snapshot_status};

/// File in the scratch directory with the description of the written backup, for `verify`.
const RESULT_FILE: &str = "saved.json";
/// Environment variable with the namespace and the name of the source cluster. Other versions of
/// this binary ignore an unknown variable, but would reject an unknown argument.
const SOURCE_CLUSTER_ENV: &str = "METASTORE_ORIGIN";
/// The value that stands for the newest revision in a request for a hash. Such a request never
/// fails because of a compaction.
const LATEST_REVISION: i64 = 0;

/// Create a backup from a member's snapshot.
#[derive(clap::Args)]
pub(crate) struct SaveArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Also archive changes while the backup is written, each within this number of seconds;
    /// `follow` continues that.
    #[arg(long)]
    every: Option<u32>,
    /// Namespace and name of the cluster, separated by a slash. The file contains them, so that
    /// `find` can find it.
    #[arg(long = "origin", value_name = "ORIGIN", env = SOURCE_CLUSTER_ENV)]
    source_cluster: Option<String>,
    #[command(flatten)]
    location: LocationArgs,
}

/// The description of a backup: the facts about the written file that the command reports as JSON.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SavedBackup {
    /// Newest revision in the file.
    pub(crate) revision: i64,
    size_bytes: u64,
    /// SHA-256 of the file in hexadecimal.
    pub(crate) sha256: String,
    /// etcd's storage version.
    version: String,
    /// The member's hash of its keys at that revision. If the member has compacted it meanwhile,
    /// the hash is that of the newest revision just before the snapshot. Absent if both requests
    /// failed.
    pub(crate) hash: Option<KeysHash>,
}

impl SavedBackup {
    /// Returns the description of a file with this content.
    pub(crate) fn new(content: SnapshotStatus, digest: FileDigest, hash: Option<KeysHash>) -> Self {
        Self {
            revision: content.revision,
            size_bytes: digest.bytes,
            sha256: digest.sha256,
            version: content.version,
            hash,
        }
    }
}

/// Hash of a member's keys.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct KeysHash {
    pub(crate) revision: i64,
    /// The hash, as returned by `HashKV`.
    pub(crate) hash: u32,
    /// Compacted revision at that time.
    pub(crate) compact_revision: i64,
}

/// Creates the backup. Returns its description as JSON.
pub(crate) async fn save_backup(args: &SaveArgs, scratch: &Path) -> anyhow::Result<String> {
    let location = args.location.open()?;
    let member = choose_member(&args.cluster).await?;
    // This is the size of the backup's file if an interrupted run has written it, and otherwise
    // `None`.
    let former = location.sync_existing().await?;

    let source_cluster = args.source_cluster.as_deref();
    let saving = save(&member, &location, former, source_cluster, scratch);
    let saved = match args.every {
        // If an interrupted run has written the backup's file, it has also started the change
        // archive, which must not be started again.
        Some(every) if former.is_none() => tokio::select! {
            saved = saving => saved?,
            never = follow(args, member.revision, every, scratch) => match never {},
        },
        _ => saving.await?,
    };

    let saved = serde_json::to_string(&saved)?;
    std::fs::write(scratch.join(RESULT_FILE), &saved)?;
    Ok(saved)
}

/// Archives changes while the backup is being written, starting at a revision from before the
/// snapshot. Otherwise the cluster might compact them before the backup is complete. The function
/// never returns, and the caller drops it when the backup is written. A failure is only logged,
/// because the backup is valid without these changes.
async fn follow(args: &SaveArgs, revision: i64, every: u32, scratch: &Path) -> Infallible {
    let archiving = async {
        let changes = ChangeArchive::for_backup(&args.location)?;
        // An interrupted run may have left the changes since a snapshot that it has abandoned.
        changes.remove().await?;
        store(&args.cluster, revision, every, &changes, scratch, pending()).await
    };
    let reason = archiving
        .await
        .unwrap_or_else(|error| error_message(&error));
    eprintln!("changes are not archived while the backup is written: {reason}");
    pending().await
}

/// Writes the backup, and returns its description. `former` is the size of a file that an
/// interrupted run has written without reporting it. If there is one, that file is described
/// instead, and no new snapshot is taken.
async fn save(
    member: &Member,
    location: &BackupLocation,
    former: Option<u64>,
    source_cluster: Option<&str>,
    scratch: &Path,
) -> anyhow::Result<SavedBackup> {
    let copy = scratch.join("snapshot.db");
    let (former, previous_hash) = match former {
        Some(bytes) => {
            let sha256 = location.read(&copy).await?;
            (Some(FileDigest { sha256, bytes }), None)
        }
        None => {
            // This hash is the fallback if the member compacts the snapshot's revision before its
            // hash is requested below.
            let previous_hash = hash(member, LATEST_REVISION).await;
            member.snapshot(&copy).await.context("the snapshot")?;
            (None, previous_hash)
        }
    };

    let content = snapshot_status(&copy).await?;
    let hash = hash(member, content.revision).await.or(previous_hash);

    let digest = match former {
        Some(digest) => digest,
        None => {
            let header = header_now(source_cluster)?;
            location.write(&copy, header.as_ref()).await?
        }
    };
    std::fs::remove_file(&copy)?;
    Ok(SavedBackup::new(content, digest, hash))
}

/// Returns the source cluster and the time for the header of a backup whose snapshot is complete
/// now.
fn header_now(cluster: Option<&str>) -> anyhow::Result<Option<BackupHeader>> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let time = u32::try_from(now.as_secs())?;
    Ok(cluster.map(|cluster| BackupHeader {
        cluster: cluster.to_owned(),
        time,
    }))
}

/// Returns the member's hash at a revision, or `None` if the request fails. Without a hash the
/// backup is valid, but cannot be verified.
async fn hash(member: &Member, revision: i64) -> Option<KeysHash> {
    match member.hash(revision).await {
        Ok(response) => Some(KeysHash {
            revision: response.hash_revision,
            hash: response.hash,
            compact_revision: response.compact_revision,
        }),
        Err(error) => {
            eprintln!("the member returned no hash: {error:#}");
            None
        }
    }
}

/// Returns the description that `save_backup` has written.
pub(crate) fn read_saved(scratch: &Path) -> anyhow::Result<SavedBackup> {
    let text = std::fs::read(scratch.join(RESULT_FILE))
        .context("no backup was saved in this directory")?;
    serde_json::from_slice(&text).context(RESULT_FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The operator, possibly of another version, reads this: see `SavedBackup` in
    /// operator/plan/src/backup.rs.
    #[test]
    fn the_report_keeps_its_fields() {
        let saved = SavedBackup {
            revision: 7,
            size_bytes: 4096,
            sha256: "ab".into(),
            version: "3.7.0".into(),
            hash: Some(KeysHash {
                revision: 6,
                hash: 99,
                compact_revision: 3,
            }),
        };
        assert_eq!(
            serde_json::to_string(&saved).unwrap(),
            r#"{"revision":7,"sizeBytes":4096,"sha256":"ab","version":"3.7.0","hash":{"revision":6,"hash":99,"compactRevision":3}}"#
        );
    }
}
