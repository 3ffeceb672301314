//! Assertions that the scenarios share.

use expect_test::Expect;
use metastore_crd::ConditionType;
use metastore_plan::status::readiness::Readiness;
use metastore_plan::{ConditionUpdate, ObservedCluster, PlanInput, Step, conditions, plan};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::text::observed;

/// Checks a table of states. Each is followed by a line with `=>` and its description.
pub(crate) fn check_table(describe: impl Fn(&ObservedCluster) -> String, table: Expect) {
    let lines = table.data().trim().lines().map(str::trim);
    let rows = lines.filter(|line| !line.starts_with("=>")).map(|line| {
        if line.starts_with("//") {
            format!("{line}\n")
        } else {
            format!("{line}\n    => {}\n", describe(&observed(line)))
        }
    });
    table.assert_eq(&rows.collect::<String>());
}

/// Checks a table of states and their next steps.
pub(crate) fn check_steps(table: Expect) {
    check_table(next_step, table);
}

pub(crate) fn check(text: &str, expected: Expect) {
    check_observed(&observed(text), expected);
}

pub(crate) fn check_observed(observed: &ObservedCluster, expected: Expect) {
    expected.assert_eq(&next_step(observed));
}

pub(crate) fn next_step(observed: &ObservedCluster) -> String {
    let plan = plan(observed);
    match plan.step {
        Step::NoOp => format!("({})", plan.reason.name()),
        step => format!("{step} ({})", plan.reason.name()),
    }
}

pub(crate) fn find_condition(observed: &ObservedCluster, type_: ConditionType) -> ConditionUpdate {
    let mut conditions = conditions(observed, &plan(observed)).into_iter();
    conditions.find(|update| update.condition == type_).unwrap()
}

pub(crate) fn summary(condition: &ConditionUpdate) -> String {
    let (status, reason) = (condition.status, condition.reason.name());
    format!("{status:?} {reason}: {}", condition.message)
}

pub(crate) fn check_up_to_date(observed: &ObservedCluster, expected: Expect) {
    expected.assert_eq(&summary(&find_condition(observed, ConditionType::UpToDate)));
}

/// Checks the message of the condition `Degraded`.
pub(crate) fn check_degraded(observed: &ObservedCluster, expected: Expect) {
    expected.assert_eq(&find_condition(observed, ConditionType::Degraded).message);
}

pub(crate) fn readiness<'a>(input: impl Into<PlanInput<'a>>) -> Readiness {
    let input = input.into();
    let plan = plan(input);
    Readiness::of_cluster(input, &plan, &conditions(input, &plan))
}

pub(crate) fn describe_readiness(observed: &ObservedCluster) -> String {
    let ready = readiness(observed);
    let reason = ready.reason.name();
    format!("{:?} {reason}: {}", ready.progress, ready.message)
}

/// Checks that an object survives a round trip through its type, so that no field is misspelt or misplaced.
pub(crate) fn check_round_trip<T: DeserializeOwned + serde::Serialize>(object: &Value) {
    let typed: T = serde_json::from_value(object.clone()).unwrap();
    let reserialized = serde_json::to_value(&typed).unwrap();
    fn compare(path: &str, expected: &Value, actual: &Value) {
        match expected {
            Value::Object(fields) => {
                for (name, value) in fields {
                    // Null removes a field that another client has set.
                    let empty =
                        value.as_object().is_some_and(serde_json::Map::is_empty) || value.is_null();
                    assert!(empty || !actual[name].is_null(), "{path}.{name} is unknown");
                    compare(&format!("{path}.{name}"), value, &actual[name]);
                }
            }
            Value::Array(items) => {
                for (position, item) in items.iter().enumerate() {
                    compare(&format!("{path}[{position}]"), item, &actual[position]);
                }
            }
            _ => assert_eq!(expected, actual, "{path}"),
        }
    }
    compare("", object, &reserialized);
}
