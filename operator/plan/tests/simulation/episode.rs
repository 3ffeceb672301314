//! An episode of the simulation: a phase with faults, followed by one without, in which the cluster must reach the
//! requested state.

mod claims;
mod copied_volumes;
pub(crate) mod drains;
mod faults;
mod interruption;
pub(crate) mod mistakes;
pub(crate) mod nodes;
mod recreated_cluster;
pub(crate) mod rescues;
pub(crate) mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use metastore_plan::budget::{budget, is_short};
use metastore_plan::build::backup_jobs::restore_name;
use metastore_plan::members::countdown::countdowns;
use metastore_plan::quorum::quorum_size;
use metastore_plan::rules::Rule;
use metastore_plan::{
    BackupJob, Damage, DataHash, Health, IsolationPod, MaintenanceState, Member, MemberId,
    ObservedCluster, Ordinal, Plan, PlanInput, Pod, PodProblem, Reason, StartMode, Step,
    VolumeContent, plan_without_rules, rollout, task,
};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::common::{cluster, new_cluster, new_task};
use crate::template;
use crate::world::initial_restore::InitialData;
use crate::world::{Moment, SimulatedMember, Violation, World};
pub(crate) use interruption::{CrashPoint, Interruptions};

/// How accurate the operator's observations are, and which other checks exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conditions {
    /// The observation is still correct when the step is executed. Members and Kubernetes accept every request.
    Exact,
    /// The state may change before the step is executed, and some steps are executed much later or twice. Members
    /// reject changes that would cost their quorum, and Kubernetes rejects evictions beyond the budget, as in reality.
    Stale,
    /// Like `Exact`, but the operator crashes during its steps, and users request maintenance.
    Interrupted,
}

/// The spec of a cluster that is created from a backup.
const RESTORED: &str = "{version: 1.0.0, bootstrap: {restore: {backupName: monday}}}";
/// The spec of a cluster that migrates the data of another one.
const MIGRATED: &str = "{version: 1.0.0, bootstrap: {migrate: {endpoints: ['http://etcd:2379']}}}";
/// Maximum number of passes after the last fault until the cluster must be in the requested state.
const MAX_PASSES: usize = 300;

struct Episode<'a> {
    ignored_rules: &'a [Rule],
    conditions: Conditions,
    random: StdRng,
    world: World,
    observed: ObservedCluster,
    surroundings: volumes::Surroundings,
    delayed: Vec<(Step, Moment)>,
    /// Whether the phase with faults is over.
    is_fault_free: bool,
    /// Whether drains begin at random, and delete their nodes.
    begins_drains: bool,
    /// Whether the operator crashed in the last pass.
    interrupted: bool,
    interruptions: Interruptions,
    /// The last steps, for the error message.
    history: Vec<String>,
}

pub(crate) fn run(
    ignored_rules: &[Rule],
    conditions: Conditions,
    seed: u64,
    rounds: u64,
) -> Result<Interruptions, Violation> {
    let mut episode = Episode::new(ignored_rules, conditions, seed);
    if seed % 4 == 3 {
        episode.observed.cluster.spec = serde_yaml::from_str(RESTORED).unwrap();
    }
    if seed % 4 == 1 && conditions == Conditions::Interrupted {
        episode.observed.cluster.spec = serde_yaml::from_str(MIGRATED).unwrap();
        episode.observed.cluster.switch_over = true;
        episode.world.initial_data = InitialData::MigrationPending;
    }
    let result = episode.run_all(rounds);
    result.map_err(|violation| episode.describe(&violation))?;
    Ok(episode.interruptions)
}

impl<'a> Episode<'a> {
    fn new(ignored_rules: &'a [Rule], conditions: Conditions, seed: u64) -> Self {
        Self {
            ignored_rules,
            conditions,
            random: StdRng::seed_from_u64(seed),
            world: World::new(conditions == Conditions::Stale),
            observed: new_cluster(cluster("{version: 1.0.0}"), template::GOOD),
            surroundings: volumes::Surroundings::default(),
            delayed: Vec::new(),
            is_fault_free: false,
            begins_drains: false,
            interrupted: false,
            interruptions: Interruptions::new(),
            history: Vec::new(),
        }
    }

    /// Adds the last steps and the current state to a violation.
    fn describe(&self, violation: &str) -> Violation {
        let from = self.history.len().saturating_sub(25);
        let (steps, members) = (self.history[from..].join("\n"), &self.observed.members);
        format!("{violation}\n{steps}\n{:?}\n{members:?}", self.world)
    }

