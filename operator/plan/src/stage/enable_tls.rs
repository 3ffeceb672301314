//! The stage that changes the members' peer URLs to `https`, one at a time, while TLS is being
//! enabled in a running cluster (`certificates/tls_rollout.rs`). What members accept is part of the
//! pod template, which is rolled out like any other change.

use crate::{Member, ObservedCluster, PeerScheme, Plan, Reason, Step, TlsRollout};

/// Proposes an `https` peer URL for each member that does not have one.
pub(super) fn enable_tls(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.cluster.tls_rollout != TlsRollout::InProgress {
        return Vec::new();
    }

    let encrypt = |member: &Member| {
        let ordinal = member.ordinal;
        let member = member.id;
        let step = Step::UpdatePeerUrl { ordinal, member };
        Plan::new(step, Reason::IntroducingTls)
    };
    let members = observed.known_members();
    members
        .filter(|member| member.peer_scheme != PeerScheme::Https)
        .map(encrypt)
        .collect()
}

/// Reports that TLS cannot be enabled without certificates.
pub(super) fn explain_missing_certificates(observed: &ObservedCluster) -> Vec<Plan> {
    let lacks_certificates = observed.cluster.tls_rollout == TlsRollout::WaitingForCertificates;
    if lacks_certificates && observed.members.is_some() {
        return vec![Plan::wait(Reason::SecretMissing)];
    }
    Vec::new()
}
