//! Networks that deliver only a part of the messages. A healthy quorum goes on without the affected
//! member, and otherwise nothing changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::PutRequest;

use super::{ELECTION_LIMIT, POLL_INTERVAL, common_leader};
use crate::address::CLIENTS;
use crate::clients::probe;
use crate::cluster::Cluster;
use crate::member::Member;
use crate::network::blockage::{Blockage, Link};
use crate::simulation::wait_served;

const LARGE_VALUE_BYTES: usize = 5_000;
/// The other members execute writes within this time.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(15);
/// After this time, a member that stays behind reports no leader. Watches end three seconds later.
const SILENCE_LIMIT: Duration = Duration::from_secs(14);
/// Longer than a former leader avoids leadership without proof that its fault persists.
const STABLE_TIME: Duration = Duration::from_secs(25);
/// Interval at which an operator asks for the former leader again.
const OPERATOR_INTERVAL: Duration = Duration::from_secs(5);
/// A large ping between followers needs less than a second at this rate.
const SLOW_BYTES_PER_SECOND: u32 = 50_000;

/// Gives the blockage with this number to the leader, and then to a follower.
pub(super) fn check(cluster: &mut Cluster, number: i64) -> Result<()> {
    let blockage = Blockage::from_number(number).context("no blockage has this number")?;
    for (role, position) in [("leader", 0), ("follower", 1)] {
        let mut others = members_from_leader(cluster)?;
        let affected = others.remove(position);
        let network = cluster.world.network.clone();

        network.set_blockage(affected.address, Some(blockage));
        check_others_go_on(cluster, blockage, &affected, &others)
            .with_context(|| format!("the {role} member{} loses {blockage}", affected.address))?;

        network.set_blockage(affected.address, None);
        wait_recovered(cluster)?;
    }
    Ok(())
}

fn check_others_go_on(
    cluster: &mut Cluster,
    blockage: Blockage,
    affected: &Member,
    others: &[Member],
) -> Result<()> {
    let end = cluster.world.elapsed() + TAKEOVER_LIMIT;
    start_write(cluster, affected, LARGE_VALUE_BYTES)?;
    cluster.run(POLL_INTERVAL);

    // A large proposal could block the heartbeats behind it, and so cause an ordinary election.
    for value_bytes in [0, LARGE_VALUE_BYTES] {
        let writes = others
            .iter()
            .map(|member| start_write(cluster, member, value_bytes));
        let writes = writes.collect::<Result<Vec<_>>>()?;
        let left = end.saturating_sub(cluster.world.elapsed());
        let have_succeeded = || writes.iter().all(|write| write.load(Relaxed));
        let what = format!("the other members execute writes of {value_bytes} bytes");
        cluster.run_until(&what, left, have_succeeded)?;
    }

    let newest = others.iter().map(revision).max().unwrap_or(0);
    let is_honest = || revision(affected) >= newest || !has_leader(affected);
    let what = "the member catches up, or reports no leader";
    cluster.run_until(what, SILENCE_LIMIT, is_honest)?;

    // Large pings do not use the connection for heartbeats. With such a fault, only the hold time
    // keeps the leadership away.
    let must_not_return = cannot_replicate(affected) && blockage.link != Some(Link::Control);
    for _ in 0..STABLE_TIME.as_secs() / OPERATOR_INTERVAL.as_secs() {
        if must_not_return {
            cluster.transfer_leadership(affected.address)?;
        }
        check_leader_stays(cluster, others, OPERATOR_INTERVAL)?;
    }
    Ok(())
}

/// Checks that a leader with a wrong MTU stays while its vote is needed, and while all members
/// have that fault.
pub(super) fn check_needed_leader(cluster: &mut Cluster, time: Duration) -> Result<()> {
    let members = members_from_leader(cluster)?;
    let (running, stopped) = members.split_at(members.len() / 2 + 1);
    let stopped: Vec<_> = stopped.iter().map(|member| member.address).collect();
    let running = running.to_vec();
    drop(members);
    for address in &stopped {
        cluster.kill_member(*address, false)?;
    }
    check_stays_with_wrong_mtu(cluster, &running, 1, time)?;
    for address in stopped {
        cluster.start_member(address)?;
    }
    wait_recovered(cluster)?;

    let members = members_from_leader(cluster)?;
    check_stays_with_wrong_mtu(cluster, &members, members.len(), time)?;
    wait_recovered(cluster)
}

