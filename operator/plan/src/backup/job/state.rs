//! Derives the state of one of the operator's Jobs, a [`BackupJob`], from the Job's object and its
//! pods. The operator calls [`BackupJob::new`] whenever it has read a Job.
//!
//! An admission webhook may add a sidecar that keeps a pod running after the work has ended. So the
//! state follows from the operator's own containers, and not only from the status of the Job.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};

use super::{REQUEST_ANNOTATION, SETTINGS_ANNOTATION};
use crate::backup::change_archive::ARCHIVE_CONTAINER;
use crate::backup::{
    FETCH_CONTAINER, FIND_CONTAINER, REMOVE_CONTAINER, RESTORE_CONTAINER, SAVE_CONTAINER,
    VERIFY_CONTAINER,
};
use crate::names::VOLUME_CONTAINER;
use crate::{BackupJob, ContainerResult, JobInputs, is_node_down};

/// Annotation of a Job that has succeeded and was suspended, with the results of its containers as
/// JSON.
pub const RESULTS_ANNOTATION: &str = "metastore.io/results";

/// The operator's containers. In each pod, exactly one of them is not an init container.
const OWN_CONTAINERS: [&str; 8] = [
    ARCHIVE_CONTAINER,
    FETCH_CONTAINER,
    FIND_CONTAINER,
    REMOVE_CONTAINER,
    RESTORE_CONTAINER,
    SAVE_CONTAINER,
    VERIFY_CONTAINER,
    VOLUME_CONTAINER,
];

impl BackupJob {
    /// Returns the state of a Job. `pods` are its pods, the oldest first. The operator adds
    /// afterwards why the Job cannot start (`pending_reason`).
    pub fn new(job: &Job, pods: &[Pod]) -> Self {
        let annotation = |name: &str| job.metadata.annotations.as_ref()?.get(name).cloned();
        let created = job.metadata.creation_timestamp.as_ref();
        let mut state = Self {
            name: job.metadata.name.clone().unwrap_or_default(),
            uid: job.metadata.uid.clone().unwrap_or_default(),
            created: created.map_or(0, |time| time.0.as_second()),
            inputs: JobInputs {
                settings: annotation(SETTINGS_ANNOTATION),
                request: annotation(REQUEST_ANNOTATION),
            },
            is_terminating: job.metadata.deletion_timestamp.is_some(),
            ..Self::default()
        };
        if state.is_terminating {
            return state;
        }

        // A suspended Job has no pod any more, so its results are in an annotation.
        let recorded = annotation(RESULTS_ANNOTATION);
        if let Some(results) = recorded.and_then(|results| serde_json::from_str(&results).ok()) {
            state.result = Some(Ok(()));
            state.container_results = results;
        } else {
            state.result = job_result(job);
            state.add_pods(pods);
        }
        state
    }

    /// Adds to a new state what the pods of the Job show.
    fn add_pods(&mut self, pods: &[Pod]) {
        if let Some(pod) = pods.iter().find(|pod| exit_code(pod) == Some(0)) {
            // The work is done. A pod that only a sidecar keeps running is noted as lingering, so
            // that the operator suspends its Job. If the pod were left alone and its sidecar
            // failed, the Job would do the work again.
            let lingers = self.result.is_none() && has_sidecar(pod) && phase(pod) != "Succeeded";
            if lingers {
                self.lingering_pod = pod.metadata.name.clone();
            }
            self.result = Some(Ok(()));
            self.container_results = container_results(pod);
            return;
        }

        let mut results = pods.iter().rev().map(container_results);
        self.container_results = results
            .find(|results| !results.is_empty())
            .unwrap_or_default();

        let Some(pod) = Self::active_pod(pods) else {
            self.has_lost_pod = pods
                .iter()
                .any(|pod| pod.metadata.deletion_timestamp.is_some());
            return;
        };

        self.is_working = is_working(pod);
        self.has_lost_pod = is_node_down(pod);
        // The readiness of the container counts, because the pod itself may never be ready: it can
        // have a readiness gate or a sidecar. But only the kubelet updates the status of a
        // container, so that status is outdated on a node that is down.
        self.is_ready =
            !self.has_lost_pod && main_container(pod).is_some_and(|container| container.ready);
        if lingers_after_failure(pod) {
            self.lingering_pod = pod.metadata.name.clone();
        }
    }

