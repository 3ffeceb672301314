//! Whether a member can trust its peers. With authentication, a repair needs certificates on both
//! sides.

/// Whether a member verifies the certificates of its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerCertificates {
    /// Every peer must present a certificate from a trusted CA.
    Verified,
    /// A peer may have no certificate, or one that proves nothing.
    Unverified,
}

impl PeerCertificates {
    pub(crate) fn are_verified(self) -> bool {
        self == Self::Verified
    }
}
