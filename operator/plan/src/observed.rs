//! The state of a cluster at one moment. What could not be determined is represented as a value, not as an error.

use std::collections::{BTreeMap, BTreeSet};

use metastore_crd::{MetaStoreClusterSpec, Metadata, RolloutStatus, TaskRecord};

use crate::backup::BackupFile;
use crate::job::BackupJob;
use crate::migration::MigrationPod;
use crate::{
    IssuerChange, MaintenanceState, ObjectConflict, PeerScheme, PodProblem, Task, TlsRollout,
};

/// Number of a member's pod in its StatefulSet.
pub type Ordinal = i32;

/// The observed state of a cluster.
#[derive(Clone, Debug)]
pub struct ObservedCluster {
    /// The user's MetaStoreCluster.
    pub cluster: ClusterObject,
    /// The operator's record from the status.
    pub record: RecordedState,
    /// Hash of the template for the spec ([`crate::build::template_hash`]), or of the present template while a change
    /// by a new operator version is deferred ([`crate::rollout::defer_operator_change`]).
    pub template: String,
    /// The StatefulSet, if it exists.
    pub set: Option<StatefulSetState>,
    /// The members' pods.
    pub pods: BTreeMap<Ordinal, Pod>,
    /// The members' claims, including those without a pod.
    pub claims: BTreeMap<Ordinal, Claim>,
    /// The members according to a quorum; `None` if no quorum responds.
    pub members: Option<Vec<Member>>,
    /// Last log entries of members without a quorum, as far as they are known.
    pub last_log_ids: BTreeMap<Ordinal, LastLogId>,
    /// Ordinal of the survivor from which a user requested to recover the cluster.
    pub requested_survivor: Option<Ordinal>,
    /// The pod in which a survivor becomes the only member.
    pub isolation_pod: Option<IsolationPod>,
    /// Progress of restoring or migrating the initial data; `None` if the cluster has none, or is bootstrapped already.
    pub restoration: Option<RestoreProgress>,
    /// Progress of an in-place restore; `None` unless a task has started one, or the Job that detaches a copy.
    pub in_place_restore: Option<InPlaceRestore>,
    /// The existing Jobs of both.
    pub restore_jobs: Vec<BackupJob>,
    /// Location of the backup that is being restored, if it was found by the name of its cluster.
    pub selected_backup: Option<String>,
    /// UID of the pod whose node a user declared as shut down.
    pub fenced: Option<String>,
    /// The user's active task, if any.
    pub task: Option<Task>,
    /// `minAvailable` of the present disruption budget, which was computed from the last known members. It is 0 while a
    /// quorum responds, or after the spec changed, because then the value is not needed.
    pub min_available: usize,
    /// State that maintenance needs.
    pub maintenance: MaintenanceState,
    /// Objects that could not be created or updated in this reconcile pass.
    pub conflicts: Vec<ObjectConflict>,
    /// The DNS domain of this Kubernetes, if no name in the spec's `clusterDomain` can be resolved.
    pub actual_domain: Option<String>,
}

/// The user's MetaStoreCluster.
#[derive(Clone, Debug)]
pub struct ClusterObject {
    /// Its name.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
    /// Its UID.
    pub uid: String,
    /// Its creation time, in seconds since 1970.
    pub created: i64,
    /// Generation of the spec.
    pub generation: i64,
    /// Image of the members if the spec has none.
    pub default_image: String,
    /// Whether Kubernetes assigns the IDs of user and group to the pods, as OpenShift does. Otherwise they have fixed ones.
    pub has_assigned_ids: bool,
    /// Whether the init containers keep the fixed resources that earlier operators gave them
    /// ([`crate::rollout::has_fixed_init_resources`]).
    pub has_fixed_init_resources: bool,
    /// Whether the members require passwords. It is observed only if the spec requests `tls.client.passwordPort`.
    pub has_enabled_auth: bool,
    /// Value of the annotation [`crate::user_annotations::APPROVE_ROLLOUT`].
    pub proceed: Option<String>,
    /// Whether the annotation [`crate::user_annotations::FINISH_MIGRATION`] declares that the source's clients are stopped.
    pub switch_over: bool,
    /// The spec, already validated by the API server.
    pub spec: MetaStoreClusterSpec,
    /// Progress of enabling TLS.
    pub tls_rollout: TlsRollout,
    /// The change of the issuer of certificates. The spec has the present issuer.
    pub issuer_change: IssuerChange,
}

