//! Decides what the operator does next for a cluster, from the observed state only: without clients, clock or randomness, and
//! without errors.
//!
//! ```text
//! Observed ─► stages, in order ─► a proposed step ─► safety rules ─► Plan { step, reason }
//! ```
//!
//! Each [stage](stage::STAGES) proposes steps for one kind of work, the best first. The
//! [safety rules](safety_rules::SAFETY_RULES) are independent of the stages: they reject every step that could cost the quorum, the
//! data or a member's identity, whichever stage proposed it. The first step that all rules allow is the plan. A new stage
//! therefore cannot do harm that the rules know.
//!
//! Besides its step, a reconcile pass maintains objects and certificates: [`writes`] decides which of them are written, under rules
//! of its own.
//!
//! A step names the state for which it was decided (a pod's UID, a member's ID, a volume). If that has changed meanwhile, the
//! step does nothing.

pub mod access;
mod alarm;
pub mod approval;
pub mod backup;
pub mod budget;
pub mod build;
pub mod ca_rotation;
mod cause;
pub mod certificates_condition;
pub mod change_archive;
mod conditions;
pub mod copied_volumes;
pub mod copies;
pub mod cron;
mod halted_member;
pub mod history_retention;
pub mod issuer_change;
pub mod job;
mod maintenance;
mod memory_limit;
pub mod migration;
pub mod object_conflict;
mod observed;
mod operation;
mod preconditions;
pub mod readiness;
pub mod recovery;
pub mod restart;
mod restore_jobs;
pub mod rollout;
pub mod safety_rules;
pub mod stage;
mod step;
mod step_description;
pub mod task;
mod terminating_volumes;
pub mod tls_rollout;
pub mod user_annotations;
pub mod volumes;
pub mod writes;
mod zones;

pub use alarm::{Alarm, AlarmKind, DataHash};
pub use cause::PodProblem;
pub use conditions::{ConditionUpdate, conditions, even_members};
pub use issuer_change::IssuerChange;
pub use maintenance::{DatabaseSize, MaintenanceState, RevisionAt};
pub use memory_limit::low_limit_message;
pub use object_conflict::ObjectConflict;
pub use observed::{
    Claim, ClusterObject, Health, InPlaceRestore, IsolationPod, LastLogId, Member, ObservedCluster,
    Ordinal, Pod, RecordedState, RestoreProgress, StatefulSetState, VolumeContent, VolumeIdentity,
};
pub use operation::current_operation;
pub use preconditions::reason_details;
pub use step::{Plan, Reason, StartMode, Step};
pub use task::Task;
pub use tls_rollout::{PeerScheme, TlsRollout};

/// Returns the next step for a cluster.
pub fn plan(observed: &ObservedCluster) -> Plan {
    plan_with_rules(safety_rules::SAFETY_RULES, observed)
}

/// Returns the next step under other safety rules. The simulation removes them one by one and checks that it then fails.
pub fn plan_with_rules(rules: &[safety_rules::Rule], observed: &ObservedCluster) -> Plan {
    cause::with_cause(observed, first_allowed(rules, observed))
}

fn first_allowed(rules: &[safety_rules::Rule], observed: &ObservedCluster) -> Plan {
    let mut rejection = None;
    for proposal in stage::STAGES.iter().flat_map(|propose| propose(observed)) {
        match rules
            .iter()
            .chain(preconditions::PRECONDITIONS)
            .find(|rule| !(rule.allows)(observed, &proposal.step))
        {
            None => return proposal,
            Some(rule) => rejection = rejection.or(Some(rule.reason)),
        }
    }
    if observed.members.is_none() {
        return Plan::wait(Reason::NoQuorum);
    }
    let is_unreachable = observed
        .members
        .iter()
        .flatten()
        .any(|member| member.health == Health::Unreachable);
    // A member that has not joined yet is not in the list, so it cannot be unreachable.
    let lacks_voters = i32::try_from(observed.voters().count()) != Ok(observed.desired_members());
    rejection
        .or(is_unreachable.then_some(Reason::MemberAway))
        .or(lacks_voters.then_some(Reason::WaitingForPods))
        .map_or_else(Plan::idle, Plan::wait)
}
