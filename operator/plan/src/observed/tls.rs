//! The part of the observation that says whether the members use TLS, plaintext or both. They use
//! both while TLS is being enabled in a running cluster, which `certificates/tls_rollout.rs`
//! describes. The operator derives the progress from the flags in the pod template and from the
//! members' peer URLs.

use metastore_crd::MetaStoreClusterSpec;

use crate::{ClusterObject, Member};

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
    /// They connect with TLS.
    #[default]
    Https,
    /// They connect with plaintext. The operator has verified that the member accepts TLS as well.
    HttpAcceptsTls,
    /// They connect with plaintext.
    Http,
}

/// The scheme of a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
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
    /// Reads the accepted schemes from a member's flags; `None` if the flags are not those of a
    /// member.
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

/// The facts that decide whether a [`TlsRollout`] advances.
#[derive(Clone, Copy, Debug)]
pub struct TlsObservation<'a> {
    pub is_bootstrapped: bool,
    /// Whether all certificates that the members need exist.
    pub has_certificates: bool,
    /// The members according to a quorum; `None` if no quorum responds.
    pub members: Option<&'a [Member]>,
}

impl TlsRollout {
    /// Returns the progress according to the schemes that the pod `template` accepts. `former` is
    /// `Https` if all peer URLs were `https` before. Without a known template, or if the spec
    /// requests no TLS, there is nothing to enable, and the result is `Complete`.
    pub fn of(
        spec: &MetaStoreClusterSpec,
        template: Option<AcceptedSchemes>,
        former: Scheme,
    ) -> Self {
        if !spec.tls.enabled {
            return Self::Complete;
        }
        match template {
            Some(AcceptedSchemes::Http) => Self::WaitingForCertificates,
            Some(AcceptedSchemes::Both) if former == Scheme::Http => Self::InProgress,
            _ => Self::Complete,
        }
    }

    /// Returns the progress after the certificates and the members have been observed. A cluster
    /// that is not bootstrapped yet has no clients that TLS could disconnect, so it starts with
    /// TLS.
    pub fn next(self, observed: TlsObservation<'_>) -> Self {
        let members = observed.members;
        let uses_tls = |member: &Member| member.peer_scheme == PeerScheme::Https;
        match self {
            Self::WaitingForCertificates if !observed.is_bootstrapped => Self::Complete,
            Self::WaitingForCertificates if observed.has_certificates => Self::InProgress,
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

    /// Returns the scheme with which clients and new peers connect to members.
    pub fn scheme(&self) -> Scheme {
        if self.is_secure() {
            Scheme::Https
        } else {
            Scheme::Http
        }
    }

    /// Returns whether members accept TLS and have certificates.
    pub(crate) fn accepts_tls(&self) -> bool {
        self.spec.tls.enabled && self.tls_rollout != TlsRollout::WaitingForCertificates
    }
}
