//! Describes each kind of object that the operator watches, for the reflector that fills its cache:
//! which cluster an object belongs to, whether its change is urgent, and which of its parts the
//! cache stores.

use std::fmt::Debug;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    Container, PersistentVolumeClaim, Pod, PodSecurityContext, PodSpec,
};
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::PartialObjectMeta;
use kube::core::NamespaceResourceScope;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt as _};
use metastore_crd::{
    MetaStoreBackupSchedule, MetaStoreCluster, MetaStoreRole, MetaStoreTask, MetaStoreUser,
};
use metastore_plan::names::CLUSTER_LABEL;

/// A kind with a cache.
pub(crate) trait Watched:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// Returns the name of the cluster that an object belongs to.
    fn cluster(&self) -> Option<&str> {
        self.labels().get(CLUSTER_LABEL).map(String::as_str)
    }

    fn cluster_reference(&self) -> Option<ObjectRef<MetaStoreCluster>> {
        let cluster = ObjectRef::new(self.cluster()?);
        Some(cluster.within(self.meta().namespace.as_deref()?))
    }

    /// Returns whether this change needs a pass at once, even if others of its kind can wait.
    fn is_urgent(&self) -> bool {
        false
    }

    /// Removes the parts of an object that the check of an idle cluster does not read, to save
    /// memory. The managed fields are a large part.
    fn prune(&mut self) {
        self.meta_mut().managed_fields = None;
    }
}

impl Watched for MetaStoreCluster {
    fn cluster(&self) -> Option<&str> {
        self.metadata.name.as_deref()
    }

    fn prune(&mut self) {
        // The entries of the managed fields stay, without their lists of fields, because they
        // record when the status was last written.
        let managed = self.metadata.managed_fields.iter_mut().flatten();
        managed.for_each(|entry| entry.fields_v1 = None);
    }
}

impl Watched for PersistentVolumeClaim {
    /// A deletion is urgent, because the data on a terminating claim is lost when its pod ends.
    fn is_urgent(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
}

impl Watched for StatefulSet {
    fn prune(&mut self) {
        self.metadata.managed_fields = None;
        let template = self.spec.as_mut().map(|spec| &mut spec.template);
        let Some(spec) = template.and_then(|template| template.spec.as_mut()) else {
            return;
        };

        // The arguments stay, because they determine whether members are reached with TLS.
        let containers = std::mem::take(&mut spec.containers).into_iter();
        let containers = containers.map(|container| Container {
            name: container.name,
            args: container.args,
            ..Container::default()
        });

        // The user ID stays, because it shows whether Kubernetes has assigned it.
        let context = spec.security_context.take();
        let context = context.map(|context| PodSecurityContext {
            run_as_user: context.run_as_user,
            ..PodSecurityContext::default()
        });

        *spec = PodSpec {
            containers: containers.collect(),
            security_context: context,
            ..PodSpec::default()
        };
    }
}

impl Watched for Pod {
    fn prune(&mut self) {
        self.metadata.managed_fields = None;
        self.spec = self.spec.take().map(|spec| PodSpec {
            node_name: spec.node_name,
            scheduling_gates: spec.scheduling_gates,
            ..PodSpec::default()
        });
    }
}

impl<K> Watched for PartialObjectMeta<K>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + Send
        + Sync
        + 'static,
{
    fn prune(&mut self) {
        self.metadata.managed_fields = None;
        self.metadata.annotations = None;
        // Only the label that names the object's cluster stays.
        let labels = self.metadata.labels.iter_mut();
        labels.for_each(|labels| labels.retain(|label, _| label == CLUSTER_LABEL));
    }
}

/// Implements `Watched` for kinds that name their cluster in their spec instead of a label.
macro_rules! watched_by_spec {
    ($($kind:ty),* $(,)?) => {
        $(impl Watched for $kind {
            fn cluster(&self) -> Option<&str> {
                Some(&self.spec.cluster_name)
            }
        })*
    };
}

watched_by_spec!(
    MetaStoreTask,
    MetaStoreBackupSchedule,
    MetaStoreUser,
    MetaStoreRole
);
