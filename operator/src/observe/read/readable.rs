//! Lists the kinds of objects that a `Reader` can read, and tells it for each kind in which cache
//! to look. A kind without a cache is always requested from the API server.

use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::Resource;
use kube::core::NamespaceResourceScope;
use kube::runtime::reflector::Store;
use metastore_crd::{
    MetaStoreBackup, MetaStoreBackupSchedule, MetaStoreRole, MetaStoreTask, MetaStoreUser,
};

use super::cache::{Caches, store};

/// A kind that a `Reader` can read.
pub(crate) trait Readable:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned
{
    /// Returns an object from the caches. The result is `Some(None)` if there is no such object,
    /// and `None` if the caches cannot tell.
    fn find(_: &Caches, _namespace: &str, _name: &str) -> Option<Option<Self>> {
        None
    }

    /// Returns the objects with a label, or all; `None` if the caches lack this kind.
    fn list(_: &Caches, _namespace: &str, _label: Option<(&str, &str)>) -> Option<Vec<Self>> {
        None
    }

    /// Stores an object that was just read. Only Secrets need this, because no watch fills their
    /// cache.
    fn cache_object(_: &Caches, _namespace: &str, _name: &str, _object: Option<&Self>) {}
}

macro_rules! cached {
    ($($kind:ty => $field:ident),* $(,)?) => {
        $(impl Readable for $kind {
            fn find(caches: &Caches, namespace: &str, name: &str) -> Option<Option<Self>> {
                let cache: &Store<Self> = caches.$field.as_ref()?;
                let object = store::find(cache, namespace, name)?;
                Some(object.map(Arc::unwrap_or_clone))
            }

            fn list(caches: &Caches, namespace: &str, label: Option<(&str, &str)>) -> Option<Vec<Self>> {
                store::list(caches.$field.as_ref()?, namespace, label)
            }
        })*
    };
}

cached! {
    MetaStoreTask => tasks,
    MetaStoreBackupSchedule => schedules,
    MetaStoreUser => users,
    MetaStoreRole => roles,
}

macro_rules! cached_compactly {
    ($($kind:ty => $field:ident),* $(,)?) => {
        $(impl Readable for $kind {
            fn find(caches: &Caches, namespace: &str, name: &str) -> Option<Option<Self>> {
                caches.$field.as_ref()?.find(namespace, name)
            }

            fn list(caches: &Caches, namespace: &str, label: Option<(&str, &str)>) -> Option<Vec<Self>> {
                // `Reader::list` passes no other label than the one that names the cluster.
                let cluster = label.map(|(_, cluster)| cluster);
                caches.$field.as_ref()?.list(namespace, cluster)
            }
        })*
    };
}

cached_compactly! {
    StatefulSet => sets,
    Pod => pods,
    PersistentVolumeClaim => claims,
}

// These kinds have no cache of whole objects, because an idle cluster needs none of them.
impl Readable for ControllerRevision {}
impl Readable for Job {}
impl Readable for PodDisruptionBudget {}
impl Readable for MetaStoreBackup {}

impl Readable for Secret {
    fn find(caches: &Caches, namespace: &str, name: &str) -> Option<Option<Self>> {
        caches.secrets.find(namespace, name)
    }

    fn cache_object(caches: &Caches, namespace: &str, name: &str, object: Option<&Self>) {
        caches.secrets.store(namespace, name, object);
    }
}
