//! Computes the content of the two Secrets that the operator maintains for a change of a cluster's
//! certificates to another issuer: the Secret with the CAs of both issuers, and the copy of the
//! client certificate for applications. The observation compares that content with the existing
//! Secrets, and the writes of the pass store it.

use std::time::SystemTime;

use metastore_plan::ClusterObject;
use metastore_plan::build::{client_secret, client_secret_source, trust_secret};
use metastore_plan::names::secrets;

use super::certificates::{CLIENT_TRUST, Certificates};
use crate::secret::{has_values, text_value};
use crate::tls::{merge_certificates, not_after};

/// The key of the CAs that members trust for clients.
const SERVER_TRUST: &str = "server.crt";
/// The key of the CAs that members trust for each other.
pub(crate) const PEER_TRUST: &str = "peer.crt";

/// The three values of a Secret, each with its key.
pub(crate) type Files = [(&'static str, String); 3];

/// Returns the content of the Secret with the CAs of both issuers; `None` until the certificates of
/// both exist. CAs that the Secret already has are kept: a CA is removed only when the change ends.
pub(crate) fn combined_trust(cluster: &ClusterObject, tls: &Certificates) -> Option<Files> {
    // `other` and `other_tls` describe the second issuer: first the next one, and later the former
    // one.
    let (other, other_tls) = cluster.with_other_issuer().zip(tls.other.as_deref())?;
    let stored = tls.secrets.get(&trust_secret(cluster)?);
    // The stored Secret counts only once the change has entered its first phase. Before that, it
    // may be left over from another change, which was cancelled.
    let stored = stored.filter(|_| cluster.issuer_change.phase.is_some());

    let names = secrets(cluster);
    let other_names = secrets(&other);
    let combine = |file: &'static str, name: &str, other_name: &str| {
        let trusted = |tls: &Certificates, name: &str| text_value(tls.secrets.get(name)?, "ca.crt");
        let stored = stored.and_then(|stored| text_value(stored, file));
        // If the other issuer's Secret is missing, the stored CAs are enough, because the user may
        // delete the Secrets of the former issuer.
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

/// Returns the client certificate that the operator copies into the Secret for applications. It is
/// the certificate of the issuer that clients currently use, together with the CAs that they have
/// to trust. Returns `None` if that certificate is missing or has expired. It is also `None` if
/// nothing is copied: the first issuer of a cluster fills that Secret itself, and with the user's
/// Secrets there is none.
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
pub(crate) fn lacks_client_certificate(cluster: &ClusterObject, tls: &Certificates) -> bool {
    let current = tls.secrets.get(&client_secret(cluster));
    match copied_client_certificate(cluster, tls) {
        Some(desired) => !current.is_some_and(|current| has_values(current, &desired)),
        None => false,
    }
}
