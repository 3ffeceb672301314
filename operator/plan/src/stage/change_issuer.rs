//! The stage that moves a cluster to the issuer of certificates that its spec requests.
//! `certificates/issuer_change.rs` decides when the next phase starts. A step only records the
//! phase: what members trust and present is part of the pod template, which is then rolled out like
//! any other change.

use crate::certificates::issuer_change::{next_step, replace_expired};
use crate::observed::starts_with_new_certificates;
use crate::{ObservedCluster, Plan, Reason, Step};

/// Proposes the next phase of the change, if it is due.
pub(super) fn change_issuer(observed: &ObservedCluster) -> Vec<Plan> {
    match next_step(observed) {
        Some(step) => vec![Plan::new(step, Reason::ChangingIssuer)],
        None => Vec::new(),
    }
}

/// Replaces expired certificates of a hibernated cluster, so that its members start with those of
/// the next issuer.
pub(super) fn replace_certificates_while_stopped(observed: &ObservedCluster) -> Vec<Plan> {
    let mut plans = Vec::new();
    if let Some(step) = replace_expired(observed) {
        plans.push(Plan::new(step, Reason::ChangingIssuer));
    }

    // Once the step above is recorded, the members need the template with the new certificates. The
    // stage that usually sets a template does not run for a hibernated cluster, so it is set here.
    let set = observed.set.as_ref();
    let is_outdated = set.is_some_and(|set| set.template != observed.template);
    if is_outdated && starts_with_new_certificates(observed) {
        let template = observed.template.clone();
        plans.push(Plan::new(
            Step::SetTemplate { template },
            Reason::ChangingIssuer,
        ));
    }
    plans
}
