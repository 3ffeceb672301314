//! Changes the source of a cluster's certificates while its members and clients are connected: the
//! operator's CAs, issuers of cert-manager, or Secrets of the user
//! (docs/decisions/0052-issuers-change-by-templates.md).
//!
//! 1. The next issuer issues certificates into Secrets of its own. Then members restart one by one,
//!    and trust both issuers.
//! 2. Clients receive certificates of the next issuer, and trust both issuers as well. The operator
//!    cannot check clients, so the user approves the next phase.
//! 3. Members restart, and present certificates of the next issuer.
//! 4. Members restart once more, and trust only the next issuer.
//!
//! In each phase members accept the certificates of the phase before and after it, and each phase
//! starts only when all members run the template of the current one. The cluster's status records
//! the phase.
//!
//! If the user requests the former issuer again, the phases run backwards: members present its
//! certificates again, then clients receive them, and the user approves the end. In the last phase
//! it is too late for that. The change then ends, and a new one starts.
//!
//! Members whose certificates have expired reject each other, so they cannot move one by one. They
//! move together as soon as no member serves.

use metastore_crd::IssuerPhase;

use crate::observed::has_no_serving_member;
use crate::rollout::is_rolled_out;
use crate::{ExpiredCertificates, IssuerChange, ObservedCluster, Step};

/// Returns the step that starts the next phase, unless the change waits for certificates, members
/// or the user.
pub(crate) fn next_step(observed: &ObservedCluster) -> Option<Step> {
    let change = &observed.cluster.issuer_change;
    // Only the operator has used the other issuer so far, so this needs no connection.
    let is_withdrawn = change.phase == Some(IssuerPhase::TrustBoth) && change.is_cancelled();
    if change.expired_before_change().is_some() && !is_withdrawn {
        return replace_expired(observed);
    }
    let is_prepared = change.is_prepared;
    let is_approved = change.is_approved;
    let (is_due, phase) = match change.phase {
        None => {
            let is_due = change.requested.is_some() && is_prepared;
            (is_due, Some(IssuerPhase::TrustBoth))
        }
        Some(IssuerPhase::TrustBoth) if change.is_cancelled() => (true, None),
        Some(IssuerPhase::TrustBoth) => (is_prepared, Some(IssuerPhase::ReplaceClientCertificates)),
        Some(IssuerPhase::ReplaceClientCertificates) if change.is_cancelled() => {
            (true, Some(IssuerPhase::RestoreClientCertificates))
        }
        Some(IssuerPhase::ReplaceClientCertificates) => {
            let is_due = is_prepared && is_approved;
            (is_due, Some(IssuerPhase::ReplaceMemberCertificates))
        }
        Some(IssuerPhase::RestoreClientCertificates) => (is_prepared && is_approved, None),
        Some(IssuerPhase::ReplaceMemberCertificates) if is_reverted(change) => {
            (true, Some(IssuerPhase::ReplaceClientCertificates))
        }
        Some(IssuerPhase::ReplaceMemberCertificates) => (true, Some(IssuerPhase::TrustNewOnly)),
        Some(IssuerPhase::TrustNewOnly) => (true, None),
    };
    is_due.then_some(Step::ChangeIssuer { phase })
}

/// Returns whether members return to the former issuer, whose certificates are still valid. Members
/// and clients trust both issuers.
fn is_reverted(change: &IssuerChange) -> bool {
    let is_replacing = change.phase == Some(IssuerPhase::ReplaceMemberCertificates);
    is_replacing && change.requests_former() && change.is_prepared
}

/// Returns the step that replaces expired certificates without phases, if that interrupts no
/// connection. `None` also means that the user has to renew them or to stop the members.
pub(crate) fn replace_expired(observed: &ObservedCluster) -> Option<Step> {
    let change = &observed.cluster.issuer_change;
    let is_stopped = observed.cluster.spec.hibernated && observed.pods.is_empty();
    let is_safe = match change.expired_before_change()? {
        ExpiredCertificates::Members => has_no_serving_member(observed),
        ExpiredCertificates::Operator => is_stopped,
    };
    let phase = match &change.other {
        Some(_) if change.is_cancelled() => None,
        _ if change.requested.is_some() && change.is_prepared => Some(IssuerPhase::TrustNewOnly),
        _ => return None,
    };
    is_safe.then_some(Step::ChangeIssuer { phase })
}

/// Rule: the next phase starts when all members run the current one, also after a restart. A step
/// back does not wait for that: members accept the certificates of both phases. Neither does the
/// replacement of expired certificates, because no member serves.
pub(crate) fn all_members_run_phase(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::ChangeIssuer { phase } = step else {
        return false;
    };
    let change = &observed.cluster.issuer_change;
    let is_step_back = match change.phase {
        Some(IssuerPhase::TrustBoth) => phase.is_none(),
        Some(IssuerPhase::ReplaceMemberCertificates) => {
            *phase == Some(IssuerPhase::ReplaceClientCertificates)
        }
        _ => false,
    };
    let is_safe = is_step_back || is_rolled_out(observed) && observed.is_stable();
    observed.cluster.is_secure() && (is_safe || replace_expired(observed).as_ref() == Some(step))
}
