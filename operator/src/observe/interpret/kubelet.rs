//! Interprets the status that the kubelet reports for a pod: whether the pod is ready, why it does
//! not run, whether its data is corrupt, and whether its node is unreachable. The observation of a
//! cluster applies this to the pods of members and of Jobs.
//!
//! An age is the difference between a time in the pod and the operator's own clock.

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodCondition};
use k8s_openapi::jiff::Timestamp;
use metastore_plan::names::MEMBER_CONTAINER;
use metastore_plan::{PodProblem, is_node_down};
use metastore_proto::exit;

/// Seconds for which a pod must be ready before it counts as stable: some members crash shortly
/// after they become ready.
const MIN_READY_SECONDS: i64 = 15;
/// Seconds after which a missing image, Secret or similar counts as a failure.
const DEPENDENCY_GRACE_SECONDS: i64 = 60;
/// Seconds after which a pod that has not started counts as stuck. Scheduling it and providing its
/// volume takes a moment.
const PENDING_GRACE_SECONDS: i64 = 10;
/// Seconds for which a crash counts as the reason why a pod is not ready.
const CRASH_MEMORY_SECONDS: i64 = 600;
/// Seconds after the end of a terminating pod's grace period after which its node counts as
/// unreachable.
const NODE_UNREACHABLE_SECONDS: i64 = 60;
/// A member may take this many times as long to start as members have taken before.
const STARTUP_GROWTH_FACTOR: i64 = 4;
/// Upper limit in seconds of the time that a member may take to start. The kubelet's startup probe
/// fails after the same time.
const MAX_STARTUP_SECONDS: i64 = 1800;
/// Maximum length of a message: events have a limit of 1,024 bytes.
const MAX_MESSAGE_CHARS: usize = 300;
/// The waiting reason of a container that has crashed more than once.
const CRASH_LOOP_BACK_OFF: &str = "CrashLoopBackOff";
/// Containers that read a member's volume. A user may have added other containers.
const VOLUME_CONTAINERS: [&str; 3] = ["volume", "identity", "metastore"];
/// Parts of the errors with which a member exits if its history differs from that of its cluster.
const DIVERGED_ERRORS: [&str; 2] = [exit::DIFFERS_FROM_QUORUM, exit::WRONGLY_ALONE];

/// The current time, and the time from which deadlines may count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    pub(crate) now: Timestamp,
    /// The Unix time since which the operator has been in contact with the API server. Before it,
    /// the kubelet may have been unable to receive a pod, or to report on it.
    pub(crate) observed_since: i64,
}

impl Clock {
    fn observed_seconds(self) -> i64 {
        self.now.as_second() - self.observed_since
    }
}

pub(crate) fn is_ready(pod: &Pod) -> bool {
    condition(pod, "Ready").is_some_and(|condition| condition.status == "True")
}

/// Returns whether the pod is ready apart from its readiness gates. A pod on a failed node still
/// shows ready containers, because its kubelet reports nothing. `is_node_down` recognizes that from
/// the condition `Ready`, which the control plane then sets to false.
pub(crate) fn has_ready_containers(pod: &Pod) -> bool {
    let containers = condition(pod, "ContainersReady");
    containers.is_some_and(|condition| condition.status == "True") && !is_node_down(pod)
}

/// Returns whether a pod has been ready for so long that it is unlikely to crash soon.
pub(crate) fn is_available(pod: &Pod, now: Timestamp) -> bool {
    is_ready(pod) && readiness_age(pod, now) >= MIN_READY_SECONDS
}

/// Returns the node of a terminating pod if that node is unreachable: either the pod should have
/// terminated long ago, or the node is known to be down.
pub(crate) fn unreachable_node(pod: &Pod, clock: Clock) -> Option<String> {
    // The deletion timestamp is the end of the grace period.
    let end = pod.metadata.deletion_timestamp.as_ref()?;
    let late = clock.now.as_second() - end.0.as_second();
    let is_overdue = late.min(clock.observed_seconds()) >= NODE_UNREACHABLE_SECONDS;
    if !is_overdue && !is_node_down(pod) {
        return None;
    }
    pod.spec.as_ref()?.node_name.clone()
}

