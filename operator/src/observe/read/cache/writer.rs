//! The interface through which a reflector writes the events of a watch into a cache. Both kube's
//! `Store` and the compact cache implement it.

use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::Event;
use metastore_crd::MetaStoreCluster;

/// A cache into which a reflector writes the objects of one kind.
pub(crate) trait ObjectWriter<K> {
    /// Returns whether the cache has this version of an object; `None` before it has received all
    /// existing objects.
    fn has_version(&self, object: &K) -> Option<bool>;

    /// Applies an event. Returns the clusters of objects that a new list no longer contains: no
    /// other event reports that they were deleted.
    fn apply(&mut self, event: Event<K>) -> Vec<ObjectRef<MetaStoreCluster>>;
}
