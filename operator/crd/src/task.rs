//! The custom resource `MetaStoreTask`, with which a user requests a one-time operation on a
//! cluster. The operator runs the tasks of a cluster one at a time, and reports the result in the
//! task's status. The doc comments on the types are the descriptions in the CRD.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::BackupSource;
use crate::destination::default_revision_bump;

/// A one-time operation on a cluster. The spec contains exactly one.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "metastore.io",
    version = "v1alpha1",
    kind = "MetaStoreTask",
    shortname = "mst",
    category = "metastore",
    namespaced,
    status = "TaskStatus",
    derive = "PartialEq",
    doc = "A one-time operation on a cluster.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(
        name = "Succeeded",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Succeeded')].status"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Succeeded')].message",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(
    validation = Rule::new("self == oldSelf").message("a task is done once; create another one"),
    validation = Rule::new("[has(self.defragment), has(self.compact), has(self.moveLeader), has(self.replaceMember), \
        has(self.restore), has(self.recoverQuorum), has(self.detachCopy)].filter(named, named).size() == 1")
        .message("name one of defragment, compact, moveLeader, replaceMember, restore, recoverQuorum, detachCopy"),
)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreTaskSpec {
    /// The cluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster_name: String,
    /// Defragments members one by one, the leader last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defragment: Option<DefragmentMembers>,
    /// Compacts the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compact: Option<Compact>,
    /// Transfers leadership to another member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub move_leader: Option<MoveLeader>,
    /// Replaces a member: it gets an empty volume and joins again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace_member: Option<ReplaceMember>,
    /// Replaces the data of the whole cluster with a backup. The cluster is unavailable meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreInPlace>,
    /// Recovers the cluster from one survivor after most members are permanently lost. Writes that
    /// the survivor has not received are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recover_quorum: Option<RecoverQuorum>,
    /// Makes a cluster on copied volumes independent of the original: it gets new IDs and keys, and
    /// the data of its first member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detach_copy: Option<DetachCopy>,
    /// Seconds after which the finished task is deleted.
    #[serde(default = "default_ttl_seconds")]
    #[schemars(range(min = 0))]
    pub ttl_seconds_after_finished: i64,
}

/// Which members are defragmented.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DefragmentMembers {
    /// Their ordinals; all if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 9), inner(range(min = 0, max = 8)))]
    pub ordinals: Vec<i32>,
}

/// How much history is removed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Compact {
    /// Number of revisions to keep before the current one.
    #[schemars(range(min = 0))]
    pub keep_revisions: i64,
}

/// The next leader.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MoveLeader {
    /// Ordinal of the member.
    #[schemars(range(min = 0, max = 8))]
    pub ordinal: i32,
}

/// The member to replace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ReplaceMember {
    /// Ordinal of the member.
    #[schemars(range(min = 0, max = 8))]
    pub ordinal: i32,
    /// Whether the member's node is known to be shut down. Its current pod is then deleted without
    /// confirmation by the node.
    #[serde(default)]
    pub fenced: bool,
}

/// The backup that replaces the cluster's data. The former data remain on the volumes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreInPlace {
    /// The backup.
    pub source: BackupSource,
    /// UID of the cluster, so that no other cluster is restored by mistake.
    #[schemars(length(min = 1, max = 64))]
    pub confirm: String,
}

/// How a cluster is recovered after most of its members are lost.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoverQuorum {
    /// Ordinal of the member whose data is used from now on.
    #[schemars(range(min = 0, max = 8))]
    pub survivor: i32,
    /// Number that is added to the revision, so that clients with a cache read all data again. 0
    /// keeps the revision and the history. The default is 1000000000 for a store of Kubernetes, and
    /// 0 for others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_000_000_000_000_i64))]
    pub revision_bump: Option<i64>,
    /// Only report what would be done and lost.
    #[serde(default)]
    pub dry_run: bool,
    /// UID of the cluster, so that no other cluster is recovered by mistake.
    #[schemars(length(min = 1, max = 64))]
    pub confirm: String,
}

/// How a copy of another cluster becomes independent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DetachCopy {
    /// Number that is added to the revision, so that clients of the original with a cache read all
    /// data again. 0 keeps the revision and the history.
    #[serde(default = "default_revision_bump")]
    #[schemars(range(min = 0))]
    pub revision_bump: i64,
}

/// Result of a task.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct TaskStatus {
    /// Generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Time when it finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// ID of the member to replace, 16 hexadecimal digits. The new member has another ID and is not
    /// replaced again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// UID of the pod whose node is shut down according to `fenced`: the pod at the start of the
    /// task. Later pods are not deleted without confirmation by their nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced_pod: Option<String>,
    /// Revision to compact to, as determined at the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// What a recovery continues from, and what it may lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// Conditions: `Succeeded`, `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// One run of a MetaStoreTask. It is recorded even after the task's object has been deleted, so
/// that the same task is not run twice.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TaskRecord {
    /// Name of the MetaStoreTask.
    pub name: String,
    /// Field of its spec that determines the operation, such as `restore`.
    pub kind: String,
    /// Hash of this field's content.
    pub spec_hash: String,
    /// UID of the MetaStoreTask that was run. Another one with this name and spec is not.
    pub uid: String,
    /// Start time; absent if the task was rejected before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Time when it finished; absent while it runs, and if it was deleted before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// Whether it succeeded; absent as `finishedAt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeded: Option<bool>,
}

/// What a recovery continues from, and what it may lose: writes that were acknowledged before
/// `quorumLostAt` and are not in `revision`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// Name of the surviving member.
    pub survivor: String,
    /// Its newest revision; absent if it did not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Number of log entries that another member has and the survivor lacks; absent unless the logs
    /// of all members that may have data are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<i64>,
    /// Time when the operator first found no quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum_lost_at: Option<Time>,
    /// Claims of other members that still have data. They remain until you delete them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_claims: Vec<String>,
}

fn default_ttl_seconds() -> i64 {
    604_800
}
