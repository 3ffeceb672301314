//! The custom resources `MetaStoreUser` and `MetaStoreRole`. With them, users declare who may read
//! and write which keys in a cluster with `auth.enabled`, and the operator creates these users and
//! roles in the cluster. The doc comments on the types are the descriptions in the CRDs.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ObjectStatus, name_rules};

/// A user of a cluster.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "metastore.io",
    version = "v1alpha1",
    kind = "MetaStoreUser",
    shortname = "msu",
    category = "metastore",
    namespaced,
    status = "ObjectStatus",
    derive = "PartialEq",
    doc = "A user of a cluster of MetaStore.",
    validation = name_rules::cluster_name_rule().message("a user keeps its cluster"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message", priority = 1),
)]
#[x_kube(
    validation = Rule::new("has(self.userName) == has(oldSelf.userName) \
        && (!has(self.userName) || self.userName == oldSelf.userName)")
        .message("a user keeps its name"),
    validation = Rule::new("!has(self.certificateSecretNamespace) || has(self.certificateSecretName)")
        .message("certificateSecretNamespace belongs to certificateSecretName"),
)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreUserSpec {
    /// The cluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster_name: String,
    /// Name of the user in the cluster; the object's name if absent. It cannot be changed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_name: Option<String>,
    /// The password; if absent, the user authenticates with a certificate whose common name is the
    /// user's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<SecretKey>,
    /// Secret in which the operator stores a client certificate for the user: `tls.crt`, `tls.key`
    /// and `ca.crt`. It renews the certificate automatically, and the Secret is deleted with the
    /// user. An existing Secret is not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = name_rules::secret_name())]
    pub certificate_secret_name: Option<String>,
    /// Namespace of that Secret; the user's own if absent. In another namespace the Secret must
    /// exist, with the annotation `metastore.io/certificate-of: <namespace>/<name>` of this object.
    /// When this object is deleted, the operator removes the certificate from the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = name_rules::namespace())]
    pub certificate_secret_namespace: Option<String>,
    /// Names of the user's MetaStoreRoles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 253)))]
    pub roles: Vec<String>,
}

impl MetaStoreUser {
    /// Returns the name of the user in its cluster.
    pub fn user_name(&self) -> &str {
        let name = self.spec.user_name.as_ref();
        name.or(self.metadata.name.as_ref())
            .map_or("", String::as_str)
    }

    /// Returns the namespace of the Secret with the user's certificate, if that is not the
    /// namespace of this object.
    pub fn application_namespace(&self) -> Option<&str> {
        let namespace = self.spec.certificate_secret_namespace.as_deref();
        namespace.filter(|namespace| self.metadata.namespace.as_deref() != Some(*namespace))
    }
}

/// A value in a Secret of the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The key in the Secret.
    #[serde(default = "default_password_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// Permissions on keys, for the users with the role.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "metastore.io",
    version = "v1alpha1",
    kind = "MetaStoreRole",
    shortname = "msr",
    category = "metastore",
    namespaced,
    status = "ObjectStatus",
    derive = "PartialEq",
    doc = "Permissions on the keys of a cluster of MetaStore.",
    validation = name_rules::cluster_name_rule().message("a role keeps its cluster"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message", priority = 1),
)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreRoleSpec {
    /// The cluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster_name: String,
    /// Permissions that the role grants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub permissions: Vec<Permission>,
}

/// A permission on one key or on a range of keys.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("has(self.key) != has(self.prefix)").message("name a key or a prefix"))]
#[x_kube(validation = Rule::new("!has(self.rangeEnd) || has(self.key)").message("rangeEnd belongs to a key"))]
#[serde(rename_all = "camelCase")]
pub struct Permission {
    /// The permitted operations.
    pub grant: Grant,
    /// The key, or the first key of a range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub key: Option<String>,
    /// The first key after the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub range_end: Option<String>,
    /// Prefix of all keys; all keys if it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub prefix: Option<String>,
}

/// Operations on keys.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// Read only.
    Read,
    /// Write only.
    Write,
    /// Read and write.
    ReadWrite,
}

fn default_password_key() -> String {
    "password".into()
}
