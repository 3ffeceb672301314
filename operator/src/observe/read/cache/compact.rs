//! A cache of the Kubernetes objects of one kind, for kinds of which every cluster has many
//! objects, such as pods. A reflector fills it from a watch, and the check of an idle cluster reads
//! it.
//!
//! It differs from kube's cache in two ways: it stores objects as JSON, which needs much less
//! memory, and it finds the objects of a namespace without a search through all others.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use k8s_openapi::serde::Serialize;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::ResourceExt;
use kube::api::{ObjectMeta, PartialObjectMeta};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::Event;
use metastore_crd::MetaStoreCluster;
use parking_lot::RwLock;

use super::watched::Watched;
use super::writer::ObjectWriter;

/// An object as JSON.
pub(crate) struct CompactObject {
    pub(crate) version: Option<Box<str>>,
    /// Name of the cluster that it belongs to.
    cluster: Option<Box<str>>,
    json: Box<str>,
}

impl CompactObject {
    pub(crate) fn new<K: ResourceExt + Serialize>(object: &K, cluster: Option<&str>) -> Self {
        // If an object cannot be serialized, the empty text is stored. That cannot be parsed, so
        // the object is then requested from the API server.
        let json = serde_json::to_string(object).unwrap_or_default();
        Self {
            version: object.resource_version().map(String::into_boxed_str),
            cluster: cluster.map(Box::from),
            json: json.into_boxed_str(),
        }
    }

    /// Returns the object, or a part of it.
    pub(crate) fn read<K: DeserializeOwned>(&self) -> Option<K> {
        serde_json::from_str(&self.json).ok()
    }
}

/// Namespace and name.
type Key = (Box<str>, Box<str>);
type Objects = BTreeMap<Key, CompactObject>;

fn key(namespace: &str, name: &str) -> Key {
    (namespace.into(), name.into())
}

#[derive(Default)]
struct Contents {
    objects: Objects,
    /// The objects of a new list that is not complete yet.
    listed: Objects,
    /// Whether the first list is complete.
    is_complete: bool,
}

impl Contents {
    /// Replaces the objects by those of the new list, which the watch delivers at its start and
    /// after an interruption. Returns the clusters of the objects that the new list no longer
    /// contains.
    fn finish_list(&mut self) -> Vec<ObjectRef<MetaStoreCluster>> {
        let listed = std::mem::take(&mut self.listed);
        let former = std::mem::replace(&mut self.objects, listed);
        self.is_complete = true;

        let mut clusters = Vec::new();
        for (key, object) in former {
            if let Some(cluster) = object.cluster
                && !self.objects.contains_key(&key)
            {
                clusters.push(ObjectRef::new(&cluster).within(&key.0));
            }
        }
        clusters
    }
}

/// The cache of a kind. Clones share its contents.
pub(crate) struct CompactCache<K> {
    contents: Arc<RwLock<Contents>>,
    kind: PhantomData<fn() -> K>,
}

impl<K> Clone for CompactCache<K> {
    fn clone(&self) -> Self {
        Self {
            contents: self.contents.clone(),
            kind: PhantomData,
        }
    }
}

impl<K> Default for CompactCache<K> {
    fn default() -> Self {
        Self {
            contents: Arc::default(),
            kind: PhantomData,
        }
    }
}

/// Each result is `None` if the cache cannot tell, for example because it has not received all
/// existing objects yet.
impl<K: Watched> CompactCache<K> {
    /// Returns an object; `Some(None)` if there is no such object.
    pub(crate) fn find(&self, namespace: &str, name: &str) -> Option<Option<K>> {
        self.map(namespace, name, CompactObject::read)
    }

    /// Returns the metadata of an object; `Some(None)` if there is no such object.
    pub(crate) fn metadata(&self, namespace: &str, name: &str) -> Option<Option<ObjectMeta>> {
        let object = self.map(namespace, name, CompactObject::read::<PartialObjectMeta>)?;
        Some(object.map(|object| object.metadata))
    }

    /// Returns the resource version of an object; `Some(None)` if there is no such object.
    pub(crate) fn version(&self, namespace: &str, name: &str) -> Option<Option<Box<str>>> {
        self.map(namespace, name, |object| object.version.clone())
    }

    fn map<T>(
        &self,
        namespace: &str,
        name: &str,
        part: impl FnOnce(&CompactObject) -> Option<T>,
    ) -> Option<Option<T>> {
        let contents = self.contents.read();
        if !contents.is_complete {
            return None;
        }
        match contents.objects.get(&key(namespace, name)) {
            Some(object) => part(object).map(Some),
            None => Some(None),
        }
    }

    /// Returns the objects of a cluster, or all of a namespace, in the order of their names.
    pub(crate) fn list(&self, namespace: &str, cluster: Option<&str>) -> Option<Vec<K>> {
        let contents = self.contents.read();
        if !contents.is_complete {
            return None;
        }

        let objects = contents.objects.range(key(namespace, "")..);
        let objects =
            objects.take_while(|((object_namespace, _), _)| **object_namespace == *namespace);
        let objects = objects.map(|(_, object)| object);
        let objects =
            objects.filter(|object| cluster.is_none() || object.cluster.as_deref() == cluster);
        objects.map(CompactObject::read).collect()
    }
}

