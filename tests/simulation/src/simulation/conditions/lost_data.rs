//! One member of a bare quorum loses an acknowledged write, and returns beside the members that never had it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::RngExt as _;
use rand::seq::SliceRandom as _;

use super::{ELECTION_LIMIT, Kind, POLL_INTERVAL, PURGE_TIME};
use crate::address::{Address, CLIENTS};
use crate::clients::probe;
use crate::cluster::Cluster;
use crate::disk::Accident;
use crate::member::Member;
use crate::panics;
use crate::simulation::wait_served;

/// The logs record within this time that an entry is committed.
const COMMIT_TIME: Duration = Duration::from_secs(3);
/// Members elect a leader, or find that they must stop, within this time.
const REACTION_TIME: Duration = Duration::from_secs(8);

struct Scenario<'a> {
    cluster: &'a mut Cluster,
    max_start_delay: Duration,
    /// The members that must not serve clients.
    barred: Vec<Address>,
    /// Each member that serves clients has this revision.
    acknowledged: i64,
    stopped: BTreeSet<Address>,
}

/// Runs the scenario of `kind`. Afterwards only the members run that may serve.
pub(super) fn check(cluster: &mut Cluster, kind: Kind, max_start_delay: Duration) -> Result<()> {
    let mut addresses: Vec<Address> = cluster.addresses().collect();
    ensure!(addresses.len() >= 3, "this condition needs three members");
    addresses.shuffle(&mut rand::rng());
    // The first member has the accident, and is a quorum with the lagging ones.
    let (unaware, intact) = addresses.split_at(addresses.len() / 2 + 1);
    let (victim, lagging) = (unaware[0], &unaware[1..]);
    let mut scenario = Scenario {
        cluster,
        max_start_delay,
        barred: Vec::new(),
        acknowledged: 0,
        stopped: BTreeSet::new(),
    };
    scenario.write(victim)?;
    scenario.kill(lagging)?;
    let accident = match kind {
        Kind::Emptied | Kind::EmptiedFounder => Accident::Emptied,
        Kind::FlippedBit => Accident::FlippedBit,
        _ => scenario.cluster.world.copy_disk(victim),
    };
    scenario.acknowledged = scenario.write(victim)?;
    scenario.kill(&addresses)?;
    scenario.cluster.world.damage_disk(victim, accident)?;
    let expected = match kind {
        Kind::EmptiedFounder => scenario.found_again(victim, &addresses)?,
        Kind::RolledBack => {
            scenario.start_beside_hanging(unaware, intact)?;
            scenario.roll_back_follower(victim, intact[0])?
        }
        Kind::TwoHistories => scenario.diverge(unaware, intact)?,
        _ => {
            scenario.start(unaware)?;
            scenario.start(intact)?;
            // A flipped bit can be in bytes that the member does not need.
            let stops = kind == Kind::Emptied || scenario.stopped.contains(&victim);
            stops.then_some(victim).into_iter().collect()
        }
    };
    let stopped = scenario.stopped;
    ensure!(
        stopped == expected,
        "the members {stopped:?} have stopped instead of {expected:?}"
    );
    wait_served(cluster)
}

/// The methods that run a whole scenario return the members that must have stopped.
impl Scenario<'_> {
    /// The victim names only itself as a founder. It may serve until the first contact, but never again.
    fn found_again(&mut self, victim: Address, all: &[Address]) -> Result<BTreeSet<Address>> {
        self.cluster.forget_other_founders(victim);
        let acknowledged = std::mem::take(&mut self.acknowledged);
        self.start(all)?;
        (self.acknowledged, self.barred) = (acknowledged, vec![victim]);
        self.cluster.set_isolated([victim, 0], true);
        self.start(&[victim])?;
        Ok([victim].into())
    }

    /// The intact members respond, but cannot be elected for a while.
    fn start_beside_hanging(&mut self, unaware: &[Address], intact: &[Address]) -> Result<()> {
        self.start(intact)?;
        for (hangs, started) in [(true, unaware), (false, &[])] {
            for address in intact {
                self.cluster
                    .world
                    .change_disk(*address, |disk| disk.hangs = hangs);
            }
            self.start(started)?;
        }
        wait_served(self.cluster)
    }

    /// The leader knows what the victim has acknowledged, and has further entries for it.
    fn roll_back_follower(
        &mut self,
        victim: Address,
        leader: Address,
    ) -> Result<BTreeSet<Address>> {
        self.cluster.transfer_leadership(leader)?;
        self.run(COMMIT_TIME)?;
        let accident = self.cluster.world.copy_disk(victim);
        self.write(leader)?;
        self.kill(&[victim])?;
        self.write(leader)?;
        self.cluster.world.damage_disk(victim, accident)?;
        self.start(&[victim])?;
        Ok([victim].into())
    }

    /// No member can prevent the loss, so the intact ones return to another history.
    fn diverge(&mut self, unaware: &[Address], intact: &[Address]) -> Result<BTreeSet<Address>> {
        self.acknowledged = 0;
        self.start(unaware)?;
        self.acknowledged = self.write(unaware[0])?;
        self.barred = intact.to_vec();
        self.start(intact)?;
        Ok(intact.iter().copied().collect())
    }

    /// Writes through a member, sometimes so much that the others need a snapshot. Returns the revision.
    fn write(&mut self, address: Address) -> Result<i64> {
        let world = &self.cluster.world;
        let probe = probe::start(&world.network, world.runtime(CLIENTS)?, address);
        self.cluster
            .run_until("a member executes a write", ELECTION_LIMIT, || {
                probe.load(Relaxed)
            })?;
        if rand::random_ratio(1, 4) {
            self.cluster.grow_log()?;
            self.run(PURGE_TIME)?;
        }
        self.run(COMMIT_TIME)?;
        Ok(self
            .cluster
            .ready_node(address)
            .map_or(0, |node| node.store().revision()))
    }

    fn kill(&mut self, addresses: &[Address]) -> Result<()> {
        let kill = |address: &Address| self.cluster.kill_member(*address, rand::random());
        addresses.iter().try_for_each(kill)
    }

    /// Starts members in any order, and gives them time to react.
    fn start(&mut self, addresses: &[Address]) -> Result<()> {
        let mut addresses = addresses.to_vec();
        addresses.shuffle(&mut rand::rng());
        for address in addresses {
            self.cluster.start_member(address)?;
            self.run(rand::rng().random_range(Duration::ZERO..self.max_start_delay))?;
        }
        self.run(REACTION_TIME)
    }

    /// Runs the cluster, checks the members that serve, and ends those that have failed.
    fn run(&mut self, time: Duration) -> Result<()> {
        let end = self.cluster.world.elapsed() + time;
        while let Some(left) = end
            .checked_sub(self.cluster.world.elapsed())
            .filter(|left| !left.is_zero())
        {
            self.cluster.run(left.min(POLL_INTERVAL));
            panics::check()?;
            for (address, node) in self.cluster.nodes() {
                let is_right =
                    node.store().revision() >= self.acknowledged && !self.barred.contains(&address);
                ensure!(
                    is_right,
                    "member{address} serves without an acknowledged write"
                );
            }
            for address in self.cluster.addresses() {
                if let Some(failure) = self.cluster.member(address).and_then(Member::failure) {
                    tracing::info!(address, %failure, "a member has stopped");
                    self.stopped.insert(address);
                    self.cluster.kill_member(address, false)?;
                }
            }
        }
        Ok(())
    }
}
