//! The field `tls` in the spec of a `MetaStoreCluster`, and the part of its status that records who
//! issues the certificates. TLS is enabled by default, with CAs of the operator unless the spec
//! names other issuers. The doc comments on the types are the descriptions in the CRD.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name_rules;

/// TLS, and which clients may connect.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(
    validation = Rule::new("!(has(self.certManager) && has(self.secrets))")
        .message("certificates come from cert-manager or from secrets of your own, not from both"),
    validation = Rule::new("oldSelf.enabled || !self.enabled || self.client.plaintext")
        .message("turn TLS on together with client.plaintext, or clients are cut off; take that back when all have certificates"),
)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// Whether members use TLS for clients and for each other, and require certificates. It can be
    /// enabled later, together with `client.plaintext`, but not disabled again.
    #[serde(default = "default_true")]
    pub enabled: bool,
    /// The client port.
    #[serde(default)]
    pub client: ClientTls,
    /// Issuers of cert-manager. The operator issues the certificates if this and `secrets` are
    /// absent. If the source of the certificates changes, members and clients move to the new one
    /// in phases, and you approve the last ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_manager: Option<CertManager>,
    /// Secrets with certificates that you provide and renew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<UserProvidedSecrets>,
    /// Additional names and IP addresses at which clients reach the members, such as
    /// `orders.example.com` or `*.example.com`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = name_rules::certificate_names())]
    pub extra_sans: Vec<String>,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            enabled: default_true(),
            client: ClientTls::default(),
            cert_manager: None,
            secrets: None,
            extra_sans: Vec::new(),
        }
    }
}

/// The client port.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// Whether clients without TLS are also accepted, until all have certificates: on port 2379
    /// together with the others, and on port 2378.
    #[serde(default)]
    pub plaintext: bool,
    /// Whether port 2377 accepts TLS clients without a certificate, which authenticate with a
    /// password. It needs `auth.enabled`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub password_port: bool,
}

/// Issuers of cert-manager.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CertManager {
    /// Issuer of the certificates for the client port.
    pub client_issuer: IssuerReference,
    /// Issuer of the certificates that members use among each other.
    pub peer_issuer: IssuerReference,
}

/// An issuer of cert-manager.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerReference {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Kind of the issuer: `Issuer`, `ClusterIssuer`, or a kind of another group.
    #[serde(default = "default_issuer_kind")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// API group of the issuer; that of an external issuer, such as `awspca.cert-manager.io`.
    #[serde(default = "default_issuer_group")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = name_rules::domain_rule())]
    pub group: String,
}

/// Secrets with `tls.crt`, `tls.key` and `ca.crt`, in the namespace of the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct UserProvidedSecrets {
    /// The members' certificate for clients.
    #[schemars(length(min = 1, max = 253))]
    pub server: String,
    /// The members' certificate for each other.
    #[schemars(length(min = 1, max = 253))]
    pub peer: String,
    /// The operator's client certificate.
    #[schemars(length(min = 1, max = 253))]
    pub operator: String,
}

/// The source of the members' certificates, and a change to another one.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerStatus {
    /// Source of the certificates that the members present.
    #[serde(default)]
    pub present: CertificateIssuer,
    /// The other source during a change: the next one, or the former one as soon as the members
    /// present the new certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other: Option<CertificateIssuer>,
    /// Phase of the change; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<IssuerPhase>,
    /// Number of the last source to which a change was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancelled: Option<i32>,
}

/// A source of certificates: issuers of cert-manager, Secrets that you provide, or the operator if
/// both are absent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CertificateIssuer {
    /// Number of sources before this one. Unless it is 0, the names of the Secrets with these
    /// certificates end with it.
    #[serde(default)]
    pub number: i32,
    /// Issuers of cert-manager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_manager: Option<CertManager>,
    /// Secrets with certificates that you provide and renew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<UserProvidedSecrets>,
}

/// A phase of the change to another source of certificates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IssuerPhase {
    /// Members start to trust the certificates of both sources.
    TrustBoth,
    /// Clients receive certificates of the new source, and trust both.
    ReplaceClientCertificates,
    /// Members start to present certificates of the new source.
    ReplaceMemberCertificates,
    /// Members stop trusting the former source.
    TrustNewOnly,
    /// The change was cancelled: clients receive certificates of the current source again.
    RestoreClientCertificates,
}

fn default_true() -> bool {
    true
}

fn default_issuer_kind() -> String {
    "Issuer".into()
}

fn default_issuer_group() -> String {
    "cert-manager.io".into()
}
