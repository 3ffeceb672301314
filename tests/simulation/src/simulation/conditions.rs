//! Conditions that last until the end of a cluster: distance, slow disks, little bandwidth, few processor cycles, no new
//! connections. They are no faults, so the cluster must keep its leader and execute every request meanwhile.

mod half_broken;
mod hanging_sync;
mod lost_data;
pub(super) mod repair;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use metastore_node::Node;
use parking_lot::Mutex;

use crate::address::{Address, CLIENTS};
use crate::clients::probe;
use crate::cluster::Cluster;
use crate::member::{Features, Member};
use crate::simulation::{Plan, Summary, check_equal_data};
use crate::trace;

/// Members elect a leader and serve clients within this time.
const ELECTION_LIMIT: Duration = Duration::from_secs(30);
/// Interval at which the leader is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Members execute the writes of [`Cluster::grow_log`] and purge their logs within this time.
const PURGE_TIME: Duration = Duration::from_secs(8);

/// A kind of condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// A round trip between members takes so many milliseconds longer.
    RoundTrip,
    /// Each sync takes so many milliseconds longer.
    Sync,
    /// A connection between members carries so many kilobytes in a second.
    Bandwidth,
    /// Each member runs only briefly, and then waits so many milliseconds for the processor.
    Throttle,
    /// Members cannot open connections, from so many milliseconds after a restart of one of them.
    NoNewConnections,
    /// For a while, no sync returns on so many members, the leader first. The leader may change.
    HangingSync,
    /// For a while, the leader and then a follower have the blockage with this number.
    HalfBroken,
    /// For so many seconds, the leader has a wrong MTU while no healthy quorum can replace it.
    NeededLeader,
    /// All links become so slow that one entry needs so many seconds.
    SlowEntry,
    /// One member has an empty disk. With this kind and the following ones, all members restart at most so many
    /// milliseconds apart.
    Emptied,
    /// One member has an empty disk, and founds the cluster alone.
    EmptiedFounder,
    /// One bit of a member's files changes.
    FlippedBit,
    /// One member has an older copy of its disk.
    RolledBack,
    /// Such a member elects a lagging one before the intact ones return.
    TwoHistories,
    /// Members repair themselves while the usual clients work. One crashes after so many changes of directories.
    Repair,
}

impl Kind {
    fn loses_data(self) -> bool {
        matches!(
            self,
            Self::Emptied
                | Self::EmptiedFounder
                | Self::FlippedBit
                | Self::RolledBack
                | Self::TwoHistories
        )
    }
}

/// A condition of all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    kind: Kind,
    value: u32,
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.to_possible_value();
        let kind = kind.as_ref().map_or("", |kind| kind.get_name());
        write!(f, "{kind}:{}", self.value)
    }
}

impl Condition {
    /// Parses what `Display` writes: `round-trip:300`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let parse = || {
            let (kind, value) = text.split_once(':')?;
            Some(Self {
                kind: <Kind as ValueEnum>::from_str(kind, false).ok()?,
                value: value.parse().ok().filter(|value| *value > 0)?,
            })
        };
        parse().with_context(|| {
            format!("{text:?} is no condition; one is written as round-trip:300, sync:600, bandwidth:100, throttle:300, hanging-sync:1 or no-new-connections:2000")
        })
    }

    pub(super) fn repair_steps(&self) -> Option<u64> {
        (self.kind == Kind::Repair).then_some(self.value.into())
    }

    fn begin(self, cluster: &mut Cluster) {
        let time = Duration::from_millis(self.value.into());
        match self.kind {
            Kind::RoundTrip => cluster.world.network.set_distance(time / 2),
            Kind::Bandwidth => cluster
                .world
                .network
                .set_bandwidth(self.value.saturating_mul(1_000)),
            Kind::Throttle => cluster.world.set_throttle(time),
            Kind::Sync => {
                for address in cluster.addresses() {
                    cluster
                        .world
                        .change_disk(address, |disk| disk.min_sync_time = time);
                }
            }
            // The members have to connect first.
            _ => {}
        }
    }

    /// Runs a condition that lasts only for a while, with its own checks.
    fn check_episode(self, cluster: &mut Cluster) -> Result<()> {
        let seconds = Duration::from_secs(self.value.into());
        match self.kind {
            Kind::HangingSync => hanging_sync::check(cluster, self.value as usize),
            Kind::HalfBroken => half_broken::check(cluster, self.value.into()),
            Kind::NeededLeader => half_broken::check_needed_leader(cluster, seconds),
            Kind::SlowEntry => half_broken::check_slow_entry(cluster, self.value),
            _ => Ok(()),
        }
    }

    /// Returns the size of values that make this condition felt.
    fn value_bytes(self) -> usize {
        match self.kind {
            // One value needs half a second.
            Kind::Bandwidth => (self.value as usize * 500).min(1 << 20),
            _ => 0,
        }
    }
}