/// Returns the seconds within which a pod must become ready: `least`, or more if even the fastest
/// of these pods took long when it last started. Only ready pods show that time; without one, the
/// result is `least`.
pub(crate) fn deadline<'a>(pods: impl Iterator<Item = &'a Pod>, least: i64) -> i64 {
    let earlier = pods.filter_map(startup_seconds).min().unwrap_or(0);
    least.max((STARTUP_GROWTH_FACTOR * earlier).min(MAX_STARTUP_SECONDS))
}

/// Returns why a pod has failed: the error of a container, or that `deadline` has passed. A ready
/// or terminating pod has no failure. The plan may revert a rollout because of a failure. The
/// message contains no time, so that it does not change by itself.
pub(crate) fn failure_reason(pod: &Pod, deadline: i64, clock: Clock) -> Option<String> {
    if is_ready(pod) || pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let age = readiness_age(pod, clock.now).min(clock.observed_seconds());
    let error = containers(pod).find_map(|container| {
        crash_message(container, clock.now).or_else(|| missing_dependency(container, age))
    });
    let timeout = || (age >= deadline).then(|| format!("not ready within {deadline} seconds"));
    let text = error.or_else(timeout)?;
    Some(text.chars().take(MAX_MESSAGE_CHARS).collect())
}

/// Returns what prevents the pod of a Job from starting: it cannot be scheduled, or a container
/// lacks a dependency. Unlike `failure_reason`, it reports a missing dependency at once.
pub(crate) fn pending_reason(pod: &Pod) -> Option<String> {
    let unschedulable = scheduling_error(pod).map(str::to_owned);
    let missing = || {
        containers(pod)
            .find_map(|container| missing_dependency(container, DEPENDENCY_GRACE_SECONDS))
    };
    let text = unschedulable.or_else(missing)?;
    Some(text.chars().take(MAX_MESSAGE_CHARS).collect())
}

/// Returns what prevents a pod from running now, as far as its status shows it. Unlike a failure, a
/// problem may resolve by itself, and reverts no rollout.
pub(crate) fn problem(pod: &Pod, now: Timestamp) -> Option<PodProblem> {
    if is_ready(pod) {
        return None;
    }
    let unschedulable = scheduling_error(pod)
        .filter(|_| is_stuck_pending(pod, now))
        // The scheduler appends why preemption does not help, which is cut off.
        .map(|text| shorten(text.split(" preemption:").next().unwrap_or(text)));
    let of_container = || containers(pod).find_map(|container| container_problem(container, now));
    unschedulable
        .map(PodProblem::Unschedulable)
        .or_else(of_container)
}

fn scheduling_error(pod: &Pod) -> Option<&str> {
    let scheduled = condition(pod, "PodScheduled").filter(|condition| condition.status == "False");
    scheduled?.message.as_deref()
}

/// Returns what keeps one container from running, if its status shows it.
fn container_problem(container: &ContainerStatus, now: Timestamp) -> Option<PodProblem> {
    let mut states = container.state.iter().chain(&container.last_state);
    let last = states.find_map(|state| state.terminated.as_ref());
    if last.is_some_and(|last| last.reason.as_deref() == Some("OOMKilled") && is_recent(last, now))
    {
        return Some(PodProblem::OutOfMemory(container.name.clone()));
    }

    let error = last
        .filter(|last| is_recent(last, now))
        .map(exit_error)
        .unwrap_or_default();
    if let Some(start) = DIVERGED_ERRORS.iter().find_map(|text| error.find(text)) {
        // The advice after the first sentence is for members without an operator.
        let fact = error[start..].split(". ").next().unwrap_or_default();
        return Some(PodProblem::Diverged(shorten(fact)));
    }

    let reason = waits_for(container);
    // Passing the grace period as the age reports a missing dependency at once.
    let missing =
        || missing_dependency(container, DEPENDENCY_GRACE_SECONDS).map(|text| shorten(&text));
    // The kubelet's reasons for a missing image, such as `ImagePullBackOff`, have this word.
    if reason.contains("Image") {
        return missing().map(PodProblem::ImageUnavailable);
    }

    // The last exit counts as a crash only if it has failed. An init container that has succeeded
    // meanwhile still has its earlier failure in its status.
    let crash =
        crash_message(container, now).filter(|_| last.is_some_and(|last| last.exit_code != 0));
    let crash = crash.map(|text| PodProblem::Crashing(shorten(&text)));
    crash.or_else(|| missing().map(PodProblem::NotStarted))
}

