//! The custom resource `MetaStoreBackup`, which requests a copy of a cluster's data at one
//! revision. A user or a schedule creates it. The operator writes the file with a Job, and reports
//! the result in the status. The doc comments on the types are the descriptions in the CRD.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Destination;

/// A copy of a cluster's data, in etcd's format. Deleting the object does not delete its file. A
/// schedule deletes the files of its expired backups together with the objects.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "metastore.io",
    version = "v1alpha1",
    kind = "MetaStoreBackup",
    shortname = "msb",
    category = "metastore",
    namespaced,
    status = "BackupStatus",
    derive = "PartialEq",
    doc = "A copy of a cluster's data, in etcd's format.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(
        name = "Succeeded",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Succeeded')].status"
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(
        name = "Bytes",
        type_ = "integer",
        json_path = ".status.sizeBytes",
        priority = 1
    ),
    printcolumn(
        name = "Continuous",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Continuous')].status",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message"),
    validation = Rule::new("self.spec == oldSelf.spec || !has(self.status) || !has(self.status.location)")
        .message("the spec of a backup cannot be changed after its file is written; create another one"),
)]
#[x_kube(
    validation = Rule::new("!has(self.copyOf) || !has(self.continuous)")
        .message("a copy has the changes that are stored behind its original by then, and no later ones"),
)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreBackupSpec {
    /// The cluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster_name: String,
    /// Location of the file: `<name>-<first 8 digits of the uid>.db.gz` in the directory `path`,
    /// compressed with gzip.
    pub destination: Destination,
    /// Name of the MetaStoreBackup of which this is a copy. The changes that are archived by then
    /// are copied as well. No member is needed. The copy is read again and has the SHA-256 of its
    /// original; `verify` has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub copy_of: Option<String>,
    /// Whether the backup is restored into a temporary member, to compare the hashes.
    #[serde(default = "default_true")]
    pub verify: bool,
    /// Archives the changes since the backup next to its file, so that the cluster can be restored
    /// to any later point in time. If a schedule created the backup, archiving ends when a later
    /// backup takes over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousArchiving>,
}

/// How changes are archived.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ContinuousArchiving {
    /// Maximum time in seconds until a change is archived. If the cluster is lost, the changes of
    /// this period may be lost with it.
    #[serde(default = "default_interval_seconds")]
    #[schemars(range(min = 1, max = 60))]
    pub interval_seconds: i32,
}

/// Result of a backup.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// Generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Revision of the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Compressed size of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<i64>,
    /// SHA-256 of the file in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// Location of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// etcd's storage version of the file, such as `3.7.0`. etcd can restore it from that version
    /// on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Whether a copy may have archived changes: it has none if its original had none. Absent if
    /// unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_have_changes: Option<bool>,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Time when the file was written and, if requested, verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Conditions: `Succeeded`, `Verified`, `Continuous`, `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

fn default_true() -> bool {
    true
}

fn default_interval_seconds() -> i32 {
    10
}
