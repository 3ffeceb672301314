//! Tells whether the spec of an object is fulfilled, for each kind of the operator's resources. The
//! operator turns the answer into the conditions that kstatus (`sigs.k8s.io/cli-utils`) defines.
//! Helm, Flux and other tools evaluate those conditions when they wait for an object.

use metastore_crd::{BackupStatus, ConditionType};

use crate::backup::{blocked_message, file_conditions, has_succeeded};
use crate::cause::first_cause;
use crate::members::serving::serving_members;
use crate::object_conflict::{conflict_message, has_refused_pods};
use crate::status::operation::is_in_progress;
use crate::{
    ConditionUpdate, ConflictCause, ObjectConflict, ObservedCluster, Plan, PlanInput, Reason,
    reason_details,
};

/// Whether the cluster that an object names exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterPresence {
    Exists,
    Missing,
}

/// How far the spec of an object is fulfilled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The spec is fulfilled.
    Ready,
    /// The operator is working on the spec, or waits for something that resolves without a user.
    Reconciling,
    /// The operator waits for a user. Another object that is applied at the same time may resolve
    /// that, so the object counts as stalled only after a while.
    Waiting,
    /// The operator does not try again.
    Stalled,
}

/// Whether the spec of an object is fulfilled, and if not, why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    pub progress: Progress,
    pub reason: Reason,
    pub message: String,
}

