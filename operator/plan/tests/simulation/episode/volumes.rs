//! Episodes in which a local volume must not be lost: on tainted nodes, through power cuts and outages of the API server, and
//! beside an autoscaler.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PodSpec;
use metastore_crd::ConditionType;
use metastore_plan::members::next_pod::NextPod;
use metastore_plan::members::scheduling::NodeFacts;
use metastore_plan::quorum::quorum_size;
use metastore_plan::{MemberId, Ordinal, Step, conditions, plan};
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use serde_json::{Value, json};

use super::{Conditions, Episode};
use crate::world::Violation;

const DELAY_SECONDS: i32 = 100;
const PASS_SECONDS: i32 = 10;
const ROUNDS: usize = 300;
/// The zone whose nodes have no taint.
const UNTAINTED_ZONE: &str = "b";

/// What the operator observes besides the world.
#[derive(Debug, Default)]
pub(super) struct Surroundings {
    /// Time at which the API server last returned.
    observed_since: i64,
    /// The specs with which members tolerate the taint of the nodes; `None` without that taint.
    tolerant: Option<TolerantPods>,
}

#[derive(Debug)]
struct TolerantPods {
    template: PodSpec,
    admitted: PodSpec,
}

/// The scheduler accepts members on tainted nodes, because of a toleration that admission adds or that has a new operator. Each
/// rollout must finish, and no member may be replaced for it.
pub(crate) fn roll_out_on_tainted_nodes(
    conditions: Conditions,
    seed: u64,
) -> Result<(), Violation> {
    let spec = |toleration: Value| -> PodSpec {
        serde_json::from_value(json!({ "tolerations": [toleration] })).unwrap()
    };
    let comparing = spec(json!({ "key": "level", "operator": "Gt", "value": "5" }));
    let tolerant = if seed.is_multiple_of(2) {
        TolerantPods {
            template: PodSpec::default(),
            admitted: spec(json!({ "key": "level", "value": "7" })),
        }
    } else {
        TolerantPods {
            template: comparing.clone(),
            admitted: comparing,
        }
    };
    run(conditions, seed, 3, |episode| {
        episode.surroundings.tolerant = Some(tolerant);
        episode.world.add_node(UNTAINTED_ZONE);
        let members = episode.member_ids();
        for template in ["8", "16"] {
            episode.observed.template = template.into();
            episode.wait_until_stable()?;
        }
        if episode.member_ids() != members {
            return Err("a member is replaced instead of restarted".into());
        }
        Ok(())
    })
}

/// Nodes and the API server fail and return. A member is replaced only after it was away for the whole delay while the others had a
/// quorum and the API server was there, and after the time in the status.
pub(crate) fn outlast_outages(seed: u64) -> Result<(), Violation> {
    run(Conditions::Exact, seed, 3, |episode| {
        let mut seconds_away: BTreeMap<MemberId, i32> = BTreeMap::new();
        for _ in 0..ROUNDS {
            let observed_since = episode.surroundings.observed_since;
            episode.cause_outage();
            if episode.surroundings.observed_since != observed_since {
                seconds_away.clear();
            }

            let announced = episode.world.record.countdowns.clone();
            let members = episode.member_ids();
            if let Step::RemoveMember { member } = episode.reconcile()?.step {
                let seconds = seconds_away.get(&member).copied().unwrap_or(0);
                let time = announced
                    .get(&members[&member])
                    .and_then(|countdown| countdown.delete_at);
                if seconds < DELAY_SECONDS || time.is_none_or(|time| time > episode.world.now) {
                    return Err(format!(
                        "a member is removed after {seconds} s, announced for {time:?}"
                    ));
                }
            }

            let world = &episode.world;
            for member in &world.members {
                if world.is_alive(member) {
                    seconds_away.remove(&member.id);
                } else if world.serves() {
                    *seconds_away.entry(member.id).or_default() += PASS_SECONDS;
                }
            }
        }
        for name in Vec::from_iter(episode.world.nodes.keys().cloned()) {
            episode.world.power_on(&name);
        }
        episode.wait_until_stable()
    })
}

