//! Decides the steps and the condition of a task, which is a one-time operation that a user
//! requests with a MetaStoreTask. [`steps`] and [`urgent_steps`] are stages, and the operator
//! writes [`task_condition`] into the task's status.
//!
//! Each kind of task has its own module, which determines the task's state: finished, or running
//! with proposed steps. The steps and the condition both derive from that state, so they cannot
//! contradict each other.
//!
//! A task can be interrupted at any point, and the next operator continues it: what it has
//! completed can be seen from the members, or from the status of the cluster or of the task. The
//! target of a task, such as a member or a revision, is recorded in its status before its first
//! step.
//!
//! There are two classes of tasks:
//!
//! - `recoverQuorum`, `restore` and `detachCopy` *rescue* a cluster (`is_emergency`). Their steps
//!   come from `urgent_steps`. They do not wait for stable members, and have no time limit.
//! - The steps of all other tasks come from `steps`, after the stages that replace failed
//!   members, and most of them wait until the members are stable. Such a task fails with its
//!   current message if it has not finished within an hour, so that the next one can start.
//!
//! Tasks of both classes wait as long as the cluster is paused, or is hibernated, which means that
//! its pods are stopped and its volumes are kept.

mod compact;
mod defragment;
mod detach_copy;
pub mod history;
mod move_leader;
pub mod recover_quorum;
mod replace_member;
mod restore;

use metastore_crd::{ConditionType, MetaStoreTaskSpec};

use crate::members::unreachable_node::append_unreachable_node;
use crate::{ConditionUpdate, ObservedCluster, Plan, Reason, Task, TaskKind};

/// Time limit of a task, in seconds. Tasks that rescue a cluster have none.
const TIMEOUT_SECONDS: i64 = 3600;

/// How a task has ended.
#[derive(Clone, Copy)]
enum Outcome {
    Succeeded,
    Failed,
}

/// State of a task.
struct State {
    /// `None` while the task is running, or waits for its turn.
    outcome: Option<Outcome>,
    reason: Reason,
    message: String,
    /// Proposed steps, the best first; none once the task has finished.
    steps: Vec<Plan>,
}

impl State {
    fn finished(outcome: Outcome, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            outcome: Some(outcome),
            ..Self::in_progress(reason, message, Vec::new())
        }
    }

    fn in_progress(reason: Reason, message: impl Into<String>, steps: Vec<Plan>) -> Self {
        Self {
            outcome: None,
            reason,
            message: message.into(),
            steps,
        }
    }

    fn succeeded(message: impl Into<String>) -> Self {
        Self::finished(Outcome::Succeeded, Reason::AsWanted, message)
    }

    fn rejected(message: impl Into<String>) -> Self {
        Self::finished(Outcome::Failed, Reason::Refused, message)
    }

    fn running(message: impl Into<String>, steps: Vec<Plan>) -> Self {
        Self::in_progress(Reason::Requested, message, steps)
    }

    fn into_condition(self) -> ConditionUpdate {
        let status = self
            .outcome
            .map(|outcome| matches!(outcome, Outcome::Succeeded));
        ConditionUpdate::new(ConditionType::Succeeded, status, self.reason, self.message)
    }

    /// Returns the state of a task that has to wait.
    fn waiting(observed: &ObservedCluster) -> Self {
        let spec = &observed.cluster.spec;
        let cause = match &observed.members {
            _ if spec.paused => "the cluster is paused",
            _ if spec.hibernated => "the cluster is hibernated",
            None => "no quorum of members answers",
            Some(_) => "not all members are stable",
        };
        Self::running(format!("waiting: {cause}"), Vec::new())
    }
}

/// Returns the condition of a task without a matching cluster; `None` if the task has one. Either
/// no cluster has the name in the task, or that cluster was created after the task: a task for a
/// deleted cluster must not affect the next cluster of the same name. Both creation times are Unix
/// times.
pub fn unassigned_task_condition(
    task: &MetaStoreTaskSpec,
    task_created: i64,
    cluster_created: Option<i64>,
) -> Option<ConditionUpdate> {
    let name = &task.cluster_name;
    let message = match cluster_created {
        None => format!("there is no MetaStoreCluster {name} in this namespace"),
        Some(cluster_created) if task_created < cluster_created => format!(
            "{name} was created after this task, which was for an earlier cluster; if it is for this one, create the task again"
        ),
        Some(_) => return None,
    };
    Some(State::rejected(message).into_condition())
}

