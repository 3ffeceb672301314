//! The certificates of a cluster, as a reconcile pass has read them from their Secrets. This module
//! tells which ones are missing, expired or due for renewal, and derives their condition.
//!
//! The operator has two CAs for a cluster, one for the client port and one for peers, whose keys
//! are in Secrets that no pod mounts. If another issuer provides the certificates, the operator
//! only checks them. The *issuer* is the source of the certificates: the operator, cert-manager, or
//! the user.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_crd::{IssuerReference, MetaStoreCluster};
use metastore_plan::build::{CaKind, Certificate, certificate_issuer, certificates, trust_secret};
use metastore_plan::certificates::condition::{
    CertificateValidity, cert_manager_missing_condition, expired_before_change_condition,
    issue_failed_condition, issuer_change_condition, issues_certificates, observed_condition,
    shared_ca_condition,
};
use metastore_plan::names::secrets;
use metastore_plan::user_annotations::ROTATE_CA;
use metastore_plan::{ClusterObject, ConditionUpdate, ExpiredCertificates, ObjectConflict, Reason};

use crate::members::ClientIdentity;
use crate::secret::text_value;
use crate::tls::{Ca, is_still_valid, not_after, share_certificate, validities};

/// During a change of the issuer, one Secret has the CAs of both issuers. This is the key of the
/// CAs that clients trust, including the operator.
pub(crate) const CLIENT_TRUST: &str = "client.crt";
/// Annotations with which cert-manager records the name, kind and group of a certificate's issuer.
pub(crate) const ISSUER_ANNOTATIONS: [&str; 3] = [
    "cert-manager.io/issuer-name",
    "cert-manager.io/issuer-kind",
    "cert-manager.io/issuer-group",
];
/// Interval of reconcile passes while members must confirm a phase of a CA rotation.
const ROTATION_REQUEUE: Duration = Duration::from_secs(5);

/// The certificates of a cluster; empty without TLS.
#[derive(Default)]
pub(crate) struct Certificates {
    /// The CAs that the operator has created, with their keys.
    pub(crate) cas: Vec<Ca>,
    /// The existing Secrets with certificates, by name.
    pub(crate) secrets: BTreeMap<String, Secret>,
    /// The versions of all Secrets that were read, by name; `None` for one that did not exist.
    pub(crate) versions: BTreeMap<String, Option<String>>,
    /// Certificates that could not be issued or stored.
    pub(crate) conflicts: Vec<ObjectConflict>,
    /// Whether cert-manager is requested but not installed.
    pub(crate) lacks_cert_manager: bool,
    /// The certificates of the second issuer, while the issuer is being changed: first those of the
    /// next one, and later those of the former one.
    pub(crate) other: Option<Box<Self>>,
}

impl Certificates {
    pub(crate) fn ca(&self, kind: CaKind) -> Option<&Ca> {
        self.cas.iter().find(|ca| ca.kind == kind)
    }

    /// Returns whether a certificate of the operator's own CA is correct and need not be renewed
    /// yet. It is false with any other issuer. While the cluster is paused, only the remaining
    /// lifetime counts, except for the operator's own certificate.
    pub(crate) fn is_current(&self, cluster: &ClusterObject, desired: &Certificate) -> bool {
        let secret = self.secrets.get(&desired.secret);
        let Some((secret, issuer)) = secret.zip(self.ca(desired.ca_kind)) else {
            return false;
        };
        let is_paused = cluster.spec.paused && desired.secret != secrets(cluster).operator;
        is_still_valid(secret, desired, issuer, SystemTime::now(), is_paused)
    }

    /// Returns the names of the Secrets with certificates that need not be renewed yet.
    pub(crate) fn current(&self, cluster: &ClusterObject) -> BTreeSet<String> {
        let desired = certificates(cluster).into_iter();
        let current = desired.filter(|certificate| self.is_current(cluster, certificate));
        current.map(|certificate| certificate.secret).collect()
    }

    /// Returns the validity of all certificates that exist.
    pub(crate) fn validities(&self) -> Vec<CertificateValidity> {
        self.secrets.values().flat_map(validities).collect()
    }

    /// Returns whether TLS is enabled, and the certificates for both ports and for the operator
    /// exist and have not expired.
    pub(crate) fn is_complete(&self, cluster: &ClusterObject) -> bool {
        cluster.spec.tls.enabled && self.errors(cluster).is_empty()
    }

    /// Returns what is wrong with the Secrets that the members need.
    fn errors(&self, cluster: &ClusterObject) -> Vec<String> {
        let names = secrets(cluster);
        // The same Secret may have several purposes.
        let names = BTreeSet::from([names.server, names.peer, names.operator]);
        let message = |name: &String| {
            let error = secret_error(self.secrets.get(name), SystemTime::now())?;
            Some(format!("the Secret {name} {error}"))
        };
        names.iter().filter_map(message).collect()
    }