/// An autoscaler removes all nodes that it can drain at once. If that would cost the quorum its data, a condition has warned.
pub(crate) fn warn_of_autoscalers(conditions: Conditions, seed: u64) -> Result<(), Violation> {
    let replicas = i32::try_from(seed % 5).unwrap() + 1;
    run(conditions, seed, replicas, |episode| {
        let spec = &mut episode.observed.cluster.spec;
        spec.scheduling.forbid_interruption = episode.random.random();
        episode.wait_until_stable()?;
        episode.check_warning()?;

        episode.observed.cluster.spec.hibernated = true;
        for _ in 0..ROUNDS {
            episode.reconcile()?;
            if episode.world.pods.is_empty() {
                return episode.check_warning();
            }
        }
        Err("the cluster never hibernates".into())
    })
}

/// Starts a cluster on five nodes, and continues with `then`.
fn run(
    conditions: Conditions,
    seed: u64,
    replicas: i32,
    then: impl FnOnce(&mut Episode<'_>) -> Result<(), Violation>,
) -> Result<(), Violation> {
    let mut episode = Episode::new(&[], conditions, seed);
    episode.is_fault_free = true;
    episode.observed.cluster.spec.replicas = replicas;
    episode.observed.cluster.spec.storage.replace_after_seconds = Some(DELAY_SECONDS);
    episode.world.node_policy.replace_after = Some(DELAY_SECONDS.into());
    for _ in 0..5 {
        episode.world.add_node("a");
    }
    let result = episode
        .wait_until_stable()
        .and_then(|()| then(&mut episode));
    result.map_err(|violation| episode.describe(&violation))
}

impl Episode<'_> {
    pub(super) fn observe_surroundings(&mut self) {
        self.observed.maintenance.observed_since = self.surroundings.observed_since;
        let (Some(pods), Some(nodes)) = (&self.surroundings.tolerant, &mut self.observed.nodes)
        else {
            return;
        };
        let next = NextPod::after_change(pods.template.clone(), &pods.template, &pods.admitted);
        let taint = json!({ "key": "level", "value": "7", "effect": "NoSchedule" });
        let tainted = serde_json::from_value(json!({ "spec": { "taints": [taint] } })).unwrap();
        let state = NodeFacts::new(tainted).state_for(&next);
        for node in nodes.by_name.values_mut() {
            if node.zone.as_deref() != Some(UNTAINTED_ZONE) {
                node.is_cordoned = state.is_cordoned;
                node.is_uncertain = state.is_uncertain;
            }
        }
    }

    fn member_ids(&self) -> BTreeMap<MemberId, Ordinal> {
        let members = self.world.members.iter();
        members.map(|member| (member.id, member.ordinal)).collect()
    }

    fn cause_outage(&mut self) {
        let names = Vec::from_iter(self.world.nodes.keys().cloned());
        let name = names.iter().choose(&mut self.random).unwrap();
        match self.random.random_range(0..100) {
            0..3 => self.world.power_off(name),
            3 => names.iter().for_each(|name| self.world.power_off(name)),
            4..6 => {
                self.world.now += i64::from(PASS_SECONDS * self.random.random_range(2..30));
                self.surroundings.observed_since = self.world.now + i64::from(PASS_SECONDS);
            }
            6..30 => self.world.power_on(name),
            _ => {}
        }
    }

    fn check_warning(&self) -> Result<(), Violation> {
        let mut world = self.world.clone();
        let mut names = Vec::from_iter(world.nodes.keys().cloned());
        names.retain(|name| world.drain_node(name));
        let remaining = world.members.iter().filter(|member| {
            let node = world.disks[&member.ordinal].node.as_ref();
            node.is_some_and(|node| !names.contains(node))
        });
        let is_lost = remaining.count() < quorum_size(world.voters());

        let mut conditions = conditions(&self.observed, &plan(&self.observed)).into_iter();
        let protected =
            conditions.find(|update| update.condition == ConditionType::VolumesProtected);
        let has_warned = protected.is_some_and(|update| update.status == Some(false));
        if is_lost != has_warned {
            return Err(format!(
                "an autoscaler can remove {names:?}; warned: {has_warned}"
            ));
        }
        Ok(())
    }
}