impl<K: Watched + Serialize> ObjectWriter<K> for CompactCache<K> {
    fn has_version(&self, object: &K) -> Option<bool> {
        let namespace = object.namespace().unwrap_or_default();
        let name = object.name_any();
        let version = self.version(&namespace, &name)?;
        Some(version.is_some() && version.as_deref() == object.meta().resource_version.as_deref())
    }

    fn apply(&mut self, event: Event<K>) -> Vec<ObjectRef<MetaStoreCluster>> {
        let key = |object: &K| {
            let namespace = object.namespace().unwrap_or_default();
            key(&namespace, &object.name_any())
        };
        let entry = |object: K| (key(&object), CompactObject::new(&object, object.cluster()));

        match event {
            Event::Apply(object) => {
                let (key, object) = entry(object);
                self.contents.write().objects.insert(key, object);
            }
            Event::Delete(object) => {
                self.contents.write().objects.remove(&key(&object));
            }
            Event::Init => self.contents.write().listed = Objects::new(),
            Event::InitApply(object) => {
                let (key, object) = entry(object);
                self.contents.write().listed.insert(key, object);
            }
            Event::InitDone => return self.contents.write().finish_list(),
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;

    fn pod(namespace: &str, name: &str, cluster: &str, version: u8) -> Pod {
        let metadata = json!({
            "namespace": namespace, "name": name, "resourceVersion": version.to_string(),
            "labels": { "metastore.io/cluster": cluster },
        });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    fn names(cache: &CompactCache<Pod>, namespace: &str, cluster: Option<&str>) -> Vec<String> {
        let pods = cache.list(namespace, cluster).unwrap();
        pods.iter().map(ResourceExt::name_any).collect()
    }

    #[test]
    fn objects_are_found_by_namespace_and_cluster_after_the_first_list() {
        let mut cache = CompactCache::<Pod>::default();
        cache.apply(Event::Init);
        for (namespace, name, cluster) in [
            ("shop", "users-0", "users"),
            ("shop", "orders-0", "orders"),
            ("shop-2", "orders-0", "orders"),
            ("sho", "orders-0", "orders"),
        ] {
            cache.apply(Event::InitApply(pod(namespace, name, cluster, 1)));
        }
        assert!(cache.find("shop", "orders-0").is_none() && cache.list("shop", None).is_none());
        cache.apply(Event::InitDone);
        assert_eq!(names(&cache, "shop", None), ["orders-0", "users-0"]);
        assert_eq!(names(&cache, "shop", Some("users")), ["users-0"]);
        let orders = pod("shop", "orders-0", "orders", 1);
        assert_eq!(cache.find("shop", "orders-0"), Some(Some(orders.clone())));
        let metadata = cache.metadata("shop", "orders-0");
        assert_eq!(metadata, Some(Some(orders.metadata)));
        assert_eq!(cache.find("shop", "orders-1"), Some(None));
    }

    /// Returns the clusters that a new list reports after the pod of `users` was deleted.
    fn reported(mut cache: impl ObjectWriter<Pod>) -> Vec<(Option<String>, String)> {
        let (orders, users) = (
            pod("shop", "orders-0", "orders", 1),
            pod("shop", "users-0", "users", 1),
        );
        assert!(cache.apply(Event::InitDone).is_empty());
        for event in [
            Event::Apply(orders.clone()),
            Event::Apply(users),
            Event::Init,
            Event::InitApply(orders),
        ] {
            assert!(cache.apply(event).is_empty());
        }
        let reported = cache.apply(Event::InitDone).into_iter();
        reported
            .map(|cluster| (cluster.namespace, cluster.name))
            .collect()
    }

    /// Otherwise a user that was deleted during an interruption of the watch could still log in.
    #[test]
    fn a_new_list_reports_the_clusters_of_deleted_objects() {
        let expected = [(Some("shop".to_owned()), "users".to_owned())];
        assert_eq!(reported(CompactCache::<Pod>::default()), expected);
        assert_eq!(reported(kube::runtime::reflector::store::<Pod>()), expected);
    }

    #[test]
    fn a_new_list_replaces_the_objects_when_it_is_complete() {
        let mut cache = CompactCache::<Pod>::default();
        let (old, new) = (pod("", "a", "orders", 1), pod("", "a", "orders", 2));
        assert_eq!(cache.has_version(&old), None);
        cache.apply(Event::InitDone);
        for name in ["a", "b"] {
            cache.apply(Event::Apply(pod("", name, "orders", 1)));
        }
        cache.apply(Event::Init);
        cache.apply(Event::InitApply(new.clone()));
        assert_eq!(cache.has_version(&old), Some(true));
        cache.apply(Event::InitDone);
        assert_eq!(cache.has_version(&new), Some(true));
        assert_eq!(names(&cache, "", None), ["a"]);
        cache.apply(Event::Delete(new.clone()));
        assert_eq!(cache.has_version(&new), Some(false));
    }
}
