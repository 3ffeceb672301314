//! Decides what the operator does next for a cluster, from the observed state only: without
//! clients, clock or randomness, and without errors.
//!
//! ```text
//! Observed ─► stages, in order ─► a proposed step ─► safety rules ─► Plan { step, reason }
//! ```
//!
//! Each [stage](stage::STAGES) proposes steps for one kind of work, the best first. The [safety
//! rules](rules) are independent of the stages: they reject every step that could cost the quorum,
//! the data or a member's identity, whichever stage proposed it. The first step that all rules
//! allow is the plan. A new stage therefore cannot do harm that the rules know.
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
pub use observed::{
    AcceptedSchemes, Alarm, AlarmKind, BackupFile, BackupJob, BackupSearch, Claim, ClusterObject,
    ConflictCause, ContainerResult, Countdown, Damage, DataHash, DatabaseSize, DiskUsage,
    ExpiredCertificates, FreeVolume, Health, InPlaceRestore, IsolationPod, IssuerChange, JobInputs,
    LastLogId, MaintenanceState, Member, MigrationPod, MigrationReport, Node, Nodes,
    ObjectConflict, ObservedCluster, Ordinal, PeerScheme, Pod, PodProblem, RecordedState,
    RestoreProgress, RevisionAt, StatefulSetState, Task, TaskKind, TaskPriority, TemplateRevision,
    TlsRollout, VolumeContent, VolumeIdentity, is_node_down,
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

/// Returns the next step without some safety rules. The simulation removes them one by one and
/// checks that it then fails.
pub fn plan_without_rules(ignored: &[Rule], input: PlanInput<'_>) -> Plan {
    let plan = first_allowed(ignored, input);
    let plan = with_replacement_reason(input.observed, plan);
    cause::with_cause(input.observed, plan)
}

fn first_allowed(ignored: &[Rule], input: PlanInput<'_>) -> Plan {
    let observed = input.observed;
    let mut rejection = None;
    for proposal in stage::proposals(input) {
        let step = &proposal.step;
        let mut rules = costs(step).iter().map(Cost::rule);
        let is_ignored = |rule: &Rule| ignored.iter().any(|other| other.name == rule.name);
        let broken = rules.find(|rule| !is_ignored(rule) && !(rule.allows)(observed, step));
        let reason = broken.map(|rule| rule.reason);
        match reason.or_else(|| rules::preconditions::first_unmet(input, step)) {
            None => return proposal,
            reason => rejection = rejection.or(reason),
        }
    }
    if observed.members.is_none() {
        return Plan::wait(Reason::NoQuorum);
    }
    let mut members = observed.known_members();
    let is_unreachable = members.any(|member| member.health == Health::Unreachable);
    // A member that has not joined yet is not in the list, so it cannot be unreachable.
    let lacks_voters = i32::try_from(observed.voters().count()) != Ok(observed.desired_members());
    rejection
        .or(is_unreachable.then_some(Reason::MemberAway))
        .or(lacks_voters.then_some(Reason::WaitingForPods))
        .map_or_else(Plan::idle, Plan::wait)
}
