//! Members with `--auto-repair` lose their files while clients work, and their repairs are interrupted.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::seq::SliceRandom;

use super::{ELECTION_LIMIT, POLL_INTERVAL};
use crate::address::{Address, CLIENTS};
use crate::clients::probe;
use crate::cluster::Cluster;
use crate::disk::Accident;
use crate::member::{Member, MemberFailure};

/// Each running member has a write after this time.
const REPLICATION_TIME: Duration = Duration::from_secs(1);
/// A repair that can begin does so within this time.
const REACTION_TIME: Duration = Duration::from_secs(6);
const REPAIR_LIMIT: Duration = Duration::from_secs(60);

/// Damages a minority of the members. The disk of the first one then fails after `steps`, and the process crashes.
pub(crate) fn check(cluster: &mut Cluster, steps: u64) -> Result<()> {
    let mut addresses: Vec<Address> = cluster.addresses().collect();
    ensure!(addresses.len() >= 3, "this condition needs three members");
    addresses.shuffle(&mut rand::rng());
    let (victims, others) = addresses.split_at((addresses.len() - 1) / 2);
    let accidents: Vec<_> = victims
        .iter()
        .map(|victim| draw_accident(cluster, *victim))
        .collect();
    if rand::random_ratio(1, 4) {
        cluster.grow_log()?;
    }
    write(cluster, others[0])?;
    kill(cluster, victims)?;
    // No member can notice a rollback beside members that lack the same writes.
    write(cluster, others[0])?;
    for (victim, accident) in victims.iter().zip(accidents) {
        cluster.world.damage_disk(*victim, accident)?;
    }
    cluster
        .world
        .change_disk(victims[0], |disk| disk.steps_until_failure = Some(steps));
    start(cluster, victims)?;
    run(
        cluster,
        rand::random_range(Duration::ZERO..REACTION_TIME / 2),
    )?;
    // One intact member stays up, so that an emptied founder hears of its cluster.
    let crashed = [addresses[rand::random_range(0..addresses.len())]];
    if rand::random() {
        kill(cluster, &crashed)?;
        run(
            cluster,
            rand::random_range(Duration::ZERO..REACTION_TIME / 2),
        )?;
        start(cluster, &crashed)?;
    }
    wait_repaired(cluster)?;
    cluster
        .world
        .change_disk(victims[0], |disk| disk.steps_until_failure = None);
    addresses.shuffle(&mut rand::rng());
    lose_one_of_a_bare_quorum(cluster, &addresses)
}

fn draw_accident(cluster: &mut Cluster, victim: Address) -> Accident {
    match rand::random_range(0..4) {
        0 => Accident::FlippedBit,
        1 => cluster.world.copy_disk(victim),
        kind => {
            if kind == 2 {
                cluster.forget_other_founders(victim);
            }
            Accident::Emptied
        }
    }
}

/// The emptied member would be a quorum with those that lack a write. It must wait for the others.
fn lose_one_of_a_bare_quorum(cluster: &mut Cluster, addresses: &[Address]) -> Result<()> {
    let (unaware, intact) = addresses.split_at(addresses.len() / 2 + 1);
    let (victim, lagging) = (unaware[0], &unaware[1..]);
    let old_id = cluster.id(victim);
    kill(cluster, lagging)?;
    write(cluster, victim)?;
    kill(cluster, addresses)?;
    cluster.world.damage_disk(victim, Accident::Emptied)?;
    start(cluster, unaware)?;
    run(cluster, REACTION_TIME)?;
    ensure!(
        cluster.nodes().is_empty() && cluster.id(victim) == old_id,
        "a repair without a quorum"
    );
    start(cluster, intact)?;
    wait_repaired(cluster)?;
    ensure!(
        cluster.id(victim) != old_id,
        "an emptied member has its old id"
    );
    Ok(())
}

fn wait_repaired(cluster: &mut Cluster) -> Result<()> {
    let end = cluster.world.elapsed() + REPAIR_LIMIT;
    let mut healthy_since = cluster.world.elapsed();
    while cluster.world.elapsed() < healthy_since + 2 * REPLICATION_TIME {
        ensure!(
            cluster.world.elapsed() < end,
            "not all members have returned as voters"
        );
        run(cluster, POLL_INTERVAL)?;
        let members = cluster.members();
        let has_all_voters =
            |member: &Member| member.metric("metastore_raft_voters") == Some(members.len() as f64);
        if !members.iter().all(has_all_voters) {
            healthy_since = cluster.world.elapsed();
        }
    }
    Ok(())
}

fn write(cluster: &mut Cluster, address: Address) -> Result<()> {
    let probe = probe::start(
        &cluster.world.network,
        cluster.world.runtime(CLIENTS)?,
        address,
    );
    cluster.run_until("a member executes a write", ELECTION_LIMIT, || {
        probe.load(Relaxed)
    })?;
    run(cluster, REPLICATION_TIME)
}

fn kill(cluster: &mut Cluster, addresses: &[Address]) -> Result<()> {
    addresses
        .iter()
        .try_for_each(|address| cluster.kill_member(*address, rand::random()))
}

fn start(cluster: &mut Cluster, addresses: &[Address]) -> Result<()> {
    addresses
        .iter()
        .try_for_each(|address| cluster.start_member(*address))
}

/// Runs the cluster, and restarts the members that ask for it or whose disk has failed.
fn run(cluster: &mut Cluster, time: Duration) -> Result<()> {
    let end = cluster.world.elapsed() + time;
    while cluster.world.elapsed() < end {
        cluster.run(POLL_INTERVAL);
        cluster.update_ids();
        for address in cluster.addresses() {
            let (disk, failure) = (
                cluster.world.disk(address),
                cluster.member(address).and_then(Member::failure),
            );
            if disk.has_failed() {
                tracing::info!(address, "a member crashes");
                kill(cluster, &[address])?;
                cluster.start_member(address)?;
            } else if let Some(MemberFailure::Restart) = failure {
                cluster.kill_member(address, false)?;
                cluster.world.change_disk(address, |faults| *faults = disk);
                cluster.start_member(address)?;
            }
        }
        cluster.check_no_failure()?;
    }
    Ok(())
}
