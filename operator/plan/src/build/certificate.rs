//! Lists the certificates that a cluster needs, and names their Secrets. The list is the same
//! whether the operator or cert-manager issues the certificates.

use std::time::Duration;

use crate::ClusterObject;
use crate::names::{OPERATOR_USER, issuer_secret, peer_domain, peer_service, secrets};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Maximum lifetime of the certificates of members and clients.
pub const MAX_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

/// One of the two CAs of a cluster. They are separate, so that no client can act as a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaKind {
    /// The CA of the certificates that are used on the client port, by members and by clients.
    Client,
    /// The CA of the certificates with which members connect to each other.
    Peer,
}

impl CaKind {
    pub const ALL: [Self; 2] = [Self::Client, Self::Peer];
}

/// A certificate, and the Secret that stores it as `tls.crt`, `tls.key` and `ca.crt`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Name of the Secret.
    pub secret: String,
    pub common_name: String,
    /// DNS names and IP addresses.
    pub names: Vec<String>,
    /// The CA that issues the certificate.
    pub ca_kind: CaKind,
    /// The lifetime of the certificate. It is renewed when a third of that is left.
    pub lifetime: Duration,
}

/// Returns the name of the Secret with the peer CA or the client CA.
pub fn ca_secret(cluster: &ClusterObject, kind: CaKind) -> String {
    match kind {
        CaKind::Client => issuer_secret(cluster, "ca"),
        CaKind::Peer => issuer_secret(cluster, "peer-ca"),
    }
}

/// Returns the name of the Secret with the CAs of both issuers, which members trust while the
/// issuer is being changed; `None` at all other times.
pub fn trust_secret(cluster: &ClusterObject) -> Option<String> {
    let other = cluster.with_other_issuer()?;
    let next = cluster.issuer_change.number.max(other.issuer_change.number);
    Some(format!("{}-trust-{next}", cluster.name))
}

/// Returns the name of the Secret that applications mount for their client certificate.
pub fn client_secret(cluster: &ClusterObject) -> String {
    format!("{}-client-tls", cluster.name)
}

/// Returns the name of the Secret from which the operator copies the applications' client
/// certificate into [`client_secret`]. The cluster's first issuer, which has the number 0, fills
/// that Secret itself, and each later one has a Secret with its number. The result is `None` for
/// the first issuer, or if the user provides all certificates.
pub fn client_secret_source(cluster: &ClusterObject) -> Option<String> {
    let cluster = cluster.with_issuer_for_clients();
    let tls = &cluster.spec.tls;
    let is_copied = tls.enabled && tls.secrets.is_none() && cluster.issuer_change.number > 0;
    if !is_copied {
        return None;
    }
    Some(issuer_secret(&cluster, "client-tls"))
}

/// Returns the certificates to issue; none without TLS or with user-provided certificates.
pub fn certificates(cluster: &ClusterObject) -> Vec<Certificate> {
    let tls = &cluster.spec.tls;
    if !tls.enabled || tls.secrets.is_some() {
        return Vec::new();
    }

    let name = &cluster.name;
    let namespace = &cluster.namespace;
    let domain = &cluster.spec.cluster_domain;
    let service = peer_service(cluster);
    let members = [
        format!("*.{}", peer_domain(cluster)),
        format!("*.{service}.{namespace}.svc"),
        format!("*.{service}"),
    ];
    let clients = [
        name.clone(),
        format!("{name}.{namespace}"),
        format!("{name}.{namespace}.svc"),
        format!("{name}.{namespace}.svc.{domain}"),
        "localhost".into(),
        "127.0.0.1".into(),
    ];

    let secrets = secrets(cluster);
    let mut all = vec![
        Certificate {
            secret: secrets.server,
            common_name: name.clone(),
            names: clients
                .into_iter()
                .chain(members.clone())
                .chain(tls.extra_sans.iter().cloned())
                .collect(),
            ca_kind: CaKind::Client,
            lifetime: MAX_LIFETIME,
        },
        Certificate {
            secret: secrets.peer,
            common_name: service,
            names: members.into(),
            ca_kind: CaKind::Peer,
            lifetime: MAX_LIFETIME,
        },
        // The lifetime is short, so that a stolen certificate of the operator is valid for at most
        // a day.
        client_certificate(secrets.operator, OPERATOR_USER, DAY),
    ];

    // During a change of the issuer, only the issuer whose certificate the applications use needs
    // one for them.
    if !cluster.issuer_change.serves_no_clients() {
        let secret = issuer_secret(cluster, "client-tls");
        all.push(client_certificate(secret, "client", MAX_LIFETIME));
    }
    all
}

/// Returns a client certificate. Members use its common name as the user's name when authentication
/// is enabled.
fn client_certificate(secret: String, common_name: &str, lifetime: Duration) -> Certificate {
    Certificate {
        secret,
        common_name: common_name.into(),
        names: Vec::new(),
        ca_kind: CaKind::Client,
        lifetime,
    }
}
