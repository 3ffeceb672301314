//! The faults, which take turns. None restarts the observed member, because a restart would hide its leaks.

use std::time::Duration;

use anyhow::Result;
use metastore_apiserver_tests::ApiServer;
use metastore_cluster_tests::faults::transfer_leadership;
use metastore_harness::Cluster;
use metastore_proto::etcdserverpb::DefragmentRequest;
use tokio::time::sleep;

use crate::OBSERVED;

/// Long enough for an election, and for the timeouts of clients.
const OUTAGE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    KilledLeader,
    FrozenLeader,
    /// The observed member leads while a follower is stopped. The follower stays down until the next fault.
    AbsentFollower,
    KilledApiServer,
    Defragmentation,
}

impl Fault {
    pub(crate) const ALL: [Self; 5] = [
        Self::KilledLeader,
        Self::FrozenLeader,
        Self::AbsentFollower,
        Self::KilledApiServer,
        Self::Defragmentation,
    ];

    pub(crate) async fn inject(
        self,
        cluster: &mut Cluster,
        apiserver: &mut ApiServer,
    ) -> Result<()> {
        start_absent_members(cluster).await?;
        match self {
            Self::KilledLeader => {
                transfer_leadership(cluster, 1).await?;
                cluster.member(1).kill()?;
                sleep(OUTAGE).await;
                cluster.member(1).start().await
            }
            Self::FrozenLeader => {
                transfer_leadership(cluster, OBSERVED).await?;
                cluster.member(OBSERVED).pause()?;
                sleep(OUTAGE).await;
                cluster.member(OBSERVED).resume()
            }
            Self::AbsentFollower => {
                transfer_leadership(cluster, OBSERVED).await?;
                cluster.member(2).stop().await.map(drop)
            }
            Self::KilledApiServer => {
                apiserver.process()?.kill()?;
                apiserver.launch()?;
                apiserver.ready().await
            }
            Self::Defragmentation => {
                let mut maintenance = cluster.clients(OBSERVED).await?.maintenance;
                maintenance.defragment(DefragmentRequest {}).await?;
                Ok(())
            }
        }
    }
}

pub(crate) async fn start_absent_members(cluster: &mut Cluster) -> Result<()> {
    let members = cluster.members().iter().enumerate();
    let absent = members.filter(|(_, member)| member.process_id().is_none());
    let absent: Vec<_> = absent.map(|(index, _)| index).collect();
    cluster.start_members(absent).await
}
