//! Steps of maintenance, and the record of their times.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{MetaStoreCluster, MetaStoreClusterStatus};
use metastore_plan::build::client_url;
use metastore_plan::{Alarm, AlarmKind, Ordinal, RevisionAt};
use metastore_proto::etcdserverpb::{AlarmMember, AlarmType};

use super::Error;
use super::status::update_status;
use crate::observe::{Observation, revision_status};

/// Defragments a member.
pub(super) async fn defragment(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    ordinal: Ordinal,
) -> Result<(), Error> {
    let name = observation.observed.name_of(ordinal);
    let url = client_url(&observation.observed.cluster, &name);
    observation.members.defragment(&url).await?;
    let now = Time(Timestamp::now());
    let write = |status: &mut MetaStoreClusterStatus| {
        let mut members = status.members.iter_mut();
        if let Some(member) = members.find(|member| member.name == name) {
            member.last_defragment_time = Some(now.clone());
        }
    };
    Ok(record_in_status(client, object, write).await?)
}

/// Compacts the history.
pub(super) async fn compact(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    revision: i64,
) -> Result<(), Error> {
    observation.members.compact(revision).await?;
    let at = Timestamp::now().as_second();
    let compaction = revision_status(RevisionAt { revision, at });
    let write = |status: &mut MetaStoreClusterStatus| status.compaction.clone_from(&compaction);
    Ok(record_in_status(client, object, write).await?)
}

pub(super) async fn disarm_alarm(observation: &Observation, alarm: Alarm) -> Result<(), Error> {
    Ok(observation
        .members
        .disarm_alarm(alarm_member(alarm))
        .await?)
}

/// Records the result, even if another client has changed the object meanwhile: otherwise the step would be repeated.
async fn record_in_status(
    client: Client,
    object: &MetaStoreCluster,
    change: impl Fn(&mut MetaStoreClusterStatus),
) -> kube::Result<()> {
    let namespace = object.namespace().unwrap_or_default();
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), &namespace);
    let mut latest = object.clone();
    // A new cluster with the same name must not get this record.
    while latest.uid() == object.uid() {
        match update_status(client.clone(), &latest, &change).await {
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
        member_id: alarm.member,
        alarm: kind.into(),
    }
}
