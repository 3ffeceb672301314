//! The field `quotas` in the spec of a `MetaStoreCluster`: limits for parts of the data, and the
//! recovery of a full store. The doc comments on the types are the descriptions in the CRD.
//!
//! No field has a default in the schema. Each field that is set becomes a flag of the members, and
//! members of earlier versions do not start with these flags.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Limits for parts of the data, and the recovery of a full store. A change restarts the members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Quotas {
    /// Limits for the keys with a prefix. A prefix at its limit cannot grow; all other writes
    /// continue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    // The length is limited, because all prefixes are in one argument of the member, which Linux
    // limits to 128 KiB.
    #[schemars(
        length(max = 200),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["prefix"])
    )]
    pub prefixes: Vec<PrefixQuota>,
    /// Share of `quotaBackendBytes` for any one group of keys, such as a Kubernetes resource, in
    /// percent; 0 for no limit, 50 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 100))]
    pub group_percent: Option<i32>,
    /// Whether a group above its share only causes a warning, or cannot grow; `Warn` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_mode: Option<GroupQuotaMode>,
    /// Number of path segments by which keys outside of `/registry/` are grouped; 1 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 8))]
    pub group_depth: Option<i32>,
    /// Which stores compact their oldest history at the quota instead of raising NOSPACE;
    /// `Kubernetes` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<QuotaRecovery>,
}

/// Limits for the keys with a prefix.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("has(self.bytes) || has(self.keys)").message("set bytes, keys or both"))]
#[serde(rename_all = "camelCase")]
pub struct PrefixQuota {
    /// The prefix, such as `/registry/events/`.
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = Rule::new(r"!self.matches('[,\\p{Cc}]|^\\p{Z}|\\p{Z}$')")
        .message("a prefix cannot contain commas or control characters, or start or end with a space"))]
    #[x_kube(validation = Rule::new(r"!self.matches('=[0-9][0-9A-Za-z._]*[;\\p{Z}]')")
        .message("members would read this prefix as a list of limits; give each prefix an item of its own"))]
    pub prefix: String,
    /// Maximum size of the keys and their values, such as `512Mi`; no limit if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 24))]
    #[x_kube(validation = Rule::new(BYTES_RULE).message("not a size such as 512Mi"))]
    pub bytes: Option<String>,
    /// Maximum number of keys; no limit if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub keys: Option<i64>,
}

/// The size is a positive quantity whose number of bytes fits into 63 bits.
const BYTES_RULE: &str = "self.matches('^([0-9]{1,18}|[0-9]{1,6}([.][0-9]{1,6})?([KMGT]i|[kMGT]))$') && self.matches('[1-9]')";

/// Whether a group above its share only causes a warning, or cannot grow; `Warn` if absent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupQuotaMode {
    /// Members log a warning.
    Warn,
    /// Members reject writes that make it grow.
    Enforce,
}

/// Which stores compact their oldest history at the quota instead of raising NOSPACE; `Kubernetes`
/// if absent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaRecovery {
    /// Those of a kube-apiserver.
    Kubernetes,
    /// All.
    Always,
    /// None.
    Never,
}
