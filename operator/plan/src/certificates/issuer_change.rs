//! Decides when a change of the issuer of a cluster's certificates enters its next phase. The
//! issuer can be the operator's CAs, issuers of cert-manager, or Secrets of the user. Members and
//! clients stay connected during the change (docs/decisions/0052-issuers-change-by-templates.md).
//! The stage in `stage/change_issuer.rs` proposes the steps from here. The phases are:
//!
//! 1. `TrustBoth`: The next issuer has issued certificates into Secrets of its own. Members restart
//!    one by one, and trust both issuers.
//! 2. `ReplaceClientCertificates`: Clients receive certificates of the next issuer, and trust both
//!    issuers as well. The operator cannot check clients, so the user approves the next phase.
//! 3. `ReplaceMemberCertificates`: Members restart, and present certificates of the next issuer.
//! 4. `TrustNewOnly`: Members restart once more, and trust only the next issuer.
//!
//! In each phase members accept the certificates of the phase before and after it, and each phase
//! starts only when all members run the template of the current one. The cluster's status records
//! the phase.
//!
//! If the user requests the former issuer again, the phases run backwards: members present its
//! certificates again, then clients receive them (`RestoreClientCertificates`), and the user
//! approves the end. In the last phase it is too late for that. The change then runs to its end,
//! and a new change starts.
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
    // In the first phase only the operator has used the next issuer. So a change that the user has
    // cancelled can simply end, even if expired certificates prevent all connections.
    let is_withdrawn = change.phase == Some(IssuerPhase::TrustBoth) && change.is_cancelled();
    if change.expired_before_change().is_some() && !is_withdrawn {
        return replace_expired(observed);
    }

    let is_prepared = change.is_prepared;
    let is_prepared_and_approved = is_prepared && change.is_approved;
    // `is_prepared` means that the Secrets for the next phase are complete, and that the members
    // accept their certificates as far as they should. `is_cancelled` means that the user stopped
    // requesting the next issuer before the members presented its certificates.
    //
    // In the match, `return None` waits, whereas a next phase of `None` ends the change. No arm
    // waits for the members to restart, because the rule `all_members_run_phase` does that.
    let phase = match change.phase {
        None if change.requested.is_some() && is_prepared => Some(IssuerPhase::TrustBoth),
        None => return None,

        Some(IssuerPhase::TrustBoth) if change.is_cancelled() => None,
        Some(IssuerPhase::TrustBoth) if is_prepared => Some(IssuerPhase::ReplaceClientCertificates),
        Some(IssuerPhase::TrustBoth) => return None,

        Some(IssuerPhase::ReplaceClientCertificates) if change.is_cancelled() => {
            Some(IssuerPhase::RestoreClientCertificates)
        }
        Some(IssuerPhase::ReplaceClientCertificates) if is_prepared_and_approved => {
            Some(IssuerPhase::ReplaceMemberCertificates)
        }
        Some(IssuerPhase::ReplaceClientCertificates) => return None,

        Some(IssuerPhase::RestoreClientCertificates) if is_prepared_and_approved => None,
        Some(IssuerPhase::RestoreClientCertificates) => return None,

        Some(IssuerPhase::ReplaceMemberCertificates) if is_reverted(change) => {
            Some(IssuerPhase::ReplaceClientCertificates)
        }
        Some(IssuerPhase::ReplaceMemberCertificates) => Some(IssuerPhase::TrustNewOnly),

        Some(IssuerPhase::TrustNewOnly) => None,
    };
    Some(Step::ChangeIssuer { phase })
}

/// Returns whether the members go back to the former issuer, because the user requests it again and
/// its certificates are still valid. That is possible because members and clients still trust both
/// issuers.
fn is_reverted(change: &IssuerChange) -> bool {
    let is_replacing = change.phase == Some(IssuerPhase::ReplaceMemberCertificates);
    is_replacing && change.requests_former() && change.is_prepared
}

/// Returns the step that replaces expired certificates at once, without the phases. It is `None`
/// while that would interrupt a connection. The user then has to renew the certificates, or to stop
/// the members.
pub(crate) fn replace_expired(observed: &ObservedCluster) -> Option<Step> {
    let change = &observed.cluster.issuer_change;
    let is_stopped = observed.cluster.spec.hibernated && observed.pods.is_empty();
    // If the members' certificates have expired, it suffices that no member serves. If only that of
    // the operator has, members and clients may be connected, so the cluster must be stopped.
    let is_safe = match change.expired_before_change()? {
        ExpiredCertificates::Members => has_no_serving_member(observed),
        ExpiredCertificates::Operator => is_stopped,
    };
    if !is_safe {
        return None;
    }

    // A cancelled change ends. Any other one jumps to its last phase, in which members present and
    // trust only certificates of the new issuer. That needs a requested issuer whose Secrets are
    // complete (`is_prepared`).
    if change.other.is_some() && change.is_cancelled() {
        Some(Step::ChangeIssuer { phase: None })
    } else if change.requested.is_some() && change.is_prepared {
        Some(Step::ChangeIssuer {
            phase: Some(IssuerPhase::TrustNewOnly),
        })
    } else {
        None
    }
}

/// Rule: the next phase starts only when all members run the template of the current phase, and
/// would still run it after a restart. A step back does not wait for that, because members accept
/// the certificates of both phases. The replacement of expired certificates does not wait either,
/// because no member serves.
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
    let is_safe = is_step_back || (is_rolled_out(observed) && observed.is_stable());
    // `is_secure` is false while TLS is disabled or still being enabled. No phase starts then.
    observed.cluster.is_secure() && (is_safe || replace_expired(observed).as_ref() == Some(step))
}
