//! Computes the value with which a user approves the last step of a supervised rollout. The user
//! writes it into the annotation [`APPROVE_ROLLOUT`](crate::user_annotations::APPROVE_ROLLOUT).
//!
//! Each value is valid for one change only. A value may stay in a manifest, and the spec may return
//! to an earlier state and thus to an earlier template. So the status records the values that were
//! used.

use metastore_crd::RolloutStatus;

use crate::ObservedCluster;

/// Maximum number of recorded values. The oldest are removed first.
const MAX_USED: usize = 32;
/// Maximum length of a value that can be an approval.
const MAX_BYTES: usize = 16;

/// Returns the value that approves the next change to this template. It is the start of the
/// template's hash, followed by a number if that value was used before.
pub fn approval(rollout: &RolloutStatus, template: &str) -> String {
    let first = short_template_hash(template).to_owned();
    let next = (2..=MAX_USED + 2).map(|number| format!("{first}-{number}"));
    let mut values = std::iter::once(first.clone()).chain(next);
    let unused = values.find(|value| !rollout.used_approvals.contains(value));
    unused.unwrap_or(first)
}

/// Returns the values that the status records as used, so that they approve no change any more. The
/// annotation's current value is added, unless it approves a change that has not reached all
/// members yet.
pub fn used_approvals(observed: &ObservedCluster) -> Vec<String> {
    let rollout = &observed.record.rollout;
    let mut used = rollout.used_approvals.clone();

    // A change is pending if the StatefulSet has its template, or the spec requests it, and it is
    // not the recorded template that all members ran last. `wanted` is the template for the spec,
    // which differs from `observed.template` while a change by a new operator version is deferred.
    let current = observed.set.as_ref().map(|set| &set.template);
    let templates = [current, Some(&observed.template), rollout.wanted.as_ref()];
    let mut pending = templates
        .into_iter()
        .flatten()
        .filter(|template| rollout.template.as_ref() != Some(*template));

    let value = observed.cluster.rollout_approval.as_ref();
    let value = value.filter(|value| value.len() <= MAX_BYTES && !used.contains(value));
    if let Some(value) = value
        && !pending.any(|template| approval(rollout, template) == *value)
    {
        used.push(value.clone());
        let excess = used.len().saturating_sub(MAX_USED);
        used.drain(..excess);
    }
    used
}

/// Returns a short name for a template, made from its hash.
pub fn short_template_hash(template: &str) -> &str {
    template.get(..8).unwrap_or(template)
}
