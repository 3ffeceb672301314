//! The reasons that the operator gives in events, conditions and metrics. Each row of the table has
//! a variant of [`Reason`], its public name, and the sentence that a condition shows unless there
//! are details for the particular cluster.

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

// Users depend on these names, so they stay the same when a variant is renamed. That is why some
// differ from their variants.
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
        "A volume already contains data, perhaps of a deleted cluster with the same name. The cluster continues with it when its members respond.";
    VolumeLost => "VolumeLost",
        "The volume of a member is lost.";
    VolumeLeaving => "VolumeLeaving",
        "A claim is terminating, and its volume will be deleted with the pod that still uses it.";
    VolumeCopied => "VolumeCopied",
        "A volume was made for another namespace, name or domain. No member starts on it, because it would join the original cluster.";
    Detaching => "Detaching",
        "A copy of another cluster gets an identity of its own.";
    DataUnreadable => "DataUnreadable",
        "The data of a member is corrupt.";
    HistoryDiverged => "HistoryDiverged",
        "A member has another history than the others, and is kept until a user replaces it.";
    CatchingUp => "CatchingUp",
        "A new member receives the log.";
    ScalingOut => "ScalingOut",
        "There are fewer members than the spec requests.";
    ReplacingMember => "ReplacingMember",
        "A new member takes the place of one that was removed.";
    ScalingIn => "ScalingIn",
        "There are more members than the spec requests.";
    EvenMembers => "EvenMembers",
        "An even number of members tolerates no more failures than one member less.";
    MemberAway => "MemberAway",
        "A member is unreachable.";
    PodNotReady => "PodNotReady",
        "A member responds, but its pod is not ready, so the Service sends it no clients.";
    MemberHalted => "MemberHalted",
        "A member is stopped because `haltedMember` names it.";
    LeaderEnding => "LeaderEnding",
        "The leader's pod is terminating, so another member becomes the leader.";
    PreferredZone => "PreferredZone",
        "The leader moves to a zone that `scheduling.leaderZones` prefers.";
    Updating => "Updating",
        "Members are being updated to the current spec.";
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
        "The data of another cluster is being migrated.";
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
    WaitingForApproval => "WaitingForProceed",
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
    NodeDown => "NodeDown",
        "The node of a member is not ready.";
    NodeCordoned => "NodeCordoned",
        "The leader's node is cordoned or not ready, so another member becomes the leader.";
    VolumeStranded => "VolumeStranded",
        "The local volume of a member is on a node that is deleted, or cannot run its pod.";
    MovingMembers => "MovingMembers",
        "A member gives up its volume, and is rebuilt on another node.";
    VolumeExpiring => "VolumeExpiring",
        "The volume of a member that cannot run on its node will be deleted.";
    NodesRemovable => "NodesRemovable",
        "An autoscaler could remove a node with a local volume that the cluster cannot lose.";
    NoSpareMember => "NoSpareMember",
        "The failure of one member would end the quorum.";
    SharedNode => "SharedNode",
        "The failure of one node would end the quorum.";
    SharedZone => "SharedZone",
        "The failure of one zone would end the quorum.";
    NodeUnreachable => "NodeUnreachable",
        "A pod cannot terminate because its node is unreachable.";
    DataRetained => "DataKept",
        "A volume has data from before a recovery or of a deleted cluster. Delete its claim to replace it with a new member.";
    CertManagerMissing => "CertManagerMissing",
        "The spec requests cert-manager, which is not installed.";
    PolicyMissing => "PolicyMissing",
        "No admission policy is known to enforce `deletionProtection`.";
    NoClientCa => "NoClientAuthority",
        "The cluster has no CA that can sign the certificate of a user.";
    CertificateEnding => "CertificateEnding",
        "A certificate expires soon and has not been renewed.";
    SharedCa => "SharedAuthority",
        "Clients and members have certificates of the same CA, so a client could act as a member.";
    RotatingCa => "RotatingAuthority",
        "A CA is being replaced.";
    FormerCaTrusted => "FormerAuthorityTrusted",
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
        "The data has reached the quota, so writes are rejected.";
    StoreFull => "StoreFull",
        "The current data fills the quota, so writes that need more space are rejected.";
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