/// Returns whether a pod should have started its first container by now.
pub(crate) fn is_stuck_pending(pod: &Pod, now: Timestamp) -> bool {
    let has_started = |container: &ContainerStatus| {
        let state = container.state.as_ref();
        state.is_some_and(|state| state.waiting.is_none()) || container.restart_count > 0
    };
    let created = pod.metadata.creation_timestamp.as_ref();
    let age = created.map_or(0, |created| now.as_second() - created.0.as_second());
    age >= PENDING_GRACE_SECONDS && !is_ready(pod) && !containers(pod).any(has_started)
}

/// Returns whether the kubelet has created the sandbox of a pod, which it does after it has mounted
/// all volumes.
pub(crate) fn has_sandbox(pod: &Pod) -> bool {
    let sandbox = condition(pod, "PodReadyToStartContainers");
    sandbox.is_some_and(|condition| condition.status == "True")
}

/// Returns the time of the last start of any container of a pod.
pub(crate) fn last_start(pod: &Pod) -> Option<Timestamp> {
    let states =
        containers(pod).flat_map(|container| container.state.iter().chain(&container.last_state));
    let starts = states.filter_map(|state| match (&state.running, &state.terminated) {
        (Some(running), _) => running.started_at.as_ref(),
        (None, terminated) => terminated.as_ref()?.started_at.as_ref(),
    });
    starts.map(|time| time.0).max()
}

/// Returns whether the kubelet has to prepare a pod again that has run before, as it must after a
/// reboot.
pub(crate) fn has_lost_its_sandbox(pod: &Pod) -> bool {
    let is_running = |container: &ContainerStatus| {
        let state = container.state.as_ref();
        state.is_some_and(|state| state.running.is_some())
    };
    let has_run = |container: &ContainerStatus| {
        let mut states = container.state.iter().chain(&container.last_state);
        container.restart_count > 0 || states.any(|state| state.terminated.is_some())
    };
    !has_sandbox(pod)
        && !is_ready(pod)
        && containers(pod).any(has_run)
        && !containers(pod).any(is_running)
}

/// Returns the start of a message of Kubernetes, in a form that can stand within a sentence.
pub(crate) fn shorten(text: &str) -> String {
    let text = text.trim().trim_end_matches('.');
    text.chars().take(MAX_MESSAGE_CHARS).collect()
}

fn is_recent(exit: &ContainerStateTerminated, now: Timestamp) -> bool {
    let end = exit.finished_at.as_ref();
    end.is_some_and(|end| now.as_second() - end.0.as_second() < CRASH_MEMORY_SECONDS)
}

/// Returns whether a pod crashes repeatedly because the data on its volume is corrupt, rolled back
/// or deleted.
pub(crate) fn has_corrupt_data(pod: &Pod) -> bool {
    containers(pod).any(|container| {
        let last = container.last_state.as_ref();
        let last = last.and_then(|last| last.terminated.as_ref());
        VOLUME_CONTAINERS.contains(&container.name.as_str())
            && waits_for(container) == CRASH_LOOP_BACK_OFF
            && last.is_some_and(reports_lost_data)
    })
}

/// Returns whether a container has exited because its data is corrupt or lost.
fn reports_lost_data(terminated: &ContainerStateTerminated) -> bool {
    match u8::try_from(terminated.exit_code) {
        Ok(exit::DATA_CORRUPT_CODE) => true,
        // A member that has lost all its data exits with the same code as etcd, which other errors
        // have too. So its message decides.
        Ok(exit::ERROR_CODE) => exit_error(terminated).contains(exit::ALREADY_BOOTSTRAPPED),
        _ => false,
    }
}

/// Returns the states of all containers, init containers first.
fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| {
        let first = status.init_container_statuses.iter();
        first.chain(&status.container_statuses).flatten()
    })
}

