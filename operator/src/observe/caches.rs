//! Shared caches of the objects that clusters consist of, with one reflector for each kind. Each
//! change of an object also triggers the controllers that depend on it.
//!
//! The caches only answer whether there is anything to do for a cluster. A reconcile pass that
//! finds something reads everything from the API server before it decides: a step that removes a
//! member or deletes a volume is never based on a cache, which may be outdated.

use std::collections::HashSet;
use std::future::pending;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use futures::{FutureExt as _, Stream, StreamExt as _};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::serde::Serialize;
use kube::api::{ObjectMeta, PartialObjectMeta};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::{ObjectRef, Store, store};
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{MetaStoreBackupSchedule, MetaStoreRole, MetaStoreTask, MetaStoreUser};
use metastore_plan::names::CLUSTER_LABEL;
use tokio::sync::mpsc;

use super::compact_cache::{CompactCache, ObjectWriter};
use super::kinds::Watched;
use super::nodes::{NodeCache, NodeWatch};
use super::refused_pods::MissingPods;
use super::secrets::SecretCache;
use super::triggers::{Change, ClusterEvents, Urgency};
use crate::members::ConnectionPool;
use crate::runtime::may_watch;

/// Maximum number of changes that wait for a controller. While a controller has that many, the
/// reflectors wait.
const MAX_WAITING_CHANGES: usize = 64;

/// The cache of a kind; `None` if the operator is not allowed to watch it.
pub(super) type Cache<C> = Option<C>;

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

/// The controllers that a change of an object triggers, and how soon.
type Listeners = Vec<(mpsc::Sender<Change>, Urgency)>;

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

        // Each kind triggers one of these sets of controllers.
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

        let known = reflectors.start(all(), both);
        let events = |changes| ClusterEvents {
            clusters: known.clone(),
            changes,
        };
        let events = ControllerEvents {
            clusters: events(cluster_changes),
            access: events(access_changes),
        };

        // The task never ends.
        let running = join_all(reflectors.running).then(|_| pending());
        (caches, events, running.boxed())
    }

    /// Returns the caches for a namespace without Secrets, for tests.
    #[cfg(test)]
    pub(super) fn without_secrets(namespace: &str) -> Self {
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

/// Returns an object from a cache. The result is `Some(None)` if there is no such object, and
/// `None` if the cache has not received all existing objects yet.
pub(super) fn find<K: Watched>(
    cache: &Store<K>,
    namespace: &str,
    name: &str,
) -> Option<Option<Arc<K>>> {
    is_ready(cache).then(|| cache.get(&ObjectRef::new(name).within(namespace)))
}

/// Returns the objects with a label, or all, in the order of their names; `None` if the cache has
/// not received all existing objects yet.
pub(super) fn list<K: Watched>(
    cache: &Store<K>,
    namespace: &str,
    label: Option<(&str, &str)>,
) -> Option<Vec<K>> {
    let is_meant = |object: &K| {
        let has = |(key, value): (&str, &str)| {
            object.labels().get(key).is_some_and(|found| found == value)
        };
        object.meta().namespace.as_deref() == Some(namespace) && label.is_none_or(has)
    };
    let found = is_ready(cache).then(|| cache.state_filter(is_meant))?;
    let mut found: Vec<_> = found.into_iter().map(Arc::unwrap_or_clone).collect();
    found.sort_by(|one, other| one.meta().name.cmp(&other.meta().name));
    Some(found)
}

fn is_ready<K: Watched>(cache: &Store<K>) -> bool {
    let ready = cache.wait_until_ready().now_or_never();
    ready.is_some_and(|ready| ready.is_ok())
}

/// Collects the reflectors of one namespace while its caches are set up.
struct Reflectors<'a> {
    client: &'a Client,
    /// The namespace to watch; all if empty.
    namespace: &'a str,
    running: Vec<BoxFuture<'static, ()>>,
}

impl Reflectors<'_> {
    /// Starts the reflector for a kind, and returns its cache. `listeners` receive the clusters
    /// whose objects change.
    fn start<K: Watched>(&mut self, config: watcher::Config, listeners: &Listeners) -> Store<K> {
        let (cache, writer) = store();
        self.fill((cache.clone(), writer), config, listeners);
        cache
    }

    /// Starts a reflector like [`Self::start`], but with a compact cache, for a kind of which
    /// clusters have many objects.
    fn start_compact<K: Watched + Serialize>(
        &mut self,
        config: watcher::Config,
        listeners: &Listeners,
    ) -> CompactCache<K> {
        let cache = CompactCache::default();
        self.fill(cache.clone(), config, listeners);
        cache
    }

    /// Starts a reflector with a compact cache; `None` if the operator is not allowed to watch the
    /// kind.
    async fn start_if_allowed<K: Watched + Serialize>(
        &mut self,
        config: watcher::Config,
        listeners: &Listeners,
    ) -> Cache<CompactCache<K>> {
        let is_allowed = may_watch::<K>(self.client, self.namespace).await;
        is_allowed.then(|| self.start_compact(config, listeners))
    }

    fn fill<K: Watched>(
        &mut self,
        cache: impl ObjectWriter<K> + Send + 'static,
        config: watcher::Config,
        listeners: &Listeners,
    ) {
        let api: Api<K> = match self.namespace {
            "" => Api::all(self.client.clone()),
            namespace => Api::namespaced(self.client.clone(), namespace),
        };
        let events = watcher(api, config).default_backoff().modify(K::prune);
        let running = run(events.boxed(), cache, listeners.clone());
        self.running.push(running.boxed());
    }
}