/// Gives the first `count` members a wrong MTU for `time`. The first one leads.
fn check_stays_with_wrong_mtu(
    cluster: &mut Cluster,
    members: &[Member],
    count: usize,
    time: Duration,
) -> Result<()> {
    let network = cluster.world.network.clone();
    for member in &members[..count] {
        network.set_blockage(member.address, Some(Blockage::WRONG_MTU));
    }
    start_write(cluster, &members[0], LARGE_VALUE_BYTES)?;
    check_leader_stays(cluster, members, time)?;

    let is_reported = members[0].metric("metastore_raft_replication_blocked") == Some(1.0);
    ensure!(is_reported, "the leader reports no blocked follower");
    for member in &members[..count] {
        network.set_blockage(member.address, None);
    }
    Ok(())
}

/// Checks that the leader stays while one entry needs so many seconds to reach each follower.
pub(super) fn check_slow_entry(cluster: &mut Cluster, seconds: u32) -> Result<()> {
    let members = members_from_leader(cluster)?;
    let before = revision(&members[0]);
    let network = cluster.world.network.clone();
    network.set_bandwidth(SLOW_BYTES_PER_SECOND);

    // A client would repeat the write after each timeout.
    let node = members[0].node().context("the leader does not run")?;
    let put = PutRequest {
        key: "slow".into(),
        value: vec![0_u8; (seconds * SLOW_BYTES_PER_SECOND) as usize].into(),
        ..PutRequest::default()
    };
    let command = Command {
        caller: None,
        request: Some(Request::Put(put)),
    };
    let runtime = cluster.world.runtime(members[0].address)?;
    runtime.spawn(async move { node.propose(command).await.is_ok() });

    let time = Duration::from_secs(seconds.into());
    check_leader_stays(cluster, &members, time + time / 2)?;
    let is_applied = members.iter().all(|member| revision(member) > before);
    ensure!(is_applied, "the slow entry has not arrived");
    Ok(())
}

/// Returns all members, of which the first leads.
fn members_from_leader(cluster: &mut Cluster) -> Result<Vec<Member>> {
    let mut members = cluster.members();
    ensure!(members.len() >= 3, "this condition needs three members");
    let is_known = || common_leader(&members).is_some();
    cluster.run_until("all members know the leader", ELECTION_LIMIT, is_known)?;
    let (leader, _) = common_leader(&members).context("no leader")?;
    members.sort_by_key(|member| cluster.id(member.address) != Some(leader));
    Ok(members)
}

fn check_leader_stays(cluster: &mut Cluster, members: &[Member], time: Duration) -> Result<()> {
    let before = common_leader(members).context("the members know no common leader")?;
    let end = cluster.world.elapsed() + time;
    while cluster.world.elapsed() < end {
        cluster.run(POLL_INTERVAL);
        let now = common_leader(members);
        ensure!(
            now == Some(before),
            "the leader and its term were {before:?}, and are {now:?}"
        );
    }
    Ok(())
}

fn wait_recovered(cluster: &mut Cluster) -> Result<()> {
    wait_served(cluster)?;
    let members = cluster.members();
    let is_reported = |member: &Member| {
        member
            .metric("metastore_raft_replication_blocked")
            .is_some()
    };
    // Reading the metrics is too slow for each turn.
    let end = cluster.world.elapsed() + ELECTION_LIMIT;
    while members
        .iter()
        .any(|member| cannot_replicate(member) || is_reported(member))
    {
        ensure!(
            cluster.world.elapsed() < end,
            "a member still reports a blockage"
        );
        cluster.run(Duration::from_secs(1));
    }
    Ok(())
}

/// Writes and reads through a member until both succeed. Then the result becomes true.
fn start_write(cluster: &Cluster, member: &Member, value_bytes: usize) -> Result<Arc<AtomicBool>> {
    let network = &cluster.world.network;
    let runtime = cluster.world.runtime(CLIENTS)?;
    Ok(probe::start_with_value(
        network,
        runtime,
        member.address,
        value_bytes,
    ))
}

fn revision(member: &Member) -> i64 {
    member.node().map_or(0, |node| node.store().revision())
}

fn has_leader(member: &Member) -> bool {
    member.node().is_some_and(|node| node.status().has_leader())
}

fn cannot_replicate(member: &Member) -> bool {
    member.node().is_some_and(|node| node.cannot_replicate())
}
