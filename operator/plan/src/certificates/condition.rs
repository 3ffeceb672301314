//! Words the condition `CertificatesReady` of a cluster. Each public function describes one
//! situation, such as a missing Secret, a CA rotation or a change of the issuer. The operator
//! selects the one that applies after it has written the certificates of a reconcile pass.

use k8s_openapi::jiff::Timestamp;
use metastore_crd::{ConditionType, IssuerPhase, MetaStoreClusterSpec};

use crate::build::{client_secret, trust_secret};
use crate::certificates::ca_rotation::RotationPhase;
use crate::object_conflict::messages;
use crate::user_annotations::APPROVE_ISSUER;
use crate::{
    ClusterObject, ConditionUpdate, ExpiredCertificates, ObjectConflict, ObservedCluster, Ordinal,
    Reason,
};

/// A CA that is being replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaRotation {
    /// Name of the CA's Secret.
    pub secret: String,
    /// The phase that members are moving to.
    pub phase: RotationPhase,
    /// Members that have not confirmed this phase yet.
    pub unconfirmed: Vec<Ordinal>,
    /// The Unix time at which the last client certificate of the former CA expires. It is `None`
    /// unless the rotation waits only for that.
    pub until: Option<i64>,
}

/// Returns whether the operator itself issues the certificates of a cluster.
pub fn issues_certificates(spec: &MetaStoreClusterSpec) -> bool {
    let tls = &spec.tls;
    tls.enabled && tls.secrets.is_none() && tls.cert_manager.is_none()
}

/// Seconds before a certificate's expiry at which a warning is due.
const EXPIRY_WARNING_SECONDS: i64 = 14 * 24 * 3600;

/// The validity period of a certificate in a Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateValidity {
    /// Name of the Secret.
    pub secret: String,
    /// The file in the Secret: `tls.crt`, or `ca.crt` for the CA certificate.
    pub file: &'static str,
    /// Unix time.
    pub not_before: i64,
    /// Unix time.
    pub not_after: i64,
}

impl CertificateValidity {
    /// Returns whether the certificate expires within two weeks, or within a sixth of its lifetime
    /// if that is less. Automatic renewal happens earlier. An alert of the operator's chart uses
    /// the same thresholds.
    pub fn expires_soon(&self, now: i64) -> bool {
        let notice = EXPIRY_WARNING_SECONDS.min((self.not_after - self.not_before) / 6);
        self.not_after - now < notice
    }

    fn expiry_message(&self) -> String {
        let end = Timestamp::from_second(self.not_after).unwrap_or_default();
        let file = self.file;
        let secret = &self.secret;
        let day = end.strftime("%F");
        format!("{file} in the Secret {secret} expires on {day}")
    }
}

fn ready(reason: Reason, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::CertificatesReady, true, reason, message)
}

fn not_ready(reason: Reason, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::CertificatesReady, false, reason, message)
}

/// Returns the condition for the `existing` certificates. `missing` has a message for each Secret
/// that is missing or incomplete; `now` is in Unix time.
pub fn observed_condition(
    missing: &[String],
    existing: &[CertificateValidity],
    now: i64,
) -> ConditionUpdate {
    if !missing.is_empty() {
        let message = format!(
            "{}: members cannot start until this is corrected",
            missing.join("; ")
        );
        return not_ready(Reason::SecretMissing, message);
    }

    let expiring = existing
        .iter()
        .filter(|certificate| certificate.expires_soon(now));
    let expiring: Vec<_> = expiring.map(CertificateValidity::expiry_message).collect();
    if expiring.is_empty() {
        return ready(Reason::AsWanted, "all certificates exist");
    }

    let message = format!("{}: it has not been renewed", expiring.join("; "));
    ready(Reason::CertificateEnding, message)
}

/// Returns the condition for a `ca.crt` that is trusted both for clients and for peers: any client
/// certificate would then be accepted as a member's.
pub fn shared_ca_condition() -> ConditionUpdate {
    let message = "members trust the same CA for clients and for peers, so every client certificate is accepted as a member's: \
        use a separate CA for peers";
    ready(Reason::SharedCa, message)
}

/// Returns the condition for certificates that could not be issued or stored.
pub fn issue_failed_condition(conflicts: &[ObjectConflict]) -> ConditionUpdate {
    let message = format!(
        "{}: members keep their current certificates",
        messages(conflicts)
    );
    not_ready(Reason::ObjectRefused, message)
}

/// Returns the condition for a spec that requests cert-manager while its CRDs are not installed.
pub fn cert_manager_missing_condition() -> ConditionUpdate {
    let message = "the kind Certificate of cert-manager.io does not exist: install cert-manager";
    not_ready(Reason::CertManagerMissing, message)
}

/// Returns the condition if the certificates in use have expired before the members could move to
/// the next issuer; `None` at all other times. `errors` has a message for each Secret with such a
/// certificate. `missing` has one for each Secret of the next issuer that is missing or incomplete.
pub fn expired_before_change_condition(
    cluster: &ClusterObject,
    errors: &[String],
    missing: &[String],
) -> Option<ConditionUpdate> {
    // `expired` says whose certificates have expired: those of the members, or only that of the
    // operator.
    let expired = cluster.issuer_change.expired_before_change()?;
    if errors.is_empty() || cluster.issuer_change.requested.is_none() {
        return None;
    }

    let effect = match expired {
        ExpiredCertificates::Members => "members accept no new connections",
        ExpiredCertificates::Operator => "the operator cannot check the members",
    };
    let solution = match missing {
        [] => "Renew them, or set `hibernated: true` until no pod is left: members then start with certificates of the next issuer, and \
            clients need those as well"
            .to_owned(),
        missing => format!("the next issuer is not ready either: {}", missing.join("; ")),
    };

    let message = format!(
        "{}: {effect}, and cannot move to the next issuer one by one. {solution}",
        errors.join("; ")
    );
    Some(not_ready(Reason::SecretMissing, message))
}

