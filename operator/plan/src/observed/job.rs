//! The observed state of the operator's Jobs, which write, copy, restore and delete backups.
//! `backup/job/state.rs` derives it from Kubernetes' objects, and `backup/job.rs` decides when a
//! Job is stopped or replaced.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// State of a Job that works with backups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupJob {
    pub name: String,
    pub uid: String,
    /// The Unix time of the Job's creation.
    pub created: i64,
    /// What the Job was created from.
    pub inputs: JobInputs,
    /// Whether the Job is being deleted. The fields below are not filled in then.
    pub is_terminating: bool,
    /// The result of the Job; `None` until its work has ended. An error has the cause.
    pub result: Option<Result<(), String>>,
    /// The results of the terminated containers, by name. They come from the newest pod that has
    /// any.
    pub container_results: BTreeMap<String, ContainerResult>,
    /// Whether a container runs, or the next one is about to start.
    pub is_working: bool,
    /// Whether the Job's container is ready. This matters for a Job that runs continuously.
    pub is_ready: bool,
    /// Whether the Job's pod is on a node that is down, or is being deleted and has no successor
    /// yet.
    pub has_lost_pod: bool,
    /// The name of a pod whose work has ended, and that only a sidecar keeps running.
    pub lingering_pod: Option<String>,
    /// What prevents the Job from starting, if that is known, and what the user can do.
    pub pending_reason: Option<String>,
}

/// Result of a terminated container.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct ContainerResult {
    pub succeeded: bool,
    /// The container's termination message.
    pub message: String,
}

/// Identifies the specs from which a Job is created. The operator compares the inputs of a Job with
/// the current ones to find out whether the Job is outdated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobInputs {
    /// Hash of the cluster's settings for pods; `None` if unknown.
    pub settings: Option<String>,
    /// Identifies what the Job reads or writes, if a user can change that.
    pub request: Option<String>,
}
