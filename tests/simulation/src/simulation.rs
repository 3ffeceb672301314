//! One simulation: a cluster with faults, its clients, and the checks of what they saw.

pub(crate) mod conditions;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::ValueEnum;
use metastore_node::Node;
use parking_lot::Mutex;

use crate::address::CLIENTS;
use crate::checks::{Conditions, groups};
use crate::clients::{ClientKind, Clients, probe};
use crate::cluster::Cluster;
use crate::faults::{Fault, Faults};
use crate::member::{ELECTION, Features, Member};
use crate::trace;
use conditions::Condition;

/// Without faults, members serve clients and have the same data within this time.
const RECOVERY_LIMIT: Duration = ELECTION.saturating_mul(10);
/// Clients end within this time. Some of them wait until their leases have expired.
const CLIENTS_LIMIT: Duration = Duration::from_secs(30);

/// An error on purpose, with which the checks must fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Bug {
    /// Clients send reads that are not linearizable.
    StaleReads,
    /// Disks report a sync as done, but store nothing.
    IgnoredSyncs,
}

/// What to simulate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) members: usize,
    /// How long clients send requests.
    pub(crate) time: Duration,
    pub(crate) clients: &'static [ClientKind],
    pub(crate) faults: &'static [Fault],
    /// With these, other requests and checks replace the clients and the faults.
    pub(crate) conditions: &'static [Condition],
    /// Whether clients and faults begin before the members have formed a cluster.
    pub(crate) from_first_start: bool,
    pub(crate) bug: Option<Bug>,
}

/// The result of a simulation without errors.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Number of responses that the clients received.
    pub(crate) responses: usize,
    pub(crate) faults: usize,
    pub(crate) revision: i64,
    pub(crate) elapsed: Duration,
    /// See [`trace::hash`].
    pub(crate) trace: u64,
}

/// Runs a simulation on the calling thread, which must be new.
pub(crate) fn simulate(plan: Plan) -> Result<Summary> {
    let repair_steps = plan.conditions.iter().find_map(Condition::repair_steps);
    if !plan.conditions.is_empty() && repair_steps.is_none() {
        return conditions::simulate(plan);
    }
    let features = Features {
        has_limits: plan.clients.contains(&ClientKind::Flood),
        has_repair: repair_steps.is_some(),
    };
    let mut cluster = Cluster::start(plan.seed, plan.members, features)?;
    if !plan.from_first_start {
        cluster.wait_ready(RECOVERY_LIMIT)?;
    }
    if plan.bug == Some(Bug::IgnoredSyncs) {
        for address in cluster.addresses() {
            let world = &cluster.world;
            world.change_disk(address, |disk| disk.ignores_syncs = true);
        }
    }
    let clients = start_clients(&cluster, plan)?;
    if let Some(steps) = repair_steps {
        conditions::repair::check(&mut cluster, steps)?;
    }
    let mut faults = Faults::new(plan.faults);
    faults.run(&mut cluster, plan.time)?;
    wait_served(&mut cluster)?;
    if cluster.changing.is_some() {
        faults.finish(&mut cluster)?;
        wait_served(&mut cluster)?;
    }
    let mut conditions = Conditions::default();
    if !plan.faults.is_empty() || features.has_repair {
        conditions.faults_ended = cluster.world.elapsed();
        conditions.clock_error_percent = faults.clock_error_percent();
    }
    clients.stop();
    let have_ended = || clients.have_ended();
    cluster.run_until("the clients end", CLIENTS_LIMIT, have_ended)?;
    let records = clients.finish()?;
    let revision = check_equal_data(&mut cluster)?;
    check_usage(&mut cluster)?;
    let member = cluster.members().into_iter().next();
    let node = member.and_then(|member| member.node());
    let recorded = std::mem::take(&mut cluster.recorder);
    let recorded = recorded.finish(node.context("no member runs")?.store())?;
    let responses = records.check(&recorded, conditions)?;
    cluster.check_no_failure()?;
    Ok(Summary {
        responses,
        faults: faults.count(),
        revision,
        elapsed: cluster.world.elapsed(),
        trace: trace::hash(),
    })
}

