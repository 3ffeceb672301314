//! TLS is enabled while the members run.

use metastore_plan::{MemberId, Ordinal, PeerScheme, TlsRollout};

use super::{Violation, World};

impl World {
    /// Enables TLS in the spec. Members accept it as soon as they run the new template.
    pub(crate) fn request_tls(&mut self) {
        for member in &mut self.members {
            member.peer_scheme = PeerScheme::HttpAcceptsTls;
        }
    }

    /// Returns the progress.
    pub(crate) fn tls_rollout(&self) -> TlsRollout {
        match self.new_member_scheme() {
            PeerScheme::Https => TlsRollout::Complete,
            _ => TlsRollout::InProgress,
        }
    }

    /// Returns how a new member is reached.
    pub(super) fn new_member_scheme(&self) -> PeerScheme {
        let mut members = self.members.iter();
        let all_use_https = members.all(|member| member.peer_scheme == PeerScheme::Https);
        if all_use_https {
            PeerScheme::Https
        } else {
            PeerScheme::HttpAcceptsTls
        }
    }

    /// Changes a member's peer URL to `https`.
    pub(super) fn update_peer_url(&mut self, id: MemberId) -> Result<(), Violation> {
        let template = self.set.as_ref().map(|set| &set.template);
        let is_outdated = |ordinal: &Ordinal| {
            let pod = self.pods.get(ordinal);
            pod.map(|pod| &pod.template) != template
        };
        let mut ordinals = self.members.iter().map(|member| &member.ordinal);
        // If steps are delayed, a pod may have restarted since, or the template may have changed; its successors also
        // support TLS.
        if !self.guarded && ordinals.any(is_outdated) {
            return Err("a peer URL uses a scheme that not all members support".into());
        }
        let mut members = self.members.iter_mut();
        if let Some(member) = members.find(|member| member.id == id) {
            member.peer_scheme = PeerScheme::Https;
        }
        Ok(())
    }
}
