//! The result of planning: one step and its reason.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use metastore_crd::{FailedTemplate, IssuerPhase};

use crate::job::JobChange;
use crate::{Alarm, Ordinal};

/// The next step for a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The step.
    pub step: Step,
    /// Why it is taken, or why no step is taken.
    pub reason: Reason,
    /// Time until the next reconcile pass if no event triggers one earlier.
    pub requeue_after: Duration,
}

impl Plan {
    /// Returns a plan with a step. The next pass follows immediately.
    pub fn new(step: Step, reason: Reason) -> Self {
        Self {
            step,
            reason,
            requeue_after: Duration::from_secs(1),
        }
    }

    /// Returns a plan without a step: the cluster is as requested.
    pub fn idle() -> Self {
        Self {
            step: Step::NoOp,
            reason: Reason::AsWanted,
            requeue_after: Duration::from_secs(30),
        }
    }

    /// Returns a plan that waits for something else to happen first.
    pub fn wait(reason: Reason) -> Self {
        Self {
            step: Step::NoOp,
            reason,
            requeue_after: Duration::from_secs(5),
        }
    }
}

/// One change to a cluster. The cluster is observed again after each step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// No change.
    NoOp,
    /// Create the StatefulSet.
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
        /// The ordinal.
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
    /// Add a learner.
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
        /// ID of the present leader.
        from: u64,
        /// ID of the next leader.
        to: u64,
    },
    /// Change the number of pods.
    Scale {
        /// The present number.
        from: i32,
        /// The next number.
        to: i32,
    },
    /// Delete the volume of an ordinal, and its pod if it has one.
    DeleteVolume {
        /// The ordinal.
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
    /// Record that a member fails with the present template, and return to the former one.
    RevertTemplate {
        /// Hash of the former template.
        template: String,
        /// The failure.
        failed: FailedTemplate,
    },
    /// Delete a pod without the confirmation of its node.
    ForceDeletePod {
        /// The pod's ordinal.
        ordinal: Ordinal,
        /// The pod's UID.
        pod: String,
    },
    /// Prevent the pod of one ordinal, or of none, from starting its member after its next restart.
    SetHaltedMember {
        /// The ordinal.
        ordinal: Option<Ordinal>,
    },
    /// Evict a pod, so that it restarts from the present template.
    EvictPod {
        /// The pod's ordinal.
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
        /// The change.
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
        /// Number of the restored data.
        incarnation: i64,
    },
    /// Restore a backup next to the first member's data.
    PrepareRestore {
        /// Number of the restored data.
        incarnation: i64,
    },
    /// Record that the cluster uses the restored data from now on.
    RecordRestoredData {
        /// Number of the restored data.
        incarnation: i64,
        /// ID of the first member's volume.
        volume: String,
    },
    /// Create pods that use the recorded data, after all pods on former data have terminated.
    StartOnRestoredData {
        /// Number of the pods.
        replicas: i32,
    },
    /// Create the Job that gives the data on the first member's copied volume a new identity, next to the present data.
    PrepareDetach {
        /// Number of the new data.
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
        /// The revision to compact to.
        revision: i64,
    },
    /// Disarm an alarm.
    DisarmAlarm {
        /// The alarm.
        alarm: Alarm,
    },
    /// Expand a volume to the size in the spec.
    ExpandVolume {
        /// The volume's ordinal.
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

macro_rules! reasons {
    ($($variant:ident => $name:literal, $message:literal;)*) => {
        /// Why a step is taken, or why none is.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason {
            $(#[doc = $message] $variant,)*
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// Returns the reason's name in events, conditions and metrics.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns the default message of a condition with this reason.
            pub fn sentence(self) -> &'static str {
                match self {
                    $(Self::$variant => $message,)*
                }
            }
        }
    };
}

// These names are public. If a variant is renamed, its name remains.
reasons! {
    AsWanted => "AsWanted",
        "The cluster is as the spec requests.";
    Paused => "Paused",
        "The cluster is paused.";
    Hibernated => "Hibernated",
        "The cluster is hibernated.";
    AuthOff => "AuthOff",
        "The cluster has `auth.enabled: false`: users and roles have no effect.";
    NameReserved => "NameReserved",
        "The name is reserved for the operator.";
    NameTaken => "NameTaken",
        "An older MetaStoreUser of the cluster has the same user name.";
    ClusterMissing => "ClusterMissing",
        "There is no MetaStoreCluster with this `clusterName` in the namespace.";
    RoleMissing => "RoleMissing",
        "A role of the user does not exist.";
    SecretMissing => "SecretMissing",
        "A Secret with a password, a key or a certificate is missing or incomplete.";
    ObjectInTheWay => "ObjectInTheWay",
        "Another object, which does not belong to the cluster, has a name that the cluster needs.";
    ObjectRefused => "ObjectRefused",
        "An object of the cluster could not be created or updated.";
    FormerEnding => "FormerEnding",
        "Waiting until Kubernetes has deleted the objects of a former cluster with the same name.";
    Beginning => "Beginning",
        "The cluster or one of its members is being created.";
    Starting => "Starting",
        "Members are starting. They count as stable when they have been ready for 15 seconds.";
    DomainUnknown => "DomainUnknown",
        "Names in `clusterDomain` cannot be resolved.";
    Unschedulable => "Unschedulable",
        "No node can run the pod of a member.";
    VolumeUnavailable => "VolumeUnavailable",
        "The claim of a member gets no volume.";
    ImageUnavailable => "ImageUnavailable",
        "An image of a member's pod cannot be pulled.";
    PodNotStarted => "PodNotStarted",
        "The kubelet cannot mount a volume of a member's pod, or create one of its containers.";
    OutOfMemory => "OutOfMemory",
        "A container of a member's pod was killed for lack of memory.";
    MemberCrashing => "MemberCrashing",
        "A container of a member's pod exits repeatedly.";
    VolumeInUse => "VolumeInUse",
        "A volume already contains data, perhaps of a deleted cluster with the same name. The cluster continues with them when its members respond.";
    VolumeLost => "VolumeLost",
        "The volume of a member is lost.";
    VolumeLeaving => "VolumeLeaving",
        "A claim is terminating, and its volume will be deleted with the pod that still uses it.";
    VolumeCopied => "VolumeCopied",
        "A volume was made for another namespace, name or domain. No member starts on it, because it would join the original cluster.";
    Detaching => "Detaching",
        "A copy of another cluster gets an identity of its own.";
    DataUnreadable => "DataUnreadable",
        "The data of a member are corrupt.";
    CatchingUp => "CatchingUp",
        "A new member receives the log.";
    ScalingOut => "ScalingOut",
        "There are fewer members than the spec requests.";
    ScalingIn => "ScalingIn",
        "There are more members than the spec requests.";
    EvenMembers => "EvenMembers",
        "An even number of members tolerates no more failures than one member less.";
    MemberAway => "MemberAway",
        "A member is unreachable.";
    MemberHalted => "MemberHalted",
        "A member is stopped because `haltedMember` names it.";
    LeaderEnding => "LeaderEnding",
        "The leader's pod is terminating, so another member becomes the leader.";
    PreferredZone => "PreferredZone",
        "The leader moves to a zone that `scheduling.leaderZones` prefers.";
    Updating => "Updating",
        "Members are being updated to the present spec.";
    WaitingForPods => "WaitingForPods",
        "Waiting until the pods have started and reported the content of their volumes.";
    NoQuorum => "NoQuorum",
        "No quorum of members is reachable.";
    QuorumAtRisk => "QuorumAtRisk",
        "The next step would leave too few reachable members.";
    OneAtATime => "OneAtATime",
        "Another member is unreachable or still starting.";
    IdentityInUse => "IdentityInUse",
        "The next step would use the identity or data of a member twice.";
    Recovering => "Recovering",
        "The cluster is being recovered from the member that a MetaStoreTask names.";
    DryRun => "DryRun",
        "This was a dry run; nothing was changed.";
    Refused => "Refused",
        "The request is impossible or would cause damage.";
    BackupAwaited => "BackupAwaited",
        "The backup to restore does not exist or is incomplete.";
    Restoring => "Restoring",
        "A backup is being restored into the volume of the first member.";
    Migrating => "Migrating",
        "The data of another cluster are being migrated.";
    RestoreFailed => "RestoreFailed",
        "The data could not be restored. The logs of the Job `<cluster>-restore` have the cause; delete the Job to try again.";
    JobBlocked => "JobBlocked",
        "The Job of a backup, a restore or a migration cannot start.";
    BackingUp => "BackingUp",
        "A backup is being written or verified.";
    BackupFailed => "BackupFailed",
        "A backup could not be written or verified.";
    BackupStalled => "BackupStalled",
        "A running backup has made no progress for a long time.";
    Unproven => "Unproven",
        "A backup can be restored, but there was no hash to compare it with.";
    ChangesLost => "ChangesLost",
        "Changes since a backup can no longer be archived. A new backup is needed.";
    RolloutFailed => "RolloutFailed",
        "A member failed with the changed spec, so the change was reverted.";
    PodTemplateInvalid => "PodTemplateInvalid",
        "`pod.template` is invalid, or changes what it must not.";
    EnablingAuth => "EnablingAuth",
        "The port for passwords is opened as soon as authentication is enabled.";
    WaitingForProceed => "WaitingForProceed",
        "The last member is updated after your approval.";
    InterruptionForbidden => "InterruptionForbidden",
        "Members must restart, but `scheduling.forbidInterruption` forbids it.";
    AlarmRaised => "AlarmRaised",
        "A change waits until an alarm is disarmed.";
    VersionSkipped => "VersionSkipped",
        "The requested version is more than one minor version away from that of a member.";
    QuotaTooSmall => "QuotaTooSmall",
        "The requested quota is smaller than the data of a member.";
    MemoryLimitTooLow => "MemoryLimitTooLow",
        "The memory limit is lower than what a member needs for its data and clients.";
    NodeUnreachable => "NodeUnreachable",
        "A pod cannot terminate because its node is unreachable.";
    DataKept => "DataKept",
        "A volume has data from before a recovery or of a deleted cluster. Delete its claim to replace it with a new member.";
    CertManagerMissing => "CertManagerMissing",
        "The spec requests cert-manager, which is not installed.";
    NoClientAuthority => "NoClientAuthority",
        "The cluster has no CA that can sign the certificate of a user.";
    CertificateEnding => "CertificateEnding",
        "A certificate expires soon and has not been renewed.";
    SharedAuthority => "SharedAuthority",
        "Clients and members have certificates of the same CA, so a client could act as a member.";
    RotatingAuthority => "RotatingAuthority",
        "A CA is being replaced.";
    FormerAuthorityTrusted => "FormerAuthorityTrusted",
        "A CA was replaced. The former one remains trusted until its client certificates have expired.";
    ChangingIssuer => "ChangingIssuer",
        "The cluster moves to another issuer of certificates.";
    IssuerUnapproved => "IssuerUnapproved",
        "Clients have certificates of another issuer. Members use it after your approval.";
    IntroducingTls => "IntroducingTls",
        "TLS is being enabled, one member at a time.";
    Requested => "Requested",
        "A MetaStoreTask requests it.";
    TimedOut => "TimedOut",
        "The task did not finish within an hour.";
    AlreadyRun => "AlreadyRun",
        "A task with this name and spec has already run.";
    NoSpace => "NoSpace",
        "The data have reached the quota, so writes are rejected.";
    Corrupt => "Corrupt",
        "Members have inconsistent data, so writes are rejected.";
    Defragmenting => "Defragmenting",
        "Members are being defragmented.";
    GrowingVolumes => "GrowingVolumes",
        "Volumes are being expanded to the requested size.";
    VolumeFixed => "VolumeFixed",
        "A volume cannot be expanded.";
    ReplacingVolumes => "ReplacingVolumes",
        "Volumes are being replaced with volumes of the requested storage class and size, one at a time.";
    VolumeTooSmall => "VolumeTooSmall",
        "The requested size of volumes is too small for the data of a member.";
}