impl ClusterObject {
    /// Returns the name of an ordinal's pod, which is also the member's name.
    pub fn name_of(&self, ordinal: Ordinal) -> String {
        format!("{}-{ordinal}", self.name)
    }
}

/// The operator's record in the status: facts that cannot be observed anywhere else.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedState {
    /// The cluster ID, once the cluster has responded.
    pub cluster_id: Option<u64>,
    /// Ordinals of the members when a quorum last responded.
    pub members: BTreeSet<Ordinal>,
    /// The volume that each ordinal may start a member on.
    pub volumes: BTreeMap<Ordinal, VolumeIdentity>,
    /// Number of the data that the cluster uses. It starts at 0 and grows with each in-place restore.
    pub incarnation: i64,
    /// The newest revision that clients may have seen; 0 if unknown.
    pub revision: i64,
    /// The member from which the cluster is being recovered, until a quorum responds again.
    pub survivor: Option<Ordinal>,
    /// UIDs of claims with data from before a recovery.
    pub retained_claims: BTreeSet<String>,
    /// Whether the operator has deleted the StatefulSet in order to recreate it.
    pub has_orphaned_pods: bool,
    /// Whether an operation was in progress in the last reconcile pass ([`crate::current_operation`]).
    pub had_operation: bool,
    /// The last template that all members ran, a change that has failed since, and the templates of earlier operator
    /// versions.
    pub rollout: RolloutStatus,
    /// Tasks that have run ([`crate::task::history`]).
    pub tasks: Vec<TaskRecord>,
}

impl RecordedState {
    /// Returns whether the cluster is bootstrapped, or about to be.
    pub fn is_bootstrapped(&self) -> bool {
        self.cluster_id.is_some() || !self.volumes.is_empty()
    }

    /// Returns the number of pods that the members, or the initial members, need.
    pub fn required_pods(&self) -> i32 {
        let last_volume = self.volumes.last_key_value().map(|(ordinal, _)| ordinal);
        self.members
            .last()
            .or(last_volume)
            .map_or(0, |last| last + 1)
    }

    /// Returns the survivor if it still has to become the only member.
    pub fn pending_survivor(&self) -> Option<Ordinal> {
        self.survivor
            .filter(|survivor| !self.members.iter().eq([survivor]))
    }
}

/// An initially empty volume, and the member that it was assigned to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeIdentity {
    /// The volume's own ID.
    pub volume: String,
    /// Number of initial members, if the volume belongs to one of them.
    pub initial_members: Option<i32>,
}

/// The StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSetState {
    /// Number of its pods.
    pub replicas: i32,
    /// Hash of its pod template.
    pub template: String,
    /// Number of the data that its pods use: see [`RecordedState::incarnation`].
    pub incarnation: i64,
    /// Size of the volumes in its claim template, in bytes.
    pub storage: i64,
    /// Storage class in its claim template, if any.
    pub class: Option<String>,
    /// Whether its claims record the requested storage class. Those of older operators do not.
    pub records_class: bool,
    /// Labels and annotations of `extraMetadata` in its claim template.
    pub claim_metadata: Metadata,
    /// Ordinal of the pod that must not start its member.
    pub halted: Option<Ordinal>,
}

