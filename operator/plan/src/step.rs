//! The result of planning: one [`Step`] with its [`Reason`], together a [`Plan`]. The stages
//! propose steps, the safety rules check them, and the operator carries out the one that is
//! selected.

mod condition;
mod job_change;
mod plan;
mod reason;

use std::collections::BTreeSet;
use std::fmt;

use metastore_crd::{FailedTemplate, IssuerPhase};

use crate::{Alarm, MemberId, Ordinal};

pub use condition::ConditionUpdate;
pub use job_change::{JobAction, JobChange};
pub use plan::Plan;
pub use reason::Reason;

/// One change to a cluster. The cluster is observed again after each step.
///
/// In the fields, a `member` or a `volume` is an ID, a `pod` or a `claim` is a UID, and a
/// `template` is a hash. A step that "records" something writes it into the cluster's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change nothing.
    NoOp,
    /// Create the StatefulSet, which adopts existing pods.
    CreateStatefulSet { replicas: i32 },
    /// Record the empty volumes of the initial members, by ordinal.
    RecordInitialVolumes { volumes: Vec<String> },
    /// Record the empty volume for an ordinal's next member.
    RecordVolume { ordinal: Ordinal, volume: String },
    /// Assign the volume to a pod that waits with an empty one, and set how its member starts.
    AssignVolume {
        ordinal: Ordinal,
        pod: String,
        volume: String,
        mode: StartMode,
    },
    /// Add the next member of an ordinal. It does not vote yet.
    AddLearner { ordinal: Ordinal },
    /// Promote a learner to a voter.
    PromoteLearner { member: MemberId },
    /// Remove a member from the cluster.
    RemoveMember { member: MemberId },
    /// Change a member's peer URL to `https`.
    UpdatePeerUrl { ordinal: Ordinal, member: MemberId },
    /// Start the next phase of a change to another issuer of certificates, or end the change.
    ChangeIssuer { phase: Option<IssuerPhase> },
    /// Transfer leadership between the members with these IDs.
    TransferLeadership { from: MemberId, to: MemberId },
    /// Change the number of pods. They start at the ordinal 0.
    Scale { from: i32, to: i32 },
    /// Delete the volume of an ordinal, and its pod if it has one.
    DeleteVolume { ordinal: Ordinal, claim: String },
    /// Change the template for future pods; existing pods are unaffected.
    SetTemplate { template: String },
    /// Record the template that all members run, so that a later change can be reverted to it.
    RecordTemplate { template: String },
    /// Record that a member fails with the current template, and return to the former `template`.
    RevertTemplate {
        template: String,
        failed: FailedTemplate,
    },
    /// Delete a pod without the confirmation of its node.
    ForceDeletePod { ordinal: Ordinal, pod: String },
    /// Name the pod that must not start its member after its next restart. With `None`, all pods
    /// may start their members.
    SetHaltedMember { ordinal: Option<Ordinal> },
    /// Evict a pod, so that it restarts from the current template. An unready pod is deleted
    /// instead if the budget refuses all evictions ([`crate::budget::is_short`]).
    EvictPod { ordinal: Ordinal, pod: String },
    /// Record from which member the cluster is recovered. `retained` has the UIDs of the other
    /// members' claims, which are kept.
    RecordSurvivor {
        survivor: Ordinal,
        retained: Vec<String>,
    },
    /// Create the pod in which a survivor becomes the only member. A scheduling gate holds it back.
    CreateIsolationPod { survivor: Ordinal },
    /// Remove the scheduling gate of the isolation pod, so that it starts.
    StartIsolationPod { pod: String },
    /// Record that the survivor is the only member.
    RecordRecovery { survivor: Ordinal },
    /// Delete the pod in which the survivor became the only member.
    DeleteIsolationPod { pod: String },
    /// Let the StatefulSet create only the pod of the survivor.
    StartSurvivor { survivor: Ordinal },
    /// Create the first member's claim, and the Job that restores or migrates data into it.
    Restore,
    /// Replace or stop a Job that restores or migrates data.
    ChangeJob { change: JobChange },
    /// Inform the migration pod, by its unique name, that the source's clients are stopped.
    SwitchOver { pod: String },
    /// Record the volume with the restored or migrated data, from which the cluster is
    /// bootstrapped.
    RecordRestoredVolume { volume: String },
    /// Test with a Job whether a backup can replace the cluster's data.
    TryRestore { incarnation: i64 },
    /// Restore a backup next to the first member's data.
    PrepareRestore { incarnation: i64 },
    /// Record that the cluster uses the restored data on the first member's `volume` from now on.
    RecordRestoredData { incarnation: i64, volume: String },
    /// Create pods that use the recorded data, after all pods on former data have terminated.
    StartOnRestoredData { replicas: i32 },
    /// Create the Job that gives the data on the first member's copied volume a new identity, next
    /// to the current data.
    PrepareDetach { incarnation: i64 },
    /// Give a copy whose data has been replaced its own keys and pod template, and mark its claims
    /// as its own.
    DetachVolumes,
    /// Defragment a member.
    Defragment { ordinal: Ordinal },
    /// Compact the old revisions.
    Compact { revision: i64 },
    /// Disarm an alarm whose cause is resolved.
    DisarmAlarm { alarm: Alarm },
    /// Expand a volume to the size in the spec.
    ExpandVolume { ordinal: Ordinal, claim: String },
    /// Delete the StatefulSet but not its pods, in order to recreate it with changed immutable
    /// fields.
    OrphanPods,
}

