//! Adapts `Store`, kube's own cache, for the kinds of which there are few objects. Its lookups here
//! tell a missing object from a cache that is not loaded yet, and a reflector can write to it as it
//! does to a compact cache.

use std::sync::Arc;

use futures::FutureExt as _;
use kube::ResourceExt as _;
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::Event;
use metastore_crd::MetaStoreCluster;

use super::watched::Watched;
use super::writer::ObjectWriter;

/// Returns an object from a cache. The result is `Some(None)` if there is no such object, and
/// `None` if the cache has not received all existing objects yet.
pub(crate) fn find<K: Watched>(
    cache: &Store<K>,
    namespace: &str,
    name: &str,
) -> Option<Option<Arc<K>>> {
    is_ready(cache).then(|| cache.get(&ObjectRef::new(name).within(namespace)))
}

/// Returns the objects with a label, or all, in the order of their names; `None` if the cache has
/// not received all existing objects yet.
pub(crate) fn list<K: Watched>(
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

impl<K: Watched> ObjectWriter<K> for (Store<K>, Writer<K>) {
    fn has_version(&self, object: &K) -> Option<bool> {
        let namespace = object.namespace().unwrap_or_default();
        let name = object.name_any();
        let cached = find(&self.0, &namespace, &name)?;
        Some(
            cached.is_some_and(|cached| {
                cached.meta().resource_version == object.meta().resource_version
            }),
        )
    }

    fn apply(&mut self, event: Event<K>) -> Vec<ObjectRef<MetaStoreCluster>> {
        // `InitDone` replaces all objects by those of a new list. The former objects that are
        // missing afterwards were deleted.
        let mut objects = match event {
            Event::InitDone => self.0.state(),
            _ => Vec::new(),
        };
        self.1.apply_watcher_event(&event);
        objects.retain(|object| self.0.get(&ObjectRef::from_obj(&**object)).is_none());
        let deleted = objects.iter();
        deleted
            .filter_map(|object| object.cluster_reference())
            .collect()
    }
}
