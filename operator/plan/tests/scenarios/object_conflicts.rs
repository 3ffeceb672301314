//! Objects whose names are taken, and objects that the API server rejects.

use expect_test::{Expect, expect};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::ConditionType;
use metastore_plan::build::{
    desired_objects, expected_objects, is_owned_by, isolation_pod, object_meta, ownership_conflict,
    stateful_set,
};
use metastore_plan::object_conflict::conflict_message;
use metastore_plan::{ClusterObject, ConflictCause, ObservedCluster};
use serde_json::Value;

use crate::checks::{check_observed, check_up_to_date, find_condition};
use crate::common::cluster;
use crate::fixtures::{conflict, refuse};
use crate::text::observed;

fn rejected() -> ConflictCause {
    ConflictCause::Rejected("exceeded quota".into())
}

/// Returns an observed state with a conflict about an object such as `Service orders`.
fn with_conflict(object: &str, cause: ConflictCause, text: &str) -> ObservedCluster {
    let mut observed = observed(text);
    observed.conflicts.push(conflict(object, cause));
    observed
}

#[test]
fn a_new_cluster_creates_nothing_while_names_are_taken() {
    for object in ["Service orders", "StatefulSet orders", "Secret orders-ca"] {
        let observed = with_conflict(object, ConflictCause::NameTaken, "replicas 3 no-set");
        check_observed(&observed, expect!["(ObjectInTheWay)"]);
    }
}

#[test]
fn a_new_cluster_waits_for_the_deletion_of_its_predecessor() {
    let mut observed = with_conflict(
        "StatefulSet orders",
        ConflictCause::Terminating,
        "replicas 3 no-set",
    );
    check_observed(&observed, expect!["(FormerEnding)"]);
    expect!["the StatefulSet orders of a deleted cluster is terminating"]
        .assert_eq(&find_condition(&observed, ConditionType::UpToDate).message);
    // Its volumes are deleted when its pods have terminated, but an unreachable node prevents that.
    let claim = "PersistentVolumeClaim data-orders-0";
    let stuck = with_conflict(
        claim,
        ConflictCause::Terminating,
        "replicas 3 no-set; 0 terminating overdue",
    );
    check_observed(&stuck, expect!["(NodeUnreachable)"]);
    // The same applies to a pod of that cluster that still restores data into the first member's volume.
    let restoring = with_conflict(
        "Pod orders-restore-x",
        ConflictCause::Terminating,
        "replicas 3 no-set backup=ready",
    );
    check_observed(&restoring, expect!["(FormerEnding)"]);
    // A user must resolve this conflict.
    observed
        .conflicts
        .push(conflict("Service orders", ConflictCause::NameTaken));
    check_observed(&observed, expect!["(ObjectInTheWay)"]);
}

#[test]
fn no_member_starts_on_a_volume_of_another_owner() {
    let claim = |text: &str| {
        with_conflict(
            "PersistentVolumeClaim data-orders-2",
            ConflictCause::NameTaken,
            text,
        )
    };
    check_observed(&claim("replicas 3 no-set"), expect!["(ObjectInTheWay)"]);
    let growing = |text: &str| {
        let mut observed = claim(text);
        // The claim does not belong to the cluster.
        observed.claims.remove(&2);
        observed
    };
    check_observed(
        &growing("replicas 3 bootstrapped; 0 voter leader; 1 voter"),
        expect!["(ObjectInTheWay)"],
    );
    // A user scaled the StatefulSet.
    check_observed(
        &growing("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 empty"),
        expect!["(ObjectInTheWay)"],
    );
    // The other members are still managed.
    check_observed(
        &growing("replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable empty"),
        expect!["RemoveMember { member: 101 } (VolumeLost)"],
    );
}

#[test]
fn members_are_managed_even_if_other_objects_are_rejected() {
    const LOST: &str =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable empty; 2 voter";
    for cause in [ConflictCause::NameTaken, rejected()] {
        let observed = with_conflict("Service orders", cause, LOST);
        check_observed(
            &observed,
            expect!["RemoveMember { member: 101 } (VolumeLost)"],
        );
    }
    // The owner of this StatefulSet creates other pods from it.
    let conflicting = with_conflict(
        "StatefulSet orders",
        ConflictCause::NameTaken,
        &LOST.replace("bootstrapped", "bootstrapped no-set"),
    );
    check_observed(&conflicting, expect!["(ObjectInTheWay)"]);
}

