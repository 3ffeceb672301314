//! Remembers in memory which objects the operator has applied, so that an unchanged object is not
//! written again in every reconcile pass. The writes of a pass record what they have applied, and
//! the next observation asks which objects are still in that state.

use std::collections::{BTreeSet, HashMap};

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use metastore_plan::ObservedCluster;
use metastore_plan::hash::hash_of;
use metastore_plan::writes::maintained_objects;
use parking_lot::Mutex;
use serde_json::Value;

use super::reader::{Reader, ignore_inaccessible};
use crate::observe::interpret::conflicts::identity;

/// The objects that the operator has written since it started.
#[derive(Default)]
pub(crate) struct KnownObjects {
    pub(crate) sets: VerifiedStatefulSets,
    pub(crate) applied: AppliedObjects,
}

/// For each StatefulSet, by UID, the generation that the operator has verified: it has applied its
/// template again, to revert the changes of other clients. The same generation needs no further
/// check.
#[derive(Default)]
pub(crate) struct VerifiedStatefulSets(Mutex<HashMap<String, i64>>);

impl VerifiedStatefulSets {
    pub(crate) fn record(&self, uid: String, generation: Option<i64>) {
        let verified = generation.map(|generation| (uid, generation));
        self.0.lock().extend(verified);
    }

    /// Returns whether there is nothing to revert: the StatefulSet has not changed since it was
    /// verified, or is missing or terminating.
    pub(crate) fn is_verified(&self, set: Option<&StatefulSet>) -> bool {
        let exists = |set: &&StatefulSet| set.metadata.deletion_timestamp.is_none();
        set.filter(exists).is_none_or(|set| {
            let verified = self.0.lock().get(&set.uid().unwrap_or_default()).copied();
            verified.is_some() && verified == set.metadata.generation
        })
    }
}

struct AppliedObject {
    /// Hash of what was applied.
    content: String,
    uid: Option<String>,
    /// Version that the API server assigned to the result. Any later change, also one by another
    /// client, increases it.
    version: Option<String>,
}

/// The objects of all clusters that the operator has applied since it started, by namespace, kind
/// and name.
#[derive(Default)]
pub(crate) struct AppliedObjects(Mutex<HashMap<(String, String, String), AppliedObject>>);

impl AppliedObjects {
    /// Records an object that was applied. `stored` is the metadata that the API server returned.
    /// It is `None` if the API server does not know the kind; nothing is recorded then, so that the
    /// next pass tries again.
    pub(crate) fn record(&self, object: &Value, stored: Option<&ObjectMeta>) {
        let Some(stored) = stored else {
            return;
        };
        let applied = AppliedObject {
            content: hash_of(object),
            uid: stored.uid.clone(),
            version: stored.resource_version.clone(),
        };
        self.0.lock().insert(key(object), applied);
    }

    /// Forgets the objects of a deleted cluster. They are recognized by their names, which start
    /// with that of the cluster. An object of another cluster that matches, too, is merely applied
    /// once more.
    pub(crate) fn remove_cluster(&self, namespace: &str, cluster: &str) {
        let is_part = |name: &str| {
            let suffix = name.strip_prefix(cluster);
            suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('-'))
        };
        let mut applied = self.0.lock();
        applied.retain(|(object_namespace, _, name), _| {
            object_namespace != namespace || !is_part(name)
        });
    }

    /// Returns the kinds and names of the objects that need not be applied: the operator would
    /// apply the same content as last time, and no client has changed the object since.
    pub(crate) async fn current(
        &self,
        reader: &Reader,
        observed: &ObservedCluster,
        runbooks: &str,
    ) -> kube::Result<BTreeSet<(String, String)>> {
        let mut current = BTreeSet::new();
        for object in maintained_objects(observed, runbooks) {
            if !self.has_content(&object) {
                continue;
            }
            let metadata = ignore_inaccessible(reader.metadata(&object).await)?;
            if metadata.is_some_and(|metadata| self.is_version(&object, &metadata)) {
                current.insert(identity(&object));
            }
        }
        Ok(current)
    }

    /// Returns whether the operator has last applied exactly this content.
    fn has_content(&self, object: &Value) -> bool {
        let applied = self.0.lock();
        let last = applied.get(&key(object));
        last.is_some_and(|last| last.content == hash_of(object))
    }

    /// Returns whether the existing object, with this `metadata`, is still the version that the
    /// operator's last apply has produced.
    fn is_version(&self, object: &Value, metadata: &ObjectMeta) -> bool {
        let applied = self.0.lock();
        let last = applied.get(&key(object));
        last.is_some_and(|last| {
            last.uid == metadata.uid && last.version == metadata.resource_version
        })
    }
}

fn key(object: &Value) -> (String, String, String) {
    let (kind, name) = identity(object);
    let namespace = object["metadata"]["namespace"].as_str();
    (namespace.unwrap_or_default().to_owned(), kind, name)
}
