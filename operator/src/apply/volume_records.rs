//! Executes the steps that record the members' volumes in the status of a cluster. A volume is
//! known by the ID that it generated when it was empty. The record says on which volumes a new
//! cluster may be bootstrapped: those with `founders`, the number of initial members.

use metastore_crd::{MetaStoreClusterStatus, VolumeStatus};
use metastore_plan::Ordinal;

use super::pass::Pass;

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
