//! The client certificate that a MetaStoreUser requests for its application. The operator's
//! controller for users calls [`user_certificate`] before it issues such a certificate.
//!
//! Guarantees: a certificate contains no name with which a client would have the permissions of
//! root, of the operator or of a member.

use super::ready::not_ready_condition;
use super::{ROOT_NAME, inactive_condition};
use crate::build::{CaKind, Certificate, MAX_LIFETIME};
use crate::names::{OPERATOR_USER, PEER_SUFFIX, peer_service};
use crate::{ClusterObject, ConditionUpdate, Reason};

/// Returns the certificate with which `user` authenticates. `secret` is the Secret that the user's
/// application mounts. If cert-manager is the issuer, it fills another Secret, `<secret>-issued`,
/// from which the operator copies the certificate.
///
/// If the cluster cannot issue the certificate, the error is the user's condition `Ready`.
pub fn user_certificate(
    cluster: &ClusterObject,
    user: &str,
    secret: &str,
) -> Result<Certificate, ConditionUpdate> {
    let tls = &cluster.spec.tls;
    if !tls.enabled {
        let message = "clients need no certificate, because the cluster has `tls.enabled: false`";
        return Err(not_ready_condition(Reason::NoClientCa, message));
    }
    if tls.secrets.is_some() {
        let message = format!(
            "the certificates of the cluster come from `tls.secrets`, so the operator has no CA that could sign this one: issue it \
             yourself, with the common name {user}"
        );
        return Err(not_ready_condition(Reason::NoClientCa, message));
    }

    // An issuer of cert-manager may sign the certificates of both ports, and those of clusters in
    // other namespaces. Members then recognize each other by the common name `<cluster>-peer`. So a
    // user with such a name could act as a member of some cluster.
    let is_member = tls.cert_manager.is_some() && user.ends_with(PEER_SUFFIX);
    if is_member || [ROOT_NAME, OPERATOR_USER, &peer_service(cluster)].contains(&user) {
        return Err(inactive_condition(Reason::NameReserved));
    }

    Ok(Certificate {
        secret: match tls.cert_manager {
            Some(_) => format!("{secret}-issued"),
            None => secret.to_owned(),
        },
        common_name: user.to_owned(),
        names: Vec::new(),
        ca_kind: CaKind::Client,
        lifetime: MAX_LIFETIME,
    })
}