impl Step {
    /// Returns whether the step only changes what the cluster's status records.
    #[must_use]
    pub fn changes_record(&self) -> bool {
        matches!(
            self,
            Self::RecordInitialVolumes { .. }
                | Self::RecordVolume { .. }
                | Self::RecordSurvivor { .. }
                | Self::RecordRecovery { .. }
                | Self::RecordRestoredVolume { .. }
                | Self::RecordRestoredData { .. }
                | Self::RecordTemplate { .. }
                | Self::RevertTemplate { .. }
                | Self::ChangeIssuer { .. }
        )
    }
}

macro_rules! step_names {
    ($($variant:ident => $name:literal),* $(,)?) => {
        impl Step {
            /// Names of all steps.
            pub const NAMES: &'static [&'static str] = &[$($name),*];

            /// Returns the step's name in events, in the status and in failpoints.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $name,)*
                }
            }
        }
    };
}

// Users depend on these names, so they stay the same when a variant is renamed. That is why most
// differ from their variants.
step_names! {
    NoOp => "Nothing",
    CreateStatefulSet => "Create",
    RecordInitialVolumes => "Found",
    RecordVolume => "Adopt",
    AssignVolume => "Assign",
    AddLearner => "AddLearner",
    PromoteLearner => "Promote",
    RemoveMember => "RemoveMember",
    TransferLeadership => "MoveLeader",
    Scale => "Scale",
    DeleteVolume => "Discard",
    SetTemplate => "Retemplate",
    RecordTemplate => "Remember",
    RevertTemplate => "Revert",
    ForceDeletePod => "Release",
    EvictPod => "Restart",
    RecordSurvivor => "Choose",
    CreateIsolationPod => "Isolate",
    StartIsolationPod => "StartAlone",
    RecordRecovery => "Settle",
    DeleteIsolationPod => "EndIsolation",
    StartSurvivor => "StartSurvivor",
    Restore => "Restore",
    ChangeJob => "ChangeJob",
    RecordRestoredVolume => "Inherit",
    Defragment => "Defragment",
    Compact => "Compact",
    DisarmAlarm => "Disarm",
    ExpandVolume => "Expand",
    OrphanPods => "LetGo",
    TryRestore => "Try",
    PrepareRestore => "Prepare",
    RecordRestoredData => "Exchange",
    StartOnRestoredData => "Renew",
    UpdatePeerUrl => "Encrypt",
    ChangeIssuer => "ChangeIssuer",
    SetHaltedMember => "Halt",
    SwitchOver => "SwitchOver",
    PrepareDetach => "PrepareDetach",
    DetachVolumes => "DetachVolumes",
}

/// Prints the step's name and values, for logs. Users read [`Step::description`].
impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let variant = format!("{self:?}");
        let values = variant.find(' ').map_or("", |end| &variant[end..]);
        write!(formatter, "{}{values}", self.name())
    }
}

/// How a member with an empty volume starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// The member starts as one of this number of initial members.
    NewCluster(i32),
    /// The member joins an existing cluster. These are the ordinals of all members, including its
    /// own. The others reject a new member that has a different list.
    ExistingCluster(BTreeSet<Ordinal>),
}
