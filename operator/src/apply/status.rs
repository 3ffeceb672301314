//! Writes the status of an object, for all controllers. A write fails if another client has changed
//! the object since it was read.

use k8s_openapi::serde::Serialize;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::PostParams;
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt as _};
use metastore_crd::{MetaStoreCluster, MetaStoreClusterStatus};

/// Writes an object's status, unless another client has changed the object since it was read.
/// Returns the stored object.
pub(crate) async fn write_status<K>(client: Client, object: &K) -> kube::Result<K>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + DeserializeOwned + Serialize,
{
    let objects: Api<K> = Api::namespaced(client, &object.namespace().unwrap_or_default());
    objects
        .replace_status(&object.name_any(), &PostParams::default(), object)
        .await
}

/// Changes the status, unless another client has written it since it was read.
pub(super) async fn update_status(
    client: Client,
    object: &MetaStoreCluster,
    change: impl FnOnce(&mut MetaStoreClusterStatus),
) -> kube::Result<()> {
    let mut object = object.clone();
    change(object.status.get_or_insert_default());
    write_status(client, &object).await.map(drop)
}
