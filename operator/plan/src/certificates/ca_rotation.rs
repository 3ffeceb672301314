//! Decides when the replacement of one of the operator's CAs enters its next phase. `writes.rs`
//! asks in every reconcile pass.
//!
//! The replacement causes no downtime: members first trust both CAs, then present certificates of
//! the new one, and finally trust only the new one (docs/decisions/0034-ca-rotation.md).
//!
//! A phase ends when TLS handshakes with every member confirm it, because a changed Secret reaches
//! a member's files only later. The operator cannot check clients, so the former CA stays trusted
//! until all its client certificates have expired, unless the user skips this wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{ClusterObject, ObjectConflict, ObservedCluster, Ordinal};

/// A CA with less remaining lifetime is replaced.
const RENEW_BEFORE: Duration = Duration::from_secs(365 * 24 * 3600);
/// A user requests a rotation by giving an annotation of the cluster a new value. If the value has
/// this suffix, the rotation does not wait for clients. That applies until the annotation changes.
const IMMEDIATE_SUFFIX: &str = "/now";

/// A phase of the rotation. When a phase starts, the members still have to reach the state that it
/// describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RotationPhase {
    /// There is only one CA.
    #[default]
    Stable,
    /// Members trust the next CA as well.
    TrustBoth,
    /// Members present certificates of the new CA and still trust the former one.
    ReissueCertificates,
    /// Members no longer trust the former CA.
    TrustNewOnly,
}

impl RotationPhase {
    const ALL: [Self; 4] = [
        Self::Stable,
        Self::TrustBoth,
        Self::ReissueCertificates,
        Self::TrustNewOnly,
    ];

    /// Returns the phase's name in the annotation of the CA's Secret.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stable => "Settled",
            Self::TrustBoth => "Introduce",
            Self::ReissueCertificates => "Reissue",
            Self::TrustNewOnly => "Drop",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|phase| phase.name() == name)
    }
}

/// The state of a CA, as far as it matters for its rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaState {
    /// The phase that members are moving to.
    pub phase: RotationPhase,
    /// Remaining lifetime of the signing CA.
    pub remaining_lifetime: Duration,
    /// The current value of the annotation with which the user requests a rotation.
    pub rotation_request: Option<String>,
    /// The value that this annotation had at the time of the last rotation.
    pub rotated_for: Option<String>,
    /// Time until the last client certificate of the former CA expires; zero for the peer CA, which
    /// signs no client certificates.
    pub remaining_client_lifetime: Duration,
}

impl CaState {
    /// Returns whether the rotation only waits for the former CA's client certificates to expire.
    /// Members need not be checked meanwhile.
    pub fn waits_for_clients(&self) -> bool {
        let request = self.rotation_request.as_deref().unwrap_or_default();
        self.phase == RotationPhase::ReissueCertificates
            && !self.remaining_client_lifetime.is_zero()
            && !request.ends_with(IMMEDIATE_SUFFIX)
    }
}

/// Result of a TLS connection to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsProbeResult {
    /// Both sides accepted the other's certificate, and the member responded.
    Accepted,
    /// One side rejected the other's certificate.
    Rejected,
    /// The member did not respond.
    NoResponse,
}

/// The results of two TLS connections to one member, in which the operator trusts only the CA that
/// currently signs certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsProbeResults {
    /// Result with a client certificate of the signing CA.
    pub signer: TlsProbeResult,
    /// Result with a client certificate of the other CA, which is being added or removed.
    pub other: TlsProbeResult,
}

/// Returns whether no new phase may start, because the cluster is paused or a certificate of the
/// current phase could not be stored. `conflicts` are the writes that have failed. The operator
/// checks the members before the next phase, but not the clients, so a client whose new certificate
/// was not stored would be locked out.
pub fn is_paused(cluster: &ClusterObject, conflicts: &[ObjectConflict]) -> bool {
    cluster.spec.paused || !conflicts.is_empty()
}

/// Returns the phase that starts now; `None` if the current phase continues. `unconfirmed` are the
/// members that have not confirmed the current phase.
pub fn next(ca: &CaState, unconfirmed: &[Ordinal]) -> Option<RotationPhase> {
    match ca.phase {
        RotationPhase::Stable if is_due(ca) => Some(RotationPhase::TrustBoth),
        RotationPhase::Stable => None,
        _ if ca.waits_for_clients() || !unconfirmed.is_empty() => None,
        RotationPhase::TrustBoth => Some(RotationPhase::ReissueCertificates),
        RotationPhase::ReissueCertificates => Some(RotationPhase::TrustNewOnly),
        RotationPhase::TrustNewOnly => Some(RotationPhase::Stable),
    }
}

/// Returns whether a rotation has to start, because the user has requested one or the CA expires
/// soon.
fn is_due(ca: &CaState) -> bool {
    let request = ca.rotation_request.as_deref().map(request_id);
    let is_requested = request.is_some() && request != ca.rotated_for.as_deref().map(request_id);
    is_requested || ca.remaining_lifetime < RENEW_BEFORE
}

/// Returns the part of an annotation's value that identifies a request for a rotation. It does not
/// include the suffix `/now`, so that adding the suffix later does not request another rotation.
pub fn request_id(request: &str) -> &str {
    request.strip_suffix(IMMEDIATE_SUFFIX).unwrap_or(request)
}

/// Returns members that have not confirmed a phase. These include members that are unreachable or
/// have no pod, unless the cluster is hibernated.
pub fn unconfirmed_members(
    observed: &ObservedCluster,
    phase: RotationPhase,
    results: &BTreeMap<Ordinal, TlsProbeResults>,
) -> Vec<Ordinal> {
    let mut ordinals: BTreeSet<Ordinal> = observed.pods.keys().copied().collect();
    if !observed.cluster.spec.hibernated {
        ordinals.extend(&observed.record.members);
        ordinals.extend(observed.known_members().map(|member| member.ordinal));
    }

    ordinals.retain(|ordinal| {
        !results
            .get(ordinal)
            .is_some_and(|results| confirms_phase(phase, *results))
    });
    ordinals.into_iter().collect()
}

/// Returns whether the connections to a member show that it has reached a phase.
fn confirms_phase(phase: RotationPhase, results: TlsProbeResults) -> bool {
    let other = match phase {
        RotationPhase::TrustBoth => results.other == TlsProbeResult::Accepted,
        RotationPhase::TrustNewOnly => results.other == TlsProbeResult::Rejected,
        RotationPhase::Stable | RotationPhase::ReissueCertificates => true,
    };
    // The operator trusts only the signing CA. So an accepted connection proves that the member has
    // presented a certificate of that CA.
    other && results.signer == TlsProbeResult::Accepted
}