/// Applies the events of a watch to a cache, and tells the `listeners` which clusters have an
/// object that has changed.
async fn run<K: Watched>(
    mut events: impl Stream<Item = watcher::Result<watcher::Event<K>>> + Unpin,
    mut cache: impl ObjectWriter<K>,
    listeners: Listeners,
) {
    let mut changed = HashSet::new();
    let mut urgent = HashSet::new();
    while let Some(event) = events.next().await {
        let event = match event {
            Ok(event) => event,
            Err(error) => {
                tracing::debug!(%error, "a cache is read again");
                continue;
            }
        };

        let object = changed_object(&cache, &event);
        changed.extend(object.and_then(K::cluster_reference));
        urgent.extend(
            object
                .filter(|object| object.is_urgent())
                .and_then(K::cluster_reference),
        );
        // The cache has the objects of a new list only when the list is complete, so the changes
        // are held back until then.
        let is_listing = matches!(event, watcher::Event::Init | watcher::Event::InitApply(_));
        changed.extend(cache.apply(event));
        if is_listing {
            continue;
        }

        for cluster in changed.drain() {
            let is_urgent = urgent.remove(&cluster);
            for (listener, usual) in &listeners {
                let urgency = if is_urgent { Urgency::Now } else { *usual };
                // Fails only while the controllers shut down.
                drop(listener.send((cluster.clone(), urgency)).await);
            }
        }
    }
}

/// Returns the object of an event if it has changed.
///
/// The objects of the first list do not count, because every cluster is reconciled at the start of
/// the operator anyway. After an interruption the API server lists all objects again, and only
/// those with another version count.
fn changed_object<'a, K>(
    cache: &impl ObjectWriter<K>,
    event: &'a watcher::Event<K>,
) -> Option<&'a K> {
    match event {
        watcher::Event::Apply(object) | watcher::Event::Delete(object) => Some(object),
        watcher::Event::InitApply(object) => {
            (cache.has_version(object) == Some(false)).then_some(object)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use serde_json::json;

    use super::*;
    use crate::testing::{from_json, orders};

    #[tokio::test]
    async fn only_the_deletion_of_a_claim_starts_a_pass_at_once() {
        let change = |deleted: Option<&str>| {
            let claim: PersistentVolumeClaim = from_json(json!({ "metadata": {
                "name": "data-orders-0",
                "namespace": "shop",
                "labels": { CLUSTER_LABEL: "orders" },
                "deletionTimestamp": deleted,
            }}));
            Ok(watcher::Event::Apply(claim))
        };
        let events = stream::iter([change(None), change(Some("2026-12-01T03:00:00Z"))]);
        let (sender, mut changes) = mpsc::channel(2);
        run(events, store(), vec![(sender, Urgency::NextPass)]).await;

        assert_eq!(changes.recv().await.unwrap().1, Urgency::NextPass);
        assert_eq!(changes.recv().await.unwrap().1, Urgency::Now);
    }

    /// Otherwise the controller would compare the former cluster, and miss the change.
    #[tokio::test]
    async fn a_change_that_a_new_list_shows_is_reported_when_the_cache_has_it() {
        let cluster = |name: &str, version: &str| {
            orders(json!({ "metadata": { "name": name, "resourceVersion": version } }))
        };
        let events = [
            watcher::Event::Apply(cluster("orders", "1")),
            watcher::Event::Apply(cluster("users", "1")),
            watcher::Event::Init,
            watcher::Event::InitApply(cluster("orders", "2")),
            watcher::Event::InitApply(cluster("users", "1")),
            watcher::Event::InitDone,
        ];
        let (cache, mut writer) = store();
        writer.apply_watcher_event(&watcher::Event::InitDone);
        // The reflector waits until each change is received.
        let (sender, mut changes) = mpsc::channel(1);
        let events = stream::iter(events.map(Ok));
        let listeners = vec![(sender, Urgency::IfRelevant)];
        tokio::spawn(run(events, (cache.clone(), writer), listeners));
        let mut seen = Vec::new();
        while let Some((changed, _)) = changes.recv().await {
            let version = cache.get(&changed).unwrap().resource_version();
            seen.push((changed.name, version.unwrap()));
        }
        let expected = [("orders", "1"), ("users", "1"), ("orders", "2")];
        assert_eq!(
            seen,
            expected.map(|(name, version)| (name.to_owned(), version.to_owned()))
        );
    }
}
