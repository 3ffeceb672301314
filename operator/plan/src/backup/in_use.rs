//! Finds the backups that a restore or a copy uses or waits for. A schedule asks before it deletes
//! an expired backup, and keeps the backup if such work needs it.
//!
//! The references are not stored. They are derived from the objects that request the work, so no
//! reference outlives its object.

use std::cmp::Reverse;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::{BackupSource, Destination, MetaStoreBackup, MetaStoreCluster, MetaStoreTask};

use super::managed::scheduled_time;
use super::{
    backup_destination, file_in, has_succeeded, location, source_cluster_name, source_location,
};
use crate::{BackupSearch, ConditionUpdate};

/// Maximum number of kept backups that the condition of a schedule names.
const MAX_NAMED_BACKUPS: usize = 5;

/// A restore or a copy that has not finished, and the backup that it needs.
#[derive(Clone, Debug)]
pub struct BackupReference {
    /// Describes the work and the object that requests it, for messages.
    purpose: String,
    namespace: String,
    target: Target,
}

/// How the work names the backup that it needs.
#[derive(Clone, Debug)]
enum Target {
    /// The work names a MetaStoreBackup in its own namespace.
    Name(String),
    /// The work names the location of a file.
    File(Destination),
    /// The work searches a directory for the newest backup of a cluster.
    Search {
        directory: Destination,
        search: BackupSearch,
        /// The location that the search has found, if the cluster's status has it.
        selected: Option<String>,
    },
}

/// An expired backup that is not deleted yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptBackup {
    pub name: String,
    /// The work that needs the backup.
    pub purpose: String,
}

impl BackupReference {
    /// Returns the reference of a cluster that does not have its initial data yet. A failed
    /// restore counts, because it starts again when the spec is corrected.
    pub fn of_cluster(cluster: &MetaStoreCluster) -> Option<Self> {
        let source = cluster.spec.bootstrap.as_ref()?.restore.as_ref()?;
        let status = cluster.status.as_ref();
        if status.is_some_and(|status| status.cluster_id.is_some()) {
            return None;
        }
        let target = Target::of(source, &cluster.metadata, Some(cluster));
        Some(Self::new(
            "the restore of the MetaStoreCluster",
            &cluster.metadata,
            target,
        ))
    }

    /// Returns the reference of an unfinished in-place restore. `cluster` is the cluster that the
    /// task names.
    pub fn of_task(task: &MetaStoreTask, cluster: Option<&MetaStoreCluster>) -> Option<Self> {
        let source = &task.spec.restore.as_ref()?.source;
        let status = task.status.as_ref();
        if status.is_some_and(|status| status.finished_at.is_some()) {
            return None;
        }
        let target = Target::of(source, &task.metadata, cluster);
        Some(Self::new(
            "the restore of the MetaStoreTask",
            &task.metadata,
            target,
        ))
    }

    /// Returns the reference of an unfinished copy.
    pub fn of_copy(copy: &MetaStoreBackup) -> Option<Self> {
        let original = copy.spec.copy_of.clone()?;
        if has_succeeded(copy.status.as_ref()).is_some() {
            return None;
        }
        let target = Target::Name(original);
        Some(Self::new("the copy", &copy.metadata, target))
    }

    fn new(work: &str, object: &ObjectMeta, target: Target) -> Self {
        let namespace = namespace_of(object);
        Self {
            purpose: format!("{work} {namespace}/{}", name_of(object)),
            namespace: namespace.to_owned(),
            target,
        }
    }

    /// Returns whether the work needs `backup`, which is one of `all` backups of a schedule.
    fn needs(&self, backup: &MetaStoreBackup, all: &[&MetaStoreBackup]) -> bool {
        match &self.target {
            Target::Name(name) => self.is_beside(backup) && name == name_of(&backup.metadata),
            Target::File(file) => self.is_file_of(&location(file), backup),
            Target::Search {
                directory,
                search,
                selected,
            } => {
                let is_selected = selected.iter().any(|file| self.is_file_of(file, backup));
                let candidates = self.candidates(directory, search, all);
                is_selected || candidates.contains(&name_of(&backup.metadata))
            }
        }
    }

    /// Returns whether a backup is in the same namespace as the work.
    fn is_beside(&self, backup: &MetaStoreBackup) -> bool {
        self.namespace == namespace_of(&backup.metadata)
    }

    /// Returns whether `url` names the file of a backup. A bucket has the same name in all
    /// namespaces, but a claim belongs to one namespace. The endpoint of a bucket is not compared:
    /// a service can have several endpoints, and the name of a file is unique.
    fn is_file_of(&self, url: &str, backup: &MetaStoreBackup) -> bool {
        let file = backup_destination(backup);
        let is_reachable = file.claim.is_none() || self.is_beside(backup);
        is_reachable && path_segments(url).eq(path_segments(&location(&file)))
    }

