//! Decides what the operator does next for a cluster. In each reconcile pass the operator observes
//! the cluster, calls [`plan`], and carries out the step that it returns. The decision follows from
//! the observed state alone: this crate has no clients, no clock and no randomness, and planning
//! cannot fail.
//!
//! ```text
//! Observed ─► stages, in order ─► a proposed step ─► safety rules ─► Plan { step, reason }
//! ```
//!
//! Each [stage](stage::STAGES) proposes steps for one kind of work, the best first. The [safety
//! rules](rules) are independent of the stages: they reject every step that could cost the quorum,
//! the data or a member's identity, whichever stage proposed it. The first step that all rules
//! allow is the plan. So a new stage cannot do any harm for which there is a rule.
//!
//! Besides its step, a reconcile pass maintains objects and certificates: [`writes`] decides which
//! of them are written, under rules of its own.
//!
//! A step names the state for which it was decided (a pod's UID, a member's ID, a volume). If that
//! has changed meanwhile, the step does nothing.

pub mod access;
pub mod backup;
pub mod budget;
pub mod build;
mod cause;
pub mod certificates;
pub mod cron;
pub mod hash;
mod input;
pub mod members;
pub mod names;
pub mod object_conflict;
mod observed;
mod proposals;
pub mod quorum;
pub mod restore;
pub mod rollout;
pub mod rules;
pub mod stage;
pub mod status;
mod step;
pub mod task;
pub mod user_annotations;
pub mod volumes;
pub mod writes;

pub use input::{PlanInput, Rejections};
pub use members::serving::serving_members;
pub use metastore_member_id::MemberId;
pub use observed::{
    AcceptedSchemes, Alarm, AlarmKind, BackupFile, BackupJob, BackupSearch, Claim, ClusterObject,
    ConflictCause, ContainerResult, Countdown, Damage, DataHash, DatabaseSize, DiskUsage,
    ExpiredCertificates, FreeVolume, Health, InPlaceRestore, IsolationPod, IssuerChange, JobInputs,
    LastLogId, MaintenanceState, Member, MigrationPod, MigrationReport, Node, Nodes,
    ObjectConflict, ObservedCluster, Ordinal, PeerScheme, Pod, PodProblem, RecordedState,
    RestoreProgress, RevisionAt, Scheme, StatefulSetState, Task, TaskKind, TaskPriority,
    TemplateRevision, TlsObservation, TlsRollout, VolumeContent, VolumeIdentity, is_node_down,
};
pub use status::conditions::{conditions, even_members};
pub use status::details::reason_details;
pub use status::memory_limit::low_limit_message;
pub use status::operation::current_operation;
pub use step::{ConditionUpdate, JobAction, JobChange, Plan, Reason, StartMode, Step};

use rules::Rule;
use rules::cost::{Cost, costs};
use status::replacement::with_replacement_reason;

/// Returns the next step for a cluster.
pub fn plan<'a>(input: impl Into<PlanInput<'a>>) -> Plan {
    plan_without_rules(&[], input.into())
}

/// Returns the next step as if the `ignored` safety rules did not exist. The simulation ignores the
/// rules one by one, and checks that it fails without each of them.
pub fn plan_without_rules(ignored: &[Rule], input: PlanInput<'_>) -> Plan {
    let plan = first_allowed(ignored, input);
    let plan = with_replacement_reason(input.observed, plan);
    cause::with_cause(input.observed, plan)
}

/// Returns the first proposal that no rule rejects. If there is none, the plan says what the
/// cluster waits for.
fn first_allowed(ignored: &[Rule], input: PlanInput<'_>) -> Plan {
    let observed = input.observed;
    let is_ignored = |rule: &Rule| ignored.iter().any(|other| other.name == rule.name);

    let mut first_rejection = None;
    for proposal in stage::proposals(input) {
        let step = &proposal.step;
        // `costs` lists what the step could cost, such as the quorum, each with the rule that
        // prevents it. The preconditions are the rules that apply to all steps.
        let mut rules = costs(step).iter().map(Cost::rule);
        let broken = rules.find(|rule| !is_ignored(rule) && !(rule.allows)(observed, step));
        let rejection = match broken {
            Some(rule) => Some(rule.reason),
            None => rules::preconditions::first_unmet(input, step),
        };
        if rejection.is_none() {
            return proposal;
        }
        first_rejection = first_rejection.or(rejection);
    }

    // No step is taken. `members` is `None` if no quorum responds.
    if observed.members.is_none() {
        return Plan::wait(Reason::NoQuorum);
    }
    if let Some(reason) = first_rejection {
        return Plan::wait(reason);
    }
    let mut members = observed.known_members();
    if members.any(|member| member.health == Health::Unreachable) {
        return Plan::wait(Reason::MemberAway);
    }
    // A member that has not joined yet is not in the list, so it cannot be unreachable.
    if i32::try_from(observed.voters().count()) != Ok(observed.desired_members()) {
        return Plan::wait(Reason::WaitingForPods);
    }
    Plan::idle()
}