/// Returns the condition while the issuer is being changed; `None` at all other times. `missing`
/// has a message for each Secret of the other issuer that is missing or incomplete.
pub fn issuer_change_condition(
    cluster: &ClusterObject,
    missing: &[String],
) -> Option<ConditionUpdate> {
    // `other` is the same cluster with the second issuer of the change: the next one at first, and
    // the former one once the members present the new certificates.
    let other = cluster.with_other_issuer()?;
    let change = &cluster.issuer_change;

    // `is_prepared` means that the Secrets for the next phase are complete, so the phase then waits
    // only for the user's approval.
    let goal = match change.phase {
        None => "the next issuer issues its certificates",
        Some(IssuerPhase::TrustBoth) => "members start to trust the next issuer as well",
        Some(IssuerPhase::ReplaceClientCertificates)
            if change.is_prepared && !change.is_approved =>
        {
            let message = approval_message(cluster, &other);
            return Some(ready(Reason::IssuerUnapproved, message));
        }
        Some(IssuerPhase::ReplaceClientCertificates) => {
            "clients receive certificates of the next issuer"
        }
        Some(IssuerPhase::ReplaceMemberCertificates) => {
            "members switch to certificates of the new issuer"
        }
        Some(IssuerPhase::TrustNewOnly) => "members stop trusting the former issuer",
        Some(IssuerPhase::RestoreClientCertificates)
            if change.is_prepared && !change.is_approved =>
        {
            let message = cancellation_message(cluster);
            return Some(ready(Reason::IssuerUnapproved, message));
        }
        Some(IssuerPhase::RestoreClientCertificates) => {
            "the change was cancelled: clients receive certificates of the current issuer again"
        }
    };

    // Missing Secrets of the other issuer matter only as long as the members are still to move to
    // it.
    let needs_other =
        !change.is_cancelled() && !other.issuer_change.is_former && !missing.is_empty();
    let message = if needs_other {
        format!("{goal}: {}", missing.join("; "))
    } else {
        goal.to_owned()
    };
    Some(ready(Reason::ChangingIssuer, message))
}

/// Returns what the user has to do before members present certificates that clients may not trust
/// yet.
fn approval_message(cluster: &ClusterObject, next: &ClusterObject) -> String {
    let trust = trust_secret(cluster).unwrap_or_default();
    let clients = match next.spec.tls.secrets {
        Some(_) => format!(
            "give each client a certificate of the new issuer, and let it trust the CAs in `client.crt` of the Secret {trust}"
        ),
        None => format!(
            "the Secret {} has a certificate of the new issuer and the CAs of both: restart all clients that read it only at startup, \
             and replace copies",
            client_secret(cluster)
        ),
    };
    format!(
        "members trust both issuers; {clients}. Then continue: {}",
        approval_command(cluster)
    )
}

/// Returns what the user has to do after a change of the issuer was cancelled, before the members
/// stop trusting the certificates of the cancelled issuer.
fn cancellation_message(cluster: &ClusterObject) -> String {
    let clients = match cluster.spec.tls.secrets {
        Some(_) => "give each client a certificate of the current issuer again".to_owned(),
        None => format!(
            "the Secret {} has a certificate of the current issuer again: restart all clients that read it only at startup, and \
             replace copies",
            client_secret(cluster)
        ),
    };
    format!(
        "the change was cancelled, and members still trust both issuers; {clients}. Then end it: {}",
        approval_command(cluster)
    )
}

fn approval_command(cluster: &ClusterObject) -> String {
    format!(
        "`kubectl annotate --overwrite metastorecluster {} {APPROVE_ISSUER}={}`",
        cluster.name,
        cluster.issuer_approval(),
    )
}

/// Returns the condition during a CA rotation.
pub fn ca_rotation_condition(
    observed: &ObservedCluster,
    rotations: &[CaRotation],
) -> ConditionUpdate {
    let describe = |rotation: &CaRotation| {
        if let Some(until) = rotation.until {
            let end = Timestamp::from_second(until).unwrap_or_default();
            return format!(
                "{}: the former CA is trusted until its last client certificate expires on {}",
                rotation.secret,
                end.strftime("%F")
            );
        }

        let goal = match rotation.phase {
            RotationPhase::Stable => "only one CA is left",
            RotationPhase::TrustBoth => "members start to trust the next CA",
            RotationPhase::ReissueCertificates => "members switch to certificates of the new CA",
            RotationPhase::TrustNewOnly => "members stop trusting the former CA",
        };

        let names = observed.names_of(rotation.unconfirmed.iter().copied());
        let unconfirmed = names.join(", ");
        match unconfirmed.as_str() {
            "" => format!("{}: {goal}", rotation.secret),
            unconfirmed => format!(
                "{}: {goal}; not confirmed yet by {unconfirmed}",
                rotation.secret
            ),
        }
    };

    let message = rotations
        .iter()
        .map(describe)
        .collect::<Vec<_>>()
        .join("; ");
    let reason = if rotations.iter().all(|rotation| rotation.until.is_some()) {
        Reason::FormerCaTrusted
    } else {
        Reason::RotatingCa
    };
    ready(reason, message)
}