    fn run_all(&mut self, rounds: u64) -> Result<(), Violation> {
        let has_initial_data = self.observed.cluster.spec.bootstrap.is_some();
        if has_initial_data && self.conditions == Conditions::Interrupted {
            self.misspell_source()?;
        }
        for _ in 0..rounds {
            self.cause_event()?;
            self.reconcile()?;
        }
        self.end_faults()?;
        self.replace()?;
        self.recover()?;
        self.recreate_with_volumes()?;
        self.copy_and_detach()?;
        self.delete_all_volumes()?;
        self.recreate_without_volumes()
    }

    /// Ends the faults, and checks that the cluster reaches the requested state and keeps it.
    fn end_faults(&mut self) -> Result<(), Violation> {
        self.is_fault_free = true;
        self.observed.cluster.spec.hibernated = false;
        self.observed.cluster.spec.halted_member = None;
        self.observed.requested_survivor = None;
        // A change that fails is reverted, and all members run the former template if there was one.
        let has_run = self.world.record.rollout.template.is_some();
        if has_run && !template::is_good(&self.observed.template) {
            self.wait_for_reason(Reason::RolloutFailed)?;
        }
        self.observed.template = template::GOOD.into();
        // All members may restart three more times.
        for _ in 0..2 * MAX_PASSES {
            if !self.world.issuer.is_in_progress() {
                return self.wait_until_stable();
            }
            self.reconcile()?;
            self.world.replicate();
        }
        Err("the certificates never move to the other issuer".into())
    }

    fn wait_until_stable(&mut self) -> Result<(), Violation> {
        self.wait_for_reason(Reason::AsWanted)
    }

    /// Continues until nothing is left to do for this reason.
    fn wait_for_reason(&mut self, reason: Reason) -> Result<(), Violation> {
        for _ in 0..MAX_PASSES {
            let plan = self.reconcile()?;
            self.world.replicate();
            let desired = usize::try_from(self.observed.desired_members()).unwrap();
            if plan.step == Step::NoOp
                && plan.reason == reason
                && self.world.voters() == desired
                && self.world.is_complete()
            {
                return Ok(());
            }
        }
        Err(format!(
            "the cluster never settles with the reason {reason:?}"
        ))
    }

    /// Restores a backup in place. After the restored data is recorded, a user requests the former number of members.
    fn replace(&mut self) -> Result<(), Violation> {
        self.observed.task = Some(new_task(
            "restore: {source: {backupName: monday}, confirm: 6f1c}",
        ));
        for _ in 0..MAX_PASSES {
            if self.world.record.incarnation > 0 {
                break;
            }
            self.reconcile()?;
        }
        if self.world.record.incarnation == 0 {
            return Err("the backup never replaces the data".into());
        }
        if let Some(set) = &mut self.world.set {
            set.replicas = self.observed.cluster.spec.replicas;
        }
        self.world.set_version += 1;
        self.wait_until_stable()
    }

    /// Deletes most volumes, and recovers the cluster from a chosen survivor. Data of the others is retained until a
    /// user deletes it.
    fn recover(&mut self) -> Result<(), Violation> {
        let desired = self.observed.desired_members();
        let mut ordinals: Vec<Ordinal> = (0..desired).collect();
        ordinals.shuffle(&mut self.random);
        let size = ordinals.len();
        if size < 2 {
            return Ok(());
        }
        let lost = self.random.random_range(size - quorum_size(size) + 1..size);
        let remaining = ordinals.split_off(lost);
        for ordinal in ordinals {
            self.world.lose_volume(ordinal);
        }
        for _ in 0..20 {
            self.reconcile()?;
        }
        self.observed.requested_survivor = Some(remaining[0]);
        for _ in 0..MAX_PASSES {
            self.reconcile()?;
            self.world.replicate();
        }
        for ordinal in &remaining[1..] {
            self.world.lose_volume(*ordinal);
        }
        self.wait_until_stable()
    }

    /// Deletes all volumes. The cluster must not be bootstrapped again as an empty one.
    fn delete_all_volumes(&mut self) -> Result<(), Violation> {
        for ordinal in 0..self.observed.desired_members() {
            self.world.lose_volume(ordinal);
        }
        for _ in 0..20 {
            self.reconcile()?;
        }
        Ok(())
    }

