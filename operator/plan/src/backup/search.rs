//! Describes the search for the newest backup of a cluster in a directory. A restore requests it
//! with `newest` instead of naming a backup, for example after all objects of Kubernetes were lost.
//! A container of the restore's Job carries out the search.

use metastore_crd::BackupSource;

use crate::BackupSearch;

impl BackupSearch {
    /// Returns the search that the source of a restore requests, if any. `namespace` is that of the
    /// restore, which applies unless the source names another one.
    pub fn for_source(source: &BackupSource, namespace: &str) -> Option<Self> {
        let newest = source.newest.as_ref()?;
        let namespace = newest.namespace.as_deref().unwrap_or(namespace);
        // The time up to which the restore replays changes (`until`) limits the search as well:
        // archived changes can be added to an earlier backup, but nothing can be removed from a
        // later one.
        let until = source.until.as_ref().and_then(|until| until.time.as_ref());
        let times = newest.before.iter().chain(until);
        Some(Self {
            source_cluster: source_cluster_name(namespace, &newest.cluster_name),
            before: times.map(|time| time.0.as_second()).min(),
        })
    }
}

/// Returns how a backup names the cluster that it was created from.
pub fn source_cluster_name(namespace: &str, cluster: &str) -> String {
    format!("{namespace}/{cluster}")
}
