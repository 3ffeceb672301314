//! The observation: the state of a cluster at one moment. The operator fills an [`ObservedCluster`]
//! at the start of each reconcile pass, and all decisions in this crate are computed from it. What
//! could not be determined is represented as a value, such as `None`, and not as an error.

mod conflict;
mod countdown;
mod issuer;
mod job;
mod maintenance;
mod node;
mod pod;
mod restore;
mod task;
mod tls;

use std::collections::{BTreeMap, BTreeSet};

use metastore_crd::{MetaStoreClusterSpec, RolloutStatus, TaskRecord};
use metastore_member_id::MemberId;

pub use conflict::{ConflictCause, ObjectConflict};
pub use countdown::Countdown;
pub use issuer::{ExpiredCertificates, IssuerChange};
pub(crate) use issuer::{has_no_serving_member, starts_with_new_certificates};
pub use job::{BackupJob, ContainerResult, JobInputs};
pub(crate) use maintenance::is_stable_member;
pub use maintenance::{
    Alarm, AlarmKind, DataHash, DatabaseSize, DiskUsage, MaintenanceState, RevisionAt,
};
pub use node::{FreeVolume, Node, Nodes, is_node_down};
pub use pod::{Claim, Damage, IsolationPod, Pod, PodProblem, StatefulSetState, VolumeContent};
pub(crate) use restore::is_data_being_replaced;
pub use restore::{
    BackupFile, BackupSearch, InPlaceRestore, MigrationPod, MigrationReport, RestoreProgress,
};
pub(crate) use task::DestructiveKind;
pub use task::{Task, TaskKind, TaskPriority};
pub use tls::{AcceptedSchemes, PeerScheme, Scheme, TlsObservation, TlsRollout};

/// Number of a member's pod in its StatefulSet.
pub type Ordinal = i32;

/// The observed state of a cluster.
#[derive(Clone, Debug)]
pub struct ObservedCluster {
    pub cluster: ClusterObject,
    pub record: RecordedState,
    /// Hash of the pod template that the members should run. This is the template for the spec
    /// (`build::template_hash`). While a change by a new operator version is deferred, it is the
    /// current template (`rollout::defer_operator_change`).
    pub template: String,
    /// The StatefulSet; `None` if it does not exist.
    pub set: Option<StatefulSetState>,
    pub pods: BTreeMap<Ordinal, Pod>,
    /// The members' claims, including those without a pod.
    pub claims: BTreeMap<Ordinal, Claim>,
    /// `None` if the operator may not read nodes.
    pub nodes: Option<Nodes>,
    /// The members according to a quorum; `None` if no quorum responds. The decisions of this crate
    /// test `members.is_none()` to find out whether the cluster has no reachable quorum.
    pub members: Option<Vec<Member>>,
    /// The last log entry of each member, as far as it is known. It is observed while there is no
    /// quorum.
    pub last_log_ids: BTreeMap<Ordinal, LastLogId>,
    /// Ordinal of the survivor from which a user requested to recover the cluster.
    pub requested_survivor: Option<Ordinal>,
    pub isolation_pod: Option<IsolationPod>,
    /// Progress of restoring or migrating the initial data; `None` if the cluster has none, or is
    /// bootstrapped already.
    pub restoration: Option<RestoreProgress>,
    /// Progress of an in-place restore, or of the Job that detaches a copy; `None` unless a task
    /// has started one of them.
    pub in_place_restore: Option<InPlaceRestore>,
    /// The existing Jobs of `restoration` and `in_place_restore`.
    pub restore_jobs: Vec<BackupJob>,
    /// Location of the backup that is being restored, if it was found by the name of its cluster.
    pub selected_backup: Option<String>,
    /// UID of the pod whose node a user has declared as shut down, in the task `replaceMember`.
    /// That pod may be deleted by force.
    pub fenced: Option<String>,
    /// The user's active task, if any.
    pub task: Option<Task>,
    /// `minAvailable` of the current disruption budget, which was computed from the last known
    /// members. It is 0 while a quorum responds, or after the spec changed, because then the value
    /// is not needed.
    pub min_available: usize,
    /// The current time, the alarms, the sizes of the databases and the like.
    pub maintenance: MaintenanceState,
    /// Objects that are known to be in the way, invalid or refused before anything is written.
    pub conflicts: Vec<ObjectConflict>,
    /// The DNS domain of this Kubernetes, if no name in the spec's `clusterDomain` can be resolved.
    pub actual_domain: Option<String>,
}