/// Runs a cluster under the conditions of a plan. Then it loses its leader, and must serve in the same way with the next one.
pub(crate) fn simulate(plan: Plan) -> Result<Summary> {
    let mut cluster = Cluster::start(plan.seed, plan.members, Features::default())?;
    for condition in plan.conditions {
        condition.begin(&mut cluster);
    }
    cluster.wait_ready(ELECTION_LIMIT)?;
    let find = |kind| {
        plan.conditions
            .iter()
            .find(|condition| condition.kind == kind)
    };
    for condition in plan.conditions {
        condition.check_episode(&mut cluster)?;
    }
    let loss = plan
        .conditions
        .iter()
        .find(|condition| condition.kind.loses_data());
    if let Some(loss) = loss {
        lost_data::check(
            &mut cluster,
            loss.kind,
            Duration::from_millis(loss.value.into()),
        )?;
    }
    let no_connections = find(Kind::NoNewConnections);
    if let Some(condition) = no_connections {
        // The links that end with a restart have to be opened again, too.
        let restarted = 1 + (plan.seed / 2) as usize % plan.members;
        cluster.run(Duration::from_millis(condition.value.into()));
        cluster.kill_member(restarted, false)?;
        cluster.start_member(restarted)?;
        cluster.wait_ready(ELECTION_LIMIT)?;
        cluster.run(Duration::from_millis(condition.value.into()));
        cluster.world.network.reject_new_connections();
    }
    let (leader, mut responses) = check_service(&mut cluster, plan)?;
    if plan.members > 2 && loss.is_none() {
        let lagging = no_connections
            .map(|_| leave_follower_behind(&mut cluster, leader))
            .transpose()?;
        // With an even seed its connections stay open.
        cluster.kill_member(leader, plan.seed.is_multiple_of(2))?;
        if let Some(member) = lagging {
            let has_snapshot = || {
                member
                    .metric("etcd_network_snapshot_receive_success")
                    .is_some()
            };
            cluster.run_until(
                "the next leader sends a snapshot",
                ELECTION_LIMIT,
                has_snapshot,
            )?;
        }
        responses += check_service_after(&mut cluster, plan, leader)?;
    }
    Ok(Summary {
        responses,
        faults: usize::from(plan.members > 2),
        revision: check_equal_data(&mut cluster)?,
        elapsed: cluster.world.elapsed(),
        trace: trace::hash(),
    })
}

/// Cuts a follower off from the leader until the others have purged entries that it lacks. Returns that follower, which
/// needs a snapshot from the next leader.
fn leave_follower_behind(cluster: &mut Cluster, leader: Address) -> Result<Member> {
    // The first member writes.
    let follower = cluster
        .members()
        .into_iter()
        .rfind(|member| member.address != leader);
    let follower = follower.context("no follower")?;
    cluster
        .world
        .network
        .set_cut(leader, follower.address, true);
    // Only whole segments are purged, and the follower may lack nothing of the first one. These writes fill the second.
    for _ in 0..3 {
        cluster.grow_log()?;
    }
    cluster.run(PURGE_TIME);
    Ok(follower)
}

fn check_service_after(cluster: &mut Cluster, plan: Plan, lost: Address) -> Result<usize> {
    let (members, lost) = (cluster.members(), cluster.id(lost));
    let has_successor = || common_leader(&members).is_some_and(|(leader, _)| Some(leader) != lost);
    cluster.run_until("the others elect a leader", ELECTION_LIMIT, has_successor)?;
    Ok(check_service(cluster, plan)?.1)
}

/// Sends requests to each member for half of the plan's time. None may fail, and the leader must stay. Returns the leader and
/// the number of responses.
fn check_service(cluster: &mut Cluster, plan: Plan) -> Result<(Address, usize)> {
    let members = cluster.members();
    let has_leader = || common_leader(&members).is_some();
    cluster.run_until("all members know the leader", ELECTION_LIMIT, has_leader)?;
    let first = common_leader(&members).context("no leader")?;
    let value_bytes = plan
        .conditions
        .iter()
        .map(|condition| condition.value_bytes())
        .max();
    let results = Arc::new(Mutex::new(Vec::new()));
    for member in &members {
        let (network, address, results) = (
            cluster.world.network.clone(),
            member.address,
            results.clone(),
        );
        let requests = probe::repeat(network, address, value_bytes.unwrap_or(0), plan.time / 2);
        cluster.world.runtime(CLIENTS)?.spawn(async move {
            let result = requests.await;
            results.lock().push((address, result));
        });
    }
    let end = cluster.world.elapsed() + plan.time / 2 + ELECTION_LIMIT;
    while results.lock().len() < members.len() {
        cluster.run(POLL_INTERVAL);
        cluster.check_no_failure()?;
        let now = common_leader(&members);
        ensure!(
            now == Some(first),
            "the leader and its term were {first:?}, and are {now:?}"
        );
        ensure!(cluster.world.elapsed() < end, "a request has no response");
    }
    let mut responses = 0;
    for (address, result) in results.lock().drain(..) {
        match result {
            Ok(count) => responses += count,
            Err(status) => bail!("a request to member{address} has failed: {status}"),
        }
    }
    let leader = cluster
        .addresses()
        .find(|address| cluster.id(*address) == Some(first.0));
    Ok((leader.context("the leader is no member")?, responses))
}

/// Returns the leader and its term, if all members know the same.
fn common_leader(members: &[Member]) -> Option<(u64, u64)> {
    let leadership = |node: Node| (node.status().leader, node.status().term);
    let mut known = members.iter().map(|member| member.node().map(leadership));
    let (leader, term) = known.next()??;
    let id = leader?.get();
    let is_common = known.all(|other| other == Some((leader, term)));
    is_common.then_some((id, term))
}