/// Returns a message with the last error of a container that has crashed more than once, and has
/// done so recently.
fn crash_message(container: &ContainerStatus, now: Timestamp) -> Option<String> {
    let last = container.last_state.as_ref()?.terminated.as_ref()?;
    // A single crash does not count, because the kubelet restarts the container immediately.
    let is_crashing = waits_for(container) == CRASH_LOOP_BACK_OFF || container.restart_count > 1;
    let message = exit_error(last);
    (is_recent(last, now) && is_crashing).then(|| {
        let summary = format!("{} crashes, exit code {}", container.name, last.exit_code);
        if message.is_empty() {
            summary
        } else {
            format!("{summary}: {message}")
        }
    })
}

fn exit_error(exit: &ContainerStateTerminated) -> String {
    last_error(exit.message.as_deref().unwrap_or_default())
}

/// Returns the error at the end of a container's output: without the usage that follows a wrong
/// flag, and without the other fields of a log line.
fn last_error(output: &str) -> String {
    let lines = output.trim().lines();
    let line = lines.take_while(|line| *line != "Usage:").last();
    let line = line.unwrap_or_default();
    let entry: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    match (entry["msg"].as_str(), entry["error"].as_str()) {
        (Some(message), Some(error)) => format!("{message}: {error}"),
        _ => line.to_owned(),
    }
}

/// Returns the kubelet's message about what a container waits for, such as an image or a Secret.
/// Every reason counts except those of a normal start, so the pause after a crash counts, too.
/// Returns `None` unless the pod has waited long enough; `age` is that time in seconds.
fn missing_dependency(container: &ContainerStatus, age: i64) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = waits_for(container);
    let is_starting = ["", "ContainerCreating", "PodInitializing"].contains(&reason);
    let message = waiting.message.as_deref().unwrap_or_default();
    (!is_starting && age >= DEPENDENCY_GRACE_SECONDS).then(|| format!("{reason}: {message}"))
}

/// Returns the kubelet's reason for which a container waits; empty if it does not wait.
fn waits_for(container: &ContainerStatus) -> &str {
    let state = container.state.as_ref();
    let waiting = state.and_then(|state| state.waiting.as_ref());
    let reason = waiting.and_then(|waiting| waiting.reason.as_deref());
    reason.unwrap_or_default()
}

/// Returns the startup time of a ready pod's member, in seconds.
fn startup_seconds(pod: &Pod) -> Option<i64> {
    let ready = condition(pod, "Ready").filter(|_| is_ready(pod))?;
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    let mut containers = containers.iter();
    let member = containers.find(|container| container.name == MEMBER_CONTAINER)?;
    let running = member.state.as_ref()?.running.as_ref()?;
    let started = running.started_at.as_ref()?;
    let ready = ready.last_transition_time.as_ref()?;
    Some(ready.0.as_second() - started.0.as_second())
}

/// Returns the seconds since the pod's readiness last changed, or since its creation.
fn readiness_age(pod: &Pod, now: Timestamp) -> i64 {
    let changed_at =
        condition(pod, "Ready").and_then(|condition| condition.last_transition_time.as_ref());
    let since = changed_at.or(pod.metadata.creation_timestamp.as_ref());
    since.map_or(0, |since| now.as_second() - since.0.as_second())
}