    /// Returns whether the members' certificates have expired, or only the operator's; `None` if
    /// all are valid.
    pub(crate) fn expired(&self, cluster: &ClusterObject) -> Option<ExpiredCertificates> {
        let names = secrets(cluster);
        let now = SystemTime::now();
        let is_expired = |name: &String| {
            let certificate = self
                .secrets
                .get(name)
                .and_then(|secret| text_value(secret, "tls.crt"));
            let end = certificate.and_then(|certificate| not_after(&certificate));
            end.is_some_and(|end| end <= now)
        };
        if is_expired(&names.server) || is_expired(&names.peer) {
            return Some(ExpiredCertificates::Members);
        }
        is_expired(&names.operator).then_some(ExpiredCertificates::Operator)
    }

    /// Returns what the issuer that `cluster` names still has to issue, as messages. An existing
    /// certificate is not enough: the Secret for clients may still have one of another issuer, if a
    /// change to that issuer was cancelled.
    pub(crate) fn unissued(&self, cluster: &ClusterObject) -> Vec<String> {
        let errors = self.errors(cluster);
        if !errors.is_empty() {
            return errors;
        }

        // `certificate_issuer` names an issuer only with cert-manager. Otherwise the certificate
        // has to be a current one of the operator's own CA.
        let is_issued = |certificate: &Certificate| match certificate_issuer(cluster, certificate) {
            Some(issuer) => {
                let secret = self.secrets.get(&certificate.secret);
                secret.is_some_and(|secret| is_issued_by(secret, issuer))
            }
            None => self.is_current(cluster, certificate),
        };

        let mut missing = certificates(cluster);
        missing.retain(|certificate| !is_issued(certificate));
        let message = |Certificate { secret, .. }| {
            format!("the Secret {secret} has no certificate of this issuer yet")
        };
        missing.into_iter().map(message).collect()
    }

    /// Returns the condition of the certificates; `None` without TLS. It reports the first of these
    /// that applies:
    ///
    /// 1. cert-manager is not installed, or the operator has failed to issue a certificate.
    /// 2. The certificates have expired before the members could move to the next issuer.
    /// 3. The issuer is being changed, and the current certificates have no error.
    /// 4. The state of the current certificates: an error, a near expiry, a shared CA, or none of
    ///    these.
    pub(crate) fn condition(&self, cluster: &ClusterObject) -> Option<ConditionUpdate> {
        if !cluster.spec.tls.enabled {
            return None;
        }
        if self.lacks_cert_manager {
            return Some(cert_manager_missing_condition());
        }
        if issues_certificates(&cluster.spec) && !self.conflicts.is_empty() {
            return Some(issue_failed_condition(&self.conflicts));
        }

        // During a change of the issuer, `missing` lists what the second issuer has not issued yet.
        let next = self.other.as_ref().zip(cluster.with_other_issuer());
        let missing = next.map(|(other, cluster)| {
            if other.lacks_cert_manager {
                vec![cert_manager_missing_condition().message]
            } else {
                other.unissued(&cluster)
            }
        });
        let errors = self.errors(cluster);
        let missing = missing.unwrap_or_default();
        if let Some(expired) = expired_before_change_condition(cluster, &errors, &missing) {
            return Some(expired);
        }
        let changing = issuer_change_condition(cluster, &missing);
        if changing.is_some() && errors.is_empty() {
            return changing;
        }

        let now = Timestamp::now().as_second();
        let condition = observed_condition(&errors, &self.validities(), now);
        // If clients and peers share a CA, a client could act as a member. That is reported only
        // for certificates that the user provides. With cert-manager, members also check the common
        // name of a peer.
        let is_user_provided =
            cluster.spec.tls.secrets.is_some() && condition.reason == Reason::AsWanted;
        Some(if is_user_provided && self.is_ca_shared(cluster) {
            shared_ca_condition()
        } else {
            condition
        })
    }

    /// Returns whether members trust the same CA for clients and for peers.
    fn is_ca_shared(&self, cluster: &ClusterObject) -> bool {
        let names = secrets(cluster);
        let trust_bundle = |name| text_value(self.secrets.get(name)?, "ca.crt");
        let bundles = trust_bundle(&names.server).zip(trust_bundle(&names.peer));
        bundles.is_some_and(|(clients, members)| share_certificate(&clients, &members))
    }

    /// Returns the client certificate of the operator; `None` for a cluster without TLS or
    /// certificates.
    pub(crate) fn operator_identity(&self, cluster: &ClusterObject) -> Option<ClientIdentity> {
        let secret = self.secrets.get(&secrets(cluster).operator)?;
        let trust = combined_trust_secret(cluster).and_then(|name| self.secrets.get(&name));
        cluster.spec.tls.enabled.then(|| identity(secret, trust))
    }
}

/// Returns the name of the Secret with the CAs of both issuers, if members may present certificates
/// of either.
pub(crate) fn combined_trust_secret(cluster: &ClusterObject) -> Option<String> {
    trust_secret(cluster).filter(|_| cluster.issuer_change.trusts_both())
}

