//! Writes the status of an object for the controllers, and executes the steps that record the
//! members' volumes in the status of a cluster.

use k8s_openapi::serde::Serialize;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::PostParams;
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt as _};
use metastore_crd::{MetaStoreCluster, MetaStoreClusterStatus, VolumeStatus};
use metastore_plan::Ordinal;

use super::pass::Pass;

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

/// Records the empty volumes on which the founders bootstrap the cluster. The position in `volumes`
/// is the ordinal.
pub(super) async fn record_initial_volumes(
    pass: &Pass<'_>,
    volumes: &[String],
) -> kube::Result<()> {
    let initial_members = i32::try_from(volumes.len()).ok();
    let volumes = (0..).zip(volumes).map(|(ordinal, id)| VolumeStatus {
        ordinal,
        id: id.clone(),
        founders: initial_members,
    });
    write_volumes(pass, volumes.collect()).await
}

/// Records a volume on which no new cluster may be bootstrapped.
pub(super) async fn record_volume(
    pass: &Pass<'_>,
    ordinal: Ordinal,
    volume: &str,
) -> kube::Result<()> {
    let adopted = VolumeStatus {
        ordinal,
        id: volume.to_owned(),
        founders: None,
    };
    write_volumes(pass, vec![adopted]).await
}

/// Records these volumes, in place of earlier ones with the same ordinals.
async fn write_volumes(pass: &Pass<'_>, volumes: Vec<VolumeStatus>) -> kube::Result<()> {
    let write = |status: &mut MetaStoreClusterStatus| {
        status
            .volumes
            .retain(|old| volumes.iter().all(|new| new.ordinal != old.ordinal));
        status.volumes.extend(volumes);
        status.volumes.sort_by_key(|volume| volume.ordinal);
    };
    pass.update_status(write).await
}