/// Returns the task with everything that must be recorded before its first step: its start time and
/// its target. `observed.maintenance.now` is the time of the observation, because this crate reads
/// no clock.
pub fn start_task(observed: &ObservedCluster, task: &Task) -> Task {
    let mut started = task.clone();
    started.started_at = task.started_at.or(Some(observed.maintenance.now));

    match task.kind() {
        TaskKind::ReplaceMember(request) => {
            let member = || replace_member::target_member_id(observed, request);
            started.member = task.member.or_else(member);
            // If the request declares the member's node as shut down (`fenced`), the UID of the pod
            // there is recorded, which allows the operator to delete that pod by force. The pod is
            // determined only at the start, because a later pod of that name may be on another
            // node.
            if task.started_at.is_none() {
                started.fenced = replace_member::fenced_pod(observed, request, task.created);
            }
        }
        TaskKind::Compact(request) => {
            let revision = || compact::target_revision(observed, request);
            started.revision = task.revision.or_else(revision);
        }
        TaskKind::RecoverQuorum(_)
        | TaskKind::Restore(_)
        | TaskKind::DetachCopy(_)
        | TaskKind::Defragment(_)
        | TaskKind::MoveLeader(_)
        | TaskKind::Unsupported => {}
    }

    started
}

/// Returns the condition `Succeeded` of a task.
pub fn task_condition(observed: &ObservedCluster, task: &Task) -> ConditionUpdate {
    task_state(observed, task).into_condition()
}

/// Returns a warning if a quorum responds, and a task that rescues the cluster is unfinished and
/// has no step to take, for example during a pause. Such a task has no time limit, so it can stop
/// the members long after it was forgotten.
pub(crate) fn waiting_rescue_message(observed: &ObservedCluster) -> Option<String> {
    let task = observed.task.as_ref()?;
    let state = task_state(observed, task);
    let waits = state.outcome.is_none() && state.steps.is_empty();
    if !waits || !task.kind().is_emergency() || observed.members.is_none() {
        return None;
    }
    Some(format!(
        "an unfinished task can stop all members: see `kubectl get metastoretasks -n {}`",
        observed.cluster.namespace
    ))
}

/// Returns the proposed steps of the active task, unless it rescues the cluster.
pub(crate) fn steps(observed: &ObservedCluster) -> Vec<Plan> {
    steps_if(observed, |task| !task.kind().is_emergency())
}

/// Returns the proposed steps of the active task if it rescues the cluster.
pub(crate) fn urgent_steps(observed: &ObservedCluster) -> Vec<Plan> {
    steps_if(observed, |task| task.kind().is_emergency())
}

fn steps_if(observed: &ObservedCluster, is_included: fn(&Task) -> bool) -> Vec<Plan> {
    match &observed.task {
        Some(task) if task.started_at.is_some() && is_included(task) => {
            task_state(observed, task).steps
        }
        _ => Vec::new(),
    }
}

/// Returns the state of a task, including what applies to all kinds: a pause, and the time limit.
fn task_state(observed: &ObservedCluster, task: &Task) -> State {
    let mut state = state_by_kind(observed, task);
    if state.outcome.is_some() {
        return state;
    }

    if observed.cluster.spec.paused || observed.cluster.spec.hibernated {
        state = State::waiting(observed);
    }
    // An unreachable node may be what the task waits for.
    state.message = append_unreachable_node(observed, state.message);

    let since = task.started_at.unwrap_or(observed.maintenance.now);
    if !task.kind().is_emergency() && observed.seconds_since(since) > TIMEOUT_SECONDS {
        let message = format!("not finished within an hour: {}", state.message);
        return State::finished(Outcome::Failed, Reason::TimedOut, message);
    }
    state
}

fn state_by_kind(observed: &ObservedCluster, task: &Task) -> State {
    match task.kind() {
        TaskKind::RecoverQuorum(request) => recover_quorum::state(observed, task, request),
        TaskKind::Restore(request) => restore::state(observed, task, request),
        TaskKind::DetachCopy(_) => detach_copy::state(observed, task),
        TaskKind::Defragment(request) => defragment::state(observed, task, request),
        TaskKind::Compact(request) => compact::state(observed, task, request),
        TaskKind::MoveLeader(request) => move_leader::state(observed, request),
        TaskKind::ReplaceMember(request) => replace_member::state(observed, task, request),
        TaskKind::Unsupported => {
            State::rejected("this operator version does not support the requested operation")
        }
    }
}
