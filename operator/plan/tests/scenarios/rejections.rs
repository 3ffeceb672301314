//! Requests that the API server rejects after the cluster was observed.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::{
    ConflictCause, ObjectConflict, PlanInput, Reason, Rejections, Step, conditions, plan,
};

use crate::fixtures::STABLE;
use crate::text::observed;

/// Returns why the operator waits, and why the cluster is not up to date.
fn describe_wait(input: PlanInput<'_>) -> String {
    let plan = plan(input);
    assert_eq!(plan.step, Step::NoOp);
    let mut conditions = conditions(input, &plan).into_iter();
    let condition = conditions.find(|update| update.condition == ConditionType::UpToDate);
    let condition = condition.unwrap();
    assert_eq!(condition.status, Some(false));
    let (reason, message) = (condition.reason.name(), condition.message);
    format!("({}) {reason}: {message}", plan.reason.name())
}

fn rejected(kind: &str, name: &str) -> Rejections {
    let conflict = ObjectConflict {
        kind: kind.into(),
        name: name.into(),
        cause: ConflictCause::Rejected("exceeded quota".into()),
    };
    Rejections {
        conflicts: vec![conflict],
        expansion: None,
    }
}

#[test]
fn a_storage_class_without_expansion_is_reported() {
    let mut observed = observed(STABLE);
    observed.cluster.spec.storage.size = "16Gi".into();
    let rejections = Rejections {
        expansion: Some("the class forbids it".into()),
        ..Rejections::default()
    };
    expect!["(AsWanted) VolumeFixed: the volume of orders-0 cannot be expanded to 16Gi: the class forbids it"]
        .assert_eq(&describe_wait(PlanInput { observed: &observed, rejections: &rejections }));
}

#[test]
fn a_new_cluster_waits_for_its_headless_service() {
    let input = PlanInput {
        observed: &observed("replicas 3 no-set"),
        rejections: &rejected("Service", "orders-peer"),
    };
    expect!["(ObjectRefused) ObjectRefused: the Service orders-peer could not be applied: exceeded quota"]
        .assert_eq(&describe_wait(input));
}

#[test]
fn a_template_waits_for_its_signing_key() {
    let mut observed = observed(
        "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated",
    );
    observed.cluster.spec.auth = serde_yaml::from_str("{jwt: {secretName: app}}").unwrap();
    let input = PlanInput {
        observed: &observed,
        rejections: &rejected("Secret", "app"),
    };
    assert_eq!(plan(input).reason, Reason::SecretMissing);
}
