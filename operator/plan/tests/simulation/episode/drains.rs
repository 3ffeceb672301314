//! Episodes on local volumes in which drains begin at any moment, and delete their nodes. Meanwhile
//! nodes reboot, the network fails, files are damaged, the spec changes and the operator is away.
//!
//! No drain may take a vote or a copy that is needed. When the faults have passed, all drains must
//! finish, and the cluster must return without a user.
//!
//! The episodes leave out what no budget stops: no pod is deleted, no drain begins while the pod of
//! its node's volume is pending, and no node is off for so long that a taint evicts its pods.

use metastore_plan::{Plan, reason_details};
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;

use super::{Conditions, Episode, MAX_PASSES};
use crate::template;
use crate::world::Violation;

const ROUNDS: usize = 300;
/// The longest fault. Kubernetes evicts the pods of a node that is off after 300 seconds.
const MAX_FAULT_SECONDS: i64 = 200;
/// Templates with which members run, and one with which they never become ready.
const TEMPLATES: [&str; 3] = [template::GOOD, "8", "1"];

pub(crate) fn run(conditions: Conditions, seed: u64) -> Result<(), Violation> {
    let mut episode = Episode::new(&[], conditions, seed);
    episode.is_fault_free = true;

    let replace_after = [None, Some(100), Some(400)][episode.random.random_range(0..3)];
    let spec = &mut episode.observed.cluster.spec;
    spec.replicas = if seed.is_multiple_of(4) { 5 } else { 3 };
    spec.storage.replace_after_seconds = replace_after;
    episode.world.node_policy.replace_after = replace_after.map(i64::from);

    let result = episode.outlast_drains();
    result.map_err(|violation| episode.describe(&violation))
}

impl Episode<'_> {
    fn outlast_drains(&mut self) -> Result<(), Violation> {
        // With spare nodes, no two members share one.
        for _ in 0..2 * self.observed.desired_members() {
            self.world.add_node("a");
        }
        self.wait_until_stable()?;

        self.begins_drains = true;
        for _ in 0..ROUNDS {
            self.cause_passing_fault()?;
            self.reconcile()?;
        }

        self.begins_drains = false;
        self.observed.template = template::GOOD.into();
        for _ in 0..2 * MAX_PASSES {
            if self.world.drains.waiting.is_empty() {
                return self.wait_until_stable();
            }
            let plan = self.reconcile()?;
            self.follow_advice(&plan);
        }
        Err("a drain never ends".into())
    }

    /// A template with which no member runs is no passing fault. If a needed member has it on a
    /// drained node, the status asks a user to stop that drain.
    fn follow_advice(&mut self, plan: &Plan) {
        let Some(advice) = reason_details(&self.observed, plan.reason) else {
            return;
        };

        let pods = self.world.pods.values();
        let broken = pods.filter(|pod| !template::is_good(&pod.template));
        let nodes: Vec<String> = broken.filter_map(|pod| pod.node.clone()).collect();
        for name in nodes {
            if advice.contains(&format!("the node {name} would not accept its next pod")) {
                self.world.stop_drain(&name);
                self.history
                    .push(format!("a user stops the drain of {name}"));
            }
        }
    }

    fn cause_passing_fault(&mut self) -> Result<(), Violation> {
        let seconds = self.random.random_range(10..=MAX_FAULT_SECONDS);
        let ordinal = self.random.random_range(0..self.observed.desired_members());

        let event = match self.random.random_range(0..100) {
            0..3 => {
                let Some(name) = self.random_node_with_volume() else {
                    return Ok(());
                };
                self.world.reboot(&name, seconds);
                format!("{name} is off for {seconds} s")
            }
            3..5 => {
                self.world.drains.partitioned_until = self.world.now + seconds;
                format!("the network fails for {seconds} s")
            }
            5 => {
                self.world.damage(ordinal);
                format!("the files of member {ordinal} may be damaged")
            }
            6..10 => {
                let template = TEMPLATES[self.random.random_range(0..TEMPLATES.len())];
                self.observed.template = template.into();
                format!("the spec requests the template {template}")
            }
            10 => {
                self.run_without_operator(seconds)?;
                format!("the operator was away for {seconds} s")
            }
            _ => return Ok(()),
        };
        self.history.push(event);
        Ok(())
    }

    fn run_without_operator(&mut self, seconds: i64) -> Result<(), Violation> {
        let end = self.world.now + seconds;
        while self.world.now < end {
            self.world.now += 10;
            self.advance()?;
        }
        Ok(())
    }

    fn random_node_with_volume(&mut self) -> Option<String> {
        let world = &self.world;
        let nodes = world.disks.values().filter_map(|disk| disk.node.as_ref());
        let existing = nodes.filter(|name| world.nodes.contains_key(*name));
        existing.choose(&mut self.random).cloned()
    }

    /// Ends faults whose time has passed, sometimes begins a drain, and continues all drains.
    pub(super) fn advance_drains(&mut self) -> Result<(), Violation> {
        self.world.finish_reboots();
        self.world.relieve_damaged_leader();

        if self.begins_drains
            && self.random.random_ratio(1, 25)
            && let Some(name) = self.random_node_with_volume()
            && !self.world.drains.waiting.contains_key(&name)
            && !self.world.pods_on(&name).is_empty()
        {
            self.world.add_node("a");
            self.world.begin_drain(&name);
            self.history.push(format!("the drain of {name} begins"));
        }

        self.world.continue_drains()
    }
}
