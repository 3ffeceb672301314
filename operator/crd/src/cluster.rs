//! The custom resource `MetaStoreCluster`, with which a user requests a cluster, and most types of
//! its spec. The doc comments on the types are the descriptions in the CRD.
//!
//! The validation rules are written in CEL, and the API server checks them on each change. In a
//! rule, `self` is the new value and `oldSelf` the former one.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    BackupSource, ExtraMetadata, MetaStoreClusterStatus, PodOverrides, Quotas, Rollout, Scheduling,
    Tls, name_rules,
};

/// A cluster of MetaStore: its members, their storage, and how clients reach them.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "metastore.io",
    version = "v1alpha1",
    kind = "MetaStoreCluster",
    shortname = "msc",
    category = "metastore",
    namespaced,
    status = "MetaStoreClusterStatus",
    derive = "PartialEq",
    doc = "A cluster of MetaStore, a metadata store that speaks etcd's protocol.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.ready"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version"),
    printcolumn(name = "Available", type_ = "string", json_path = ".status.conditions[?(@.type=='Available')].status"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.conditions[?(@.type=='Progressing')].reason"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Progressing')].message", priority = 1),
    printcolumn(name = "Fault-Tolerant", type_ = "string", json_path = ".status.conditions[?(@.type=='FaultTolerant')].status"),
    printcolumn(name = "Backup-Healthy", type_ = "string", json_path = ".status.conditions[?(@.type=='BackupHealthy')].status"),
    validation = Rule::new("size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name may have 40 characters, begins with a letter and has no dot: members and services are named after it"),
    validation = Rule::new(format!("{IS_NEW} || {VERSION_RULE}")).field_path(".spec.version")
        .message("one minor version at a time, and no other major version"),
    validation = Rule::new(format!("{IS_NEW} || self.spec.clusterDomain == oldSelf.spec.clusterDomain")).field_path(".spec.clusterDomain")
        .message("the cluster domain cannot be changed: members know each other by names in it"),
    validation = Rule::new(format!("{IS_TLS_PENDING} || self.spec.tls.enabled || !oldSelf.spec.tls.enabled")).field_path(".spec.tls.enabled")
        .message("TLS cannot be turned off again: restore a backup into a new cluster"),
    validation = Rule::new(format!("{IS_TLS_PENDING} || {ISSUER_RULE}"))
        .message("the source of certificates can change as soon as the members use TLS and status.certificateIssuer has the current one"),
    validation = Rule::new(BOOTSTRAP_RULE).message("bootstrap can be removed as soon as status.clusterId exists"),
    validation = Rule::new(BOOTSTRAP_CHANGE_RULE)
        .message("bootstrap belongs to the beginning of a cluster; restore a backup into a new one"),
)]
#[x_kube(
    validation = Rule::new("has(oldSelf.bootstrap) || !has(self.bootstrap)")
        .message("bootstrap belongs to the beginning of a cluster: neither add nor remove it; restore a backup into a new one"),
    validation = Rule::new("!self.auth.enabled || self.tls.enabled")
        .message("auth needs tls: passwords would pass in the clear"),
    validation = Rule::new("self.auth.enabled || !has(self.tls.client.passwordPort) || !self.tls.client.passwordPort")
        .message("tls.client.passwordPort needs auth.enabled: any client could read and change all data"),
    validation = Rule::new("!has(self.auth.jwt) || !has(self.extraArgs) || !('auth-token' in self.extraArgs)")
        .message("auth.jwt says which tokens members give: take auth-token out of extraArgs"),
)]
#[serde(rename_all = "camelCase")]
pub struct MetaStoreClusterSpec {
    /// Number of voting members. Use an odd number: four members tolerate no more failures than
    /// three.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 1, max = 9))]
    pub replicas: i32,

    /// Version of MetaStore, such as `1.4.2`. Change it by one minor version at a time.
    #[schemars(length(max = 32), regex(pattern = r"^[0-9]+\.[0-9]+\.[0-9]+$"))]
    pub version: String,