fn start_clients(cluster: &Cluster, plan: Plan) -> Result<Clients> {
    let runtime = cluster.world.runtime(CLIENTS)?;
    let reads_stale_data = plan.bug == Some(Bug::StaleReads);
    let network = &cluster.world.network;
    Ok(Clients::start(
        (network, runtime),
        plan.members,
        plan.clients,
        reads_stale_data,
    ))
}

/// Waits until each member has executed a write and a read.
fn wait_served(cluster: &mut Cluster) -> Result<()> {
    let end = cluster.world.elapsed() + RECOVERY_LIMIT;
    cluster.wait_ready(RECOVERY_LIMIT)?;
    let members = cluster.members();
    let runtime = cluster.world.runtime(CLIENTS)?;
    let start = |member: &Member| probe::start(&cluster.world.network, runtime, member.address);
    let probes: Vec<_> = members.iter().map(start).collect();
    let have_responded = || probes.iter().all(|probe| probe.load(Relaxed));
    let left = end.saturating_sub(cluster.world.elapsed());
    let what = "each member executes a write and a read";
    cluster.run_until(what, left, have_responded)
}

/// Checks that each member has counted its groups correctly, and releases the memory of all responses.
fn check_usage(cluster: &mut Cluster) -> Result<()> {
    for member in cluster.members() {
        let address = member.address;
        let node = member.node().context("a member does not run")?;
        groups::check(node.store()).with_context(|| format!("member{address}"))?;
        let is_released = || member.metric("metastore_response_reserved_bytes") == Some(0.0);
        let what = "a member releases the memory of its responses";
        cluster.run_until(what, RECOVERY_LIMIT, is_released)?;
        let waits = member
            .metric("metastore_response_waits_total")
            .unwrap_or(0.0);
        tracing::info!(address, waits, "a member has released its responses");
    }
    Ok(())
}

/// Waits until all members have applied the same writes, and compares their data. Returns the revision.
pub(crate) fn check_equal_data(cluster: &mut Cluster) -> Result<i64> {
    let members = cluster.members();
    let nodes: Vec<_> = members.iter().filter_map(Member::node).collect();
    let position = |node: &Node| (node.store().revision(), node.store().compact_revision());
    let are_equal = |pair: &[Node]| position(&pair[0]) == position(&pair[1]);
    let have_same_position = || nodes.windows(2).all(are_equal);
    let what = "all members have the same revision";
    cluster.run_until(what, RECOVERY_LIMIT, have_same_position)?;
    // Leases that expire meanwhile create new revisions.
    let revision = nodes.first().map_or(0, |node| node.store().revision());
    let compacted = || nodes.iter().map(|node| position(node).1).max();
    let compacted_before = compacted();
    let hashes = Arc::new(Mutex::new(Vec::new()));
    for (node, member) in nodes.iter().zip(&members) {
        let (node, hashes) = (node.clone(), hashes.clone());
        cluster.world.runtime(member.address)?.spawn(async move {
            let hash = node.hash_kv(revision).await;
            hashes
                .lock()
                .push(hash.map(|kv| (kv.hash, kv.hash_revision)));
        });
    }
    let have_answered = || hashes.lock().len() == nodes.len();
    cluster.run_until(
        "all members return their hash",
        RECOVERY_LIMIT,
        have_answered,
    )?;
    // A member at its quota can have proposed a compaction before the clients ended.
    if compacted() != compacted_before {
        return check_equal_data(cluster);
    }
    let hashes: Result<Vec<_>, _> = hashes.lock().drain(..).collect();
    let hashes = hashes?;
    match hashes.first() {
        Some(first) if hashes.iter().all(|hash| hash == first) => Ok(revision),
        _ => bail!("the members have different data: {hashes:?}"),
    }
}