/// Revision of the code that creates the pod template from a spec. Add a revision when that code
/// starts to create another template for an unchanged spec. Existing clusters then keep their
/// template, even if the version of the operator remains the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TemplateRevision {
    /// The init containers have fixed resources.
    FixedInitResources = 1,
    /// The password port also serves while authentication is disabled.
    OpenPasswordPort,
    Current,
}

/// The user's MetaStoreCluster.
#[derive(Clone, Debug)]
pub struct ClusterObject {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    /// Unix time.
    pub created: i64,
    pub generation: i64,
    /// Image of the members if the spec has none.
    pub default_image: String,
    /// Whether Kubernetes assigns the IDs of user and group to the pods, as OpenShift does.
    /// Otherwise they have fixed ones.
    pub has_assigned_ids: bool,
    /// The revision of the code with which the pod template is built. It has nothing to do with the
    /// revisions of keys. See `rollout::template_revision`.
    pub template_revision: TemplateRevision,
    /// Whether the members require passwords. It is observed only if the spec requests
    /// `tls.client.passwordPort`.
    pub has_enabled_auth: bool,
    /// Value of the annotation `user_annotations::APPROVE_ROLLOUT`.
    pub rollout_approval: Option<String>,
    /// Whether the annotation `user_annotations::FINISH_MIGRATION` declares that the source's
    /// clients are stopped.
    pub switch_over: bool,
    /// The spec, already validated by the API server.
    pub spec: MetaStoreClusterSpec,
    /// How far TLS has been enabled.
    pub tls_rollout: TlsRollout,
    /// The change of the issuer of certificates. The spec has the current issuer.
    pub issuer_change: IssuerChange,
}

impl ClusterObject {
    /// Returns the name of an ordinal's pod, which is also the member's name.
    pub fn name_of(&self, ordinal: Ordinal) -> String {
        format!("{}-{ordinal}", self.name)
    }
}

/// The record that the operator keeps in the cluster's status. It has the facts that cannot be
/// observed anywhere else.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedState {
    /// The cluster ID, once the cluster has responded.
    pub cluster_id: Option<u64>,
    /// Ordinals of the members when a quorum last responded.
    pub members: BTreeSet<Ordinal>,
    /// The ordinals in `members` that were learners then. A learner may have been promoted since.
    pub learners: BTreeSet<Ordinal>,
    /// The volume that each ordinal may start a member on.
    pub volumes: BTreeMap<Ordinal, VolumeIdentity>,
    /// Incarnation of the data that the cluster uses. It is 0 at first, and grows with each
    /// in-place restore.
    pub incarnation: i64,
    /// The newest revision that clients may have seen; 0 if unknown.
    pub revision: i64,
    /// The member from which the cluster is being recovered, until a quorum responds again.
    pub survivor: Option<Ordinal>,
    /// UIDs of claims with data from before a recovery.
    pub retained_claims: BTreeSet<String>,
    /// Whether the operator has deleted the StatefulSet in order to recreate it.
    pub has_orphaned_pods: bool,
    /// Whether an operation was in progress in the last reconcile pass
    /// ([`crate::current_operation`]).
    pub had_operation: bool,
    /// The kind of that operation, which is the name of a reason.
    pub operation_kind: Option<String>,
    /// For how long members have been unable to run on their nodes, and the announced deletions of
    /// their volumes.
    pub countdowns: BTreeMap<Ordinal, Countdown>,
    /// The last template that all members ran, a change that has failed since, and the templates of
    /// earlier operator versions.
    pub rollout: RolloutStatus,
    /// Tasks that have run (`task::history`).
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
        let survivor = self.survivor?;
        let is_only_member = self.members.iter().eq([&survivor]);
        if is_only_member {
            return None;
        }
        Some(survivor)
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