/// The pod of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    /// Its UID.
    pub uid: String,
    /// Its creation time, in seconds since 1970.
    pub created: i64,
    /// Hash of the template from which it was created.
    pub template: String,
    /// Number of the data that it uses: see [`RecordedState::incarnation`].
    pub incarnation: i64,
    /// Whether its annotation prevents it from starting its member.
    pub halted: bool,
    /// Whether it is terminating, or will be together with a deleted cluster of the same name.
    pub is_terminating: bool,
    /// Whether it is ready.
    pub ready: bool,
    /// Whether it has been ready for so long that it is unlikely to crash soon.
    pub is_available: bool,
    /// Why it does not run, according to the kubelet or because it did not become ready in time.
    pub failure: Option<String>,
    /// What prevents it from running at present. Unlike a failure, this reverts no change: it may resolve by itself.
    pub problem: Option<PodProblem>,
    /// Whether it crashes repeatedly because the data on its volume are corrupt.
    pub has_corrupt_data: bool,
    /// Name of its unreachable node, if the pod should have terminated already.
    pub unreachable_node: Option<String>,
    /// The zone of its node, if Kubernetes reports it.
    pub zone: Option<String>,
    /// Its version of MetaStore.
    pub version: String,
    /// Content of the volume, as the first init container reported it.
    pub volume: VolumeContent,
    /// ID of the empty volume that was assigned to it.
    pub assigned_volume: Option<String>,
    /// The initial members in its annotation, including itself.
    pub peers: BTreeSet<Ordinal>,
}

impl Pod {
    /// Returns whether the pod's volume contains a member's data, as far as is known.
    pub fn has_data(&self) -> bool {
        match &self.volume {
            VolumeContent::Unknown | VolumeContent::Copied(_) => false,
            // The volume was empty when the pod started, and has been assigned to a member since.
            VolumeContent::Blank(volume) => self.assigned_volume.as_ref() == Some(volume),
            VolumeContent::Member(_) => true,
        }
    }

    /// Returns whether the volume contains data from which a member can run.
    pub(crate) fn has_readable_data(&self) -> bool {
        self.has_data() && !self.has_corrupt_data
    }
}

/// The pod in which a survivor becomes the only member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsolationPod {
    /// Its UID.
    pub uid: String,
    /// Whether its scheduling gate is removed.
    pub may_start: bool,
    /// Whether its member serves.
    pub ready: bool,
    /// Whether it is terminating.
    pub is_terminating: bool,
}

/// Progress of a restore or migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreProgress {
    /// The backup does not exist, or is not complete.
    WaitingForBackup,
    /// The backup can be restored.
    Ready(BackupFile),
    /// The migration has not started.
    MigrationPending,
    /// The migration is running.
    Migrating(MigrationPod),
    /// The backup is being restored.
    Running,
    /// The restore failed with this error.
    Failed(String),
    /// The data are complete on the volume with this ID.
    Done(String),
}

/// Progress of an in-place restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InPlaceRestore {
    /// The test that restores the backup and discards the result.
    pub trial: RestoreProgress,
    /// The restore next to the first member's data.
    pub restoration: RestoreProgress,
}

impl InPlaceRestore {
    /// Returns whether the backup is known to be restorable.
    pub fn is_possible(&self) -> bool {
        let has_started = matches!(
            self.restoration,
            RestoreProgress::Running | RestoreProgress::Done(_)
        );
        has_started || matches!(self.trial, RestoreProgress::Done(_))
    }
}

/// Content of a member's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeContent {
    /// Not reported yet.
    Unknown,
    /// Empty except for the volume's own ID when the pod started. This is not checked again while the pod exists.
    Blank(String),
    /// The data of the member with this ID.
    Member(u64),
    /// The data of a member with this DNS name, which is not the pod's.
    Copied(String),
}