    /// Returns the pod of the current attempt.
    pub fn active_pod(pods: &[Pod]) -> Option<&Pod> {
        pods.iter().rfind(|pod| {
            pod.metadata.deletion_timestamp.is_none()
                && !matches!(phase(pod), "Succeeded" | "Failed")
        })
    }
}

/// Returns the result that Kubernetes reports for a Job; `None` until the Job has ended.
fn job_result(job: &Job) -> Option<Result<(), String>> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    let mut active = conditions
        .iter()
        .filter(|condition| condition.status == "True");
    active.find_map(|condition| match condition.type_.as_str() {
        "Complete" => Some(Ok(())),
        "Failed" => Some(Err(condition.message.clone().unwrap_or_default())),
        _ => None,
    })
}

fn phase(pod: &Pod) -> &str {
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    phase.unwrap_or_default()
}

fn is_own(name: &str) -> bool {
    OWN_CONTAINERS.contains(&name)
}

/// Returns whether a pod has a container that is not the operator's. A sidecar among the init
/// containers does not count, because the kubelet stops it.
fn has_sidecar(pod: &Pod) -> bool {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.any(|container| !is_own(&container.name))
}

fn own_containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let all = pod.status.iter().flat_map(|status| {
        let first = status.init_container_statuses.iter();
        first.chain(&status.container_statuses).flatten()
    });
    all.filter(|container| is_own(&container.name))
}

/// Returns the operator's container that is not an init container, and therefore runs last.
fn main_container(pod: &Pod) -> Option<&ContainerStatus> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    containers.iter().find(|container| is_own(&container.name))
}

fn termination(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.state.as_ref()?.terminated.as_ref()
}

/// Returns the exit code of the last of the operator's containers.
fn exit_code(pod: &Pod) -> Option<i32> {
    Some(termination(main_container(pod)?)?.exit_code)
}

/// Returns whether the work of an active pod has failed, and nothing will restart the work or end
/// the pod. The operator makes such a pod fail by giving it a deadline of one second, so a pod with
/// that deadline is dealt with already. Any exit code is a failure here, because `add_pods` has
/// ruled out 0.
fn lingers_after_failure(pod: &Pod) -> bool {
    let is_left_running = pod.spec.as_ref().is_some_and(|spec| {
        spec.restart_policy.as_deref() == Some("Never") && spec.active_deadline_seconds != Some(1)
    });
    is_left_running && has_sidecar(pod) && exit_code(pod).is_some()
}

/// Returns whether one of the operator's containers runs, or all that have ended have succeeded and
/// the next one is about to start.
fn is_working(pod: &Pod) -> bool {
    let states = || own_containers(pod).filter_map(|container| container.state.as_ref());
    let codes = || states().filter_map(|state| Some(state.terminated.as_ref()?.exit_code));
    let mut reasons = states().filter_map(|state| state.waiting.as_ref()?.reason.as_deref());
    let is_starting =
        reasons.all(|reason| matches!(reason, "ContainerCreating" | "PodInitializing"));
    let continues = is_starting && codes().next().is_some() && codes().all(|code| code == 0);
    continues || states().any(|state| state.running.is_some())
}

/// Returns the results of the operator's containers that have terminated, by name.
fn container_results(pod: &Pod) -> BTreeMap<String, ContainerResult> {
    let result = |container: &ContainerStatus| {
        // A restarted container still has the result of its last run.
        let last = || container.last_state.as_ref()?.terminated.as_ref();
        let terminated = termination(container).or_else(last)?;
        let result = ContainerResult {
            succeeded: terminated.exit_code == 0,
            message: termination_message(terminated),
        };
        Some((container.name.clone(), result))
    };
    own_containers(pod).filter_map(result).collect()
}

/// Returns the termination message of a container. A killed container leaves none, so its reason
/// and its exit code are used instead.
fn termination_message(terminated: &ContainerStateTerminated) -> String {
    let message = terminated.message.as_deref().map(str::trim);
    let reason = terminated.reason.as_deref().unwrap_or("ended");
    message.filter(|message| !message.is_empty()).map_or_else(
        || format!("{reason} (exit code {})", terminated.exit_code),
        str::to_owned,
    )
}
