//! Kills members and restarts them.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_harness::{Cluster, Exit, Member};
use metastore_proto::etcdserverpb::MoveLeaderRequest;

use crate::client::{lazy_clients, retry};
use crate::revision_watcher::RevisionWatchers;

const WAIT: Duration = Duration::from_secs(60);

/// The affected members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    Leader,
    Follower,
    /// The largest minority, including the leader.
    Minority,
    /// All members at the same time.
    All,
}

/// Returns the index of the leader, according to the first member that responds and knows it.
pub async fn leader(cluster: &Cluster) -> Result<usize> {
    retry("a leader", WAIT, async || {
        for member in cluster.members() {
            let clients = lazy_clients(member.client_url())?;
            let request = clients.status();
            let Ok(Ok(status)) = tokio::time::timeout(Duration::from_secs(1), request).await else {
                continue;
            };
            let mut members = cluster.members().iter();
            if let Some(index) = members.position(|member| member.id() == status.leader) {
                return Ok(index);
            }
        }
        anyhow::bail!("no member knows a leader")
    })
    .await
}

/// Transfers leadership to a member, from whichever member leads.
pub async fn transfer_leadership(cluster: &Cluster, target: usize) -> Result<()> {
    let target_id = cluster.members()[target].id();
    retry("a transfer of leadership", WAIT, async || {
        let current = leader(cluster).await?;
        if current != target {
            let mut clients = lazy_clients(cluster.members()[current].client_url())?;
            let request = MoveLeaderRequest { target_id };
            clients.maintenance.move_leader(request).await?;
        }
        let current = leader(cluster).await?;
        ensure!(
            current == target,
            "member {current} leads instead of {target}"
        );
        Ok(())
    })
    .await
}

/// Kills members with SIGKILL. Returns their indexes.
pub async fn kill(cluster: &mut Cluster, victim: Victim) -> Result<Vec<usize>> {
    let all = cluster.members().len();
    let victims: Vec<usize> = match victim {
        Victim::All => (0..all).collect(),
        Victim::Leader => vec![leader(cluster).await?],
        Victim::Follower => vec![(leader(cluster).await? + 1) % all],
        Victim::Minority => {
            let leader = leader(cluster).await?;
            (0..(all - 1) / 2)
                .map(|next| (leader + next) % all)
                .collect()
        }
    };
    ensure!(!victims.is_empty(), "{all} members have no {victim:?}");
    for index in &victims {
        ensure!(
            cluster.member(*index).kill()? == Exit::Signal(9),
            "member {index} had ended by itself"
        );
    }
    Ok(victims)
}

/// Restarts killed members and waits until each serves clients.
pub async fn restart(
    cluster: &mut Cluster,
    members: &[usize],
    watchers: &RevisionWatchers,
) -> Result<()> {
    for index in members {
        watchers.before_restart(*index);
    }
    cluster.start_members(members.iter().copied()).await
}

/// Launches a member that must exit with `code` and log `reason`. Returns the end of its log.
pub async fn expect_failed_start(member: &mut Member, code: i32, reason: &str) -> Result<String> {
    member.launch()?;
    let process = member.process()?;
    let exit = process.wait(WAIT).await?;
    let log = process.tail(20);
    ensure!(exit == Exit::Code(code), "{exit:?}\n{log}");
    ensure!(log.contains(reason), "no {reason:?} in\n{log}");
    Ok(log)
}