    /// Image of the members. Add a tag only if it differs from the version. The operator's default
    /// image if empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Where members store their state. It cannot be changed later.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message("the engine cannot be changed"))]
    pub engine: Engine,

    /// The volume of each member.
    #[serde(default)]
    pub storage: Storage,

    /// Size of the data in bytes above which a member rejects writes until enough space is free; 2
    /// GiB if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 16_777_216))]
    pub quota_backend_bytes: Option<i64>,

    /// Limits for parts of the data, and the recovery of a full store. A change restarts the
    /// members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,

    /// How much history the members retain automatically. If absent, they remove none, as
    /// kube-apiserver requires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_compaction: Option<AutoCompaction>,

    /// TLS, and which clients may connect.
    #[serde(default)]
    pub tls: Tls,

    /// Users and their permissions.
    #[serde(default)]
    pub auth: Auth,

    /// Initial data of a new cluster; none if absent. It can be corrected until the data is
    /// complete, and removed as soon as `status.clusterId` exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(
        validation = Rule::new("has(self.restore) != has(self.migrate)")
            .message("name one thing to begin with: restore or migrate"),
    )]
    pub bootstrap: Option<Bootstrap>,

    /// When members are defragmented.
    #[serde(default)]
    pub defragment: Defragment,

    /// How changes are rolled out to the members.
    #[serde(default)]
    pub rollout: Rollout,

    /// Where members run.
    #[serde(default)]
    pub scheduling: Scheduling,

    /// CPU and memory of each member. Jobs have the same limits (at least 512Mi of memory); if the
    /// namespace requires it, exactly these resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,

    /// The service for clients.
    #[serde(default)]
    pub client_service: ClientService,

    /// Which other pods can connect.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// Objects for Prometheus, if its operator is installed.
    #[serde(default)]
    pub monitoring: Monitoring,

    /// DNS domain of the Kubernetes cluster. It cannot be changed after the members have started.
    #[serde(default = "default_cluster_domain")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = name_rules::domain_rule())]
    pub cluster_domain: String,

    /// While true, the operator makes no changes except to renew expiring certificates. It still
    /// updates the status.
    #[serde(default)]
    pub paused: bool,

    /// While true, Kubernetes refuses to delete the cluster and its namespace. The condition
    /// `DeletionProtected` confirms it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,

    /// While true, no member runs. The volumes remain, and the members return with their data.
    #[serde(default)]
    pub hibernated: bool,

    /// Ordinal of a member that must not run, so that you can inspect its volume from its pod. It
    /// is stopped once the others have a quorum without it, and restarted if they lose it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 8))]
    pub halted_member: Option<i32>,

    /// Additional flags of the members, by name without dashes: `max-request-bytes: "10485760"`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new(OWN_FLAGS_RULE).message(
        "name, version, addresses, folders, membership, quotas, certificates and engine are set by the operator from other fields"
    ))]
    pub extra_args: BTreeMap<String, String>,

    /// Additional settings of the members' pods.
    #[serde(default)]
    pub pod: PodOverrides,

    /// Additional labels and annotations of the cluster's objects. A change restarts no member.
    #[serde(default, skip_serializing_if = "ExtraMetadata::is_empty")]
    pub extra_metadata: ExtraMetadata,
}

/// Part of a rule that is true if the operator has observed the cluster, and has not started a
/// member yet.
const IS_NEW: &str = "has(self.status) && has(self.status.ready) && !has(self.status.clusterId) && !has(self.status.volumes)";
/// Part of a rule that is true if no member relies on TLS yet.
const IS_TLS_PENDING: &str =
    "has(self.status) && has(self.status.tlsPending) && self.status.tlsPending";

