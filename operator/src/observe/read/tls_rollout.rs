//! Moves the enabling of TLS in a running cluster forward, as part of its observation (see
//! `metastore_plan::certificates::tls_rollout`).
//!
//! Before a member is reached with TLS, the operator checks that it accepts TLS: with the members'
//! certificate on the peer port, and with the operator's on the client port. So invalid
//! certificates cause no outage: the members continue with plaintext until the certificates are
//! corrected.

use futures::future::join_all;
use k8s_openapi::api::core::v1::Secret;
use metastore_plan::build::{client_url, peer_url};
use metastore_plan::certificates::ca_rotation::TlsProbeResult;
use metastore_plan::names::secrets;
use metastore_plan::{ClusterObject, Member, PeerScheme, TlsObservation, TlsRollout};

use crate::observe::interpret::certificates::Certificates;
use crate::secret::text_value;
use crate::tls::{PemKeyPair, TlsProber, host_and_port};

/// Updates the progress of enabling TLS in `cluster`. While TLS is being enabled, it also records
/// for each member with a plaintext peer URL whether it accepts TLS. `members` is `None` without a
/// quorum.
pub(crate) async fn advance_tls(
    cluster: &mut ClusterObject,
    members: Option<&mut [Member]>,
    is_bootstrapped: bool,
    tls: &Certificates,
) {
    let observed = TlsObservation {
        // A quorum that responds proves the bootstrap, even if the status does not record it.
        is_bootstrapped: is_bootstrapped || members.is_some(),
        has_certificates: tls.is_complete(cluster),
        members: members.as_deref(),
    };
    cluster.tls_rollout = cluster.tls_rollout.next(observed);

    if cluster.tls_rollout == TlsRollout::InProgress
        && let Some(members) = members
    {
        probe_tls(cluster, members, tls).await;
    }
}

/// Checks each member with a plaintext peer URL, and records whether it accepts TLS on both ports.
pub(crate) async fn probe_tls(cluster: &ClusterObject, members: &mut [Member], tls: &Certificates) {
    let names = secrets(cluster);
    let prober = |name| tls.secrets.get(name).and_then(prober_from_secret);
    let Some((peer, operator)) = &prober(&names.peer).zip(prober(&names.operator)) else {
        return;
    };

    let mut probes = Vec::new();
    for member in members {
        if member.peer_scheme != PeerScheme::Http {
            continue;
        }
        let name = cluster.name_of(member.ordinal);
        let peer_port = peer_url(cluster, &name);
        let client_port = client_url(cluster, &name);
        probes.push(async move {
            let results = tokio::join!(
                peer.probe(host_and_port(&peer_port)),
                operator.probe(host_and_port(&client_port))
            );
            if results == (TlsProbeResult::Accepted, TlsProbeResult::Accepted) {
                member.peer_scheme = PeerScheme::HttpAcceptsTls;
            }
        });
    }
    join_all(probes).await;
}

/// Returns a client with the certificate and the trusted CAs of a Secret; `None` if these are
/// invalid.
fn prober_from_secret(secret: &Secret) -> Option<TlsProber> {
    let pair = PemKeyPair {
        certificate: text_value(secret, "tls.crt")?,
        key: text_value(secret, "tls.key")?,
    };
    TlsProber::new(&text_value(secret, "ca.crt")?, &pair).ok()
}
