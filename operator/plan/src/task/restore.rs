//! The task `restore`, the in-place restore, which replaces the data of an existing cluster with a
//! backup.
//!
//! 1. A Job tests whether the backup can be restored, while the cluster serves.
//! 2. The task waits until the cluster could start again from the first member's volume
//!    (`members/full_stop.rs`). If that volume was lost with its node, the member gets an empty
//!    one.
//! 3. All pods are deleted, and another Job restores the backup on the first member's volume, next
//!    to the current data.
//! 4. The status records that the cluster uses the restored data. Until then the task can fail or
//!    be deleted, and the members return unchanged. Afterwards the restore cannot be undone, and it
//!    is finished without the task (`stage/restored_data.rs`).
//!
//! The start time of the task is the incarnation of the restored data.

use std::cmp::Ordering;

use metastore_crd::RestoreInPlace;

use super::{Outcome, State};
use crate::members::full_stop::{new_volume_advice, stop_blocker, unreachable_volume_message};
use crate::members::placement::{Shortage, shortage};
use crate::observed::is_data_being_replaced;
use crate::proposals::{delete_volume, stop_pods};
use crate::restore::{blocked_message, keeps_first_volume, retry_message, skipped_files_note};
use crate::{InPlaceRestore, ObservedCluster, Plan, Reason, RestoreProgress, Step, Task};

/// Advice that is added to the message about a blocked Job, while the backup is still being tested.
const WRONG_SOURCE: &str = ". If the task names a wrong source, delete the task";

pub(super) fn state(observed: &ObservedCluster, task: &Task, request: &RestoreInPlace) -> State {
    let cluster = &observed.cluster.name;
    if request.confirm != observed.cluster.uid {
        return State::rejected(format!("`confirm` is not the uid of {cluster}"));
    }
    let Some(incarnation) = task.started_at else {
        return trial_running(observed, Vec::new());
    };

    // The recorded incarnation is less than that of the task until step 4, and equal afterwards.
    match observed.record.incarnation.cmp(&incarnation) {
        Ordering::Less => {
            // `is_data_being_replaced` is true once the test of the backup has succeeded.
            let advice = if is_data_being_replaced(observed) {
                stopped_advice(observed)
            } else {
                WRONG_SOURCE.into()
            };
            with_job_problem(observed, replace(observed, incarnation), &advice)
        }
        Ordering::Equal if observed.members.is_none() => {
            in_progress("members restart on the restored data", Vec::new())
        }
        Ordering::Equal => State::succeeded(format!(
            "{cluster} uses the restored data{}; the former data remains as data.before-{incarnation} on each volume that had it{}",
            selected_backup(observed, " of "),
            skipped_files_note(observed),
        )),
        Ordering::Greater => State::rejected("a later restore has replaced the data"),
    }
}

/// Adds to the state of a running task why one of its Jobs cannot start, or tries again. `advice`
/// is appended to the message about a blocked Job.
pub(super) fn with_job_problem(
    observed: &ObservedCluster,
    mut state: State,
    advice: &str,
) -> State {
    if state.outcome.is_some() {
        return state;
    }

    if let Some(blocked) = blocked_message(observed) {
        state.reason = Reason::JobBlocked;
        // The message about a blocked Job ends with "correct the spec", which this text continues.
        state.message = format!("{blocked} of the cluster{advice}");
        for plan in &mut state.steps {
            if plan.step == Step::NoOp {
                plan.reason = Reason::JobBlocked;
            }
        }
    } else if let Some(retry) = retry_message(observed) {
        state.message = format!("{}; {retry}", state.message);
    }
    state
}

/// Returns what a user can do about a restore that has stopped the members, as an addition to a
/// message.
fn stopped_advice(observed: &ObservedCluster) -> String {
    let claim = format!("data-{}", observed.name_of(0));
    let about_volume = if keeps_first_volume(observed) {
        format!(". If the volume of {claim} is permanently lost, delete this claim")
    } else if delete_lost_volume(observed).is_some() {
        format!(". The operator replaces {claim} with an empty volume")
    } else {
        String::new()
    };
    format!("{about_volume}. If you delete the task, the members return with their data")
}

fn in_progress(message: &str, steps: Vec<Plan>) -> State {
    State::in_progress(Reason::Restoring, message, steps)
}

/// Returns `prefix` and the location of the backup, if the backup was found by the name of its
/// cluster. Otherwise the text is empty.
fn selected_backup(observed: &ObservedCluster, prefix: &str) -> String {
    let backup = observed.selected_backup.as_ref();
    backup.map_or_else(String::new, |backup| format!("{prefix}{backup}"))
}

fn trial_running(observed: &ObservedCluster, steps: Vec<Plan>) -> State {
    let message = format!(
        "a Job tests whether the backup{} can be restored; no member is stopped for that",
        selected_backup(observed, " "),
    );
    in_progress(&message, steps)
}

pub(super) fn failed(message: String) -> State {
    State::finished(Outcome::Failed, Reason::RestoreFailed, message)
}

