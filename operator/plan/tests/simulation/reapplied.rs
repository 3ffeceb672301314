//! Users and a GitOps tool create and delete task objects at any time, and the operator may crash between any two of
//! its writes. In every order of these events, no manifest runs twice.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::{MetaStoreTask, TaskRecord};
use metastore_plan::task::history::{can_delete, is_recorded, repeated, updated};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::common::{new_task, seeds};

/// The requests in the manifests.
const REQUESTS: [&str; 4] = [
    "restore: {source: {backupName: monday}, confirm: '1'}",
    "recoverQuorum: {survivor: 0, confirm: '1'}",
    "replaceMember: {ordinal: 1}",
    "defragment: {}",
];

/// The objects in Kubernetes, and the history of events.
struct Simulation {
    random: StdRng,
    /// Sorted from oldest to newest.
    tasks: Vec<MetaStoreTask>,
    /// The history in the cluster's status.
    history: Vec<TaskRecord>,
    /// Number of runs of each manifest, by its number.
    runs: BTreeMap<usize, u32>,
    created: u64,
    now: Time,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            tasks: Vec::new(),
            history: Vec::new(),
            runs: BTreeMap::new(),
            created: 0,
            now: Time(Timestamp::UNIX_EPOCH),
        }
    }

    /// Creates the object of a manifest, unless it exists.
    fn apply(&mut self, manifest: usize) {
        let name = format!("task-{manifest}");
        if self
            .tasks
            .iter()
            .any(|task| task.metadata.name.as_ref() == Some(&name))
        {
            return;
        }
        let mut task = MetaStoreTask::new(&name, new_task(REQUESTS[manifest]).spec);
        self.created += 1;
        task.metadata.uid = Some(self.created.to_string());
        self.tasks.push(task);
    }

    /// Returns whether the operator crashes now. Another one starts with the next pass.
    fn crashes(&mut self) -> bool {
        self.random.random_ratio(1, 4)
    }

    /// Runs one reconcile pass of the cluster, with its writes in their order.
    fn reconcile_cluster(&mut self) {
        let is_open = |task: &&MetaStoreTask| !is_finished(task);
        let can_run = |task: &MetaStoreTask| repeated(&self.history, task).is_none();
        let mut tasks = self.tasks.clone();
        tasks.retain(|task| is_finished(task) || can_run(task));
        let next = tasks.iter().find(is_open);
        let history = updated(&self.history, &tasks, next, &self.now);
        if self.crashes() {
            return;
        }
        self.history = history;
        let Some(next) = next.filter(|_| !self.crashes()) else {
            return;
        };
        assert!(is_recorded(&self.history, next));
        let mut status = next.status.clone().unwrap_or_default();
        if status.started_at.is_none() {
            status.started_at = Some(self.now.clone());
            let name = next.metadata.name.as_ref().unwrap();
            let manifest = name.strip_prefix("task-").unwrap().parse().unwrap();
            *self.runs.entry(manifest).or_default() += 1;
        } else if self.random.random_ratio(1, 2) {
            status.finished_at = Some(self.now.clone());
        }
        let mut tasks = self.tasks.iter_mut();
        let stored = tasks.find(|task| task.metadata.uid == next.metadata.uid);
        stored.unwrap().status = Some(status);
    }

    /// Runs one reconcile pass of a task object, which expires as soon as it has finished.
    fn reconcile_task(&mut self, index: usize) {
        let task = &mut self.tasks[index];
        if is_finished(task) {
            if can_delete(&self.history, task) {
                self.tasks.remove(index);
            }
        } else if repeated(&self.history, task).is_some() {
            task.status.get_or_insert_default().finished_at = Some(self.now.clone());
        }
    }

    fn run_all(&mut self, steps: u32) {
        for _ in 0..steps {
            let any = self.random.random_range(0..REQUESTS.len());
            match self.random.random_range(0..20) {
                0..6 => self.apply(any),
                // A user deletes the object in any state.
                6 if any < self.tasks.len() => drop(self.tasks.remove(any)),
                7..13 if any < self.tasks.len() => self.reconcile_task(any),
                _ => self.reconcile_cluster(),
            }
            let twice = self.runs.iter().find(|(_, runs)| **runs > 1);
            assert_eq!(twice, None, "{:#?}", self.history);
        }
    }
}

fn is_finished(task: &MetaStoreTask) -> bool {
    let status = task.status.as_ref();
    status.is_some_and(|status| status.finished_at.is_some())
}

#[test]
fn no_manifest_runs_twice_whenever_its_object_is_deleted_and_applied_again() {
    let mut runs = 0;
    for seed in seeds(200) {
        let mut simulation = Simulation::new(seed);
        simulation.run_all(200);
        runs += simulation.runs.len();
    }
    // Most manifests have run, unless their objects were deleted before.
    assert!(runs > 600, "{runs} of 800");
}
