//! Syncs that do not return. A quorum of working disks takes over, and otherwise nothing changes.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::RngExt as _;

use super::{ELECTION_LIMIT, POLL_INTERVAL, PURGE_TIME, common_leader};
use crate::address::CLIENTS;
use crate::clients::probe;
use crate::cluster::Cluster;
use crate::member::Member;
use crate::simulation::wait_served;

/// The other disks hang at most this long after that of the leader.
const MAX_DELAY: Duration = Duration::from_secs(3);
/// Members react to a hanging sync within this time.
const REACTION_TIME: Duration = Duration::from_secs(25);
/// Logs that differ by fewer bytes have the same segments.
const MAX_LOG_DIFFERENCE: f64 = 500_000.0;

/// Lets the syncs of `count` members hang, of which the first is the leader. Afterwards all disks work again.
pub(super) fn check(cluster: &mut Cluster, count: usize) -> Result<()> {
    let mut members = cluster.members();
    let is_known = || common_leader(&members).is_some();
    cluster.run_until("all members know the leader", ELECTION_LIMIT, is_known)?;
    let leadership = common_leader(&members).context("no leader")?;
    members.sort_by_key(|member| cluster.id(member.address) != Some(leadership.0));
    let (hanging, working) = members.split_at(count.min(members.len()));

    set_hanging(cluster, &hanging[..1], true);
    start_write(cluster, &members[0])?;
    cluster.run(rand::rng().random_range(Duration::ZERO..MAX_DELAY));
    set_hanging(cluster, hanging, true);
    start_write(cluster, &members[0])?;
    if working.len() > hanging.len() {
        check_takeover(cluster, hanging, working)?;
    } else {
        let end = cluster.world.elapsed() + REACTION_TIME;
        while cluster.world.elapsed() < end {
            cluster.run(POLL_INTERVAL);
            let now = common_leader(&members);
            ensure!(
                now == Some(leadership),
                "the leader and its term were {leadership:?}, and are {now:?}"
            );
            ensure!(
                !members.iter().any(is_stalled),
                "a member that the quorum needs is not ready"
            );
        }
    }
    set_hanging(cluster, hanging, false);
    wait_served(cluster)?;
    let have_recovered = || !members.iter().any(is_stalled);
    cluster.run_until(
        "all members are ready again",
        ELECTION_LIMIT,
        have_recovered,
    )
}

/// Checks that a working member leads, and that the hanging ones do not keep it from purging its log.
fn check_takeover(cluster: &mut Cluster, hanging: &[Member], working: &[Member]) -> Result<()> {
    let ids: Vec<u64> = working
        .iter()
        .filter_map(|member| cluster.id(member.address))
        .collect();
    let has_taken_over = || {
        common_leader(working).is_some_and(|(leader, _)| ids.contains(&leader))
            && hanging
                .iter()
                .all(|member| is_stalled(member) && !has_leader(member))
    };
    cluster.run_until(
        "a member with a working disk leads",
        REACTION_TIME,
        has_taken_over,
    )?;
    // The first purge waits for unacknowledged entries, and a later one could wait for a snapshot.
    for _ in 0..2 {
        // These writes fill a segment.
        cluster.grow_log()?;
        cluster.grow_log()?;
        cluster.run(PURGE_TIME + REACTION_TIME);
        let (id, _) = common_leader(working).context("no leader")?;
        let is_leader = |member: &&Member| cluster.id(member.address) == Some(id);
        let leader = working.iter().find(is_leader).context("the leader hangs")?;
        ensure!(
            has_shortest_log(leader, working),
            "the leader purges its log less than its followers"
        );
    }
    ensure!(
        !working.iter().any(is_stalled),
        "a member with a working disk is not ready"
    );
    Ok(())
}

/// A follower can have a longer log until its next flush, if it had not applied all entries at the last one.
fn has_shortest_log(leader: &Member, members: &[Member]) -> bool {
    let log_bytes = |member: &Member| member.metric("metastore_raft_log_bytes");
    members.iter().all(|member| {
        let sizes = log_bytes(leader).zip(log_bytes(member));
        sizes.is_some_and(|(own, other)| own - other < MAX_LOG_DIFFERENCE)
    })
}

fn set_hanging(cluster: &Cluster, members: &[Member], hangs: bool) {
    for member in members {
        cluster
            .world
            .change_disk(member.address, |disk| disk.hangs = hangs);
    }
}

fn start_write(cluster: &Cluster, member: &Member) -> Result<()> {
    let world = &cluster.world;
    probe::start(&world.network, world.runtime(CLIENTS)?, member.address);
    Ok(())
}

fn has_leader(member: &Member) -> bool {
    member.node().is_some_and(|node| node.status().has_leader())
}

fn is_stalled(member: &Member) -> bool {
    member.node().is_some_and(|node| node.is_log_stalled())
}
