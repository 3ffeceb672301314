//! The shared caches of the objects that clusters consist of. The operator starts one set of caches
//! for each managed namespace. A *reflector* for each kind watches the API server and keeps its
//! cache current. Each change of an object also triggers the controllers that depend on it.
//!
//! The caches only answer whether there is anything to do for a cluster. A reconcile pass that
//! finds something reads everything from the API server before it decides: a step that removes a
//! member or deletes a volume is never based on a cache, which may be outdated.

mod compact;
mod missing_pods;
pub(crate) mod nodes;
mod reflector;
mod secrets;
pub(super) mod store;
pub(crate) mod triggers;
pub(crate) mod watched;
mod writer;

use std::collections::HashSet;
use std::future::pending;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Client;
use kube::api::{ObjectMeta, PartialObjectMeta};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher;
use metastore_crd::{
    MetaStoreBackupSchedule, MetaStoreCluster, MetaStoreRole, MetaStoreTask, MetaStoreUser,
};
use metastore_plan::names::CLUSTER_LABEL;
use tokio::sync::mpsc;

use crate::members::ConnectionPool;

use compact::CompactCache;
use missing_pods::MissingPods;
use nodes::{NodeCache, NodeWatch};
use reflector::Reflectors;
use secrets::SecretCache;
use triggers::{ClusterEvents, Urgency};
use watched::Watched;

/// Maximum number of changes that wait for a controller. While a controller has that many, the
/// reflectors wait.
const MAX_WAITING_CHANGES: usize = 64;

/// The cache of a kind; `None` if the operator does not watch it, usually for lack of permission.
pub(crate) type Cache<C> = Option<C>;

/// The caches for one namespace, or for all. Some keep only the metadata of their objects, which is
/// enough to see whether another client has changed one.
#[derive(Default)]
pub(crate) struct Caches {
    /// The namespace whose objects are cached; all if empty.
    namespace: String,
    pub(super) sets: Cache<CompactCache<StatefulSet>>,
    pub(super) pods: Cache<CompactCache<Pod>>,
    pub(super) claims: Cache<CompactCache<PersistentVolumeClaim>>,
    pub(super) secrets: SecretCache,
    pub(super) tasks: Cache<Store<MetaStoreTask>>,
    pub(super) schedules: Cache<Store<MetaStoreBackupSchedule>>,
    pub(super) users: Cache<Store<MetaStoreUser>>,
    pub(super) roles: Cache<Store<MetaStoreRole>>,
    services: Cache<CompactCache<PartialObjectMeta<Service>>>,
    accounts: Cache<CompactCache<PartialObjectMeta<ServiceAccount>>>,
    budgets: Cache<CompactCache<PartialObjectMeta<PodDisruptionBudget>>>,
    policies: Cache<CompactCache<PartialObjectMeta<NetworkPolicy>>>,
    /// The cache of nodes, which all namespaces share; `None` without `--watch-nodes`.
    pub(super) nodes: Cache<NodeWatch>,
    /// The open connections to members.
    pub(super) connections: ConnectionPool,
    /// Since when the missing pods of each cluster have been missing.
    pub(super) missing_pods: MissingPods,
}

/// The changes for each of the two controllers that reconcile MetaStoreClusters.
pub(crate) struct ControllerEvents {
    /// Changes of clusters and of the objects that belong to them.
    pub(crate) clusters: ClusterEvents,
    /// Changes of clusters, and of users and roles.
    pub(crate) access: ClusterEvents,
}

