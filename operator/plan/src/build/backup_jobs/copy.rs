//! Builds the Job that copies a backup and its change archive to another location. The operator's
//! controller for backups creates it for a MetaStoreBackup with `copyOf`. The Job needs no running
//! member.
//!
//! One container downloads the original and the next one uploads the copy, each with the
//! credentials of its location only. They share the scratch directory.

use std::iter::once;

use metastore_crd::MetaStoreBackup;
use serde_json::{Value, json};

use super::{BackupAccess, backup_access, backup_destination, container, pod, save_job};
use crate::backup::{FETCH_CONTAINER, SAVE_CONTAINER};
use crate::{BackupFile, ClusterObject};

/// Returns the Job for a backup that is a copy of `original`. The change archive is copied as well
/// if `original.until` is set, which here means only that the original may have one.
pub fn copy_job(cluster: &ClusterObject, backup: &MetaStoreBackup, original: &BackupFile) -> Value {
    let mut from = backup_access(&original.file);
    let mut to = backup_access(&backup_destination(backup));
    merge_access(&mut from, &mut to);
    if original.until.is_none() {
        from.declare_no_changes();
    }

    let sum = original.sha256.iter().map(|sum| format!("--sha256={sum}"));
    let download = container(
        cluster,
        FETCH_CONTAINER,
        once(FETCH_CONTAINER.to_owned()).chain(sum),
        &from,
    );
    // `put` is the former name of the command `upload`, which images of all versions know.
    let upload = container(cluster, SAVE_CONTAINER, ["put".to_owned()], &to);

    save_job(cluster, backup, &pod(cluster, &[download], &upload, &to))
}

/// Adds the volumes of `from` to `to`, so that one pod can access both locations. The added volumes
/// are renamed, because both locations use the same names. A pod has only one service account: if
/// both locations need one, that of `to` is used.
fn merge_access(from: &mut BackupAccess, to: &mut BackupAccess) {
    for volume in &mut from.volumes {
        // A volume that both locations have is added only once, because a pod that mounts the same
        // claim as two volumes never starts.
        if to.volumes.contains(volume) {
            continue;
        }

        let name = volume["name"].take();
        let unique_name = json!(format!("original-{}", name.as_str().unwrap_or_default()));
        let mounts = from.mounts.iter_mut();
        for mount in mounts.filter(|mount| mount["name"] == name) {
            mount["name"] = unique_name.clone();
        }
        volume["name"] = unique_name;
        to.volumes.push(volume.clone());
    }

    // The pod prefers the node of other pods that use the claim in this field. The original's claim
    // takes precedence: if changes are still being archived there, its volume is in use, and this
    // pod must run on the same node.
    to.claim = from.claim.take().or(to.claim.take());
    to.account = to.account.take().or(from.account.take());
}
