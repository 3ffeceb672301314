//! Nodes, zones and the scheduler. The pods of a node that is shut down do not terminate, and no other pod can have their names.

use metastore_plan::quorum::quorum_size;
use metastore_plan::{Ordinal, Step};

use super::{Disk, SimulatedPod, Violation, World};

/// A template with which members must not share a node.
pub(crate) const OWN_NODES: &str = "4";
/// The default toleration of pods for a node that is down.
const EVICTION_SECONDS: i64 = 300;
/// Interval at which Kubernetes deletes the pods of deleted nodes.
const COLLECTION_SECONDS: i64 = 60;

#[derive(Clone, Debug, Default)]
pub(crate) struct SimulatedNode {
    pub(crate) zone: String,
    pub(crate) is_cordoned: bool,
    pub(crate) down_since: Option<i64>,
}

/// What the spec requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodePolicy {
    pub(crate) needs_even_zones: bool,
    pub(crate) replace_after: Option<i64>,
    /// Time of the change to [`OWN_NODES`].
    pub(crate) changed_at: Option<i64>,
}

impl World {
    pub(crate) fn add_node(&mut self, zone: &str) {
        let name = format!("worker-{}", self.number());
        self.nodes.entry(name).or_default().zone = zone.into();
    }

    pub(crate) fn power_off(&mut self, name: &str) {
        self.nodes
            .get_mut(name)
            .unwrap()
            .down_since
            .get_or_insert(self.now);
        for ordinal in self.pods_on(name) {
            self.crash(ordinal);
        }
    }

    /// Starts and uncordons a node.
    pub(crate) fn power_on(&mut self, name: &str) {
        let node = self.nodes.get_mut(name).unwrap();
        (node.down_since, node.is_cordoned) = (None, false);
        self.pods
            .retain(|_, pod| !pod.is_off || pod.node.as_deref() != Some(name));
    }

    /// Cordons a node, and evicts the pods that the budget permits. Returns whether none is left.
    pub(crate) fn drain_node(&mut self, name: &str) -> bool {
        self.nodes.get_mut(name).unwrap().is_cordoned = true;
        for ordinal in self.pods_on(name) {
            if !self.may_evict(ordinal) {
                continue;
            }
            if self.has_running_node(&self.pods[&ordinal]) {
                self.pods.remove(&ordinal);
            } else {
                self.shut_down_node(ordinal);
            }
        }
        self.pods_on(name).is_empty()
    }

    /// The claims of its volumes remain.
    pub(crate) fn delete_node(&mut self, name: &str) {
        self.power_off(name);
        self.nodes.remove(name);
    }

    pub(crate) fn delete_claims_of_deleted_nodes(&mut self) {
        let lost = self
            .disks
            .iter()
            .filter(|(_, disk)| self.is_lost_with_node(disk));
        for ordinal in Vec::from_iter(lost.map(|(ordinal, _)| *ordinal)) {
            self.lose_volume(ordinal);
        }
    }

    /// Returns whether a quorum has its data on other nodes, and can run there.
    pub(crate) fn can_lose_node(&self, name: &str) -> bool {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        let nodes = voters.filter_map(|voter| self.disks.get(&voter.ordinal)?.node.as_ref());
        let remaining = nodes.filter(|node| *node != name && self.nodes.contains_key(*node));
        let mut remaining = Vec::from_iter(remaining);
        if self.node_policy.changed_at.is_some() {
            remaining.sort_unstable();
            remaining.dedup();
        }
        remaining.len() >= quorum_size(self.voters())
    }

    pub(super) fn is_lost_with_node(&self, disk: &Disk) -> bool {
        let node = disk.node.as_ref();
        node.is_some_and(|name| !self.nodes.contains_key(name))
    }

    /// Binds a new volume for the pod of a Job. Returns whether a node can run that pod.
    pub(super) fn mount_in_job(&mut self, ordinal: Ordinal) -> bool {
        let disk = self.disks.get_mut(&ordinal).unwrap();
        let mut nodes = self.nodes.iter();
        let Some((name, _)) = nodes.find(|(name, node)| {
            let has_volume = disk.node.as_ref().is_none_or(|own| own == *name);
            has_volume && !node.is_cordoned && node.down_since.is_none()
        }) else {
            return self.nodes.is_empty();
        };
        disk.node = Some(name.clone());
        true
    }

    pub(crate) fn pods_on(&self, name: &str) -> Vec<Ordinal> {
        let pods = self
            .pods
            .iter()
            .filter(|(_, pod)| pod.node.as_deref() == Some(name));
        pods.map(|(ordinal, _)| *ordinal).collect()
    }

    pub(crate) fn is_pending(&self, pod: &SimulatedPod) -> bool {
        !self.nodes.is_empty() && pod.node.is_none()
    }

    pub(crate) fn has_running_node(&self, pod: &SimulatedPod) -> bool {
        let node = pod.node.as_ref().and_then(|name| self.nodes.get(name));
        self.nodes.is_empty() || node.is_some_and(|node| node.down_since.is_none())
    }

    /// The scheduler tries these before the pods that are created next.
    pub(super) fn schedule_waiting_pods(&mut self) {
        let waiting = self.pods.iter().filter(|(_, pod)| self.is_pending(pod));
        let mut waiting: Vec<_> = waiting.map(|(ordinal, pod)| (pod.uid, *ordinal)).collect();
        waiting.sort_unstable();
        for (_, ordinal) in waiting {
            self.schedule(ordinal);
        }
    }

