//! The custom resource `MetaStoreBackupSchedule`. For it, the operator creates a `MetaStoreBackup`
//! at each scheduled time, and deletes the backups that have expired. The doc comments on the types
//! are the descriptions in the CRD.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ContinuousArchiving, Destination};

/// Scheduled backups of a cluster, and their retention. Only one backup runs at a time, and one
/// backup makes up for all missed times. Deleting the schedule does not delete its backups.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "metastore.io",
    version = "v1alpha1",
    kind = "MetaStoreBackupSchedule",
    shortname = "msbs",
    category = "metastore",
    namespaced,
    status = "ScheduleStatus",
    derive = "PartialEq",
    doc = "Scheduled backups of a cluster, and their retention.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "Suspended", type_ = "boolean", json_path = ".spec.suspended"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.conditions[?(@.type=='BackupHealthy')].reason"),
    printcolumn(
        name = "Last success",
        type_ = "date",
        json_path = ".status.lastSuccessfulTime"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='BackupHealthy')].message"),
    validation = Rule::new("size(self.metadata.name) <= 52")
        .message("the name may have 52 characters: names of backups are made from it"),
    validation = crate::name_rules::cluster_name_rule().message("a schedule keeps its cluster; create another one"),
)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreBackupScheduleSpec {
    /// The cluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster_name: String,
    /// Cron schedule in UTC, such as `0 */6 * * *` or `@daily`.
    #[schemars(length(min = 1, max = 64))]
    pub schedule: String,
    /// Location where backups are written.
    pub destination: Destination,
    /// How long they are retained.
    #[serde(default)]
    pub retention: BackupRetention,
    /// Copies each successful backup to a second location. Existing copies remain when this is
    /// removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<Copies>,
    /// Whether each backup is restored into a temporary member, to compare the hashes.
    #[serde(default = "default_true")]
    pub verify: bool,
    /// Archives all changes continuously, so that the cluster can be restored to any point in time
    /// since a backup. If archiving cannot continue, another backup is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousArchiving>,
    /// While true, no backups are created and no changes archived.
    #[serde(default)]
    pub suspended: bool,
}

/// Copies of a schedule's backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Copies {
    /// Location where copies are written.
    pub destination: Destination,
    /// How long they are retained.
    #[serde(default)]
    pub retention: BackupRetention,
}

/// How long backups and their files are retained. The newest successful backup is always retained;
/// a failed one is deleted after a later one has succeeded.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupRetention {
    /// Number of the newest successful backups to retain.
    #[serde(default = "default_backup_count")]
    #[schemars(range(min = 1, max = 1000))]
    pub count: i32,
    /// Number of hours for which the last backup is also retained, in UTC; hours without a backup
    /// do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub hourly: Option<i32>,
    /// Number of days for which the last backup is also retained, in UTC; days without a backup do
    /// not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub daily: Option<i32>,
    /// Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
    /// weeks without a backup do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub weekly: Option<i32>,
    /// Number of months for which the last backup is also retained, in UTC; months without a backup
    /// do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub monthly: Option<i32>,
    /// Maximum age of a backup in days. Older ones are deleted in any case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub days: Option<i32>,
}

impl Default for BackupRetention {
    fn default() -> Self {
        Self {
            count: default_backup_count(),
            hourly: None,
            daily: None,
            weekly: None,
            monthly: None,
            days: None,
        }
    }
}

/// Result of a schedule.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ScheduleStatus {
    /// Generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Time when the last backup was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<Time>,
    /// Time when the last successful backup was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_time: Option<Time>,
    /// Conditions: `BackupHealthy`, `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

fn default_true() -> bool {
    true
}

fn default_backup_count() -> i32 {
    14
}
