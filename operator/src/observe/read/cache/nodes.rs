//! The cache of Nodes and local PersistentVolumes, which all namespaces share. It keeps only a few
//! fields of each object. It exists only with `--watch-nodes`. The observation of a cluster reads
//! it, and a change of a node triggers a pass of the clusters that have pods there.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use k8s_openapi::serde::de::DeserializeOwned;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, Resource, ResourceExt as _};
use metastore_crd::MetaStoreCluster;
use metastore_plan::ClusterObject;
use metastore_plan::members::scheduling::NodeFacts;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::triggers::{Change, Urgency};
use crate::observe::interpret::local_volume::LocalVolume;
use crate::observe::interpret::nodes::NodesByName;

/// Number of objects in one page of a list. It is small, because a Node can have 20 kB.
const PAGE_SIZE: u32 = 100;

/// The clusters that wait for a change of one node, each with the channel to its controller.
type Subscribers = HashMap<ObjectRef<MetaStoreCluster>, mpsc::Sender<Change>>;

#[derive(Default)]
pub(crate) struct NodeCache {
    nodes: Mutex<Table<Arc<NodeFacts>>>,
    volumes: Mutex<Table<LocalVolume>>,
    /// The clusters to reconcile at the next change of a node, by its name.
    subscribers: Mutex<HashMap<String, Subscribers>>,
}

impl NodeCache {
    /// Keeps the cache current. Never returns.
    pub(crate) async fn run(&self, client: Client) {
        let volumes = events(client.clone()).for_each(async |event| {
            self.volumes.lock().apply(event, LocalVolume::new);
        });

        let nodes = events(client).for_each(async |event| {
            let changed = self
                .nodes
                .lock()
                .apply(event, |node| Some(Arc::new(NodeFacts::new(node))));
            for name in changed {
                // A subscription ends with the first change. The pass that it triggers subscribes
                // again.
                let subscribers = self.subscribers.lock().remove(&name);
                for (cluster, controller) in subscribers.unwrap_or_default() {
                    // Fails only while the controllers shut down.
                    drop(controller.send((cluster, Urgency::Now)).await);
                }
            }
        });

        tokio::join!(volumes, nodes);
    }

    /// Returns whether all existing objects were received.
    pub(crate) fn is_loaded(&self) -> bool {
        self.volumes.lock().current.is_some() && self.nodes.lock().current.is_some()
    }

    /// Returns all nodes; `None` until the cache is loaded.
    pub(crate) fn nodes(&self) -> Option<NodesByName> {
        self.is_loaded()
            .then(|| self.nodes.lock().current.clone())?
    }

    pub(crate) fn local_volume(&self, name: &str) -> Option<LocalVolume> {
        self.volumes.lock().current.as_ref()?.get(name).cloned()
    }

    pub(crate) fn for_each_local_volume(&self, visit: impl FnMut(&LocalVolume)) {
        if let Some(volumes) = &self.volumes.lock().current {
            volumes.values().for_each(visit);
        }
    }
}

fn events<K>(client: Client) -> impl Stream<Item = Event<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let config = watcher::Config::default().page_size(PAGE_SIZE);
    let events = watcher(Api::<K>::all(client), config).default_backoff();
    events.filter_map(|event| {
        if let Err(error @ watcher::Error::InitialListFailed(_)) = &event {
            tracing::warn!(%error, "failed to list nodes or their volumes; members may not leave their nodes");
        }
        std::future::ready(event.ok())
    })
}

/// The shared cache, together with the channel to the controller of one namespace.
pub(crate) struct NodeWatch {
    pub(crate) cache: Arc<NodeCache>,
    pub(crate) controller: mpsc::Sender<Change>,
}

impl NodeWatch {
    /// Requests a reconcile pass of a cluster at the next change of each of these nodes.
    pub(crate) fn subscribe<'a>(
        &self,
        cluster: &ClusterObject,
        nodes: impl Iterator<Item = &'a str>,
    ) {
        let cluster = ObjectRef::new(&cluster.name).within(&cluster.namespace);
        let mut subscribers = self.cache.subscribers.lock();
        for node in nodes {
            let of_node = subscribers.entry(node.to_owned()).or_default();
            of_node.insert(cluster.clone(), self.controller.clone());
        }
    }
}

/// A summary of each object of a kind, by name.
struct Table<T> {
    /// `None` until the first list is complete.
    current: Option<BTreeMap<String, T>>,
    /// The list that is being received.
    next: BTreeMap<String, T>,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self {
            current: None,
            next: BTreeMap::new(),
        }
    }
}

impl<T: PartialEq> Table<T> {
    /// Applies an event, and returns the names whose summaries have changed.
    fn apply<K: Resource>(
        &mut self,
        event: Event<K>,
        summarize: fn(K) -> Option<T>,
    ) -> Vec<String> {
        match event {
            Event::Init => self.next.clear(),
            Event::InitApply(object) => {
                let name = object.name_any();
                self.next
                    .extend(summarize(object).map(|summary| (name, summary)));
            }
            Event::InitDone => {
                let former = self.current.take().unwrap_or_default();
                let current = self.current.insert(std::mem::take(&mut self.next));
                let names = former.keys().chain(current.keys());
                return names
                    .filter(|name| former.get(*name) != current.get(*name))
                    .cloned()
                    .collect();
            }
            Event::Apply(object) => return self.set(object.name_any(), summarize(object)),
            Event::Delete(object) => return self.set(object.name_any(), None),
        }
        Vec::new()
    }

    /// Sets or removes the summary of one object. Returns its name if that has changed anything.
    fn set(&mut self, name: String, summary: Option<T>) -> Vec<String> {
        let Some(current) = self
            .current
            .as_mut()
            .filter(|current| current.get(&name) != summary.as_ref())
        else {
            return Vec::new();
        };
        match summary {
            Some(summary) => current.insert(name.clone(), summary),
            None => current.remove(&name),
        };
        vec![name]
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::from_json;

    #[test]
    fn only_a_complete_list_and_relevant_changes_count() {
        let node = |name: &str, ready: &str, heartbeat: u32| {
            let time = |second: u32| format!("1970-01-01T00:00:0{second}Z");
            let ready = json!({ "type": "Ready", "status": ready, "lastTransitionTime": time(0), "lastHeartbeatTime": time(heartbeat) });
            from_json(json!({ "metadata": { "name": name }, "status": { "conditions": [ready] } }))
        };
        let mut table = Table::default();
        for (event, changed, known) in [
            (Event::InitApply(node("a", "True", 0)), "", None),
            (Event::InitApply(node("b", "True", 0)), "", None),
            (Event::InitDone, "ab", Some(2)),
            (Event::Apply(node("a", "True", 1)), "", Some(2)),
            (Event::Apply(node("a", "Unknown", 1)), "a", Some(2)),
            (Event::Init, "", Some(2)),
            (Event::InitApply(node("b", "True", 2)), "", Some(2)),
            (Event::InitDone, "a", Some(1)),
            (Event::Delete(node("b", "True", 2)), "b", Some(0)),
        ] {
            assert_eq!(
                table
                    .apply(event, |node| Some(NodeFacts::new(node)))
                    .concat(),
                changed
            );
            assert_eq!(table.current.as_ref().map(BTreeMap::len), known);
        }
    }
}