/// Returns the client identity in the Secret of a certificate. While the issuer is being changed,
/// `trust` is the Secret with the CAs of both issuers.
pub(crate) fn identity(secret: &Secret, trust: Option<&Secret>) -> ClientIdentity {
    let part = |name| text_value(secret, name).unwrap_or_default();
    let both = trust.and_then(|trust| text_value(trust, CLIENT_TRUST));
    ClientIdentity {
        certificate: part("tls.crt"),
        key: part("tls.key"),
        ca_bundle: both.unwrap_or_else(|| part("ca.crt")),
    }
}

/// Returns the value of the annotation with which the user requests a rotation of the CAs.
pub(crate) fn rotation_request(object: &MetaStoreCluster) -> Option<&String> {
    ROTATE_CA.value(object.annotations())
}

/// Returns the time until the next reconcile pass. It is shorter than `default` while the
/// `condition` of the certificates reports a CA rotation or a change of the issuer.
pub(crate) fn requeue_after(condition: Option<&ConditionUpdate>, default: Duration) -> Duration {
    match condition {
        Some(condition)
            if matches!(
                condition.reason,
                Reason::RotatingCa | Reason::ChangingIssuer
            ) =>
        {
            default.min(ROTATION_REQUEUE)
        }
        _ => default,
    }
}

/// Returns whether cert-manager has filled a Secret with a certificate of this issuer.
pub(crate) fn is_issued_by(secret: &Secret, issuer: &IssuerReference) -> bool {
    let values = [&issuer.name, &issuer.kind, &issuer.group];
    let annotations = secret.annotations();
    let mut parts = ISSUER_ANNOTATIONS.into_iter().zip(values);
    parts.all(|(annotation, value)| annotations.get(annotation) == Some(value))
}

/// Returns what is wrong with a Secret that should contain a certificate.
fn secret_error(secret: Option<&Secret>, now: SystemTime) -> Option<String> {
    let Some(secret) = secret else {
        return Some("does not exist".into());
    };
    let mut parts = ["tls.crt", "tls.key", "ca.crt"].into_iter();
    let is_empty = |part: &&str| text_value(secret, part).is_none_or(|text| text.is_empty());
    if let Some(part) = parts.find(is_empty) {
        return Some(format!("has no {part}"));
    }
    match not_after(&text_value(secret, "tls.crt")?) {
        None => Some("has an invalid tls.crt".into()),
        Some(end) if end <= now => Some("has an expired certificate".into()),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cert_manager_cluster, issued_secret, secret};
    use crate::tls::issue_ca;

    #[test]
    fn describes_errors_of_certificate_secrets() {
        let now = SystemTime::now();
        let error = |secret: Option<&Secret>| secret_error(secret, now).unwrap_or_default();
        assert_eq!(error(None), "does not exist");
        assert_eq!(error(Some(&Secret::default())), "has no tls.crt");
        let invalid = [("tls.crt", "x"), ("tls.key", "x"), ("ca.crt", "x")];
        assert_eq!(error(Some(&secret(&invalid[..2]))), "has no ca.crt");
        assert_eq!(error(Some(&secret(&invalid))), "has an invalid tls.crt");

        let certificate = issue_ca("other", now).unwrap().certificate;
        let valid = issued_secret("web", &certificate);
        assert_eq!(error(Some(&valid)), "");
        let later = now + Duration::from_secs(4000 * 24 * 3600);
        assert_eq!(
            secret_error(Some(&valid), later).unwrap(),
            "has an expired certificate"
        );
    }

    /// Otherwise members would get certificates of a former issuer, which are never renewed.
    #[test]
    fn reports_certificates_of_another_issuer_as_unissued() {
        let cluster = cert_manager_cluster();
        let certificate = issue_ca("any", SystemTime::now()).unwrap().certificate;
        let unissued = |issuer: &str| {
            let filled = issued_secret(issuer, &certificate);
            let desired = certificates(&cluster).into_iter();
            let stored = Certificates {
                secrets: desired
                    .map(|certificate| (certificate.secret, filled.clone()))
                    .collect(),
                ..Certificates::default()
            };
            stored.unissued(&cluster)
        };
        assert!(unissued("web").is_empty());
        let former = unissued("former");
        assert_eq!(former.len(), 4);
        assert_eq!(
            former[0],
            "the Secret orders-server-tls has no certificate of this issuer yet"
        );
        // Missing Secrets have their own message.
        let missing = Certificates::default().unissued(&cluster);
        assert_eq!(missing[0], "the Secret orders-operator-tls does not exist");
    }

    #[test]
    fn requeues_sooner_during_ca_rotation() {
        let minute = Duration::from_secs(60);
        assert_eq!(requeue_after(None, minute), minute);
        assert_eq!(
            requeue_after(Some(&observed_condition(&[], &[], 0)), minute),
            minute
        );
        let condition = |reason| ConditionUpdate {
            reason,
            ..observed_condition(&[], &[], 0)
        };
        let (rotating, waiting) = (Reason::RotatingCa, Reason::FormerCaTrusted);
        assert_eq!(
            requeue_after(Some(&condition(rotating)), minute),
            ROTATION_REQUEUE
        );
        // This phase lasts for months.
        assert_eq!(requeue_after(Some(&condition(waiting)), minute), minute);
    }
}