    /// Runs one pass: observe, plan, act, report.
    fn reconcile(&mut self) -> Result<Plan, Violation> {
        self.advance()?;
        self.observe();
        self.observe_claims();
        self.observe_nodes();
        self.observe_surroundings();
        self.annotate_claims();
        self.world.budget = budget(&self.observed, None);
        let mut observed_at = self.world.moment();
        observed_at.is_budget_short = is_short(&self.observed);
        let input = PlanInput {
            observed: &self.observed,
            rejections: &self.check_expansion(),
        };
        let plan = plan_without_rules(self.ignored_rules, input);
        if self.conditions == Conditions::Stale {
            for _ in 0..self.random.random_range(0..3) {
                self.cause_event()?;
                self.advance()?;
            }
            if self.random.random_ratio(1, 20) {
                self.delayed.push((plan.step.clone(), observed_at));
            }
        }
        let is_interrupted = self.conditions == Conditions::Interrupted
            && self.interrupt(&plan.step, observed_at)?;
        let is_delivered = self.conditions != Conditions::Stale || !self.random.random_ratio(1, 20);
        if is_delivered && !is_interrupted {
            self.apply_step(&plan.step, observed_at)?;
        }
        if !self.delayed.is_empty() && self.random.random_ratio(1, 10) {
            let (step, observed_at) = self.delayed.swap_remove(0);
            self.apply_step(&step, observed_at)?;
        }
        if !is_interrupted {
            self.report(observed_at.record_version);
        }
        let task = self.observed.task.take();
        let task = task.map(|task| task::start_task(&self.observed, &task));
        self.observed.task =
            task.filter(|task| task::task_condition(&self.observed, task).status.is_none());
        // The task has started, and is not started again.
        self.observed.requested_survivor = self
            .observed
            .requested_survivor
            .filter(|_| self.world.record.survivor.is_none());
        Ok(plan)
    }

    fn apply_step(&mut self, step: &Step, observed_at: Moment) -> Result<(), Violation> {
        if *step != Step::NoOp {
            self.history.push(format!("{step:?}"));
        }
        if let Step::RemoveMember { member } = step {
            self.world.budget = budget(&self.observed, Some(*member));
        }
        self.world.apply_step(step, observed_at)
    }

    fn report(&mut self, record_version: u64) {
        if record_version != self.world.record_version {
            return;
        }
        let mut record = self.world.record.clone();
        record.rollout = rollout::retained_status(&record.rollout, &self.observed.template);
        record.countdowns = countdowns(&self.observed);
        if let Some(members) = &self.observed.members {
            record.members = members.iter().map(|member| member.ordinal).collect();
            let learners = members.iter().filter(|member| member.is_learner);
            record.learners = learners.map(|member| member.ordinal).collect();
            record.survivor = None;
            record.cluster_id = Some(7);
        }
        if record != self.world.record {
            self.world.record = record;
            self.world.record_version += 1;
        }
    }

    /// Advances the time.
    fn advance(&mut self) -> Result<(), Violation> {
        self.world.kubernetes()?;
        self.advance_drains()?;
        self.world.write()?;
        if self.random.random_ratio(1, 3) {
            self.world.replicate();
        }
        Ok(())
    }

    fn observe(&mut self) {
        self.world.now += 10;
        let world = &self.world;
        // The operator may be cut off from members that serve all clients.
        let is_partitioned = self.random.random_ratio(1, 20);
        self.observed.record.clone_from(&world.record);
        self.observed.set.clone_from(&world.set);
        self.observed.pods = world
            .pods
            .keys()
            .map(|ordinal| (*ordinal, pod(world, *ordinal)))
            .collect();
        self.observed.min_available = world.budget.min_available;
        self.observed.cluster.tls_rollout = world.tls_rollout();
        self.observed.cluster.issuer_change = world.issuer_change();
        self.observed.template = world.issuer.template(&self.observed.template);
        // Members of a deleted cluster with the same name are not queried.
        let is_reachable =
            !is_partitioned && world.uses_recorded_data() && !world.has_former_pods();
        self.observed.members = (world.serves() && is_reachable).then(|| members(world));
        // The list of alarms is replicated through the log.
        let alarms = self.observed.members.as_ref().map(|_| &world.alarms);
        self.observed.maintenance = MaintenanceState {
            now: world.now,
            revision: i64::try_from(world.acknowledged).unwrap(),
            alarms: alarms.cloned().unwrap_or_default(),
            hashes: hashes(world),
            defragmented: world.defragmented.clone(),
            compacted: world.compacted,
            ..MaintenanceState::default()
        };
        self.observed.fenced = world.fenced();
        self.observed.isolation_pod = world.isolation.as_ref().map(|isolation| IsolationPod {
            uid: isolation.uid.to_string(),
            may_start: isolation.may_start,
            is_ready: isolation.up,
            is_terminating: false,
        });
        self.observe_jobs();
    }

