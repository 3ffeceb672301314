//! Episodes on local volumes: nodes are added, drained, shut down and deleted, and no user helps while a quorum serves. At the end all nodes are
//! replaced, and the cluster must serve throughout.

use metastore_plan::{Node, Nodes};
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;

use super::{Conditions, Episode, MAX_PASSES};
use crate::world::Violation;
use crate::world::node::{OWN_NODES, SimulatedNode};

const ZONES: [&str; 3] = ["a", "b", "c"];
const ROUNDS: usize = 400;
const MAX_NODES: usize = 7;

pub(crate) fn run(conditions: Conditions, seed: u64) -> Result<(), Violation> {
    let mut episode = Episode::new(&[], conditions, seed);
    episode.is_fault_free = true;
    let spec = &mut episode.observed.cluster.spec;
    spec.replicas = if seed.is_multiple_of(4) { 5 } else { 3 };
    // Shorter and longer than the time after which Kubernetes evicts pods.
    spec.storage.replace_after_seconds =
        [None, Some(100), Some(400)][episode.random.random_range(0..3)];
    let policy = &mut episode.world.node_policy;
    policy.replace_after = spec.storage.replace_after_seconds.map(i64::from);
    policy.needs_even_zones = policy.replace_after.is_some() && episode.random.random();
    let result = episode.outlast_nodes();
    result.map_err(|violation| episode.describe(&violation))
}

impl Episode<'_> {
    fn outlast_nodes(&mut self) -> Result<(), Violation> {
        let zones = if self.world.node_policy.needs_even_zones {
            3
        } else {
            self.random.random_range(1..=3)
        };
        for zone in &ZONES[..zones] {
            self.world.add_node(zone);
        }
        self.wait_until_stable()?;
        if self.world.node_policy.replace_after.is_some() {
            self.observed.template = OWN_NODES.into();
            self.world.node_policy.changed_at = Some(self.world.now);
            self.add_node_for_each_member();
            self.wait_until_stable()?;
        }
        for _ in 0..ROUNDS {
            self.disturb_node();
            self.reconcile()?;
        }
        let former: Vec<_> = self.world.nodes.keys().cloned().collect();
        for name in &former {
            self.world.power_on(name);
        }
        self.add_node_for_each_member();
        if let Err(violation) = self.wait_until_stable() {
            // The limit in the runbook: with five members, the spread over zones can keep a pod from its volume until the lost
            // members have pods again. The operator gives up no volume without a quorum.
            let has_many_members = self.observed.desired_members() > 3;
            if !(has_many_members && self.world.node_policy.needs_even_zones) || self.world.serves()
            {
                return Err(violation);
            }
            self.world.delete_claims_of_deleted_nodes();
            self.wait_until_stable()?;
        }
        for name in &former {
            self.retire_node(name)?;
        }
        self.wait_until_stable()
    }

    fn add_node_for_each_member(&mut self) {
        for zone in ZONES.repeat(if self.observed.desired_members() > 3 {
            2
        } else {
            1
        }) {
            self.world.add_node(zone);
        }
    }

    fn disturb_node(&mut self) {
        let world = &mut self.world;
        let (name, node) = world.nodes.iter().choose(&mut self.random).unwrap();
        let (name, zone) = (name.clone(), node.zone.clone());
        // If a zone disappears and returns, the scheduler rejects members that were placed meanwhile.
        let keeps_zones = !world.node_policy.needs_even_zones
            || world
                .nodes
                .values()
                .filter(|node| node.zone == zone)
                .count()
                > 1;
        match self.random.random_range(0..60) {
            0..2 => world.power_off(&name),
            2..4 => drop(world.drain_node(&name)),
            4..11 => world.power_on(&name),
            11..13 if keeps_zones && world.can_lose_node(&name) => world.delete_node(&name),
            13..15 if world.nodes.len() < MAX_NODES => world.add_node(&zone),
            _ => return,
        }
        self.history
            .push(format!("{name}: {:?}", world.nodes.get(&name)));
    }

    /// Drains a node and deletes it, as the upgrade of a node pool does.
    fn retire_node(&mut self, name: &str) -> Result<(), Violation> {
        for _ in 0..MAX_PASSES {
            if self.world.drain_node(name) {
                self.world.delete_node(name);
                return Ok(());
            }
            self.reconcile()?;
            if !self.world.serves() {
                return Err(format!("no quorum while {name} is drained"));
            }
        }
        // Without a time in the spec, the first evicted member waits for its node, and the budget protects the others there.
        let disks = self
            .world
            .disks
            .values()
            .filter(|disk| disk.node.as_deref() == Some(name));
        if self.world.node_policy.replace_after.is_none() && disks.count() > 1 {
            self.world.power_on(name);
            return Ok(());
        }
        Err(format!("the drain of {name} never ends"))
    }

    pub(super) fn observe_nodes(&mut self) {
        let world = &self.world;
        let state = |node: &SimulatedNode| Node {
            zone: Some(node.zone.clone()),
            is_selected: true,
            is_cordoned: node.is_cordoned,
            not_ready_since: node.down_since,
            ..Node::default()
        };
        self.observed.nodes = (!world.nodes.is_empty()).then(|| Nodes {
            by_name: world
                .nodes
                .iter()
                .map(|(name, node)| (name.clone(), state(node)))
                .collect(),
            needs_own_node: world
                .set
                .as_ref()
                .is_some_and(|set| set.template == OWN_NODES),
            needs_even_zones: world.node_policy.needs_even_zones,
            ..Nodes::default()
        });
    }
}
