//! The change of a cluster's certificates to another issuer: which Secrets it still needs, and
//! whether all members accept the certificates of both issuers.

use std::time::SystemTime;

use futures::future::join_all;
use metastore_crd::IssuerPhase;
use metastore_plan::build::{
    client_secret, client_secret_source, client_url, peer_url, trust_secret,
};
use metastore_plan::certificates::ca_rotation::TlsProbeResult;
use metastore_plan::names::secrets;
use metastore_plan::writes::ObservedObjects;
use metastore_plan::{ClusterObject, ObservedCluster};

use super::certificates::{CLIENT_TRUST, Certificates, identity};
use super::operator_user::name_in;
use super::reader::Reader;
use crate::secret::{has_values, text_value};
use crate::tls::{PemKeyPair, TlsProber, host_and_port, merge_certificates, not_after};

/// The CAs that members trust for clients.
const SERVER_TRUST: &str = "server.crt";
/// The CAs that members trust for each other.
const PEER_TRUST: &str = "peer.crt";

/// The three values of a Secret, each with its key.
pub(crate) type Files = [(&'static str, String); 3];

/// Adds to `objects` which Secrets a change of the issuer still needs, and records in `observed`
/// whether the next phase of the change is prepared.
pub(super) async fn observe_issuer_change(
    reader: &Reader,
    observed: &mut ObservedCluster,
    objects: &mut ObservedObjects,
    tls: &Certificates,
) {
    let cluster = &observed.cluster;
    objects.lacks_client_certificate = lacks_client_certificate(cluster, tls);
    let Some((other, other_tls)) = cluster.with_other_issuer().zip(tls.other.as_deref()) else {
        return;
    };

    objects.other_cas = other_tls.cas.iter().map(|ca| ca.kind).collect();
    objects
        .current_certificates
        .extend(other_tls.current(&other));

    let is_stored = |files: &Files| {
        let stored = trust_secret(cluster).and_then(|name| tls.secrets.get(&name));
        stored.is_some_and(|stored| has_values(stored, files))
    };
    let trust = combined_trust(cluster, tls);
    objects.lacks_trust = trust.as_ref().is_some_and(|trust| !is_stored(trust));

    let expired = if other.issuer_change.is_former {
        other_tls.expired(&other)
    } else {
        tls.expired(cluster)
    };
    let is_complete = trust.as_ref().is_some_and(is_stored)
        && tls.is_complete(cluster)
        && other_tls.is_complete(&other);
    let is_prepared = match cluster.issuer_change.phase {
        // Members whose certificates have expired reject each other, and can only move on to
        // certificates that exist. Their current ones no longer matter.
        _ if expired.is_some() => other_tls.unissued(&other).is_empty(),
        // The change was cancelled, so the certificates of the other issuer no longer matter.
        Some(IssuerPhase::RestoreClientCertificates) => {
            !objects.lacks_client_certificate && tls.unissued(cluster).is_empty()
        }
        _ if !is_complete => false,
        None => other_tls.unissued(&other).is_empty(),
        Some(IssuerPhase::TrustBoth) => accept_other_issuer(observed, &other, tls, other_tls).await,
        Some(IssuerPhase::ReplaceClientCertificates) => {
            !objects.lacks_client_certificate
                && accept_next_operator(reader, observed, &other, tls, other_tls).await
        }
        // The certificates of both issuers exist, so members could still return to the former
        // issuer.
        Some(IssuerPhase::ReplaceMemberCertificates) => true,
        Some(IssuerPhase::TrustNewOnly) => false,
    };

    let change = &mut observed.cluster.issuer_change;
    change.expired = expired;
    change.is_prepared = is_prepared;
}

/// Returns the content of the Secret with the CAs of both issuers; `None` until the certificates of
/// both exist. CAs that the Secret already has are kept: a CA is removed only when the change ends.
pub(crate) fn combined_trust(cluster: &ClusterObject, tls: &Certificates) -> Option<Files> {
    let (other, other_tls) = cluster.with_other_issuer().zip(tls.other.as_deref())?;
    let stored = tls.secrets.get(&trust_secret(cluster)?);
    // The stored Secret counts only during the change. Before that, it may be left over from
    // another change, which was cancelled.
    let stored = stored.filter(|_| cluster.issuer_change.phase.is_some());

    let names = secrets(cluster);
    let other_names = secrets(&other);
    let combine = |file: &'static str, name: &str, other_name: &str| {
        let trusted = |tls: &Certificates, name: &str| text_value(tls.secrets.get(name)?, "ca.crt");
        let stored = stored.and_then(|stored| text_value(stored, file));
        // The stored CAs stand in for those of the other issuer, because the user may delete the
        // Secrets of the former issuer.
        let other_trust = trusted(other_tls, other_name).or_else(|| stored.clone())?;
        let all = [stored.unwrap_or_default(), trusted(tls, name)?, other_trust];
        Some((file, merge_certificates(all.iter().map(String::as_str))))
    };

    Some([
        combine(SERVER_TRUST, &names.server, &other_names.server)?,
        combine(PEER_TRUST, &names.peer, &other_names.peer)?,
        combine(CLIENT_TRUST, &names.operator, &other_names.operator)?,
    ])
}

/// Returns the client certificate for applications, if the operator copies it into their Secret. It
/// is the certificate of the issuer that clients currently use, together with the CAs that they
/// have to trust. Returns `None` if that certificate is missing or has expired.
pub(crate) fn copied_client_certificate(
    cluster: &ClusterObject,
    tls: &Certificates,
) -> Option<Files> {
    let source = tls.secrets.get(&client_secret_source(cluster)?)?;
    let certificate = text_value(source, "tls.crt")?;
    not_after(&certificate).filter(|end| *end > SystemTime::now())?;
    let trust = trust_secret(cluster).filter(|_| cluster.issuer_change.trusts_both());
    let ca_bundle = match trust {
        Some(trust) => text_value(tls.secrets.get(&trust)?, CLIENT_TRUST)?,
        None => text_value(source, "ca.crt")?,
    };
    Some([
        ("tls.crt", certificate),
        ("tls.key", text_value(source, "tls.key")?),
        ("ca.crt", ca_bundle),
    ])
}

/// Returns whether the Secret for applications differs from the certificate that the operator would
/// copy into it.
fn lacks_client_certificate(cluster: &ClusterObject, tls: &Certificates) -> bool {
    let current = tls.secrets.get(&client_secret(cluster));
    match copied_client_certificate(cluster, tls) {
        Some(desired) => !current.is_some_and(|current| has_values(current, &desired)),
        None => false,
    }
}

/// Returns whether all members run the current template and accept the certificates of the other
/// issuer on both ports.
async fn accept_other_issuer(
    observed: &ObservedCluster,
    other: &ClusterObject,
    tls: &Certificates,
    other_tls: &Certificates,
) -> bool {
    let cluster = &observed.cluster;
    let mut pods = observed.pods.values();
    if pods.any(|pod| pod.template != observed.template) {
        return false;
    }
    let names = secrets(other);

    let prober = |name: &str, trust: &str| {
        let secret = other_tls.secrets.get(name)?;
        let trusted = trust_secret(cluster)?;
        let pair = PemKeyPair {
            certificate: text_value(secret, "tls.crt")?,
            key: text_value(secret, "tls.key")?,
        };
        TlsProber::new(&text_value(tls.secrets.get(&trusted)?, trust)?, &pair).ok()
    };
    let probers = prober(&names.peer, PEER_TRUST).zip(prober(&names.operator, CLIENT_TRUST));
    let Some((peer, operator)) = &probers else {
        return false;
    };

    let probes = observed.pods.keys().map(|ordinal| async move {
        let name = observed.name_of(*ordinal);
        let peer_port = peer_url(cluster, &name);
        let client_port = client_url(cluster, &name);
        tokio::join!(
            peer.probe(host_and_port(&peer_port)),
            operator.probe(host_and_port(&client_port))
        )
    });
    let accepted = (TlsProbeResult::Accepted, TlsProbeResult::Accepted);
    let results = join_all(probes).await;
    results.into_iter().all(|result| result == accepted)
}

/// Returns whether the operator still has its permissions with its next certificate. Members
/// authenticate the operator by the common name, which can differ in certificates that the user
/// provides. In that case the controller for users and roles creates the new user, and this checks
/// that it has.
async fn accept_next_operator(
    reader: &Reader,
    observed: &ObservedCluster,
    other: &ClusterObject,
    tls: &Certificates,
    other_tls: &Certificates,
) -> bool {
    let cluster = &observed.cluster;
    let user = |cluster: &ClusterObject, tls: &Certificates| {
        let name = secrets(cluster).operator;
        name_in(&name, tls.secrets.get(&name)).ok()
    };
    let is_same = user(cluster, tls) == user(other, other_tls);
    if is_same || !cluster.spec.auth.enabled || !cluster.issuer_change.is_approved {
        return true;
    }

    let trust = trust_secret(cluster).and_then(|name| tls.secrets.get(&name));
    let Some(next) = other_tls.secrets.get(&secrets(other).operator) else {
        return false;
    };
    let Some(ordinal) = observed.pods.keys().next() else {
        return false;
    };
    let url = client_url(cluster, &observed.name_of(*ordinal));
    let members = reader.member_client(vec![url.clone()], Some(identity(next, trust)));
    // Only a user with the role root may request a hash, so this request tests the permissions.
    members.hash(&url, 0).await.is_ok()
}
