//! The task `detachCopy`, which makes a copy of another cluster independent. It is an in-place
//! restore (`task/restore.rs`) whose source is not a backup but the data of the stopped first
//! member. So the cluster and its members get new IDs and their own peer URLs.
//!
//! The start time of the task is the incarnation of the new data. After the status has recorded
//! that incarnation, the stages finish the work without the task (`stage/stop_copy.rs`,
//! `stage/restored_data.rs`).

use std::cmp::Ordering;

use super::State;
use super::restore::{failed, with_job_problem};
use crate::proposals::stop_pods;
use crate::volumes::copied::{is_copy, wrong_domain_message};
use crate::{ObservedCluster, Plan, Reason, RestoreProgress, Step, Task, VolumeContent};

pub(super) fn state(observed: &ObservedCluster, task: &Task) -> State {
    let cluster = &observed.cluster.name;
    // A task that has not started has no incarnation yet. It counts as later than any recorded one.
    let incarnation = task.started_at.unwrap_or(i64::MAX);

    // The recorded incarnation is less than that of the task until the new data is recorded, and
    // equal afterwards.
    match observed.record.incarnation.cmp(&incarnation) {
        // `wrong_domain_message` is set for a copy whose spec still has the DNS domain of the
        // original, although this Kubernetes has another one. The user has to correct that first.
        Ordering::Less => match wrong_domain_message(observed) {
            Some(message) => State::rejected(message),
            None if is_copy(observed) => {
                with_job_problem(observed, replace_identity(observed, incarnation), "")
            }
            None if are_volumes_unknown(observed) => State::running(
                "waiting until the pods have reported the content of their volumes",
                Vec::new(),
            ),
            None => State::rejected(format!(
                "{cluster} is no copy of another cluster; nothing was changed"
            )),
        },
        Ordering::Equal if observed.members.is_none() => {
            in_progress("members start with their new identity", Vec::new())
        }
        Ordering::Equal => State::succeeded(format!(
            "{cluster} is an independent cluster; the copied files remain as data.before-{incarnation} on each volume"
        )),
        Ordering::Greater => State::rejected("a later restore has replaced the data"),
    }
}

/// Returns whether the cluster may still turn out to be a copy: no annotation of its claims says
/// for which member they were made, and its pods have not reported on their volumes yet.
fn are_volumes_unknown(observed: &ObservedCluster) -> bool {
    let mut claims = observed.claims.values();
    let mut pods = observed.pods.values();
    observed.members.is_none()
        && claims.all(|claim| claim.host.is_none())
        && (observed.pods.is_empty() || pods.any(|pod| pod.volume == VolumeContent::Unknown))
}

/// Returns the state of the task until the new data is recorded: the pods are stopped, and then a
/// Job writes the new data.
fn replace_identity(observed: &ObservedCluster, incarnation: i64) -> State {
    let first = observed.name_of(0);
    if !observed.claims.contains_key(&0) || observed.is_volume_terminating(0) {
        return State::rejected(format!(
            "the claim data-{first} is missing or terminating: restore the volume of any member under this name"
        ));
    }

    // `stop_pods` is `None` once no pod is left.
    if let Some(step) = stop_pods(observed, Reason::Detaching) {
        return in_progress("members are being stopped", vec![step]);
    }

    let job = observed.in_place_restore.as_ref();
    // `None` means that the Job does not exist yet, and `Done` has the ID of the volume that it has
    // written.
    let plan = match job.map(|job| &job.restoration) {
        None => Plan::new(Step::PrepareDetach { incarnation }, Reason::Detaching),
        Some(RestoreProgress::Done(volume)) => {
            let step = Step::RecordRestoredData {
                incarnation,
                volume: volume.clone(),
            };
            Plan::new(step, Reason::Detaching)
        }
        Some(RestoreProgress::Failed(error)) => {
            return failed(format!("the copy remains stopped, with its data: {error}"));
        }
        Some(_) => Plan::wait(Reason::Detaching),
    };

    let message = format!("a Job gives the data of {first} a new identity");
    in_progress(&message, vec![plan])
}

fn in_progress(message: &str, steps: Vec<Plan>) -> State {
    State::in_progress(Reason::Detaching, message, steps)
}
