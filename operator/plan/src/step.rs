//! The result of planning: one step and its reason.

mod condition;
mod job_change;
mod plan;
mod reason;

use std::collections::BTreeSet;
use std::fmt;

use metastore_crd::{FailedTemplate, IssuerPhase};

use crate::{Alarm, Ordinal};

pub use condition::ConditionUpdate;
pub use job_change::{JobAction, JobChange};
pub use plan::Plan;
pub use reason::Reason;

/// One change to a cluster. The cluster is observed again after each step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// No change.
    NoOp,
    CreateStatefulSet {
        /// Number of its pods.
        replicas: i32,
    },
    /// Record the empty volumes of the initial members, by ordinal.
    RecordInitialVolumes {
        /// IDs of the volumes.
        volumes: Vec<String>,
    },
    /// Record the empty volume for an ordinal's next member.
    RecordVolume {
        ordinal: Ordinal,
        /// ID of the volume.
        volume: String,
    },
    /// Assign the volume to a pod that waits with an empty one, and set how its member starts.
    AssignVolume {
        /// The pod's ordinal.
        ordinal: Ordinal,
        /// The pod's UID.
        pod: String,
        /// ID of the volume.
        volume: String,
        /// How the member starts.
        mode: StartMode,
    },
    AddLearner {
        /// Ordinal of its pod.
        ordinal: Ordinal,
    },
    /// Promote a learner to a voter.
    PromoteLearner {
        /// The member's ID.
        member: u64,
    },
    /// Remove a member from the cluster.
    RemoveMember {
        /// The member's ID.
        member: u64,
    },
    /// Change a member's peer URL to `https`.
    UpdatePeerUrl {
        /// The member's ordinal.
        ordinal: Ordinal,
        /// The member's ID.
        member: u64,
    },
    /// Start the next phase of a change to another issuer of certificates.
    ChangeIssuer {
        /// The phase; `None` if the change ends.
        phase: Option<IssuerPhase>,
    },
    /// Transfer leadership.
    MoveLeader {
        /// ID of the current leader.
        from: u64,
        /// ID of the next leader.
        to: u64,
    },
    /// Change the number of pods.
    Scale {
        /// The current number.
        from: i32,
        /// The next number.
        to: i32,
    },
    /// Delete the volume of an ordinal, and its pod if it has one.
    DeleteVolume {
        ordinal: Ordinal,
        /// UID of the claim.
        claim: String,
    },
    /// Change the template for future pods; present pods are unaffected.
    SetTemplate {
        /// Hash of the template.
        template: String,
    },
    /// Record the template that all members run, so that a later change can be reverted to it.
    RecordTemplate {
        /// Hash of the template.
        template: String,
    },
    /// Record that a member fails with the current template, and return to the former one.
    RevertTemplate {
        /// Hash of the former template.
        template: String,
        /// The failure.
        failed: FailedTemplate,
    },
    /// Delete a pod without the confirmation of its node.
    ForceDeletePod {
        ordinal: Ordinal,
        /// The pod's UID.
        pod: String,
    },
    /// Prevent the pod of one ordinal, or of none, from starting its member after its next restart.
    SetHaltedMember {
        ordinal: Option<Ordinal>,
    },
    /// Evict a pod, so that it restarts from the current template.
    EvictPod {
        ordinal: Ordinal,
        /// The pod's UID.
        pod: String,
    },
    /// Record from which member the cluster is recovered, and which data of the others are retained.
    RecordSurvivor {
        /// The survivor's ordinal.
        survivor: Ordinal,
        /// UIDs of the others' claims.
        kept: Vec<String>,
    },
    /// Create the pod in which a survivor becomes the only member. A scheduling gate holds it back.
    CreateIsolationPod {
        /// The survivor's ordinal.
        survivor: Ordinal,
    },
    /// Remove the scheduling gate of that pod.
    StartIsolationPod {
        /// The pod's UID.
        pod: String,
    },
    /// Record that the survivor is the only member.
    RecordRecovery {
        /// The survivor's ordinal.
        survivor: Ordinal,
    },
    /// Delete the pod in which the survivor became the only member.
    DeleteIsolationPod {
        /// The pod's UID.
        pod: String,
    },
    /// Create the first member's claim, and the Job that restores or migrates data into it.
    Restore,
    /// Replace or stop a Job that restores or migrates data.
    ChangeJob {
        change: JobChange,
    },
    /// Inform the migration pod that the source's clients are stopped.
    SwitchOver {
        /// The pod's unique name.
        pod: String,
    },
    /// Record the volume with the restored or migrated data, from which the cluster is bootstrapped.
    RecordRestoredVolume {
        /// ID of the volume.
        volume: String,
    },
    /// Test with a Job whether a backup can replace the cluster's data.
    TryRestore {
        /// Incarnation of the restored data.
        incarnation: i64,
    },
    /// Restore a backup next to the first member's data.
    PrepareRestore {
        /// Incarnation of the restored data.
        incarnation: i64,
    },
    /// Record that the cluster uses the restored data from now on.
    RecordRestoredData {
        /// Incarnation of the restored data.
        incarnation: i64,
        /// ID of the first member's volume.
        volume: String,
    },
    /// Create pods that use the recorded data, after all pods on former data have terminated.
    StartOnRestoredData {
        /// Number of the pods.
        replicas: i32,
    },
    /// Create the Job that gives the data on the first member's copied volume a new identity, next to the current data.
    PrepareDetach {
        /// Incarnation of the new data.
        incarnation: i64,
    },
    /// Give a copy whose data are replaced its own keys and pod template, and mark its claims as its own.
    DetachVolumes,
    /// Defragment a member.
    Defragment {
        /// The member's ordinal.
        ordinal: Ordinal,
    },
    /// Compact the history.
    Compact {
        revision: i64,
    },
    DisarmAlarm {
        alarm: Alarm,
    },
    /// Expand a volume to the size in the spec.
    ExpandVolume {
        ordinal: Ordinal,
        /// UID of the claim.
        claim: String,
    },
    /// Delete the StatefulSet but not its pods, in order to recreate it with changed immutable fields.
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

// These names are public. If a variant is renamed, its name remains.
step_names! {
    NoOp => "Nothing",
    CreateStatefulSet => "Create",
    RecordInitialVolumes => "Found",
    RecordVolume => "Adopt",
    AssignVolume => "Assign",
    AddLearner => "AddLearner",
    PromoteLearner => "Promote",
    RemoveMember => "RemoveMember",
    MoveLeader => "MoveLeader",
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
    /// As one of this number of initial members.
    NewCluster(i32),
    /// As a new member of an existing cluster with these members, including itself. They reject a new member with a
    /// different list.
    ExistingCluster(BTreeSet<Ordinal>),
}
