//! The fields `scheduling` and `pod` in the spec of a `MetaStoreCluster`. They say where members
//! run, and what a user adds to their pods. The doc comments on the types are the descriptions in
//! the CRD.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{EnvVar, LocalObjectReference, NodeAffinity, Toleration};
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::name_rules;

/// Where members run.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// Whether two members can share a node.
    #[serde(default)]
    pub nodes: Spread,
    /// Whether members can share a zone. `Required` distributes them evenly over at least two
    /// zones.
    #[serde(default)]
    pub zones: Spread,
    /// Preferred zones of the leader, the best first. This requires `watchNodes` in the operator's
    /// chart, or Kubernetes 1.35, whose pods have their zone as a label.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 63)))]
    pub leader_zones: Vec<String>,
    /// Labels that a node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = { "type": "string", "maxLength": 63 }))]
    #[x_kube(validation = name_rules::label_keys(), validation = name_rules::label_values())]
    pub node_selector: BTreeMap<String, String>,
    /// Required or preferred nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_affinity: Option<NodeAffinity>,
    /// Taints that members tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// Priority class of the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Whether pods of clusters with one or two members must not be evicted. Such a cluster is
    /// interrupted by each eviction; with the default, nodes can still be drained and changes
    /// rolled out.
    #[serde(default)]
    pub forbid_interruption: bool,
}

/// How strictly members are kept apart.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spread {
    /// Apart if possible.
    #[default]
    Preferred,
    /// Always apart; otherwise a member does not start.
    Required,
}

/// Additional settings of the members' pods.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PodOverrides {
    /// Additional labels, also of the pods of Jobs for backups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64, "additionalProperties" = { "type": "string", "maxLength": 63 }))]
    #[x_kube(
        validation = name_rules::label_keys(),
        validation = name_rules::label_values(),
        validation = name_rules::unreserved_labels(),
    )]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations, also of the pods of Jobs for backups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(
        validation = name_rules::label_keys(),
        validation = name_rules::unreserved_annotations(),
    )]
    pub annotations: BTreeMap<String, String>,
    /// Environment variables of the members. Flags are set in `extraArgs`, not by variables such as
    /// `ETCD_LOG_LEVEL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["name".into()]),
        validation = Rule::new("self.all(one, !one.name.startsWith('ETCD_') && one.name != 'POD_NAME')")
            .message("set flags in extraArgs; POD_NAME is the operator's"),
    )]
    pub env: Vec<EnvVar>,
    /// Secrets for pulling images.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// Time in seconds for a member to exit before it is killed.
    #[serde(default = "default_grace_period_seconds")]
    #[schemars(range(min = 10, max = 3600))]
    pub termination_grace_period_seconds: i64,
    /// Strategic merge patch of the members' pod template, with `metadata` and `spec`. The member's
    /// container is `metastore`. Its command, its data volume and the pod's address cannot be
    /// changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_object")]
    pub template: Option<Map<String, Value>>,
}

impl Default for PodOverrides {
    fn default() -> Self {
        Self {
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            env: Vec::new(),
            image_pull_secrets: Vec::new(),
            termination_grace_period_seconds: default_grace_period_seconds(),
            template: None,
        }
    }
}

/// Returns a schema that accepts any object, for `pod.template`. The real schema of a pod template
/// would make the definition too large for `kubectl apply`, and would reject a patch that leaves
/// out required fields. The operator checks the patch instead.
fn any_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

fn default_grace_period_seconds() -> i64 {
    30
}
