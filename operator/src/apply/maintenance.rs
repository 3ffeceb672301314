//! Executes the steps of maintenance: defragmentation, compaction and disarming an alarm. The first
//! two record in the cluster's status when they were done.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_crd::{MetaStoreCluster, MetaStoreClusterStatus};
use metastore_plan::build::client_url;
use metastore_plan::{Alarm, AlarmKind, MemberId, Ordinal, RevisionAt};
use metastore_proto::etcdserverpb::{AlarmMember, AlarmType};

use super::error::Error;
use super::pass::Pass;
use super::status::update_status;
use crate::observe::revision_status;

pub(super) async fn defragment(pass: &Pass<'_>, ordinal: Ordinal) -> Result<(), Error> {
    let name = pass.observed().name_of(ordinal);
    let url = client_url(pass.cluster(), &name);
    pass.observation.members.defragment(&url).await?;

    let now = Time(Timestamp::now());
    let write = |status: &mut MetaStoreClusterStatus| {
        let mut members = status.members.iter_mut();
        if let Some(member) = members.find(|member| member.name == name) {
            member.last_defragment_time = Some(now.clone());
        }
    };
    Ok(record_in_status(pass, write).await?)
}

pub(super) async fn compact(pass: &Pass<'_>, revision: i64) -> Result<(), Error> {
    pass.observation.members.compact(revision).await?;

    let at = Timestamp::now().as_second();
    let compaction = revision_status(RevisionAt { revision, at });
    let write = |status: &mut MetaStoreClusterStatus| status.compaction.clone_from(&compaction);
    Ok(record_in_status(pass, write).await?)
}

pub(super) async fn disarm_alarm(pass: &Pass<'_>, alarm: Alarm) -> Result<(), Error> {
    let members = &pass.observation.members;
    Ok(members.disarm_alarm(alarm_member(alarm)).await?)
}

/// Records the result of a step in the status. It tries again if another client has changed the
/// object meanwhile, because a later pass would repeat a step that the status does not show.
async fn record_in_status(
    pass: &Pass<'_>,
    change: impl Fn(&mut MetaStoreClusterStatus),
) -> kube::Result<()> {
    let object = pass.object;
    let clusters = pass.api::<MetaStoreCluster>();
    let mut latest = object.clone();
    // A new cluster with the same name must not get this record.
    while latest.uid() == object.uid() {
        match update_status(pass.client(), &latest, &change).await {
            Err(kube::Error::Api(status)) if status.code == 409 => {
                latest = clusters.get(&object.name_any()).await?;
            }
            written => return written,
        }
    }
    Ok(())
}

fn alarm_member(alarm: Alarm) -> AlarmMember {
    let kind = match alarm.kind {
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    };
    AlarmMember {
        member_id: MemberId::to_optional(alarm.member),
        alarm: kind.into(),
    }
}
