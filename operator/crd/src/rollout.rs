//! The field `rollout` in the spec of a `MetaStoreCluster`, which says how changes reach the
//! members, and the field `rollout` in its status, in which the operator records their progress.
//! The doc comments on the types are the descriptions in the CRD.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How changes are rolled out to the members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// Whether the last member, which is the leader, is updated only after you approve the rollout
    /// with the annotation `metastore.io/approve-rollout`. The condition Progressing contains the
    /// required value.
    #[serde(default)]
    pub supervised: bool,
    /// Time in seconds within which an updated member must become ready; otherwise the change is
    /// reverted. Members that took long to start before have more time.
    #[serde(default = "default_progress_deadline_seconds")]
    #[schemars(range(min = 10))]
    pub progress_deadline_seconds: i64,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            supervised: false,
            progress_deadline_seconds: default_progress_deadline_seconds(),
        }
    }
}

/// Record of rollouts. `template` and `failed` are written before any step that relies on them.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// Hash of the last pod template that all members ran. The ControllerRevision
    /// `<cluster>-<hash>` contains the template.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// The reverted change. It is not tried again until the spec changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<FailedTemplate>,
    /// Version of the operator that last reconciled the cluster, and its default image for members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
    /// Hash of the template for the spec when the operator last reconciled the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wanted: Option<String>,
    /// Hash of the template that members keep for now, because only a new operator version requests
    /// another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
    /// Values of the annotation `metastore.io/approve-rollout` that have approved a change, at
    /// most 32. They approve no other one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_approvals: Vec<String>,
    /// The last restart that was requested with `kubectl rollout restart` or
    /// `kubectl metastore restart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<RestartStatus>,
}

/// A requested restart of all members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RestartStatus {
    /// Value of the annotation `kubectl.kubernetes.io/restartedAt` in the pod template of the
    /// StatefulSet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// UIDs of the pods that still have to restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<String>,
}

/// A template with which a member failed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FailedTemplate {
    /// Hash of the template.
    pub template: String,
    /// Name of the member.
    pub member: String,
    /// Error of the member's pod.
    pub message: String,
}

fn default_progress_deadline_seconds() -> i64 {
    600
}
