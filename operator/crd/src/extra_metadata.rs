//! The field `extraMetadata` in the spec of a `MetaStoreCluster`: labels and annotations that a
//! user wants on the claims, Secrets and Services of the cluster. The doc comments on the types are
//! the descriptions in the CRD.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_rules;

/// Additional labels and annotations of the cluster's objects. A change restarts no member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ExtraMetadata {
    /// Those of the members' PersistentVolumeClaims.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub claims: Metadata,
    /// Those of the Secrets that the operator creates.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub secrets: Metadata,
    /// Those of both Services.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub services: Metadata,
}

impl ExtraMetadata {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Labels and annotations.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// Additional labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = { "type": "string", "maxLength": 63 }))]
    #[x_kube(
        validation = name_rules::label_keys(),
        validation = name_rules::label_values(),
        validation = name_rules::unreserved_labels(),
    )]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "additionalProperties" = { "type": "string", "maxLength": 2048 }))]
    #[x_kube(validation = name_rules::label_keys(), validation = name_rules::unreserved_annotations())]
    pub annotations: BTreeMap<String, String>,
}

impl Metadata {
    /// Returns whether there are neither labels nor annotations.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty()
    }
}
