//! The changes that the operator makes to one of its own Jobs, in order to stop or to replace it.
//! `backup/job.rs` and `restore.rs` decide when a change is needed.

/// A change to one Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobChange {
    /// The Job's name.
    pub job: String,
    pub uid: String,
    pub action: JobAction,
}

/// What is done to a Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobAction {
    /// Delete the Job after its pods, so that the next Job is created from the current specs.
    Delete,
    /// End a Job that has succeeded, and whose pod a sidecar keeps running. This records the
    /// results of the Job's containers in `RESULTS_ANNOTATION`, and suspends the Job, which deletes
    /// its pod.
    Suspend {
        /// Value of the annotation.
        results: String,
    },
    /// Make the Job fail by moving its deadline, so that it cannot start later.
    Abort {
        /// Why the Job has not started.
        cause: String,
    },
    /// End a pod whose work has failed, so that the Job tries again or fails.
    FailPod {
        /// The pod's unique name.
        pod: String,
    },
}

impl JobChange {
    /// Returns what the change does, in the form of [`crate::Step::description`].
    pub fn description(&self) -> String {
        let job = &self.job;
        match &self.action {
            JobAction::Delete => {
                format!("replacing the Job {job}, because the spec or a volume has changed")
            }
            JobAction::Suspend { .. } => {
                format!("stopping the Job {job}, which has succeeded but has a sidecar")
            }
            JobAction::Abort { cause } => {
                format!("aborting the restore, so that the members return: {cause}")
            }
            JobAction::FailPod { pod } => {
                format!("stopping the pod {pod}, which has failed but has a sidecar")
            }
        }
    }
}
