//! The operator's Jobs: their state, and when one is stopped or replaced
//! (docs/decisions/0063-jobs-are-judged-by-their-containers.md).
//!
//! The state depends only on the operator's own containers, whatever an admission webhook has added
//! to the pods.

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
    /// Returns the inputs of a Job whose work cannot be changed.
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

    /// Returns those of the Job that restores or migrates the initial data.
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

    /// Returns those of the Job that writes a backup. An unchanged backup has no request, like the
    /// Jobs of earlier operators.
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
    /// Its owner still needs the work.
    Retry,
    /// Its owner has failed with it.
    Keep,
}

impl BackupJob {
    /// Returns the change that the Job needs now. Other settings do not interrupt its work, but
    /// another request does.
    pub fn next_change(
        &self,
        desired: &JobInputs,
        after_failure: AfterFailure,
    ) -> Option<JobChange> {
        if self.is_terminating {
            return None;
        }
        let is_stuck = match self.result {
            None => !self.is_working,
            Some(Err(_)) => after_failure == AfterFailure::Retry,
            Some(Ok(())) => false,
        };
        let has_former_settings =
            desired.settings.is_some() && desired.settings != self.inputs.settings;
        let is_outdated = desired.request != self.inputs.request || is_stuck && has_former_settings;
        let action = match &self.lingering_pod {
            _ if is_outdated => JobAction::Delete,
            Some(_) if self.result == Some(Ok(())) => JobAction::Suspend {
                results: json!(self.container_results).to_string(),
            },
            Some(pod) => JobAction::FailPod { pod: pod.clone() },
            None => return None,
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
        let mut results = self.container_results.values();
        let failed = results.find(|result| !result.succeeded && self.result.is_none())?;
        Some(&failed.message)
    }
}
