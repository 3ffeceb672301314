//! The search for the newest backup of a cluster in a directory, after all objects of Kubernetes
//! were lost.

use metastore_crd::BackupSource;

use crate::BackupSearch;

impl BackupSearch {
    /// Returns the search that a source in this namespace requests, if any.
    pub fn for_source(source: &BackupSource, namespace: &str) -> Option<Self> {
        let newest = source.newest.as_ref()?;
        let namespace = newest.namespace.as_deref().unwrap_or(namespace);
        // Changes can be added to a backup, but not removed.
        let until = source.until.as_ref().and_then(|until| until.time.as_ref());
        let times = newest.before.iter().chain(until);
        Some(Self {
            origin: backup_origin(namespace, &newest.cluster_name),
            before: times.map(|time| time.0.as_second()).min(),
        })
    }
}

/// Returns how a backup names the cluster that it was created from.
pub fn backup_origin(namespace: &str, cluster: &str) -> String {
    format!("{namespace}/{cluster}")
}