#[test]
fn a_new_cluster_waits_only_for_objects_that_members_need() {
    check_observed(
        &with_conflict("Service orders-peer", rejected(), "replicas 3 no-set"),
        expect!["(ObjectRefused)"],
    );
    check_observed(
        &with_conflict("Service orders", rejected(), "replicas 3 no-set"),
        expect!["Create { replicas: 3 } (Beginning)"],
    );
}

#[test]
fn the_condition_names_objects_that_could_not_be_updated() {
    let check = |cause, expected: Expect| {
        let observed = with_conflict(
            "Service orders",
            cause,
            "replicas 1 bootstrapped; 0 voter leader",
        );
        check_up_to_date(&observed, expected);
    };
    check(
        rejected(),
        expect![
            "Some(false) ObjectRefused: the Service orders could not be applied: exceeded quota"
        ],
    );
    check(
        ConflictCause::NameTaken,
        expect![
            "Some(false) ObjectInTheWay: the Service orders does not belong to the cluster; delete it, or give the cluster another name; if it belongs to the cluster after all: `kubectl label service orders metastore.io/cluster=orders`"
        ],
    );
}

#[test]
fn the_condition_quotes_a_policy_in_full_for_every_object() {
    let policy = "p".repeat(430);
    let mut observed = observed("replicas 3 no-set");
    for name in ["a", "b", "c", "d", "e"] {
        refuse(&mut observed, &format!("Secret {name}"), &policy);
    }
    let (_, message) = conflict_message(&observed).unwrap();
    assert_eq!(message.matches(&policy).count(), 5);
}

#[test]
fn an_object_belongs_to_its_cluster_by_its_label_or_its_owner() {
    let own_cluster = cluster("{version: 1.0.0}");
    let other = |name: &str, uid: &str| ClusterObject {
        name: name.into(),
        uid: uid.into(),
        ..own_cluster.clone()
    };
    assert!(is_owned_by(
        &own_cluster,
        &object_meta(&own_cluster, "orders")
    ));
    let users = object_meta(&other("users", "1"), "orders");
    assert!(!is_owned_by(&own_cluster, &users));
    // The cluster was restored or recreated and has another UID. Objects that are still owned by the former one will be
    // deleted.
    let mut orphan = object_meta(&other("orders", "1"), "orders");
    assert!(!is_owned_by(&own_cluster, &orphan));
    let desired = stateful_set(&own_cluster, 3);
    assert_eq!(
        ownership_conflict(&desired, &orphan),
        Some(ConflictCause::Terminating)
    );
    assert_eq!(
        ownership_conflict(&desired, &users),
        Some(ConflictCause::NameTaken)
    );
    orphan.owner_references = None;
    assert!(is_owned_by(&own_cluster, &orphan));
    assert!(!is_owned_by(&own_cluster, &ObjectMeta::default()));
    // No service selects this pod, so it does not have the label.
    let metadata = isolation_pod(&own_cluster, 0, None, None)["metadata"].take();
    assert!(is_owned_by(
        &own_cluster,
        &serde_json::from_value(metadata).unwrap()
    ));
}

#[test]
fn the_names_of_all_created_objects_are_checked_before() {
    let mut observed = observed("replicas 3 no-set");
    observed.cluster.spec.network_policy.enabled = true;
    let name = |object: &Value| format!("{} {}", object["kind"], object["metadata"]["name"]);
    let expected: Vec<_> = expected_objects(&observed.cluster)
        .iter()
        .map(name)
        .collect();
    let mut created = desired_objects(&observed);
    created.push(stateful_set(&observed.cluster, 3));
    for object in &created {
        assert!(expected.contains(&name(object)), "{}", name(object));
    }
    expect![[r#""Secret" "orders-ca" "Secret" "orders-peer-ca" "Secret" "orders-server-tls" "Secret" "orders-peer-tls" "Secret" "orders-operator-tls" "Secret" "orders-client-tls" "PersistentVolumeClaim" "data-orders-0" "PersistentVolumeClaim" "data-orders-1" "PersistentVolumeClaim" "data-orders-2""#]]
        .assert_eq(&expected[created.len()..].join(" "));
}
