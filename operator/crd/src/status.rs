//! The status of a `MetaStoreCluster`, which the operator writes. Some fields only inform users.
//! Others are the operator's record of facts that it cannot observe anywhere else, such as the
//! volume of each member, and later reconcile passes rely on them. The doc comments on the types
//! are the descriptions in the CRD.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{IssuerStatus, RolloutStatus, TaskRecord};

/// The state of the cluster when the operator last reconciled it. Values that change continuously
/// may be 30 seconds old.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreClusterStatus {
    /// Generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Cluster ID, 16 hexadecimal digits; absent until the cluster is bootstrapped, and never
    /// removed afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The volume of each member. It is recorded before an empty volume is used, so that no volume
    /// is used twice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["ordinal".into()]))]
    pub volumes: Vec<VolumeStatus>,
    /// Identifies the data that the cluster uses: the start, as Unix time in seconds, of the
    /// MetaStoreTask that last replaced it with a backup; absent if there was none. It is recorded
    /// before any member uses the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<i64>,
    /// Ordinal of the member from which the cluster is being recovered. It is recorded before any
    /// pod is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survivor: Option<i32>,
    /// UIDs of claims with data from before a recovery. The operator never deletes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_claims: Vec<String>,
    /// Volumes of members that cannot run on their nodes, and when the operator deletes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["ordinal".into()]))]
    pub stranded_volumes: Vec<StrandedVolume>,
    /// Progress of the migration from another cluster (`bootstrap.migrate`); absent at all other
    /// times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationStatus>,
    /// Location of the backup that the last restore with `newest` has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected_backup: Option<String>,
    /// UID of the StatefulSet that was deleted without its pods in order to recreate it, which
    /// happens even if the cluster is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub let_go: Option<String>,
    /// Source of the members' certificates, and the change to another one; absent until the members
    /// use TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_issuer: Option<IssuerStatus>,
    /// The certificates of the members and the operator, in the order of their expiry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
    /// Whether the spec requests TLS and no member uses it yet. Until then `tls` can be corrected,
    /// or disabled again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_pending: bool,
    /// Record of rollouts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,
    /// MetaStoreTasks that have run, at most 512. One that is created again with the same name and
    /// spec is not run again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub task_history: Vec<TaskRecord>,
    /// The operator's last compaction: its revision and time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<RevisionAtTime>,
    /// Revisions at earlier times, if `autoCompaction` is based on time: the operator's own
    /// compactions remove no newer history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<RevisionAtTime>,
    /// The highest revision that any member has reported, including data that a backup has replaced
    /// since: clients may have seen it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Lowest version that a member runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Client URLs, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<String>,
    /// Name of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Members, by ordinal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<MemberStatus>,
    /// Number of pods.
    #[serde(default)]
    pub replicas: i32,
    /// Number of members that vote and serve.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Number of members that run what the spec requests.
    #[serde(default)]
    pub updated_members: i32,
    /// Ready and requested members, such as `3/3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Selector of the members' pods, for `/scale`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The operation in progress, from its first step to its last; absent if nothing is left to do
    /// or a user must act.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// Conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The volume of a member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStatus {
    /// Ordinal of the member's pod.
    pub ordinal: i32,
    /// ID that the volume generated when it was empty.
    pub id: String,
    /// Number of initial members, if this is one of them; absent if it joined later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founders: Option<i32>,
}

/// The volume of a member that cannot run on its node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StrandedVolume {
    /// Ordinal of the member's pod.
    pub ordinal: i32,
    /// Name of the volume's claim.
    pub claim: String,
    /// UID of the volume's claim.
    pub claim_uid: String,
    /// Why the member cannot run there.
    pub cause: StrandedCause,
    /// Time from which the delay counts. It moves forward by the time that does not count.
    pub since: Time,
    /// Time since which the delay does not count, for example because there is no quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_at: Option<Time>,
    /// Earliest time at which the volume is deleted; absent while it is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_time: Option<Time>,
}

/// Why a member cannot run on its node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrandedCause {
    /// The Node is deleted.
    NodeDeleted,
    /// The node is not ready.
    NodeDown,
    /// The pod is pending, because the node does not accept it.
    Excluded,
    /// The pod serves, and has to restart. The node would not accept the next one.
    Misplaced,
    /// The kubelet reports that the volume's path does not exist.
    PathMissing,
}

/// The expiry of a certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CertificateStatus {
    /// The Secret that contains it.
    pub secret: String,
    /// `tls.crt`, or `ca.crt` for the certificate of its CA.
    pub file: String,
    /// Time when it expires.
    pub not_after: Time,
}

/// Progress of a migration.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MigrationStatus {
    /// The newest replicated revision; absent until the initial copy is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Time when a newer revision was last found. It advances as long as the source receives
    /// writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_write_time: Option<Time>,
}

/// A revision and its time.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RevisionAtTime {
    /// The revision.
    pub revision: i64,
    /// Time when it was the newest one, or when the cluster was compacted to it.
    pub time: Time,
}

/// A member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the member, which is also that of its pod.
    pub name: String,
    /// Ordinal of the member's pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordinal: Option<i32>,
    /// ID of the member, 16 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Role in the cluster; absent while the member is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<MemberRole>,
    /// Whether it was a learner when a quorum last responded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learner: bool,
    /// Node of its pod, or else of its local volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Zone of that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Version that it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Size of its data in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub db_size_bytes: Option<i64>,
    /// Number of log entries that it lags behind the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// Time of its last defragmentation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_defragment_time: Option<Time>,
}

/// Role of a member in its cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// Orders all writes.
    Leader,
    /// Votes.
    Follower,
    /// Receives the log and does not vote yet.
    Learner,
}

/// The operation in progress.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// The purpose, such as `ScalingOut`.
    pub kind: String,
    /// The last step, such as `AddLearner`. It may not have taken effect yet.
    pub step: String,
    /// The member that this step changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Start time of the operation.
    pub started_at: Time,
}