fn condition<'a>(pod: &'a Pod, type_: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == type_)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns a pod whose readiness changed 100 seconds ago.
    fn pod(ready: &str, container: Value) -> (Pod, Timestamp) {
        let pod = json!({ "status": {
            "conditions": [{ "type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T00:00:00Z" }],
            "containerStatuses": [container],
        }});
        let now = "2026-01-01T00:01:40Z".parse().unwrap();
        (serde_json::from_value(pod).unwrap(), now)
    }

    fn container(state: Value, restarts: i32) -> Value {
        let terminated = json!({ "exitCode": 1, "finishedAt": "2026-01-01T00:01:30Z", "message": "no such flag\n" });
        json!({
            "name": "metastore", "image": "metastore:1", "imageID": "", "ready": false, "restartCount": restarts,
            "state": state, "lastState": { "terminated": terminated },
        })
    }

    fn reason(ready: &str, state: Value, restarts: i32, deadline: i64) -> Option<String> {
        let (pod, now) = pod(ready, container(state, restarts));
        failure_reason(&pod, deadline, clock(now))
    }

    fn clock(now: Timestamp) -> Clock {
        Clock {
            now,
            observed_since: 0,
        }
    }

    #[test]
    fn deadlines_start_again_after_an_outage_of_the_api_server() {
        let waiting =
            json!({ "waiting": { "reason": "ImagePullBackOff", "message": "not found" } });
        let (mut pod, now) = pod("False", container(waiting, 0));
        let returned = |seconds_ago: i64| Clock {
            now,
            observed_since: now.as_second() - seconds_ago,
        };
        assert_eq!(failure_reason(&pod, 30, returned(29)), None);
        assert!(failure_reason(&pod, 30, returned(30)).is_some());

        pod.metadata.deletion_timestamp =
            serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        pod.spec.get_or_insert_default().node_name = Some("worker".into());
        assert_eq!(unreachable_node(&pod, returned(59)), None);
        assert!(unreachable_node(&pod, returned(60)).is_some());
    }

    #[test]
    fn reports_repeated_crashes_as_failure() {
        let crash = Some("metastore crashes, exit code 1: no such flag".to_owned());
        let waiting = json!({ "waiting": { "reason": "CrashLoopBackOff" } });
        let running = json!({ "running": { "startedAt": "2026-01-01T00:01:31Z" } });
        assert_eq!(reason("False", waiting, 1, 600), crash);
        assert_eq!(reason("False", running.clone(), 2, 600), crash);
        // A single crash has many possible causes.
        assert_eq!(reason("False", running.clone(), 1, 600), None);
        assert_eq!(reason("True", running, 2, 600), None);
    }

    #[test]
    fn distinguishes_corrupt_data_from_other_crashes() {
        let is_corrupt = |name: &str, state: Value, exit_code: i32| {
            let mut container = container(state, 1);
            container["name"] = json!(name);
            container["lastState"]["terminated"]["exitCode"] = json!(exit_code);
            has_corrupt_data(&pod("False", container).0)
        };
        let waiting = || json!({ "waiting": { "reason": "CrashLoopBackOff" } });
        assert!(is_corrupt("metastore", waiting(), 65));
        assert!(!is_corrupt("metastore", waiting(), 1));
        // The container may be able to read the data now.
        assert!(!is_corrupt("metastore", json!({ "running": {} }), 65));
        // A container that a user added.
        assert!(!is_corrupt("proxy", waiting(), 65));
    }

    #[test]
    fn distinguishes_an_emptied_member_from_one_with_another_history() {
        let exits_with = |error: &str| {
            let mut container =
                container(json!({ "waiting": { "reason": "CrashLoopBackOff" } }), 1);
            let line = json!({ "msg": "discovery failed", "error": error });
            container["lastState"]["terminated"]["message"] = json!(line.to_string());
            let (pod, now) = pod("False", container);
            (has_corrupt_data(&pod), problem(&pod, now))
        };
        assert!(exits_with("member fa has already been bootstrapped").0);
        for error in DIVERGED_ERRORS {
            let expected = (false, Some(PodProblem::Diverged(error.into())));
            assert_eq!(exits_with(&format!("raft failed: {error}")), expected);
        }
    }

    #[test]
    fn reports_a_missing_image_after_the_grace_period() {
        let waiting =
            json!({ "waiting": { "reason": "ImagePullBackOff", "message": "not found" } });
        let missing = "ImagePullBackOff: not found".to_owned();
        assert_eq!(reason("False", waiting.clone(), 0, 600), Some(missing));
        let (pod, _) = pod("False", container(waiting, 0));
        let early = "2026-01-01T00:00:10Z".parse().unwrap();
        assert_eq!(failure_reason(&pod, 600, clock(early)), None);
    }

    #[test]
    fn classifies_what_prevents_a_container_from_running() {
        let classify = |container: Value| {
            let (pod, now) = pod("False", container);
            problem(&pod, now)
        };
        let waiting = |reason: &str, restarts: i32| {
            let state = json!({ "waiting": { "reason": reason, "message": "not found" } });
            container(state, restarts)
        };
        assert_eq!(
            classify(waiting("ImagePullBackOff", 0)),
            Some(PodProblem::ImageUnavailable(
                "ImagePullBackOff: not found".into()
            ))
        );
        assert_eq!(
            classify(waiting("CreateContainerConfigError", 0)),
            Some(PodProblem::NotStarted(
                "CreateContainerConfigError: not found".into()
            ))
        );
        let mut crashed = waiting("CrashLoopBackOff", 1);
        assert_eq!(
            classify(crashed.clone()),
            Some(PodProblem::Crashing(
                "metastore crashes, exit code 1: no such flag".into()
            ))
        );
        crashed["lastState"]["terminated"]["reason"] = json!("OOMKilled");
        assert_eq!(
            classify(crashed),
            Some(PodProblem::OutOfMemory("metastore".into()))
        );
        assert_eq!(classify(waiting("PodInitializing", 0)), None);
        // A new member may exit once, if it starts before it has its annotations.
        assert_eq!(classify(container(json!({ "running": {} }), 1)), None);
    }

    #[test]
    fn finds_the_error_in_the_output_of_a_member() {
        let usage = "flag provided but not defined: -x\nUsage:\n\n  metastore [flags]\n";
        assert_eq!(last_error(usage), "flag provided but not defined: -x");
        let log = r#"{"msg":"Running"}
{"level":"warn","msg":"failed to verify flags","error":"too short"}"#;
        assert_eq!(last_error(log), "failed to verify flags: too short");
    }

    #[test]
    fn reports_an_unschedulable_pod_after_the_grace_period() {
        let message = "0/1 nodes are available: 1 Insufficient cpu. preemption: not eligible";
        let scheduled = json!({ "type": "PodScheduled", "status": "False", "message": message });
        let pod = json!({
            "metadata": { "creationTimestamp": "2026-01-01T00:00:00Z" },
            "status": { "conditions": [scheduled] },
        });
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let at = |time: &str| problem(&pod, time.parse().unwrap());
        let expected = "0/1 nodes are available: 1 Insufficient cpu";
        assert_eq!(at("2026-01-01T00:00:09Z"), None);
        assert_eq!(
            at("2026-01-01T00:00:10Z"),
            Some(PodProblem::Unschedulable(expected.into()))
        );
    }

    #[test]
    fn reports_why_a_pod_is_pending() {
        let pending = |state: Value| pending_reason(&pod("False", container(state, 0)).0);
        let reason = "CreateContainerConfigError";
        let waiting =
            json!({ "waiting": { "reason": reason, "message": "secret \"s3\" not found" } });
        let expected = format!("{reason}: secret \"s3\" not found");
        assert_eq!(pending(waiting), Some(expected));
        assert_eq!(pending(json!({ "running": {} })), None);

        let message = "persistentvolumeclaim \"backups\" not found";
        let scheduled = json!({ "type": "PodScheduled", "status": "False", "message": message });
        let pod = json!({ "status": { "conditions": [scheduled] } });
        let pod: Pod = serde_json::from_value(pod).unwrap();
        assert_eq!(pending_reason(&pod).as_deref(), Some(message));
    }

    #[test]
    fn extends_the_deadline_after_slow_startups() {
        let running = json!({ "running": { "startedAt": "2026-01-01T00:00:00Z" } });
        let timeout = Some("not ready within 100 seconds".to_owned());
        assert_eq!(reason("False", running.clone(), 0, 100), timeout);
        assert_eq!(reason("False", running, 0, 101), None);

        let started = json!({ "running": { "startedAt": "2025-12-31T23:57:00Z" } });
        let (mut slow, now) = pod("True", container(started, 0));
        // The kubelet sorts containers by their names.
        let sidecar = ContainerStatus {
            name: "exporter".into(),
            ..ContainerStatus::default()
        };
        let statuses = &mut slow.status.as_mut().unwrap().container_statuses;
        statuses.as_mut().unwrap().insert(0, sidecar);
        assert_eq!(deadline([&slow].into_iter(), 600), 720);
        assert_eq!(deadline([&slow].into_iter(), 900), 900);
        assert!(is_available(&slow, now));
    }
}
