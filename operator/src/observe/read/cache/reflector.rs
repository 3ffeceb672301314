//! Reflectors keep the caches current. Each watches one kind of object, applies the events to its
//! cache, and then tells the controllers which clusters are affected. `Caches::start` sets them up.

use std::collections::HashSet;

use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, StreamExt as _};
use k8s_openapi::serde::Serialize;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::{Store, store};
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client};
use tokio::sync::mpsc;

use super::compact::CompactCache;
use super::triggers::{Change, Urgency};
use super::watched::Watched;
use super::writer::ObjectWriter;
use crate::runtime::may_watch;

/// The controllers that a change of an object triggers, and how soon.
pub(super) type Listeners = Vec<(mpsc::Sender<Change>, Urgency)>;

/// Collects the reflectors of one namespace while its caches are set up.
pub(super) struct Reflectors<'a> {
    pub(super) client: &'a Client,
    /// The namespace to watch; all if empty.
    pub(super) namespace: &'a str,
    pub(super) running: Vec<BoxFuture<'static, ()>>,
}

impl Reflectors<'_> {
    /// Adds the reflector for a kind to `running`, which the caller must poll, and returns its
    /// cache. `listeners` receive the clusters whose objects change.
    pub(super) fn start<K: Watched>(
        &mut self,
        config: watcher::Config,
        listeners: &Listeners,
    ) -> Store<K> {
        let (cache, writer) = store();
        self.fill((cache.clone(), writer), config, listeners);
        cache
    }

    /// Starts a reflector like [`Self::start`], but with a compact cache, for a kind of which
    /// clusters have many objects.
    pub(super) fn start_compact<K: Watched + Serialize>(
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
    pub(super) async fn start_if_allowed<K: Watched + Serialize>(
        &mut self,
        config: watcher::Config,
        listeners: &Listeners,
    ) -> Option<CompactCache<K>> {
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
        // The cache gets the objects of a new list only when the list is complete. So the
        // controllers are told about the changes only then.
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
    use k8s_openapi::api::core::v1::PersistentVolumeClaim;
    use kube::ResourceExt as _;
    use metastore_plan::names::CLUSTER_LABEL;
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
