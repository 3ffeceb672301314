//! Decides when one of the operator's Jobs is stopped or replaced
//! (docs/decisions/0063-jobs-are-judged-by-their-containers.md). This applies to the Jobs that
//! write, copy, restore and delete backups. Each Job records from which inputs it was created, and
//! the controller that has created it compares them with the current ones in every reconcile pass.
//! The inputs are the *settings*, which come from the cluster's spec and shape the pod, and the
//! *request*, which identifies what the Job reads or writes.
//!
//! The state of a Job depends only on the operator's own containers, whatever an admission webhook
//! has added to its pods.

mod state;

use metastore_crd::MetaStoreBackup;
use serde_json::json;

use crate::hash::hash_of;
use crate::names::secrets;
use crate::{BackupJob, ClusterObject, JobAction, JobChange, JobInputs};

pub use state::RESULTS_ANNOTATION;

/// Annotation of a Job with [`JobInputs::settings`].
pub const SETTINGS_ANNOTATION: &str = "metastore.io/settings";
/// Annotation of a Job with [`JobInputs::request`].
pub const REQUEST_ANNOTATION: &str = "metastore.io/request";

impl JobInputs {
    /// Returns the inputs of a Job whose work a user cannot change. They consist of the cluster's
    /// settings for pods.
    pub fn for_cluster(cluster: &ClusterObject) -> Self {
        let spec = &cluster.spec;
        let image = (&spec.version, &spec.image, &cluster.default_image);
        let pod = (&spec.resources, &spec.scheduling, &spec.pod);
        let settings = json!([image, pod, secrets(cluster).operator]);
        Self {
            settings: Some(hash_of(&settings)),
            request: None,
        }
    }

    /// Returns the inputs of the Job that restores or migrates the initial data of a cluster.
    pub fn for_bootstrap(cluster: &ClusterObject) -> Self {
        let settings = Self::for_cluster(cluster).settings;
        let storage = &cluster.spec.storage;
        Self {
            settings: Some(hash_of(&json!([
                settings,
                storage.size,
                storage.class_name
            ]))),
            request: Some(hash_of(&json!(cluster.spec.bootstrap))),
        }
    }

    /// Returns the inputs of the Job that writes a backup. They contain no request while the spec
    /// of the backup is unchanged, so that they equal those of a Job that an earlier operator
    /// created.
    pub fn for_backup(cluster: Option<&ClusterObject>, backup: &MetaStoreBackup) -> Self {
        let generation = backup.metadata.generation;
        let changed = generation.filter(|generation| *generation > 1);
        Self {
            request: changed.map(|generation| generation.to_string()),
            ..cluster.map(Self::for_cluster).unwrap_or_default()
        }
    }
}

/// Whether a Job that has failed is replaced when the cluster's settings change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterFailure {
    /// The Job is replaced, because the work is still needed.
    Retry,
    /// The Job stays, because the object for which it ran, such as a task, has failed with it for
    /// good.
    Keep,
}

impl BackupJob {
    /// Returns the change that the Job needs now, if any. A Job is always replaced if its request
    /// has changed. If only the cluster's settings have changed, it is replaced only while it is
    /// stuck, so that its work is not interrupted.
    pub fn next_change(
        &self,
        desired: &JobInputs,
        after_failure: AfterFailure,
    ) -> Option<JobChange> {
        if self.is_terminating {
            return None;
        }

        // A Job is stuck if it has not ended and none of its containers works, or if it has failed
        // and its work is still needed.
        let is_stuck = match self.result {
            None => !self.is_working,
            Some(Err(_)) => after_failure == AfterFailure::Retry,
            Some(Ok(())) => false,
        };
        // The desired settings are `None` if they are unknown, and then replace no Job.
        let has_former_settings =
            desired.settings.is_some() && desired.settings != self.inputs.settings;
        if desired.request != self.inputs.request || (is_stuck && has_former_settings) {
            return Some(self.change(JobAction::Delete));
        }

        // Kubernetes does not end a Job as long as a sidecar keeps its pod running. `lingering_pod`
        // is such a pod whose work has ended. After a success the Job is suspended, which deletes
        // the pod. After a failure the pod is made to fail, so that the Job tries again or fails.
        let pod = self.lingering_pod.as_ref()?;
        let action = if self.result == Some(Ok(())) {
            JobAction::Suspend {
                results: json!(self.container_results).to_string(),
            }
        } else {
            JobAction::FailPod { pod: pod.clone() }
        };
        Some(self.change(action))
    }

    pub(crate) fn change(&self, action: JobAction) -> JobChange {
        JobChange {
            job: self.name.clone(),
            uid: self.uid.clone(),
            action,
        }
    }

    /// Records the cause that Kubernetes reports for a Job that does not start.
    pub fn set_pending_cause(&mut self, cause: &str) {
        self.pending_reason = Some(format!(
            "the Job {} cannot start: {}. Provide what is missing, or correct the spec",
            self.name,
            cause.trim_end_matches('.'),
        ));
    }

    /// Returns the error of the last attempt, while the Job tries again.
    pub fn retried_error(&self) -> Option<&str> {
        if self.result.is_some() {
            return None;
        }
        let mut results = self.container_results.values();
        let failed = results.find(|result| !result.succeeded)?;
        Some(&failed.message)
    }
}
