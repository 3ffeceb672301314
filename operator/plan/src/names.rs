//! The names of labels, containers, hosts and Secrets that are needed in two places: where a
//! cluster's objects are built, and where its state is read from them.

use crate::user_annotations::FINISH_MIGRATION;
use crate::{ClusterObject, Ordinal};

/// Label with the cluster's name, on all objects of the cluster.
pub const CLUSTER_LABEL: &str = "metastore.io/cluster";

/// Label of a node with its zone. Kubernetes copies it to the pods of the node.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Name of the container that runs the member.
pub const MEMBER_CONTAINER: &str = "metastore";

/// Name of the init container that gives a volume its ID and reports its content.
pub const VOLUME_CONTAINER: &str = "volume";

/// Annotation of the migration pod, with the value `true`, that declares the source's clients as
/// stopped. The operator sets it when the cluster has the annotation [`FINISH_MIGRATION`].
pub const SWITCH_OVER_ANNOTATION: &str = FINISH_MIGRATION.former_name;

/// Common name of the operator's certificate, and therefore the user as which members authenticate
/// the operator.
pub const OPERATOR_USER: &str = "metastore-operator";

/// Suffix of the name of a cluster's headless service. That name is also the common name by which
/// the members recognize each other's certificates.
pub(crate) const PEER_SUFFIX: &str = "-peer";

/// Returns the name of the headless service that gives the members their DNS names.
pub(crate) fn peer_service(cluster: &ClusterObject) -> String {
    format!("{}{PEER_SUFFIX}", cluster.name)
}

/// Returns the DNS suffix of the members' pods.
pub(crate) fn peer_domain(cluster: &ClusterObject) -> String {
    let namespace = &cluster.namespace;
    let domain = &cluster.spec.cluster_domain;
    let service = peer_service(cluster);
    format!("{service}.{namespace}.svc.{domain}")
}

/// Returns the DNS name of the member with this ordinal.
pub fn member_host(cluster: &ClusterObject, ordinal: Ordinal) -> String {
    format!("{}.{}", cluster.name_of(ordinal), peer_domain(cluster))
}

/// Names of the Secrets with the certificates of members and of the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secrets {
    /// The members' server certificate, for clients.
    pub server: String,
    /// The members' certificate for each other.
    pub peer: String,
    /// The operator's client certificate.
    pub operator: String,
}

/// Returns the Secrets with a cluster's certificates, whatever their issuer.
pub fn secrets(cluster: &ClusterObject) -> Secrets {
    match &cluster.spec.tls.secrets {
        Some(provided) => Secrets {
            server: provided.server.clone(),
            peer: provided.peer.clone(),
            operator: provided.operator.clone(),
        },
        None => Secrets {
            server: issuer_secret(cluster, "server-tls"),
            peer: issuer_secret(cluster, "peer-tls"),
            operator: issuer_secret(cluster, "operator-tls"),
        },
    }
}

/// Returns the name of a Secret that the current issuer fills. The name contains the number of the
/// issuer, because the Secrets of different issuers exist side by side.
pub(crate) fn issuer_secret(cluster: &ClusterObject, content: &str) -> String {
    match cluster.issuer_change.number {
        0 => format!("{}-{content}", cluster.name),
        number => format!("{}-{content}-{number}", cluster.name),
    }
}

/// Key of the taint with which a user confirms that a node is shut down.
pub const OUT_OF_SERVICE_TAINT: &str = "node.kubernetes.io/out-of-service";
