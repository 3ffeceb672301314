//! Turns the conditions that the plan has decided on into Kubernetes' `Condition`s, with transition
//! times and the observed generation. All controllers use this when they write a status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use metastore_crd::ConditionType;
use metastore_plan::ConditionUpdate;
use metastore_plan::status::readiness::{Progress, Readiness};

/// Seconds after which an object that waits for a user counts as stalled. It does not count as
/// stalled at once, because Helm gives up on a stalled object, and the missing Secret or role may
/// be applied a moment later.
const STALL_SECONDS: i64 = 60;

/// Returns a condition for a status. By Kubernetes' conventions its transition time changes only
/// with its status.
pub(crate) fn condition(
    before: &[Condition],
    update: ConditionUpdate,
    generation: i64,
    now: &Time,
) -> Condition {
    let status = match update.status {
        Some(true) => "True",
        Some(false) => "False",
        None => "Unknown",
    };
    let type_ = update.condition.name().to_owned();
    let unchanged = before
        .iter()
        .find(|former| former.type_ == type_ && former.status == status);

    Condition {
        last_transition_time: unchanged
            .map_or_else(|| now.clone(), |former| former.last_transition_time.clone()),
        message: update.message,
        observed_generation: Some(generation),
        reason: update.reason.name().to_owned(),
        status: status.to_owned(),
        type_,
    }
}

/// Returns the summary conditions of an object: `Ready`, and also `Reconciling` or `Stalled` if one
/// of them is true. kstatus, the library with which deployment tools wait for objects, expects
/// those two to be absent otherwise.
pub(crate) fn readiness_conditions(
    before: &[Condition],
    readiness: Readiness,
    generation: i64,
    now: &Time,
) -> Vec<Condition> {
    let Readiness {
        progress,
        reason,
        message,
    } = readiness;
    let update = |condition, status| ConditionUpdate {
        condition,
        status: Some(status),
        reason,
        message: message.clone(),
    };

    // A change of the spec resets the transition times of `Reconciling` and `Stalled`. A new reason
    // also resets that of `Reconciling`. Otherwise an object that has to wait for a user after an
    // operation of more than `STALL_SECONDS` would count as stalled at once.
    let is_current = |former: &&Condition| {
        let is_other_reason =
            former.type_ == ConditionType::Reconciling.name() && former.reason != reason.name();
        former.observed_generation == Some(generation) && !is_other_reason
    };
    let current: Vec<_> = before.iter().filter(is_current).cloned().collect();

    // `Progress::Waiting` is a wait for a user. It is reported as `Reconciling` at first, and as
    // `Stalled` later.
    let abnormal = match progress {
        Progress::Ready => None,
        Progress::Reconciling => Some(ConditionType::Reconciling),
        Progress::Waiting if !has_waited_long(&current, now) => Some(ConditionType::Reconciling),
        Progress::Waiting | Progress::Stalled => Some(ConditionType::Stalled),
    };

    let is_ready = progress == Progress::Ready;
    let ready = condition(
        before,
        update(ConditionType::Ready, is_ready),
        generation,
        now,
    );
    let abnormal = abnormal.map(|type_| condition(&current, update(type_, true), generation, now));
    [ready].into_iter().chain(abnormal).collect()
}

/// Returns whether an object is stalled already, or has been reconciling for [`STALL_SECONDS`].
/// Time in which the operator had no contact with the API server does not count.
fn has_waited_long(conditions: &[Condition], now: &Time) -> bool {
    let seconds = |condition: &Condition| {
        let since = condition.last_transition_time.0.as_second();
        now.0.as_second() - since.max(crate::contact::since())
    };
    ConditionType::Stalled.find_in(conditions).is_some()
        || ConditionType::Reconciling
            .find_in(conditions)
            .is_some_and(|condition| seconds(condition) >= STALL_SECONDS)
}

