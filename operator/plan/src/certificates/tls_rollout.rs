//! The safety rule and the messages for enabling TLS in a running cluster without downtime
//! (docs/decisions/0038-tls-at-the-same-address.md). The steps are proposed in
//! `stage/enable_tls.rs`. TLS is enabled in three phases:
//!
//! 1. Members restart one by one. They then accept both TLS and plaintext, at the same addresses.
//! 2. When all members do, the operator checks that each accepts TLS, and changes its peer URL to
//!    `https`.
//! 3. When all peer URLs are `https`, members restart once more and accept only TLS from each
//!    other. Clients may use plaintext for as long as the spec allows it.
//!
//! The pod template and the peer URLs are the only record of the progress.

use crate::rollout::{is_rolled_out, rejected_change};
use crate::{Member, ObservedCluster, PeerScheme, Reason, Step, TlsRollout};

/// Rule: a member gets an `https` peer URL only if it accepts TLS, and all other members support
/// TLS and would still do so after a restart.
pub(crate) fn all_peers_accept_tls(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::UpdatePeerUrl { ordinal, .. } = step else {
        return false;
    };
    let accepts_tls = observed
        .member(*ordinal)
        .is_some_and(|member| member.peer_scheme == PeerScheme::HttpAcceptsTls);
    // In this phase the template for the spec accepts both TLS and plaintext, so all members
    // support TLS once it is rolled out.
    accepts_tls && is_rolled_out(observed) && observed.is_stable()
}

/// Returns whether the spec requests TLS and no member relies on it yet, because the certificates
/// are missing or the template with them was reverted after a member had failed. As long as that is
/// so, the API server accepts any correction of `tls`.
pub fn is_pending(observed: &ObservedCluster) -> bool {
    let is_plaintext = |member: &Member| member.peer_scheme != PeerScheme::Https;
    match observed.cluster.tls_rollout {
        TlsRollout::Complete => false,
        TlsRollout::WaitingForCertificates => true,
        TlsRollout::InProgress => {
            let members = observed.members.as_ref();
            rejected_change(observed).is_some()
                && members.is_some_and(|members| members.iter().all(is_plaintext))
        }
    }
}

/// Returns the reason and the message for a condition while TLS is being enabled; `None` when that
/// is complete.
pub(crate) fn remaining_work(observed: &ObservedCluster) -> Option<(Reason, String)> {
    match observed.cluster.tls_rollout {
        TlsRollout::Complete => None,
        TlsRollout::WaitingForCertificates => Some((
            Reason::SecretMissing,
            "members use no TLS until its certificates exist; see the condition CertificatesReady"
                .into(),
        )),
        TlsRollout::InProgress => {
            let members = observed.known_members();
            let remaining = members.filter(|member| member.peer_scheme != PeerScheme::Https);
            let names = observed.names_of(remaining.map(|member| member.ordinal));
            let names = match names.as_slice() {
                [] => "members".to_owned(),
                names => names.join(", "),
            };
            let message = format!(
                "members accept both TLS and plaintext; {names} are still reached with plaintext"
            );
            Some((Reason::IntroducingTls, message))
        }
    }
}
