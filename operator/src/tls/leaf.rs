//! Builds the Secret with the certificate of a member or client, and checks whether an existing one
//! is still good. The controllers use this for certificates that the operator's own CAs issue.

use std::time::SystemTime;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use metastore_plan::ClusterObject;
use metastore_plan::build::Certificate;

use super::ca::Ca;
use super::issue::{PemKeyPair, Subject, issue_leaf, not_after};
use super::probe::is_valid_pair;
use crate::secret::{new_secret, text_value};

/// Type of Secrets with a certificate and its key.
pub(crate) const TLS_SECRET_TYPE: &str = "kubernetes.io/tls";
/// Annotation with the names in an issued certificate.
pub(crate) const NAMES_ANNOTATION: &str = "metastore.io/names";

/// Returns the Secret with a new certificate and a new key.
pub(crate) fn new_certificate(
    cluster: &ClusterObject,
    desired: &Certificate,
    issuer: &Ca,
    now: SystemTime,
) -> Result<Secret, rcgen::Error> {
    let subject = Subject {
        common_name: &desired.common_name,
        names: &desired.names,
        lifetime: desired.lifetime,
    };
    let leaf = issue_leaf(subject, &issuer.signer, now)?;
    let data = [
        ("tls.crt", issuer.chain(&leaf.certificate)),
        ("tls.key", leaf.key),
        ("ca.crt", issuer.trust_bundle()),
    ];

    let mut secret = new_secret(cluster, &desired.secret, TLS_SECRET_TYPE, data);
    let names = (NAMES_ANNOTATION.to_owned(), desired.names.join(","));
    secret.annotations_mut().extend([names]);
    Ok(secret)
}

/// Returns whether the certificate in a Secret can stay. It must have more than a third of its
/// lifetime left, and the right names, key and issuer. Key and issuer are checked because a user
/// may have changed the Secret, and a member could then not restart. If `is_paused` is set, which
/// stands for a paused cluster, only the remaining lifetime counts.
pub(crate) fn is_still_valid(
    secret: &Secret,
    desired: &Certificate,
    issuer: &Ca,
    now: SystemTime,
    is_paused: bool,
) -> bool {
    let names = secret
        .annotations()
        .get(NAMES_ANNOTATION)
        .cloned()
        .unwrap_or_default();
    let part = |name| text_value(secret, name).unwrap_or_default();
    let pair = PemKeyPair {
        certificate: part("tls.crt"),
        key: part("tls.key"),
    };

    let has_time_left =
        not_after(&pair.certificate).is_some_and(|end| end > now + desired.lifetime / 3);
    let is_current = part("ca.crt") == issuer.trust_bundle() && names == desired.names.join(",");
    has_time_left
        && (is_paused || is_current && is_valid_pair(&pair, &issuer.signer.certificate, now))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metastore_plan::build::CaKind;
    use metastore_plan::certificates::ca_rotation::RotationPhase;

    use super::*;
    use crate::testing::{client_ca, default_cluster};

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn desired_certificate(names: &[&str]) -> Certificate {
        Certificate {
            secret: "orders-server-tls".into(),
            common_name: "orders".into(),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            ca_kind: CaKind::Client,
            lifetime: 90 * DAY,
        }
    }

    fn issue(desired: &Certificate, issuer: &Ca, now: SystemTime) -> Secret {
        let cluster = default_cluster();
        new_certificate(&cluster, desired, issuer, now).unwrap()
    }

    #[test]
    fn renews_expiring_and_outdated_certificates() {
        let now = SystemTime::now();
        let issuer = client_ca(now);
        let desired = desired_certificate(&["orders", "127.0.0.1"]);
        let secret = issue(&desired, &issuer, now);
        let is_valid = |days| is_still_valid(&secret, &desired, &issuer, now + DAY * days, false);
        assert!(is_valid(59));
        assert!(!is_valid(61));
        let other = desired_certificate(&["orders"]);
        assert!(!is_still_valid(&secret, &other, &issuer, now, false));

        let mut issuer = issuer;
        for phase in [
            RotationPhase::TrustBoth,
            RotationPhase::ReissueCertificates,
            RotationPhase::TrustNewOnly,
        ] {
            let before = issue(&desired, &issuer, now);
            issuer = issuer.with_phase(phase, None, now).unwrap();
            assert!(
                !is_still_valid(&before, &desired, &issuer, now, false),
                "{phase:?}"
            );
        }
        let last = issue(&desired, &issuer, now);
        let stable = issuer.with_phase(RotationPhase::Stable, None, now).unwrap();
        assert!(is_still_valid(&last, &desired, &stable, now, false));
    }

    #[test]
    fn reissues_modified_certificates() {
        let now = SystemTime::now();
        let (issuer, other_issuer) = (client_ca(now), client_ca(now));
        let desired = desired_certificate(&["orders"]);
        let secret = issue(&desired, &issuer, now);
        let is_valid_with = |parts: &[&str], source: &Secret| {
            let mut changed = secret.clone();
            for part in parts {
                let value = source.data.as_ref().unwrap()[*part].clone();
                let data = changed.data.as_mut().unwrap();
                data.insert((*part).to_owned(), value);
            }
            is_still_valid(&changed, &desired, &issuer, now, false)
        };
        let (reissued, of_other_issuer) = (
            issue(&desired, &issuer, now),
            issue(&desired, &other_issuer, now),
        );
        assert!(is_valid_with(&["tls.crt", "tls.key"], &reissued));
        assert!(!is_valid_with(&["tls.key"], &reissued), "another key");
        assert!(
            !is_valid_with(&["tls.crt"], &reissued),
            "another certificate"
        );
        assert!(
            !is_valid_with(&["tls.crt", "tls.key"], &of_other_issuer),
            "another issuer"
        );
    }

    #[test]
    fn renews_only_expiring_certificates_while_paused() {
        let now = SystemTime::now();
        let issuer = client_ca(now);
        let secret = issue(&desired_certificate(&["orders"]), &issuer, now);
        let other = desired_certificate(&["orders", "orders.example.com"]);
        let next = issuer
            .with_phase(RotationPhase::TrustBoth, None, now)
            .unwrap();
        let is_valid = |days| is_still_valid(&secret, &other, &next, now + DAY * days, true);
        assert!(is_valid(59));
        assert!(!is_valid(61));
    }
}
