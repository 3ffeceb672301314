//! The certificates move to another issuer while the members run.

use std::collections::BTreeSet;

use metastore_crd::{CertificateIssuer, IssuerPhase};
use metastore_plan::IssuerChange;

use super::{Violation, World};
use crate::template;

/// How far the simulated change is.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeState {
    /// Whether a user requests another issuer.
    is_requested: bool,
    phase: Option<IssuerPhase>,
    /// Number of phases so far in which members present or trust other certificates than before.
    templates: u32,
}

impl ChangeState {
    /// Returns the same phase of the pod template for another cluster, which has no other issuer yet.
    pub(super) fn of_next_cluster(&self) -> Self {
        Self {
            templates: self.templates,
            ..Self::default()
        }
    }

    /// Returns whether the change has not finished.
    pub(crate) fn is_in_progress(&self) -> bool {
        self.is_requested || self.phase.is_some()
    }

    /// Returns the template that the spec requests in this phase.
    pub(crate) fn template(&self, requested: &str) -> String {
        template::in_phase(requested, self.templates)
    }
}

impl World {
    /// Requests another issuer in the spec.
    pub(crate) fn request_issuer(&mut self) {
        self.issuer.is_requested = true;
    }

    /// Returns the operator's view of the change. The user has approved it, and all certificates exist.
    pub(crate) fn issuer_change(&self) -> IssuerChange {
        let other = CertificateIssuer {
            number: 1,
            ..CertificateIssuer::default()
        };
        let phase = self.issuer.phase;
        let is_current = matches!(
            phase,
            Some(IssuerPhase::ReplaceMemberCertificates | IssuerPhase::TrustNewOnly)
        );
        let is_requested = self.issuer.is_requested && !is_current;
        IssuerChange {
            requested: is_requested.then(|| other.clone()),
            other: phase.map(|_| other),
            phase,
            is_prepared: true,
            is_approved: true,
            ..IssuerChange::default()
        }
    }

    /// Starts the next phase.
    pub(super) fn change_issuer(&mut self, phase: Option<IssuerPhase>) {
        self.issuer.phase = phase;
        match phase {
            None => self.issuer.is_requested = false,
            // The members already trust both issuers.
            Some(IssuerPhase::ReplaceClientCertificates) => {}
            Some(_) => self.issuer.templates += 1,
        }
        self.record_version += 1;
    }

    /// Checks that running members accept each other's certificates: only those of successive phases do.
    pub(super) fn check_certificates(&self) -> Result<(), Violation> {
        let running = self.pods.values().filter(|pod| pod.up);
        let phases = running.map(|pod| template::phase(&pod.template));
        let phases: BTreeSet<u32> = phases.collect();
        match phases.first().zip(phases.last()) {
            Some((first, last)) if last - first > 1 => {
                Err("members reject each other's certificates".into())
            }
            _ => Ok(()),
        }
    }
}