    /// Returns the names of the backups that a search may find now. The search takes the newest
    /// backup whose data is not later than `search.before`. Only the file of a backup has the exact
    /// time of its data, and the operator knows just a range. So the candidates are the newest
    /// backup that is certainly early enough, and the later ones that may be early enough.
    fn candidates<'a>(
        &self,
        directory: &Destination,
        search: &BackupSearch,
        all: &[&'a MetaStoreBackup],
    ) -> Vec<&'a str> {
        let before = search.before.unwrap_or(i64::MAX);
        let mut found = all.to_vec();
        // These are the successful backups of the source cluster that are in the directory, and may
        // be early enough.
        found.retain(|backup| {
            let source_cluster =
                source_cluster_name(namespace_of(&backup.metadata), &backup.spec.cluster_name);
            let own = location(&backup_destination(backup));
            let name = own.rsplit('/').next().unwrap_or_default();
            has_succeeded(backup.status.as_ref()) == Some(true)
                && source_cluster == search.source_cluster
                && self.is_file_of(&location(&file_in(directory, name)), backup)
                && earliest_time(backup) <= before
        });
        found.sort_by_key(|backup| Reverse(latest_time(backup)));

        let mut candidates = Vec::new();
        for backup in found {
            candidates.push(name_of(&backup.metadata));
            if latest_time(backup) <= before {
                break;
            }
        }
        candidates
    }
}

impl Target {
    fn of(source: &BackupSource, object: &ObjectMeta, cluster: Option<&MetaStoreCluster>) -> Self {
        if let Some(name) = &source.backup_name {
            return Self::Name(name.clone());
        }
        let status = cluster.and_then(|cluster| cluster.status.as_ref());
        match BackupSearch::for_source(source, namespace_of(object)) {
            None => Self::File(source_location(source)),
            Some(search) => Self::Search {
                directory: source_location(source),
                search,
                selected: status.and_then(|status| status.selected_backup.clone()),
            },
        }
    }
}

/// Returns why an expired backup must be kept; `None` if no reference needs it. `all` are the
/// backups and the copies of its schedule.
pub fn kept_backup(
    backup: &MetaStoreBackup,
    all: &[&MetaStoreBackup],
    references: &[BackupReference],
) -> Option<KeptBackup> {
    let needing = references.iter().filter(|other| other.needs(backup, all));
    // The order of the references varies, and the status must not vary with it.
    let purpose = needing.map(|reference| &reference.purpose).min()?;
    Some(KeptBackup {
        name: name_of(&backup.metadata).to_owned(),
        purpose: purpose.clone(),
    })
}

/// Adds to the condition of a schedule which expired backups are kept, and why.
pub fn with_kept_backups(mut condition: ConditionUpdate, kept: &[KeptBackup]) -> ConditionUpdate {
    for KeptBackup { name, purpose } in kept.iter().take(MAX_NAMED_BACKUPS) {
        condition.message += &format!("; {name} has expired, and is kept for {purpose}");
    }
    if kept.len() > MAX_NAMED_BACKUPS {
        condition.message += &format!("; {} more are kept", kept.len() - MAX_NAMED_BACKUPS);
    }
    condition
}

/// Returns the earliest time that the data of a backup can have; `i64::MIN` if it is unknown. The
/// data of a copy is older than the copy's object, so the time in the name of the original counts
/// as well.
fn earliest_time(backup: &MetaStoreBackup) -> i64 {
    let created = backup.metadata.creation_timestamp.as_ref();
    let created = created.map_or(i64::MIN, |time| time.0.as_second());
    match &backup.spec.copy_of {
        None => created,
        Some(original) => scheduled_time(original).unwrap_or(i64::MIN).min(created),
    }
}

/// Returns the latest time that the data of a backup can have; `i64::MAX` until the backup is
/// complete.
fn latest_time(backup: &MetaStoreBackup) -> i64 {
    let status = backup.status.as_ref();
    let completed = status.and_then(|status| status.completed_at.as_ref());
    completed.map_or(i64::MAX, |time| time.0.as_second())
}

fn path_segments(url: &str) -> impl Iterator<Item = &str> {
    url.split('/').filter(|part| !matches!(*part, "" | "."))
}

fn name_of(object: &ObjectMeta) -> &str {
    object.name.as_deref().unwrap_or_default()
}

fn namespace_of(object: &ObjectMeta) -> &str {
    object.namespace.as_deref().unwrap_or_default()
}
