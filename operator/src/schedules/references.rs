//! Finds the restores and copies that still need a backup, so that the retention of a schedule does
//! not delete it. Each of them is a *reference* to the backup.
//!
//! The schedule's own namespace is read from the API server. A restore in another namespace can
//! name a file in the same bucket, so the other namespaces count, too. They are read from the
//! caches, because there can be thousands of clusters.

use std::time::Duration;

use futures::FutureExt as _;
use kube::api::ListParams;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{MetaStoreBackup, MetaStoreCluster, MetaStoreTask};
use metastore_plan::backup::in_use::BackupReference;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::observe::Reader;

/// For at most this time after the start of the operator, no backup is deleted until all caches are
/// loaded. The wait is limited, because a namespace that the operator cannot read must not stop the
/// retention in the others forever.
const LOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// The cached clusters and tasks of one namespace, or of all.
pub(crate) struct RestoreCache {
    pub(crate) clusters: Store<MetaStoreCluster>,
    pub(crate) tasks: Store<MetaStoreTask>,
}

/// The caches of all namespaces that the operator watches.
pub(crate) struct RestoreCaches {
    caches: Mutex<Vec<RestoreCache>>,
    expected: usize,
    started: Instant,
}

impl RestoreCaches {
    /// Creates an empty set of caches. `expected` is the number of caches that will be added.
    pub(crate) fn new(expected: usize) -> Self {
        Self {
            caches: Mutex::default(),
            expected,
            started: Instant::now(),
        }
    }

    pub(crate) fn add(&self, cache: RestoreCache) {
        self.caches.lock().push(cache);
    }

    /// Returns the references that may concern the backups of a namespace; `None` while they are
    /// unknown.
    pub(super) async fn references(
        &self,
        client: &Client,
        namespace: &str,
    ) -> kube::Result<Option<Vec<BackupReference>>> {
        let Some(mut references) = self.references_outside(namespace) else {
            return Ok(None);
        };

        let reader = Reader::new(client.clone());
        let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), namespace);
        let clusters = clusters.list(&ListParams::default()).await?.items;
        let tasks: Vec<MetaStoreTask> = reader.list(namespace, "").await?;
        let backups: Vec<MetaStoreBackup> = reader.list(namespace, "").await?;

        // A cluster refers to the backup that it starts from, an unfinished copy to its original,
        // and a task to the backup that it restores.
        references.extend(clusters.iter().filter_map(BackupReference::of_cluster));
        references.extend(backups.iter().filter_map(BackupReference::of_copy));
        for task in &tasks {
            let is_named =
                |cluster: &&MetaStoreCluster| cluster.name_any() == task.spec.cluster_name;
            let cluster = clusters.iter().find(is_named);
            references.extend(BackupReference::of_task(task, cluster));
        }
        Ok(Some(references))
    }

    /// Returns the cached references in all other namespaces; `None` while the caches are still
    /// being loaded.
    fn references_outside(&self, namespace: &str) -> Option<Vec<BackupReference>> {
        let caches = self.caches.lock();
        let are_loaded =
            caches.len() == self.expected && caches.iter().all(RestoreCache::is_loaded);
        if !are_loaded && self.started.elapsed() < LOAD_TIMEOUT {
            return None;
        }
        let references = caches
            .iter()
            .map(|cache| cache.references_outside(namespace));
        Some(references.flatten().collect())
    }
}

impl RestoreCache {
    fn is_loaded(&self) -> bool {
        self.clusters.wait_until_ready().now_or_never().is_some()
            && self.tasks.wait_until_ready().now_or_never().is_some()
    }

    fn references_outside(&self, own_namespace: &str) -> Vec<BackupReference> {
        let mut references = Vec::new();
        for cluster in self.clusters.state() {
            if cluster.metadata.namespace.as_deref() != Some(own_namespace) {
                references.extend(BackupReference::of_cluster(&cluster));
            }
        }
        for task in self.tasks.state() {
            let namespace = task.namespace().unwrap_or_default();
            if namespace != own_namespace {
                let cluster = ObjectRef::new(&task.spec.cluster_name).within(&namespace);
                let cluster = self.clusters.get(&cluster);
                references.extend(BackupReference::of_task(&task, cluster.as_deref()));
            }
        }
        references
    }
}