/// The PersistentVolumeClaim of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// Its UID.
    pub uid: String,
    /// Its creation time, in seconds since 1970.
    pub created: i64,
    /// Whether it is terminating, or will be soon. It exists as long as a pod uses it, and its volume is deleted with
    /// that pod.
    pub is_terminating: bool,
    /// Requested size in bytes.
    pub requested: i64,
    /// Size of its volume in bytes; 0 while it has none.
    pub capacity: i64,
    /// The size in its annotation [`crate::build::SIZE_ANNOTATION`], in bytes.
    pub recorded_size: Option<i64>,
    /// Whether it requests an existing volume or the data of one, such as a volume snapshot.
    pub has_source: bool,
    /// The requested storage class.
    pub class: Option<String>,
    /// Whether its annotation records that the spec has requested this class.
    pub records_class: bool,
    /// The actual storage class. An admission controller may have replaced the requested one.
    pub actual_class: Option<String>,
    /// Time since which the file system waits to be resized by the kubelet, in seconds since 1970.
    pub pending_since: Option<i64>,
    /// Why it cannot be expanded to the size in the spec.
    pub expansion_error: Option<String>,
    /// Whether the cluster owns it, so that Kubernetes deletes it with the cluster.
    pub owned: bool,
    /// Whether its annotation marks data from before a recovery.
    pub has_kept_annotation: bool,
    /// Whether its annotation records that a member of this cluster uses it.
    pub has_used_by_annotation: bool,
    /// DNS name of the member for which its volume was made, according to its annotation.
    pub host: Option<String>,
}

/// A member according to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its ID.
    pub id: u64,
    /// The ordinal in its peer URL.
    pub ordinal: Ordinal,
    /// Whether it is a learner.
    pub learner: bool,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// How the other members connect to it.
    pub peer_scheme: PeerScheme,
    /// Its health.
    pub health: Health,
}

/// The last entry of a member's log. The member with the greatest one has all acknowledged writes that remain: raft
/// compares logs in the same way in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastLogId {
    /// Term of the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

impl LastLogId {
    /// Returns the minimum number of entries that this log lacks compared with one that ends at `greatest`.
    pub fn entries_behind(self, greatest: Self) -> u64 {
        let missing = greatest.index.saturating_sub(self.index);
        // The other log may be shorter and still contain entries of a later leader.
        missing.max(u64::from(greatest.term > self.term))
    }
}

/// Health of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// It did not respond.
    Unreachable,
    /// It is far behind the leader.
    Lagging,
    /// It is up to date.
    Healthy,
}

impl ObservedCluster {
    /// Returns the newest revision that clients may have seen; 0 if unknown. The record has it even if no member is
    /// left.
    pub fn last_known_revision(&self) -> i64 {
        self.record.revision.max(self.maintenance.revision)
    }

    /// Returns whether the StatefulSet still uses data that an in-place restore has replaced.
    pub(crate) fn is_on_replaced_data(&self) -> bool {
        let set = self.set.as_ref();
        set.is_some_and(|set| set.incarnation < self.record.incarnation)
    }

    /// Returns the member with this ordinal.
    pub fn member(&self, ordinal: Ordinal) -> Option<&Member> {
        self.members
            .iter()
            .flatten()
            .find(|member| member.ordinal == ordinal)
    }

    /// Returns the voting members.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .flatten()
            .filter(|member| !member.learner)
    }

    /// Returns the incarnation for the pods of a new StatefulSet: that of the remaining pods, if there are any.
    pub fn incarnation(&self) -> i64 {
        let remaining = self.pods.values().map(|pod| pod.incarnation);
        remaining.min().unwrap_or(self.record.incarnation)
    }

    /// Returns the requested number of members.
    pub fn desired_members(&self) -> i32 {
        self.cluster.spec.replicas
    }

    /// Returns whether the requested number of members tolerates a failure.
    pub(crate) fn tolerates_failure(&self) -> bool {
        self.desired_members() > 2
    }

    /// See [`ClusterObject::name_of`].
    pub fn name_of(&self, ordinal: Ordinal) -> String {
        self.cluster.name_of(ordinal)
    }
}