impl Readiness {
    fn new(progress: Progress, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            progress,
            reason,
            message: message.into(),
        }
    }

    /// Returns a readiness with the default message of the reason.
    fn for_reason(progress: Progress, reason: Reason) -> Self {
        Self::new(progress, reason, reason.sentence())
    }

    /// Returns this readiness, unless it is `Ready` and the given condition is false. In that case
    /// the object waits, with the reason and the message of that condition.
    #[must_use]
    pub fn requiring(self, condition: Option<&ConditionUpdate>) -> Self {
        match condition {
            Some(unmet) if unmet.status == Some(false) && self.progress == Progress::Ready => {
                Self::new(Progress::Waiting, unmet.reason, &unmet.message)
            }
            _ => self,
        }
    }

    /// Returns the readiness of an object that runs once, such as a task, from its condition
    /// `Succeeded`.
    pub fn of_operation(succeeded: &ConditionUpdate) -> Self {
        let progress = progress_of_operation(succeeded.status);
        Self::new(progress, succeeded.reason, &succeeded.message)
    }

    /// Returns the readiness of a user or role from its condition `Ready`.
    pub fn of_access(ready: &ConditionUpdate) -> Self {
        Self {
            progress: match (ready.status, ready.reason) {
                (Some(true), _) => Progress::Ready,
                // These reasons pass without a user, because the cluster may be new.
                (_, Reason::IntroducingTls | Reason::NoQuorum) => Progress::Reconciling,
                _ => Progress::Waiting,
            },
            reason: ready.reason,
            message: ready.message.clone(),
        }
    }

    /// Returns the readiness of a schedule. It does not depend on the results of the schedule's
    /// backups, because the first one may not be due for a week. `error` describes what is wrong
    /// with the cron expression.
    pub fn of_schedule(error: Option<&str>, cluster: ClusterPresence) -> Self {
        match error {
            Some(error) => Self::new(Progress::Stalled, Reason::Refused, error),
            None if cluster == ClusterPresence::Exists => {
                Self::new(Progress::Ready, Reason::AsWanted, "the schedule is valid")
            }
            None => Self::for_reason(Progress::Waiting, Reason::ClusterMissing),
        }
    }

    /// Returns the readiness of a backup. `status` must already contain all its other conditions.
    pub fn of_backup(status: &BackupStatus) -> Self {
        let succeeded = has_succeeded(Some(status));
        // The message is that of the first of `Succeeded` and `Verified` that is not true, or else
        // of the last one. The progress does not follow that condition: a backup without a
        // comparable hash is complete, although `Verified` is unknown.
        let unfulfilled = file_conditions(status).find(|condition| condition.status != "True");
        let last = unfulfilled.or(file_conditions(status).last());

        Self {
            progress: progress_of_operation(succeeded),
            reason: match succeeded {
                Some(true) => Reason::AsWanted,
                Some(false) => Reason::BackupFailed,
                None if blocked_message(status).is_some() => Reason::JobBlocked,
                None => Reason::BackingUp,
            },
            message: last
                .map(|condition| condition.message.clone())
                .unwrap_or_default(),
        }
    }

    /// Returns the readiness of a cluster from its other `conditions`. A cluster is ready when all
    /// requested members vote, serve clients and run the current spec. Maintenance, such as a
    /// defragmentation, does not change that.
    pub fn of_cluster<'a>(
        input: impl Into<PlanInput<'a>>,
        plan: &Plan,
        conditions: &[ConditionUpdate],
    ) -> Self {
        let input @ PlanInput { observed, .. } = input.into();
        if observed.cluster.spec.hibernated {
            return hibernated(observed);
        }
        if let Some(readiness) = copied(observed, plan) {
            return readiness;
        }

        let normal = [
            (ConditionType::Available, true),
            (ConditionType::Degraded, false),
            (ConditionType::UpToDate, true),
        ];
        let unmet = conditions.iter().find(|actual| {
            let mut normal = normal.iter();
            normal.any(|(condition, normal)| {
                actual.condition == *condition && actual.status != Some(*normal)
            })
        });

        let voters = observed.voters().count();
        let has_all_votes = i32::try_from(voters) == Ok(observed.desired_members());
        let are_pods_ready = serving_members(observed) == voters;

        // Without its pods a cluster fulfils no condition, and only the response of the API server
        // says why.
        let refusal = if has_refused_pods(observed) {
            conflict_message(input)
        } else {
            None
        };
        // The cause for which a member does not run is reported only if the plan waits because of
        // it.
        let cause = first_cause(observed).filter(|(reason, _)| *reason == plan.reason);
        let (reason, message) = match (refusal.or(cause), unmet) {
            (Some(cause), _) => cause,
            // The message of `UpToDate` only counts members, so the details say more.
            (None, Some(unmet)) if unmet.reason == Reason::VolumeStranded => {
                let details = reason_details(input, unmet.reason);
                (unmet.reason, details.unwrap_or(unmet.message.clone()))
            }
            (None, Some(unmet)) => (unmet.reason, unmet.message.clone()),
            (None, None) if has_all_votes && are_pods_ready => {
                return Self::for_reason(Progress::Ready, Reason::AsWanted);
            }
            (None, None) => (plan.reason, plan.reason.sentence().into()),
        };

        // Every conflict needs a user, except an object of a former cluster that is about to be
        // deleted.
        let is_rejected = |conflict: &ObjectConflict| conflict.cause != ConflictCause::Terminating;
        let waits = input.conflicts().any(is_rejected);
        Self {
            progress: if !waits && is_in_progress(observed, plan) {
                Progress::Reconciling
            } else {
                Progress::Waiting
            },
            reason,
            message,
        }
    }
}

/// Returns the readiness of a cluster with copied volumes. It comes from the plan, because the
/// other conditions show only the consequences.
fn copied(observed: &ObservedCluster, plan: &Plan) -> Option<Readiness> {
    let progress = match plan.reason {
        Reason::VolumeCopied => Progress::Waiting,
        Reason::Detaching => Progress::Reconciling,
        _ => return None,
    };
    let details = reason_details(observed, plan.reason);
    let message = details.unwrap_or_else(|| plan.reason.sentence().into());
    Some(Readiness::new(progress, plan.reason, message))
}

/// Returns the readiness of a hibernated cluster, which is as requested when no pod is left.
fn hibernated(observed: &ObservedCluster) -> Readiness {
    if observed.pods.is_empty() {
        Readiness::for_reason(Progress::Ready, Reason::Hibernated)
    } else {
        Readiness::for_reason(Progress::Reconciling, Reason::Hibernated)
    }
}

fn progress_of_operation(succeeded: Option<bool>) -> Progress {
    match succeeded {
        Some(true) => Progress::Ready,
        Some(false) => Progress::Stalled,
        None => Progress::Reconciling,
    }
}