impl Caches {
    /// Starts the caches for a namespace, or for all if `namespace` is empty. Returns the caches,
    /// the changes that they notice, and the future that keeps them current, which the caller must
    /// run.
    pub(crate) async fn start(
        client: &Client,
        namespace: &str,
        nodes: Option<Arc<NodeCache>>,
    ) -> (Self, ControllerEvents, BoxFuture<'static, ()>) {
        let (to_clusters, cluster_changes) = mpsc::channel(MAX_WAITING_CHANGES);
        let (to_access, access_changes) = mpsc::channel(MAX_WAITING_CHANGES);
        let mut reflectors = Reflectors {
            client,
            namespace,
            running: Vec::new(),
        };

        // Each kind triggers one of these lists of controllers. `now` and `later` name the
        // controller for clusters, with a pass at once or at its regular time. `users` names the
        // controller for users and roles, and `both` is for the clusters themselves.
        let now = &vec![(to_clusters.clone(), Urgency::Now)];
        let both = &vec![
            (to_clusters.clone(), Urgency::IfRelevant),
            (to_access.clone(), Urgency::IfRelevant),
        ];
        let controller = to_clusters.clone();
        let later = &vec![(to_clusters, Urgency::NextPass)];
        let users = &vec![(to_access, Urgency::Now)];

        let labelled = || watcher::Config::default().labels(CLUSTER_LABEL);
        let all = watcher::Config::default;
        // Helm stores each of its releases in a Secret, which the operator never needs.
        let secrets = all().fields("type!=helm.sh/release.v1");
        let caches = Self {
            namespace: namespace.to_owned(),
            // The operator cannot work without the permission for these.
            sets: Some(reflectors.start_compact(labelled(), now)),
            pods: Some(reflectors.start_compact(labelled(), now)),
            tasks: Some(reflectors.start(all(), now)),
            schedules: Some(reflectors.start(all(), later)),
            users: Some(reflectors.start(all(), users)),
            roles: Some(reflectors.start(all(), users)),
            // These caches are optional. The Role of an earlier version does not allow watching
            // these kinds, and the default Role does not allow watching Secrets.
            claims: reflectors.start_if_allowed(labelled(), later).await,
            secrets: SecretCache::new(reflectors.start_if_allowed(secrets, later).await),
            services: reflectors.start_if_allowed(labelled(), later).await,
            accounts: reflectors.start_if_allowed(labelled(), later).await,
            budgets: reflectors.start_if_allowed(labelled(), later).await,
            policies: reflectors.start_if_allowed(labelled(), later).await,
            nodes: nodes.map(|cache| NodeWatch { cache, controller }),
            connections: ConnectionPool::default(),
            missing_pods: MissingPods::default(),
        };

        // Both controllers share the cache of the clusters.
        let known = reflectors.start(all(), both);
        let events = |changes| ClusterEvents {
            clusters: known.clone(),
            changes,
        };
        let events = ControllerEvents {
            clusters: events(cluster_changes),
            access: events(access_changes),
        };

        // The future never completes, because the caller would take that as the signal to stop its
        // controllers.
        let running = join_all(reflectors.running).then(|_| pending());
        (caches, events, running.boxed())
    }

    /// Returns the caches for a namespace without Secrets, for tests.
    #[cfg(test)]
    pub(super) fn without_secrets(namespace: &str) -> Self {
        use writer::ObjectWriter as _;

        let mut cache = CompactCache::default();
        cache.apply(watcher::Event::InitDone);
        Self {
            namespace: namespace.to_owned(),
            secrets: SecretCache::new(Some(cache)),
            ..Self::default()
        }
    }

    pub(crate) fn tasks(&self) -> Cache<Store<MetaStoreTask>> {
        self.tasks.clone()
    }

    /// Returns the clusters that the cached users and roles name, whether or not these clusters
    /// exist.
    pub(crate) fn named_clusters(&self) -> HashSet<ObjectRef<MetaStoreCluster>> {
        let users = named(&self.users).into_iter();
        users.chain(named(&self.roles)).collect()
    }

    /// Returns whether the objects of a namespace are cached.
    pub(super) fn has_namespace(&self, namespace: &str) -> bool {
        self.namespace.is_empty() || self.namespace == namespace
    }

    /// Returns the metadata of an object. The result is `Some(None)` if there is no such object,
    /// and `None` if the caches cannot tell, because the kind is not cached or not loaded yet.
    pub(super) fn metadata(
        &self,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> Option<Option<ObjectMeta>> {
        fn of<K: Watched>(
            cache: &Cache<CompactCache<K>>,
            namespace: &str,
            name: &str,
        ) -> Option<Option<ObjectMeta>> {
            cache.as_ref()?.metadata(namespace, name)
        }

        match kind {
            "StatefulSet" => of(&self.sets, namespace, name),
            "Secret" => of(&self.secrets.versions, namespace, name),
            "Service" => of(&self.services, namespace, name),
            "ServiceAccount" => of(&self.accounts, namespace, name),
            "PodDisruptionBudget" => of(&self.budgets, namespace, name),
            "NetworkPolicy" => of(&self.policies, namespace, name),
            _ => None,
        }
    }
}

/// Returns the clusters that the objects in a cache belong to.
fn named<K: Watched>(cache: &Cache<Store<K>>) -> Vec<ObjectRef<MetaStoreCluster>> {
    let objects = cache.iter().flat_map(Store::state);
    objects
        .filter_map(|object| object.cluster_reference())
        .collect()
}
