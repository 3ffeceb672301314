//! Enables TLS in a running cluster without downtime (docs/decisions/0038-tls-at-the-same-address.md).
//!
//! 1. Members restart one by one. They then accept both TLS and plaintext, at the same addresses.
//! 2. When all members do, the operator checks that each accepts TLS, and changes its peer URL to `https`.
//! 3. When all peer URLs are `https`, members restart once more and accept only TLS from each other. Clients may use
//!    plaintext for as long as the spec allows it.
//!
//! The pod template and the peer URLs are the only record of the progress. Does not depend on: how either is read, or
//! the source of the certificates.

use metastore_crd::MetaStoreClusterSpec;

use crate::rollout::{outdated_pods, rejected_change};
use crate::{ClusterObject, Member, ObservedCluster, Reason, Step};

/// Progress of enabling TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsRollout {
    /// The members use TLS as the spec requests.
    #[default]
    Complete,
    /// The members use plaintext until their certificates exist.
    WaitingForCertificates,
    /// The members accept both TLS and plaintext.
    InProgress,
}

/// How the other members connect to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PeerScheme {
    /// With TLS.
    #[default]
    Https,
    /// With plaintext. The operator has verified that the member accepts TLS as well.
    HttpAcceptsTls,
    /// With plaintext.
    Http,
}

/// What members accept from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcceptedSchemes {
    /// Plaintext only.
    Http,
    /// Both TLS and plaintext.
    Both,
    /// TLS only.
    Https,
}

impl AcceptedSchemes {
    /// Reads this from a member's flags; `None` if the flags are not those of a member.
    pub fn read<'a>(flags: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut flags = flags.into_iter();
        let urls = flags.find_map(|flag| flag.strip_prefix("--listen-peer-urls="))?;
        match (urls.contains("http://"), urls.contains("https://")) {
            (true, false) => Some(Self::Http),
            (true, true) => Some(Self::Both),
            (false, true) => Some(Self::Https),
            (false, false) => None,
        }
    }
}

impl TlsRollout {
    /// Returns the progress according to the pod template. `was_secure` is whether all peer URLs were `https` before.
    pub fn of(
        spec: &MetaStoreClusterSpec,
        template: Option<AcceptedSchemes>,
        was_secure: bool,
    ) -> Self {
        match template.filter(|_| spec.tls.enabled) {
            Some(AcceptedSchemes::Http) => Self::WaitingForCertificates,
            Some(AcceptedSchemes::Both) if !was_secure => Self::InProgress,
            _ => Self::Complete,
        }
    }

    /// Returns the next state. `members` is `None` without a quorum. A cluster that is not bootstrapped yet has no
    /// clients that TLS could disconnect, so it starts with TLS.
    pub fn next(
        self,
        is_bootstrapped: bool,
        has_certificates: bool,
        members: Option<&[Member]>,
    ) -> Self {
        let uses_tls = |member: &Member| member.peer_scheme == PeerScheme::Https;
        match self {
            Self::WaitingForCertificates if !is_bootstrapped => Self::Complete,
            Self::WaitingForCertificates if has_certificates => Self::InProgress,
            Self::InProgress if members.is_some_and(|all| all.iter().all(uses_tls)) => {
                Self::Complete
            }
            same => same,
        }
    }
}

impl ClusterObject {
    /// Returns whether clients, such as the operator, and new peers connect to members with TLS.
    pub fn is_secure(&self) -> bool {
        self.spec.tls.enabled && self.tls_rollout == TlsRollout::Complete
    }

    /// Returns whether members accept TLS and have certificates.
    pub(crate) fn accepts_tls(&self) -> bool {
        self.spec.tls.enabled && self.tls_rollout != TlsRollout::WaitingForCertificates
    }
}

/// Rule: a member gets an `https` peer URL only if it accepts TLS and all others support TLS, also after a restart.
pub(crate) fn all_peers_accept_tls(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::UpdatePeerUrl { ordinal, .. } = step else {
        return true;
    };
    let accepts_tls = observed
        .member(*ordinal)
        .is_some_and(|member| member.peer_scheme == PeerScheme::HttpAcceptsTls);
    // The current template accepts both, and no earlier template can be restored any more.
    let is_rolled_out = observed.set.as_ref().is_some_and(|set| {
        set.template == observed.template
            && observed.record.rollout.template.as_ref() == Some(&set.template)
            && outdated_pods(observed, set).next().is_none()
    });
    accepts_tls && is_rolled_out && observed.is_stable()
}

/// Returns whether the spec requests TLS and no member relies on it yet, because the certificates are missing or a member has failed
/// with them. The API server then allows to correct `tls` in any way.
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

/// Returns the remaining work as a condition; `None` when TLS is enabled.
pub(crate) fn remaining_work(observed: &ObservedCluster) -> Option<(Reason, String)> {
    match observed.cluster.tls_rollout {
        TlsRollout::Complete => None,
        TlsRollout::WaitingForCertificates => Some((
            Reason::SecretMissing,
            "members use no TLS until its certificates exist; see the condition CertificatesReady"
                .into(),
        )),
        TlsRollout::InProgress => {
            let members = observed.members.iter().flatten();
            let remaining = members.filter(|member| member.peer_scheme != PeerScheme::Https);
            let names: Vec<_> = remaining
                .map(|member| observed.name_of(member.ordinal))
                .collect();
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
