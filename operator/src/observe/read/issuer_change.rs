//! Observes the change of a cluster's certificates to another issuer, such as from the operator's
//! CAs to cert-manager. Each reconcile pass finds out here which Secrets the change still needs,
//! and whether its next phase can start. For that it tests whether all members accept the
//! certificates of both issuers.
//!
//! The *other* issuer is the one whose certificates the members do not present: first the new one,
//! and later the former one.

use futures::future::join_all;
use metastore_crd::IssuerPhase;
use metastore_plan::build::{client_url, peer_url, trust_secret};
use metastore_plan::certificates::ca_rotation::TlsProbeResult;
use metastore_plan::names::secrets;
use metastore_plan::writes::ObservedObjects;
use metastore_plan::{ClusterObject, ObservedCluster};

use super::reader::Reader;
use crate::observe::interpret::certificates::{CLIENT_TRUST, Certificates, identity};
use crate::observe::interpret::issuer_change::{
    Files, PEER_TRUST, combined_trust, lacks_client_certificate,
};
use crate::observe::interpret::operator_user::name_in;
use crate::secret::{has_values, text_value};
use crate::tls::{PemKeyPair, TlsProber, host_and_port};

/// Adds to `objects` which Secrets a change of the issuer still needs, and records in `observed`
/// whether the next phase of the change is prepared.
pub(crate) async fn observe_issuer_change(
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

    // Only the certificates of the issuer that is being replaced are checked for their expiry.
    let expired = if other.issuer_change.is_former {
        other_tls.expired(&other)
    } else {
        tls.expired(cluster)
    };
    let is_complete = trust.as_ref().is_some_and(is_stored)
        && tls.is_complete(cluster)
        && other_tls.is_complete(&other);
    // Each arm says what must hold before the phase that follows the current one. `unissued` lists
    // the certificates that an issuer has yet to provide.
    let is_prepared = match cluster.issuer_change.phase {
        // Members whose certificates have expired reject each other, and can only move on to
        // certificates that exist. Their current ones no longer matter. If the members have moved
        // on already, the other issuer is the former one, whose certificates are the expired ones.
        // The result is then false, so that the members do not return to them.
        _ if expired.is_some() => other_tls.unissued(&other).is_empty(),
        // The change was cancelled, so the certificates of the other issuer no longer matter.
        Some(IssuerPhase::RestoreClientCertificates) => {
            !objects.lacks_client_certificate && tls.unissued(cluster).is_empty()
        }
        // All remaining phases need the Secret with the CAs of both issuers, and valid certificates
        // of both.
        _ if !is_complete => false,
        // The change has not started. It needs all certificates of the new issuer.
        None => other_tls.unissued(&other).is_empty(),
        Some(IssuerPhase::TrustBoth) => accept_other_issuer(observed, &other, tls, other_tls).await,
        Some(IssuerPhase::ReplaceClientCertificates) => {
            !objects.lacks_client_certificate
                && accept_next_operator(reader, observed, &other, tls, other_tls).await
        }
        // Here the result only says whether the members could still return to the former issuer.
        // They could, because the certificates of both issuers exist.
        Some(IssuerPhase::ReplaceMemberCertificates) => true,
        // This is the last phase.
        Some(IssuerPhase::TrustNewOnly) => false,
    };

    let change = &mut observed.cluster.issuer_change;
    change.expired = expired;
    change.is_prepared = is_prepared;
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
/// authenticate the operator by the common name, which can differ in certificates that the
/// administrator provides. In that case the controller for users and roles creates a user of the
/// new name, and this checks that it has done so. The check is skipped until the change is
/// approved, because the next phase cannot start before that anyway.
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