/// The version changes by at most one minor version, and keeps its major version.
const VERSION_RULE: &str = "self.spec.version.split('.')[0] == oldSelf.spec.version.split('.')[0] \
    && int(self.spec.version.split('.')[1]) - int(oldSelf.spec.version.split('.')[1]) <= 1 \
    && int(oldSelf.spec.version.split('.')[1]) - int(self.spec.version.split('.')[1]) <= 1";

/// The issuer of the certificates may change only if the status records the current issuer. Without
/// that record, members would lose the certificates that the others trust. An operator that does
/// not support such a change writes no record.
const ISSUER_RULE: &str = "!oldSelf.spec.tls.enabled || has(self.status) && has(self.status.certificateIssuer) \
    || has(self.spec.tls.secrets) == has(oldSelf.spec.tls.secrets) \
    && has(self.spec.tls.certManager) == has(oldSelf.spec.tls.certManager) \
    && (!has(self.spec.tls.certManager) || self.spec.tls.certManager == oldSelf.spec.tls.certManager)";

/// `bootstrap` may be removed only after the cluster has started, because it would otherwise start
/// empty. After the start the field has no effect. Its removal is allowed, because it would prevent
/// a cluster that is created again from using its retained volumes.
const BOOTSTRAP_RULE: &str = "has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) \
    || has(self.status) && has(self.status.clusterId)";

/// `bootstrap` may be changed, to correct a wrong source, until the operator has recorded the
/// volume with the initial data.
const BOOTSTRAP_CHANGE_RULE: &str = "!has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) \
    || self.spec.bootstrap == oldSelf.spec.bootstrap \
    || !has(self.status) || !has(self.status.clusterId) && !has(self.status.volumes)";

/// `extraArgs` must not have a flag with one of these prefixes. Most of these flags follow from
/// other fields. Three more are reserved because the operator changes the membership:
///
/// - `strict-reconfig-check` makes members reject a removal that was decided on an outdated state
///   and would cost the quorum.
/// - `max-learners` allows learners.
/// - `auto-repair` would let members replace themselves.
const OWN_FLAGS_RULE: &str = "self.all(flag, !['name', 'version', 'data-dir', 'wal-dir', 'config-file', 'listen-', 'advertise-', \
    'initial-', 'discovery', 'force-new-cluster', 'strict-reconfig-check', 'max-learners', 'storage-engine', \
    'quota-', 'group-', 'prefix-quota-', 'auto-compaction-', 'cert-file', 'key-file', 'trusted-ca-file', 'client-', 'peer-', \
    'auto-tls', 'auto-repair', 'unsafe-', '-'].exists(own, flag.startsWith(own)))";

/// Where the state is stored. The log is always on the volume.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// In RocksDB on the volume.
    #[default]
    RocksDB,
    /// In memory; after a restart it is restored from the log on the volume.
    Memory,
}

/// The volume of each member.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of a volume, such as `8Gi`. Volumes grow if their storage class supports it. For a
    /// smaller size the members move to new volumes one by one.
    #[serde(default = "default_storage_size")]
    #[schemars(length(min = 1, max = 24))]
    #[x_kube(
        validation = Rule::new("isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))")
            .message("not a size such as 8Gi"),
    )]
    pub size: String,

    /// Storage class of the volumes; the default class if absent. If it changes, the members move
    /// to volumes of the new class one by one, and receive their data from the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,

    /// What happens to the volumes when the cluster is deleted. A later cluster of the same name
    /// reuses retained volumes.
    #[serde(default)]
    pub retention: VolumeRetention,

    /// Seconds after which a member that cannot run on its node gives up its volume, and is rebuilt
    /// on another node. Choose more than a reboot takes. If absent, that happens only when the node
    /// is deleted. Both need `watchNodes` in the operator's chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10))]
    pub replace_after_seconds: Option<i32>,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: default_storage_size(),
            class_name: None,
            retention: VolumeRetention::default(),
            replace_after_seconds: None,
        }
    }
}