/// Returns the state of the task until the status records the restored data.
fn replace(observed: &ObservedCluster, incarnation: i64) -> State {
    let Some(restore) = &observed.in_place_restore else {
        return trial_running(observed, Vec::new());
    };

    // `trial` is the progress of the Job that tests the backup, and `restoration` that of the Job
    // that restores it. `Ready` means that a Job can be created, and `is_possible` that the test
    // has succeeded.
    let InPlaceRestore { trial, restoration } = restore;
    match (restoration, trial) {
        (RestoreProgress::Failed(error), _) => failed(format!(
            "the restore failed, and the members keep their data: {error}"
        )),
        (RestoreProgress::WaitingForBackup, _) => {
            State::rejected("the backup does not exist or is incomplete; nothing was changed")
        }
        _ if restore.is_possible() => replace_data(observed, restoration, incarnation),
        (_, RestoreProgress::Failed(error)) => failed(format!(
            "the backup cannot be restored; nothing was changed: {error}"
        )),
        (_, RestoreProgress::Ready(_)) => {
            let step = Step::TryRestore { incarnation };
            trial_running(observed, vec![Plan::new(step, Reason::Restoring)])
        }
        _ => trial_running(observed, Vec::new()),
    }
}

/// Returns the state of the task after the test of the backup has succeeded. The members are
/// stopped before the backup is restored, because the disk may lack the space for the restore and a
/// running member.
fn replace_data(
    observed: &ObservedCluster,
    restoration: &RestoreProgress,
    incarnation: i64,
) -> State {
    // The task can wait only as long as the Job that restores does not exist yet. Meanwhile the
    // other stages keep the members running, or start them again. `stop_blocker` returns why the
    // cluster could not start again from the volume of the first member, the ordinal 0.
    let can_wait = matches!(restoration, RestoreProgress::Ready(_));
    if can_wait && let Some(blocker) = stop_blocker(observed, 0) {
        let deletion = delete_lost_volume(observed);
        let advice = match deletion {
            Some(_) => ", so it is replaced with an empty one".into(),
            None if observed.is_volume_gone(0) && lacks_free_volume(observed) => {
                ". Bring back the node, or create a PersistentVolume of the same class on another one".into()
            }
            None if observed.is_volume_gone(0) => {
                ". The operator replaces it unless the node returns".into()
            }
            None => new_volume_advice(observed, 0),
        };
        let message = format!("waiting until the members can be stopped: {blocker}{advice}");
        return in_progress(&message, deletion.into_iter().collect());
    }

    if let Some(message) = separate_nodes_message(observed) {
        return State::rejected(message);
    }
    // `stop_pods` is `None` once no pod is left.
    if let Some(step) = stop_pods(observed, Reason::Restoring) {
        return in_progress("members are being stopped", vec![step]);
    }
    if let Some(blocker) = unreachable_volume_message(observed, 0) {
        let message = format!("waiting: {blocker}{}", stopped_advice(observed));
        return in_progress(&message, vec![Plan::wait(Reason::Restoring)]);
    }

    let plan = |step| vec![Plan::new(step, Reason::Restoring)];
    let steps = match restoration {
        // The restored data is recorded only if its volume is neither terminating nor gone with its
        // node, because the restore cannot be undone afterwards.
        RestoreProgress::Done(volume) if keeps_first_volume(observed) => {
            plan(Step::RecordRestoredData {
                incarnation,
                volume: volume.clone(),
            })
        }
        // A terminating claim must be gone before another one can have its name.
        RestoreProgress::Ready(_) if !observed.is_volume_terminating(0) => {
            plan(Step::PrepareRestore { incarnation })
        }
        _ => vec![Plan::wait(Reason::Restoring)],
    };

    let first = observed.name_of(0);
    in_progress(
        &format!(
            "the backup{} is being restored on the volume of {first}",
            selected_backup(observed, " ")
        ),
        steps,
    )
}

/// Deletes the first member's claim if its volume was lost with its node. The scheduler then
/// selects a node for the next claim.
fn delete_lost_volume(observed: &ObservedCluster) -> Option<Plan> {
    if !observed.is_volume_lost_with_node(0) || lacks_free_volume(observed) {
        return None;
    }
    let plan = delete_volume(observed, 0)?;
    Some(Plan::new(plan.step, Reason::Restoring))
}

/// Returns whether the first member's volume is hand-made, and its next claim would get none.
fn lacks_free_volume(observed: &ObservedCluster) -> bool {
    shortage(observed, 0) == Some(Shortage::Volume)
}

/// Returns why no pod can mount both the backup and the first member's volume. The test of the
/// backup does not show that, because it does not mount the member's volume.
fn separate_nodes_message(observed: &ObservedCluster) -> Option<String> {
    let of_backup = observed.nodes.as_ref()?.of_backup.as_deref()?;
    let of_volume = observed
        .node_of_volume(0)
        .filter(|node| *node != of_backup)?;
    Some(format!(
        "the backup is on the node {of_backup} and the volume of {} on {of_volume}, so no pod can mount both: copy the backup to a \
         bucket or a shared volume; nothing was changed",
        observed.name_of(0),
    ))
}
