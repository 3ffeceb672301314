//! Moves a cluster to the issuer of certificates that its spec requests (`issuer_change.rs`). What
//! members trust and present is part of the pod template, which is rolled out like any other
//! change.

use crate::certificates::issuer_change::{next_step, replace_expired};
use crate::observed::starts_with_new_certificates;
use crate::{ObservedCluster, Plan, Reason, Step};

pub(super) fn change_issuer(observed: &ObservedCluster) -> Vec<Plan> {
    let step = next_step(observed);
    let step = step.map(|step| Plan::new(step, Reason::ChangingIssuer));
    step.into_iter().collect()
}

/// Replaces expired certificates of a hibernated cluster, so that its members start with those of
/// the next issuer.
pub(super) fn replace_certificates_while_stopped(observed: &ObservedCluster) -> Vec<Plan> {
    let set = observed.set.as_ref();
    let is_outdated = set.is_some_and(|set| set.template != observed.template);
    let template = || Step::SetTemplate {
        template: observed.template.clone(),
    };
    let set_template = (is_outdated && starts_with_new_certificates(observed)).then(template);
    let steps = replace_expired(observed).into_iter().chain(set_template);
    steps
        .map(|step| Plan::new(step, Reason::ChangingIssuer))
        .collect()
}