/// What happens to the volumes of a deleted cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VolumeRetention {
    /// They remain, and a new cluster of the same name reuses their data.
    #[default]
    Retain,
    /// They are deleted.
    Delete,
}

/// How much history the members retain automatically.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AutoCompaction {
    /// Unit of `retention`.
    pub mode: CompactionMode,
    /// How much history is retained: a duration such as `1h30m`, or a number of revisions.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = Rule::new(RETENTION_RULE)
        .message("not a number or a duration such as 1h30m; the largest unit is h, so a day is 24h"))]
    pub retention: String,
}

/// The retention is what `--auto-compaction-retention` accepts: a number, or a duration in the
/// format of Go, whose range ends at 2562047h.
const RETENTION_RULE: &str = "self.matches('^[+]?[0-9]{1,18}$') \
    || self.matches('^[-+]?(([0-9]+([.][0-9]*)?|[.][0-9]+)(ns|us|µs|ms|s|m|h))+$') && duration(self) <= duration('2562047h')";

/// Unit of the retained history.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionMode {
    /// Time.
    Periodic,
    /// Revisions.
    Revision,
}

/// Users and their permissions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// Whether clients must authenticate. MetaStoreUser and MetaStoreRole define all users and
    /// roles except root.
    #[serde(default)]
    pub enabled: bool,
    /// Secret with root's password under `password`; the operator creates one if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub root_secret_name: Option<String>,
    /// JSON web tokens for clients that authenticate with a password: members sign them and do not
    /// store them. Simple tokens if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<Jwt>,
}

/// How members sign tokens.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(
    validation = Rule::new("has(self.secretName) || self.signMethod.startsWith('HS')")
        .message("the operator makes keys for HS256, HS384 and HS512 alone: name a Secret with a key for this method"),
)]
#[serde(rename_all = "camelCase")]
pub struct Jwt {
    /// The signing method.
    #[serde(default = "default_sign_method")]
    #[schemars(extend("enum" = [
        "HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
    ]))]
    pub sign_method: String,
    /// Secret with the key under `tls.key`: PEM, or any secret text for HS256, HS384 and HS512. For
    /// these the operator creates one if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Lifetime of a token in seconds.
    #[serde(default = "default_token_ttl_seconds")]
    #[schemars(range(min = 1))]
    pub ttl_seconds: i32,
}

/// Initial data of a new cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// The backup to restore. The first member restores it, and the others receive the data from
    /// that member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<BackupSource>,
    /// An etcd or MetaStore cluster to migrate from, which remains in use. The first member's
    /// volume receives its data and all changes until the annotation
    /// `metastore.io/finish-migration: "true"` declares that its clients are stopped. Then the new
    /// cluster starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migrate: Option<Migrate>,
}

/// A cluster whose data is migrated while it remains in use. It is only read.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Migrate {
    /// Client URLs of its members, such as `https://etcd-0.etcd:2379`.
    #[schemars(length(min = 1, max = 16), inner(length(min = 1, max = 512)))]
    pub endpoints: Vec<String>,
    /// Secret with the trusted CA certificates in `ca.crt`, and with `tls.crt` and `tls.key` if
    /// clients need a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub tls_secret_name: Option<String>,
    /// Secret with `username` and `password` of a user with the role root, if authentication is
    /// enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_secret_name: Option<String>,
}

/// When members are defragmented, followers first.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Defragment {
    /// Cron schedule in UTC, such as `0 3 * * *` or `@daily`; none if absent. A time that was
    /// missed by more than an hour is skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub schedule: Option<String>,
    /// Reclaimable share of a member's data files, in percent, that triggers a defragmentation, if
    /// it is at least 8 MiB, and at most once a day; never if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 95))]
    pub reclaimable_percent: Option<i32>,
}