/// A member, as the cluster's own list of members describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: MemberId,
    /// The ordinal in the member's peer URL.
    pub ordinal: Ordinal,
    pub is_learner: bool,
    pub is_leader: bool,
    /// How the other members connect to this member.
    pub peer_scheme: PeerScheme,
    pub health: Health,
}

/// The last entry of a member's log. The member with the greatest last entry has all acknowledged
/// writes that still exist. Raft compares logs in the same way in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastLogId {
    pub term: u64,
    pub index: u64,
}

impl LastLogId {
    /// Returns the minimum number of entries that this log lacks compared with one that ends at
    /// `greatest`.
    pub fn entries_behind(self, greatest: Self) -> u64 {
        let missing = greatest.index.saturating_sub(self.index);
        // The other log may be shorter and still contain entries of a later leader.
        if greatest.term > self.term {
            return missing.max(1);
        }
        missing
    }
}

/// Health of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The member did not respond, or takes no part in the cluster because its files are gone.
    Unreachable,
    /// The member votes, but cannot read all of its data.
    Damaged,
    /// The member is far behind the leader.
    Lagging,
    /// The member is up to date.
    Healthy,
}

impl ObservedCluster {
    /// Returns the newest revision that clients may have seen; 0 if unknown. The status records it,
    /// so it is known even if no member is left.
    pub fn last_known_revision(&self) -> i64 {
        self.record.revision.max(self.maintenance.revision)
    }

    /// Returns whether the StatefulSet still uses data that an in-place restore has replaced.
    pub(crate) fn is_on_replaced_data(&self) -> bool {
        let set = self.set.as_ref();
        set.is_some_and(|set| set.incarnation < self.record.incarnation)
    }

    /// Returns the members according to a quorum; none if no quorum responds.
    pub fn known_members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().flatten()
    }

    pub(crate) fn member_by_id(&self, id: MemberId) -> Option<&Member> {
        self.known_members().find(|member| member.id == id)
    }

    pub fn member(&self, ordinal: Ordinal) -> Option<&Member> {
        self.known_members()
            .find(|member| member.ordinal == ordinal)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.known_members().filter(|member| !member.is_learner)
    }

    /// Returns the incarnation for the pods of a new StatefulSet. If pods of the former StatefulSet
    /// remain, it is the oldest incarnation among them, and otherwise the recorded one.
    pub fn incarnation(&self) -> i64 {
        let remaining = self.pods.values().map(|pod| pod.incarnation);
        remaining.min().unwrap_or(self.record.incarnation)
    }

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

    pub(crate) fn names_of(&self, ordinals: impl IntoIterator<Item = Ordinal>) -> Vec<String> {
        let ordinals = ordinals.into_iter();
        ordinals.map(|ordinal| self.name_of(ordinal)).collect()
    }

    /// Returns whether the volume of an ordinal will be deleted when its pod ends.
    pub(crate) fn is_volume_terminating(&self, ordinal: Ordinal) -> bool {
        let claim = self.claims.get(&ordinal);
        claim.is_some_and(|claim| claim.is_terminating)
    }

    /// Returns whether the claim with this UID has data from before a recovery. If the cluster was
    /// recreated, only the claim's annotation shows that.
    pub(crate) fn is_retained(&self, uid: &str) -> bool {
        let is_marked = |claim: &Claim| claim.has_retained_annotation && claim.uid == uid;
        self.record.retained_claims.contains(uid) || self.claims.values().any(is_marked)
    }
}
