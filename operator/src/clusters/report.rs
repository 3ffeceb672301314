//! Reports a reconcile pass of a cluster in the log, as events, and in the metrics. The controller
//! for clusters calls this after it has executed the step.

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use kube::runtime::events::{Event, EventType};
use metastore_crd::{ConditionType, MetaStoreCluster};
use metastore_plan::{
    ConditionUpdate, Plan, PlanInput, Reason, Step, conditions, even_members, low_limit_message,
    object_conflict, reason_details,
};

use super::Context;
use crate::apply;
use crate::events::publish;
use crate::observe::{Observation, ordinal};
use crate::status::member_of;

/// Reports a step: in the log, as an event, and in the metrics.
pub(super) async fn publish_step(
    context: &Context,
    object: &MetaStoreCluster,
    observation: &Observation,
    plan: &Plan,
    result: &Result<(), apply::Error>,
) {
    if plan.step == Step::NoOp {
        return;
    }

    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let reason = plan.reason.name();
    let step = plan.step.to_string();
    let description = plan.step.description(&observation.observed);
    let (type_, note) = match result {
        Ok(()) => (EventType::Normal, description),
        Err(error) => (
            EventType::Warning,
            format!("failed while {description}: {error}"),
        ),
    };

    tracing::info!(
        namespace,
        cluster = name,
        reason,
        step,
        error = result.as_ref().err().map(tracing::field::display),
        "step"
    );
    context.metrics.count_step(&namespace, &name, reason);

    // Events that differ only in their notes are merged, and only the first note is shown. So each
    // event names the member's pod as its related object, which keeps the events about different
    // members apart. The pod's UID also keeps the events about successive pods of one name apart.
    let uid_of = |member: &str| {
        Some(
            observation
                .observed
                .pods
                .get(&ordinal(member, &name)?)?
                .uid
                .clone(),
        )
    };
    let pod = member_of(observation, &plan.step).map(|member| ObjectReference {
        kind: Some("Pod".into()),
        uid: uid_of(&member),
        name: Some(member),
        namespace: Some(namespace),
        ..ObjectReference::default()
    });

    let event = Event {
        type_,
        reason: reason.into(),
        note: Some(note),
        action: plan.step.name().to_owned(),
        secondary: pod,
    };
    publish(&context.recorder, object, &event).await;
}

/// Publishes an event when the cluster starts to wait for a user, when a conflict occurs, when an
/// even number of members is requested, when the memory limit becomes too low, and when the store
/// becomes full. The previous status shows whether this is new.
pub(super) async fn publish_warnings(
    context: &Context,
    object: &MetaStoreCluster,
    input: PlanInput<'_>,
    plan: &Plan,
) {
    // A wait is published only if it has details, which say what the user can do. A conflict is
    // left out if it is the reason of the plan already.
    let waiting = reason_details(input, plan.reason).filter(|_| plan.step == Step::NoOp);
    let waiting = waiting.map(|note| (ConditionType::Progressing, plan.reason, note));
    let conflict =
        object_conflict::conflict_message(input).filter(|(reason, _)| *reason != plan.reason);
    let conflict = conflict.map(|(reason, note)| (ConditionType::UpToDate, reason, note));
    for (condition, reason, note) in waiting.into_iter().chain(conflict) {
        let conditions = object.status.iter().flat_map(|status| &status.conditions);
        let last = condition.find_in(conditions);
        if last.is_some_and(|last| last.reason == reason.name()) {
            continue;
        }
        publish_warning(context, object, reason, note, "Wait").await;
    }

    // `ready` is a text such as `3/3`, which shows how many members were requested before.
    let status = object.status.as_ref();
    let ready = status.and_then(|status| status.ready.as_deref());
    if let Some(note) = even_members(input.observed, ready) {
        publish_warning(context, object, Reason::EvenMembers, note, "Advise").await;
    }

    if let Some(note) = new_memory_warning(object, input, plan) {
        publish_warning(context, object, Reason::MemoryLimitTooLow, note, "Advise").await;
    }

    let before = status.map_or(&[][..], |status| &status.conditions);
    if let Some((reason, note)) = new_space_warning(before, conditions(input, plan)) {
        publish_warning(context, object, reason, note, "Report").await;
    }
}

/// Returns the warning about the memory limit if the condition `UpToDate` contains it now, and did
/// not before.
fn new_memory_warning(
    object: &MetaStoreCluster,
    input: PlanInput<'_>,
    plan: &Plan,
) -> Option<String> {
    let note = low_limit_message(input.observed)?;
    let before = object.status.iter().flat_map(|status| &status.conditions);
    let before = ConditionType::UpToDate.find_in(before);
    let was_reported = before.is_some_and(|condition| condition.message.contains(&note));
    let mut current = conditions(input, plan).into_iter();
    let is_current = current.any(|condition| condition.message.contains(&note));
    (is_current && !was_reported).then_some(note)
}

/// Returns the reason and the message of the condition `Degraded` if it reports a full store now,
/// and had another reason before.
fn new_space_warning(
    before: &[Condition],
    current: Vec<ConditionUpdate>,
) -> Option<(Reason, String)> {
    let mut current = current.into_iter();
    let degraded = current.find(|update| update.condition == ConditionType::Degraded)?;
    let is_full = matches!(degraded.reason, Reason::NoSpace | Reason::StoreFull);
    let before = ConditionType::Degraded.find_in(before);
    let was_reported = before.is_some_and(|condition| condition.reason == degraded.reason.name());
    (is_full && !was_reported).then_some((degraded.reason, degraded.message))
}

/// Publishes a warning. `action` says how the operator reacts.
async fn publish_warning(
    context: &Context,
    object: &MetaStoreCluster,
    reason: Reason,
    note: String,
    action: &str,
) {
    let event = Event {
        type_: EventType::Warning,
        reason: reason.name().into(),
        note: Some(note),
        action: action.into(),
        secondary: None,
    };
    publish(&context.recorder, object, &event).await;
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_full_store_is_reported_once() {
        let warning = |before: Reason, now: Reason| {
            let before = json!({
                "type": "Degraded", "status": "True", "reason": before.name(), "message": "",
                "lastTransitionTime": "2026-12-01T03:00:00Z",
            });
            let current = ConditionUpdate::new(ConditionType::Degraded, true, now, "full");
            new_space_warning(&[serde_json::from_value(before).unwrap()], vec![current])
        };
        for reason in [Reason::NoSpace, Reason::StoreFull] {
            assert_eq!(
                warning(Reason::AsWanted, reason),
                Some((reason, "full".into()))
            );
            assert_eq!(warning(reason, reason), None);
            assert_eq!(warning(reason, Reason::NoQuorum), None);
        }
    }
}
