//! Lists for each step what it can cost if it is taken at the wrong moment, and the safety rule
//! that prevents that. [`crate::plan`] checks each proposed step against these rules.
//!
//! The table fails closed. A new step does not compile without a row, and a cost does not compile
//! without a rule. A rule that reads the fields of a step rejects the steps that it does not know.

use super::{Rule, guards, safety};
use crate::Step;

/// What a step can cost if it is taken at the wrong moment. Each cost holds the rule that prevents
/// it.
pub(crate) enum Cost {
    /// The cluster stops serving.
    Quorum(Rule),
    /// Acknowledged writes, or old revisions that clients need, are lost.
    Data(Rule),
    /// A member or a cluster exists twice, or votes without its log.
    Identity(Rule),
    /// A failed change can no longer be reverted.
    Rollback(Rule),
}

use Cost::{Data, Identity, Quorum, Rollback};

impl Cost {
    pub(crate) fn rule(&self) -> &Rule {
        let (Quorum(rule) | Data(rule) | Identity(rule) | Rollback(rule)) = self;
        rule
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
#[rustfmt::skip]
pub(crate) fn costs(step: &Step) -> &'static [Cost] {
    match step {
        Step::CreateStatefulSet { .. } => &[Quorum(guards::ADOPTS_PODS)],
        Step::RecordInitialVolumes { .. } => &[Identity(safety::BOOTSTRAPS_ONCE)],
        Step::RecordVolume { .. } => &[Identity(safety::FREE_ORDINAL)],
        Step::AssignVolume { .. } => &[Identity(safety::RECORDED_VOLUME)],
        Step::PromoteLearner { .. } => &[Quorum(safety::PROMOTION_LEAVES_QUORUM)],
        Step::RemoveMember { .. } => &[Quorum(safety::REMOVAL_LEAVES_QUORUM)],
        Step::UpdatePeerUrl { .. } => &[Quorum(guards::PEERS_ACCEPT_TLS)],
        Step::ChangeIssuer { .. } => &[Quorum(guards::COMPLETE_PHASE)],
        Step::TransferLeadership { .. } => &[Quorum(safety::STABLE_PEERS)],
        Step::Scale { .. } => &[Quorum(safety::KEEPS_PODS_OF_MEMBERS)],
        Step::DeleteVolume { .. } => &[Data(safety::UNUSED_VOLUME), Data(safety::KEEPS_RECOVERY_DATA)],
        Step::SetTemplate { .. } => &[Quorum(safety::HEALTHY_MEMBERS), Rollback(safety::UNTRIED_TEMPLATE)],
        Step::RecordTemplate { .. } => &[Rollback(safety::STABLE_TEMPLATE)],
        Step::ForceDeletePod { .. } => &[Identity(guards::HARMLESS_POD)],
        Step::SetHaltedMember { ordinal: Some(_) } => &[Quorum(guards::HALT_KEEPS_QUORUM)],
        Step::EvictPod { .. } => &[Quorum(safety::STABLE_PEERS)],
        Step::RecordSurvivor { .. } => &[Data(safety::LOST_QUORUM)],
        Step::StartIsolationPod { .. } => &[Identity(safety::STOPPED_FOR_ISOLATION)],
        Step::RecordRecovery { .. } => &[Quorum(guards::ISOLATED_SURVIVOR)],
        Step::StartSurvivor { .. } => &[Quorum(guards::ONLY_SURVIVOR)],
        Step::Restore => &[Data(safety::BOOTSTRAPS_ONCE)],
        Step::SwitchOver { .. } => &[Data(guards::STOPPED_CLIENTS)],
        Step::RecordRestoredVolume { .. } => &[Identity(safety::BOOTSTRAPS_ONCE)],
        Step::RecordRestoredData { .. } => &[Data(guards::REQUESTED_REPLACEMENT)],
        Step::StartOnRestoredData { .. } => &[Identity(safety::STOPPED_FOR_RESTORE)],
        Step::DetachVolumes => &[Identity(guards::REPLACED_DATA)],
        Step::Defragment { .. } => &[Quorum(guards::STABLE_MEMBERS)],
        Step::Compact { .. } => &[Data(guards::EXPIRED_HISTORY)],
        Step::DisarmAlarm { .. } => &[Data(guards::CONSISTENT_DATA)],

        Step::NoOp => &[],
        // A learner does not count for the quorum.
        Step::AddLearner { .. } => &[],
        // All members have run the template to which this step returns.
        Step::RevertTemplate { .. } => &[],
        // This step only lets a member start.
        Step::SetHaltedMember { ordinal: None } => &[],
        // A scheduling gate holds the pod back.
        Step::CreateIsolationPod { .. } => &[],
        // The pod serves no clients, and can be created again.
        Step::DeleteIsolationPod { .. } => &[],
        // No member uses the result of an unfinished Job.
        Step::ChangeJob { .. } => &[],
        // The Job changes no data of a member.
        Step::TryRestore { .. } => &[],
        // These Jobs write next to the member's data.
        Step::PrepareRestore { .. } => &[],
        Step::PrepareDetach { .. } => &[],
        // The volume keeps its data, and the pod keeps running.
        Step::ExpandVolume { .. } => &[],
        // The pods keep running.
        Step::OrphanPods => &[],
    }
}