/// The service for clients.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(
    validation = Rule::new("self.type == 'LoadBalancer' \
        || !has(self.loadBalancerClass) \
        && (!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size() == 0)")
        .message("loadBalancerClass and loadBalancerSourceRanges need the type LoadBalancer"),
    validation = Rule::new("self.type != 'ClusterIP' \
        || !has(self.nodePort) && !has(self.passwordNodePort) && !has(self.externalTrafficPolicy)")
        .message("nodePort, passwordNodePort and externalTrafficPolicy need the type NodePort or LoadBalancer"),
    validation = Rule::new("self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' \
        || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) \
        && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)")
        .message("Kubernetes cannot change the class of a load balancer: set another type first"),
)]
#[serde(rename_all = "camelCase")]
pub struct ClientService {
    /// Where the service is reachable from.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// Annotations of the service, for load balancers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = name_rules::label_keys())]
    pub annotations: BTreeMap<String, String>,
    /// Port of the nodes for port 2379; Kubernetes chooses one if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Port of the nodes for `tls.client.passwordPort`; Kubernetes chooses one if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub password_node_port: Option<i32>,
    /// Which members a node routes external clients to; `Cluster` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<ExternalTrafficPolicy>,
    /// Class of the load balancer, which selects its controller; the default one if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,
    /// Addresses of clients that the load balancer admits, such as `10.0.0.0/8`; all if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 49), regex(pattern = r"^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub load_balancer_source_ranges: Vec<String>,
    /// Which members Kubernetes prefers for a client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic_distribution: Option<TrafficDistribution>,
    /// Whether the service gets an IPv4 and an IPv6 address; a new service gets one address if
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
}

/// Whether the service gets an IPv4 and an IPv6 address; a new service gets one address if absent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamilyPolicy {
    /// One address.
    SingleStack,
    /// Both, if the Kubernetes cluster has both.
    PreferDualStack,
    /// Both. The API server rejects the service if the Kubernetes cluster has only one of them.
    RequireDualStack,
}

/// Which members Kubernetes prefers for a client. `PreferClose` needs Kubernetes 1.31, the others
/// need 1.34.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficDistribution {
    /// Those in the client's zone; the older name of `PreferSameZone`.
    PreferClose,
    /// Those in the client's zone.
    PreferSameZone,
    /// That on the client's node, then those in its zone.
    PreferSameNode,
}

/// Which members a node routes external clients to; `Cluster` if absent.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExternalTrafficPolicy {
    /// All members.
    Cluster,
    /// Only those on the node, which then see the client's address.
    Local,
}

/// Where a service is reachable from.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceType {
    /// The Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Also a port of every node.
    NodePort,
    /// Also a load balancer.
    LoadBalancer,
}

/// Which other pods can connect.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// Whether a NetworkPolicy restricts the peer port to members.
    #[serde(default)]
    pub enabled: bool,
    /// Clients that can then reach the client port, in the format of `from` in a NetworkPolicy; all
    /// if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = Rule::new(
        "self.all(peer, has(peer.ipBlock) != (has(peer.podSelector) || has(peer.namespaceSelector)))"
    ).message("name pods by podSelector and namespaceSelector, or addresses by ipBlock"))]
    pub clients: Vec<NetworkPolicyPeer>,
}

/// Objects for Prometheus, if its operator is installed.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// Whether a PodMonitor, alerts and a dashboard are created.
    #[serde(default)]
    pub enabled: bool,
    /// Labels by which Prometheus selects these objects.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64, "additionalProperties" = { "type": "string", "maxLength": 63 }))]
    #[x_kube(validation = name_rules::label_keys(), validation = name_rules::label_values())]
    pub labels: BTreeMap<String, String>,
}

fn default_replicas() -> i32 {
    3
}

fn default_sign_method() -> String {
    "HS256".into()
}

fn default_token_ttl_seconds() -> i32 {
    300
}

fn default_cluster_domain() -> String {
    "cluster.local".into()
}

fn default_storage_size() -> String {
    "8Gi".into()
}
