//! Changes to Jobs.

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
    /// Delete it after its pods, so that the next one is created from the current specs.
    Delete,
    /// Record the results of its containers in `RESULTS_ANNOTATION`, and suspend it, which deletes
    /// its pod.
    Suspend {
        /// Value of the annotation.
        results: String,
    },
    /// Make it fail by moving its deadline, so that it cannot start later.
    Abort {
        /// Why it has not started.
        cause: String,
    },
    /// Make a pod fail whose work has failed, so that the Job tries again or fails.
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
