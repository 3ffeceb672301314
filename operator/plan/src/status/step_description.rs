//! Describes each step for users. The operator publishes the description as an event when it takes
//! a step, or fails to. The descriptions use the names of members instead of their IDs, and contain
//! no UIDs or hashes.

use metastore_crd::IssuerPhase;

use crate::restore::skipped_files_note;
use crate::{AlarmKind, MemberId, ObservedCluster, Ordinal, StartMode, Step};

impl Step {
    /// Returns what the step does, as the note of an event. It starts with a verb in `-ing`, so
    /// that it can follow "failed while".
    #[allow(
        clippy::too_many_lines,
        reason = "one arm for each step: a new one must not compile without a description"
    )]
    pub fn description(&self, observed: &ObservedCluster) -> String {
        let name = |ordinal: &Ordinal| observed.name_of(*ordinal);
        let name_by_id = |id: &MemberId| {
            observed.member_by_id(*id).map_or_else(
                || format!("member {id:016x}"),
                |member| name(&member.ordinal),
            )
        };
        let first = name(&0);

        match self {
            Self::NoOp => "changing nothing".into(),
            Self::CreateStatefulSet { replicas } => {
                format!("creating the StatefulSet with {}", pods(*replicas))
            }
            Self::RecordInitialVolumes { .. } => {
                "recording the empty volumes on which the new cluster starts".into()
            }
            Self::RecordVolume { ordinal, .. } => {
                format!("recording the empty volume of {} for a new member", name(ordinal))
            }
            Self::AssignVolume { ordinal, mode, .. } => match mode {
                StartMode::NewCluster(_) => {
                    format!("starting {} as an initial member of the new cluster", name(ordinal))
                }
                StartMode::ExistingCluster(_) => {
                    format!("starting {} as a new member of the running cluster", name(ordinal))
                }
            },
            Self::AddLearner { ordinal } => {
                format!("adding {} as a learner, which receives the log before it votes", name(ordinal))
            }
            Self::PromoteLearner { member } => format!("promoting {} to a voting member", name_by_id(member)),
            Self::RemoveMember { member } => format!("removing {} from the cluster", name_by_id(member)),
            Self::UpdatePeerUrl { ordinal, .. } => format!("changing the peer URL of {} to https", name(ordinal)),
            Self::ChangeIssuer { phase } => issuer_phase_description(*phase).into(),
            Self::TransferLeadership { from, to } => {
                format!("transferring leadership from {} to {}", name_by_id(from), name_by_id(to))
            }
            Self::Scale { from, to } => format!("scaling the StatefulSet from {from} to {}", pods(*to)),
            Self::DeleteVolume { ordinal, .. } => format!("deleting the volume of {}", name(ordinal)),
            Self::SetTemplate { .. } => "changing the pod template; pods use it when they restart".into(),
            Self::RecordTemplate { .. } => {
                "recording the pod template that all members run, to which a failed change is reverted".into()
            }
            Self::RevertTemplate { failed, .. } => {
                format!("reverting the change with which {} failed: {}", failed.member, failed.message)
            }
            Self::ForceDeletePod { ordinal, .. } => {
                format!("deleting the pod of {} without the confirmation of its node", name(ordinal))
            }
            Self::SetHaltedMember { ordinal: Some(ordinal) } => {
                format!("halting {} at the next restart of its pod", name(ordinal))
            }
            Self::SetHaltedMember { ordinal: None } => "allowing the halted member to start again".into(),
            Self::EvictPod { ordinal, .. } => format!("restarting the pod of {}", name(ordinal)),
            Self::RecordSurvivor { survivor, .. } => {
                format!("selecting {} as the member from which the cluster is recovered", name(survivor))
            }
            Self::CreateIsolationPod { survivor } => {
                format!("creating the pod in which {} becomes the only member", name(survivor))
            }
            Self::StartIsolationPod { .. } => "starting the pod in which the survivor becomes the only member".into(),
            Self::RecordRecovery { survivor } => format!("recording that {} is the only member", name(survivor)),
            Self::DeleteIsolationPod { .. } => "deleting the pod in which the survivor became the only member".into(),
            Self::StartSurvivor { survivor } => format!("starting {} before the other pods", name(survivor)),
            Self::Restore => format!("creating the Job that writes the initial data to the volume of {first}"),
            Self::ChangeJob { change } => change.description(),
            Self::SwitchOver { .. } => "finishing the migration, because the clients of its source are stopped".into(),
            Self::RecordRestoredVolume { .. } => {
                let note = skipped_files_note(observed);
                format!("recording that the cluster starts with the data on the volume of {first}{note}")
            }
            Self::TryRestore { .. } => "testing with a Job whether the backup can be restored".into(),
            Self::PrepareRestore { .. } => format!("restoring the backup next to the data of {first}"),
            Self::RecordRestoredData { .. } => "recording that the restored data replaces the current data".into(),
            Self::StartOnRestoredData { replicas } => format!("starting {} on the restored data", pods(*replicas)),
            Self::PrepareDetach { .. } => format!("creating the Job that gives the copied data of {first} a new identity"),
            Self::DetachVolumes => "taking over the copied volumes, whose data is replaced at the next start".into(),
            Self::Defragment { ordinal } => format!("defragmenting {}", name(ordinal)),
            Self::Compact { revision } => format!("compacting the history up to revision {revision}"),
            Self::DisarmAlarm { alarm } => match alarm.kind {
                AlarmKind::NoSpace => "disarming the alarm NOSPACE".into(),
                AlarmKind::Corrupt => "disarming the alarm CORRUPT".into(),
            },
            Self::ExpandVolume { ordinal, .. } => {
                format!("expanding the volume of {} to {}", name(ordinal), observed.cluster.spec.storage.size)
            }
            Self::OrphanPods => {
                "deleting the StatefulSet in order to create it with other volume settings; its pods keep running".into()
            }
        }
    }
}

fn pods(count: i32) -> String {
    format!("{count} pod{}", if count == 1 { "" } else { "s" })
}

fn issuer_phase_description(phase: Option<IssuerPhase>) -> &'static str {
    match phase {
        Some(IssuerPhase::TrustBoth) => "making the members trust both issuers of certificates",
        Some(IssuerPhase::ReplaceClientCertificates) => {
            "giving clients certificates of the new issuer"
        }
        Some(IssuerPhase::ReplaceMemberCertificates) => {
            "giving members certificates of the new issuer"
        }
        Some(IssuerPhase::TrustNewOnly) => {
            "making the members trust only the new issuer of certificates"
        }
        Some(IssuerPhase::RestoreClientCertificates) => {
            "giving clients certificates of the current issuer again, because the change was cancelled"
        }
        None => "ending the change to another issuer of certificates",
    }
}