    fn observe_jobs(&mut self) {
        let (world, cluster) = (&self.world, &self.observed.cluster);
        let is_restored = cluster.spec.bootstrap.is_some() && !world.record.is_bootstrapped();
        self.observed.restoration = is_restored.then(|| world.restoration());
        let blocked = world.initial_job.blocked.iter().map(|inputs| BackupJob {
            name: restore_name(cluster),
            inputs: inputs.clone(),
            pending_reason: Some("it cannot start".into()),
            ..BackupJob::default()
        });
        self.observed.restore_jobs = blocked.collect();
        let task = self.observed.task.as_ref();
        let started =
            task.filter(|task| task.started_at.is_some() && world.record.incarnation == 0);
        self.observed.in_place_restore = match started.map(|task| &task.spec) {
            Some(task) if task.restore.is_some() => Some(world.in_place_restore()),
            Some(task) if task.detach_copy.is_some() => world.detach_job(),
            _ => None,
        };
        let is_restoring = self.observed.in_place_restore.is_some();
        let job = world.finished_restore_job().filter(|_| is_restoring);
        self.observed.restore_jobs.extend(job);
    }
}

fn pod(world: &World, ordinal: Ordinal) -> Pod {
    let running = &world.pods[&ordinal];
    let disk = world.disks.get(&ordinal);
    let is_corrupt = disk.is_some_and(|disk| world.corrupt_volumes.contains(&disk.volume));
    // A halted pod does not crash.
    let exits = world.is_removed(ordinal) && !world.is_pending(running);
    let crashes = !running.is_halted && (running.fails() || exits);
    let mounted = disk.filter(|disk| {
        disk.is_bound() && !running.is_unschedulable() && !world.is_pending(running)
    });
    let volume = match mounted {
        None => VolumeContent::Unknown,
        Some(disk) => match running.blank {
            Some(volume) => VolumeContent::Blank(volume.to_string()),
            None => VolumeContent::Member(disk.member.unwrap()),
        },
    };
    Pod {
        uid: running.uid.to_string(),
        created: running.created,
        template: running.template.clone(),
        incarnation: running.incarnation,
        is_halted: running.is_halted,
        is_terminating: running.is_off || world.has_former_pods(),
        is_ready: world.is_ready(ordinal),
        is_available: running.up && running.run.is_available(),
        failure: crashes.then(|| "it crashes".into()),
        problem: (disk.is_some() && mounted.is_none())
            .then(|| PodProblem::Unschedulable(String::new())),
        has_corrupt_data: !running.up && !running.is_halted && is_corrupt,
        damage: (running.up && world.is_damaged(ordinal)).then_some(Damage::Unreadable),
        unreachable_node: running.is_off.then(|| "worker".into()),
        node: running.node.clone(),
        is_node_down: running.node.is_some() && !world.has_running_node(running),
        zone: None,
        version: "1.0.0".into(),
        volume,
        assigned_volume: running
            .assigned
            .as_ref()
            .map(|(volume, _)| volume.to_string()),
        peers: match &running.assigned {
            Some((_, StartMode::ExistingCluster(members))) => members.clone(),
            _ => BTreeSet::new(),
        },
    }
}

fn hashes(world: &World) -> BTreeMap<MemberId, DataHash> {
    let alive = world.members.iter().filter(|member| world.is_alive(member));
    let hash = |id| DataHash {
        compacted: 0,
        hash: u32::from(world.corrupt.contains(&id)),
    };
    alive.map(|member| (member.id, hash(member.id))).collect()
}

fn members(world: &World) -> Vec<Member> {
    let health =
        |member: &SimulatedMember| match (world.is_alive(member), world.is_up_to_date(member)) {
            (false, _) => Health::Unreachable,
            _ if world.is_damaged(member.ordinal) => Health::Damaged,
            (_, true) => Health::Healthy,
            _ => Health::Lagging,
        };
    let member_state = |member: &SimulatedMember| Member {
        id: member.id,
        ordinal: member.ordinal,
        is_learner: member.is_learner,
        is_leader: world.leader == Some(member.id),
        peer_scheme: member.peer_scheme,
        health: health(member),
    };
    world.members.iter().map(member_state).collect()
}
