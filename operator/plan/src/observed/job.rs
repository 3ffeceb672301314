//! Jobs that work with backups. `backup/job.rs` derives their state and decides about them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// State of a Job that works with backups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupJob {
    pub name: String,
    pub uid: String,
    /// Unix time.
    pub created: i64,
    pub inputs: JobInputs,
    /// Whether it is being deleted. Nothing else is known about it then.
    pub is_terminating: bool,
    /// Its result, if its work has ended: an error has the cause.
    pub result: Option<Result<(), String>>,
    /// Results of its terminated containers by name, from the newest pod that has one.
    pub container_results: BTreeMap<String, ContainerResult>,
    /// Whether a container runs, or the next one is about to start.
    pub is_working: bool,
    /// Whether its container is ready, for a Job that runs continuously.
    pub is_ready: bool,
    /// Whether its pod is on a node that is down, or is being deleted and has no successor yet.
    pub has_lost_pod: bool,
    /// A pod that only a sidecar keeps running.
    pub lingering_pod: Option<String>,
    /// What prevents it from starting, if known, and what the user can do.
    pub pending_reason: Option<String>,
}

/// Result of a terminated container.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct ContainerResult {
    pub succeeded: bool,
    /// Its termination message.
    pub message: String,
}

/// Identifies the specs from which a Job is created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobInputs {
    /// Hash of the cluster's settings for pods; `None` if unknown.
    pub settings: Option<String>,
    /// Identifies what the Job reads or writes, if a user can change that.
    pub request: Option<String>,
}