    /// Binds a pending pod, and its volume if that is new. Returns whether the pod is on a running node.
    pub(super) fn schedule(&mut self, ordinal: Ordinal) -> bool {
        let (pod, disk) = (&self.pods[&ordinal], &self.disks[&ordinal]);
        if self.is_pending(pod) && !self.is_terminating(disk) {
            let feasible = self.feasible_nodes(ordinal, &pod.template);
            let reachable =
                feasible.filter(|name| disk.node.as_ref().is_none_or(|own| own == *name));
            if let Some(name) = reachable
                .min_by_key(|name| self.pods_on(name).len())
                .cloned()
            {
                self.disks.get_mut(&ordinal).unwrap().node = Some(name.clone());
                self.pods.get_mut(&ordinal).unwrap().node = Some(name);
            }
        }
        let runs = self.has_running_node(&self.pods[&ordinal]);
        if runs {
            self.disks.get_mut(&ordinal).unwrap().last_mounted = self.now;
        }
        runs
    }

    fn feasible_nodes(&self, ordinal: Ordinal, template: &str) -> impl Iterator<Item = &String> {
        let others_on = move |name: &str| {
            self.pods_on(name)
                .iter()
                .filter(|other| **other != ordinal)
                .count()
        };
        let others_in = move |zone: &str| -> usize {
            let nodes = self.nodes.iter().filter(|(_, node)| node.zone == zone);
            nodes.map(|(name, _)| others_on(name)).sum()
        };
        let feasible = self.nodes.iter().filter(move |(name, node)| {
            let is_even = || {
                let elsewhere = self.nodes.values().filter(|other| other.zone != node.zone);
                others_in(&node.zone)
                    <= elsewhere
                        .map(|other| others_in(&other.zone))
                        .min()
                        .unwrap_or(0)
            };
            !node.is_cordoned
                && node.down_since.is_none()
                && (template != OWN_NODES || others_on(name) == 0)
                && (!self.node_policy.needs_even_zones || is_even())
        });
        feasible.map(|(name, _)| name)
    }

    pub(super) fn evict_from_failed_nodes(&mut self) {
        let (nodes, now) = (&self.nodes, self.now);
        self.pods.retain(
            |_, pod| match pod.node.as_ref().map(|name| nodes.get(name)) {
                None => true,
                Some(None) => now % COLLECTION_SECONDS != 0,
                Some(Some(node)) => {
                    pod.is_off |= node
                        .down_since
                        .is_some_and(|since| now - since >= EVICTION_SECONDS);
                    true
                }
            },
        );
    }

    /// Checks that a member leaves a node that exists only as the spec allows. Delayed steps were decided in another state.
    pub(super) fn check_departure(&self, step: &Step) -> Result<(), Violation> {
        let mut members = self.members.iter().filter(|_| !self.guarded);
        let removed = members.find(|member| *step == Step::RemoveMember { member: member.id });
        let Some((member, disk)) =
            removed.and_then(|member| Some((member, self.disks.get(&member.ordinal)?)))
        else {
            return Ok(());
        };
        if self.is_damaged(member.ordinal) {
            return Ok(());
        }
        // Otherwise the member has lost its volume already.
        let recorded = self.record.volumes.get(&member.ordinal);
        let is_own = recorded.is_some_and(|recorded| recorded.volume == disk.volume.to_string());
        let Some(node) = disk
            .node
            .as_ref()
            .filter(|node| is_own && self.nodes.contains_key(*node))
        else {
            return Ok(());
        };
        let policy = &self.node_policy;
        let since = policy
            .changed_at
            .filter(|_| self.is_alive(member))
            .unwrap_or(disk.last_mounted);
        let template = &self.set.as_ref().unwrap().template;
        if policy
            .replace_after
            .is_none_or(|time| self.now < since + time)
        {
            Err(format!("the volume on {node} is given up too early"))
        } else if self
            .feasible_nodes(member.ordinal, template)
            .next()
            .is_none()
        {
            Err(format!(
                "a member leaves {node}, and no node can run the next"
            ))
        } else {
            Ok(())
        }
    }

    /// Shuts down the node of a pod, which is then deleted.
    pub(crate) fn shut_down_node(&mut self, ordinal: Ordinal) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.up = false;
            pod.is_off = true;
        }
    }

    /// Returns the UID of a pod whose node is shut down, as a user confirms immediately. Episodes with nodes have no user.
    pub(crate) fn fenced(&self) -> Option<String> {
        let mut pods = self.pods.values();
        pods.find(|pod| pod.is_off && pod.node.is_none())
            .map(|pod| pod.uid.to_string())
    }

    /// Deletes a pod without confirmation by its node.
    pub(super) fn force_delete(&mut self, ordinal: Ordinal, uid: &str) -> Result<(), Violation> {
        let pod = self.pods.get(&ordinal);
        let has_member = self.members.iter().any(|member| member.ordinal == ordinal);
        match pod.filter(|pod| pod.uid.to_string() == uid) {
            Some(pod) if !pod.is_off || pod.node.is_some() && has_member => {
                return Err(format!("pod {ordinal} is force-deleted, and may still run"));
            }
            Some(_) => drop(self.pods.remove(&ordinal)),
            None => {}
        }
        Ok(())
    }
}