/// Returns the condition `Succeeded` of a task, followed by the summary conditions that result from
/// it.
pub(crate) fn task_conditions(
    before: &[Condition],
    succeeded: ConditionUpdate,
    generation: i64,
    now: &Time,
) -> Vec<Condition> {
    let readiness = Readiness::of_operation(&succeeded);
    let mut conditions = vec![condition(before, succeeded, generation, now)];
    conditions.extend(readiness_conditions(before, readiness, generation, now));
    conditions
}

#[cfg(test)]
mod tests {
    use metastore_plan::Reason;

    use super::*;
    use crate::testing::at;

    #[test]
    fn transition_time_changes_only_with_the_status() {
        let update = |status: Option<bool>, message: &str| ConditionUpdate {
            condition: ConditionType::Available,
            status,
            reason: Reason::AsWanted,
            message: message.into(),
        };
        let first = condition(&[], update(Some(true), "3 of 3 serve"), 1, &at(100));
        assert_eq!(first.last_transition_time, at(100));
        let second = condition(&[first], update(Some(true), "2 of 3 serve"), 2, &at(200));
        assert_eq!(second.last_transition_time, at(100));
        let current = (second.message.as_str(), second.observed_generation);
        assert_eq!(current, ("2 of 3 serve", Some(2)));
        let third = condition(&[second], update(None, "unknown"), 2, &at(300));
        assert_eq!(third.last_transition_time, at(300));
        assert_eq!(third.status, "Unknown");
    }

    /// Returns the conditions after a reconcile pass with this progress, also as a text with their
    /// times.
    fn pass(
        before: &[Condition],
        progress: Progress,
        generation: i64,
        second: i64,
    ) -> (Vec<Condition>, String) {
        let readiness = Readiness {
            progress,
            reason: Reason::SecretMissing,
            message: "no Secret".into(),
        };
        let all = readiness_conditions(before, readiness, generation, &at(second));
        let text = |condition: &Condition| {
            let time = condition.last_transition_time.0.as_second();
            format!("{}={} since {time}", condition.type_, condition.status)
        };
        let texts: Vec<_> = all.iter().map(text).collect();
        (all, texts.join(", "))
    }

    #[test]
    fn waiting_objects_stall_after_a_minute() {
        let waiting = |before: &[_], second| pass(before, Progress::Waiting, 1, second);
        let (first, text) = waiting(&[], 100);
        assert_eq!(text, "Ready=False since 100, Reconciling=True since 100");
        let (later, text) = waiting(&first, 159);
        assert_eq!(text, "Ready=False since 100, Reconciling=True since 100");
        let (stalled, text) = waiting(&later, 160);
        assert_eq!(text, "Ready=False since 100, Stalled=True since 160");
        let (_, text) = waiting(&stalled, 170);
        assert_eq!(text, "Ready=False since 100, Stalled=True since 160");

        // A changed spec has another minute, and work in progress never stalls.
        let (_, text) = pass(&stalled, Progress::Waiting, 2, 180);
        assert_eq!(text, "Ready=False since 100, Reconciling=True since 180");
        let (_, text) = pass(&later, Progress::Reconciling, 1, 900);
        assert_eq!(text, "Ready=False since 100, Reconciling=True since 100");
    }

    #[test]
    fn waiting_after_a_long_operation_stalls_after_a_minute() {
        let pass = |before: &[_], progress, reason, second| {
            let message = String::new();
            let readiness = Readiness {
                progress,
                reason,
                message,
            };
            readiness_conditions(before, readiness, 1, &at(second))
        };
        let started = pass(&[], Progress::Reconciling, Reason::WaitingForPods, 100);
        let waiting = pass(&started, Progress::Waiting, Reason::VolumeInUse, 300);
        assert_eq!(waiting[1].type_, "Reconciling");
        let stalled = pass(&waiting, Progress::Waiting, Reason::VolumeInUse, 360);
        assert_eq!(stalled[1].type_, "Stalled");
    }

    #[test]
    fn failed_objects_stall_immediately() {
        let (_, text) = pass(&[], Progress::Stalled, 1, 100);
        assert_eq!(text, "Ready=False since 100, Stalled=True since 100");
        let (_, text) = pass(&[], Progress::Ready, 1, 100);
        assert_eq!(text, "Ready=True since 100");
    }
}
