//! Volumes are expanded while their members run.

use expect_test::{Expect, expect};
use metastore_crd::{ConditionType, VolumeRetention};
use metastore_plan::build::{claim_annotation_patches, claim_owner_patches};
use metastore_plan::{Health, ObservedCluster, volumes};

use crate::checks::{check_observed, find_condition};
use crate::fixtures::STABLE;
use crate::text::{STORAGE, observed};

const GROWN: i64 = 2 * STORAGE;

/// Returns three members whose volumes should be twice as large.
fn growing(change: impl FnOnce(&mut ObservedCluster)) -> ObservedCluster {
    let mut observed = observed(STABLE);
    observed.cluster.spec.storage.size = "16Gi".into();
    change(&mut observed);
    observed
}

fn check(change: impl FnOnce(&mut ObservedCluster), expected: Expect) {
    check_observed(&growing(change), expected);
}

fn set_expanded(observed: &mut ObservedCluster, ordinals: impl IntoIterator<Item = i32>) {
    for ordinal in ordinals {
        let claim = observed.claims.get_mut(&ordinal).unwrap();
        (claim.requested, claim.capacity) = (GROWN, GROWN);
    }
}

#[test]
fn sizes_are_read_as_kubernetes_writes_them() {
    for (size, bytes) in [
        ("8Gi", Some(8 << 30)),
        ("1.5Ki", Some(1536)),
        ("2G", Some(2_000_000_000)),
        ("12e3", Some(12_000)),
        ("1E", Some(1_000_000_000_000_000_000)),
        ("1073741824", Some(1 << 30)),
        ("0.1", Some(1)),
        ("much", None),
        ("8Gib", None),
        ("99999E", None),
    ] {
        assert_eq!(volumes::parse_quantity(size), bytes, "{size}");
    }
    let canonical = volumes::parse_quantity("1979120929996800m");
    assert_eq!(canonical, volumes::parse_quantity("1.8Ti"));
}

#[test]
fn claims_grow_one_after_another_and_the_stateful_set_follows() {
    check(
        |_| (),
        expect![[r#"Expand { ordinal: 0, claim: "claim-0" } (GrowingVolumes)"#]],
    );
    // Its volume does not exist yet.
    check(
        |observed| observed.claims.get_mut(&0).unwrap().requested = GROWN,
        expect!["(GrowingVolumes)"],
    );
    check(
        |observed| set_expanded(observed, [0]),
        expect![[r#"Expand { ordinal: 1, claim: "claim-1" } (GrowingVolumes)"#]],
    );
    check(
        |observed| set_expanded(observed, 0..3),
        expect!["LetGo (GrowingVolumes)"],
    );
    check(
        |observed| {
            set_expanded(observed, 0..3);
            observed.set = None;
        },
        expect!["Create { replicas: 3 } (Beginning)"],
    );
    check(
        |observed| {
            set_expanded(observed, 0..3);
            observed.set.as_mut().unwrap().storage = GROWN;
        },
        expect!["(AsWanted)"],
    );
}

#[test]
fn claims_are_expanded_while_members_join_or_leave() {
    let next_ordinal = |text: &str| {
        let mut observed = observed(text);
        observed.cluster.spec.storage.size = "16Gi".into();
        set_expanded(&mut observed, 0..2);
        volumes::next_to_expand(&observed).map(|(ordinal, _)| ordinal)
    };
    // The last pod is about to be removed, but its volume may still be needed.
    let scaling_in = "replicas 2 bootstrapped; 0 voter leader; 1 voter; 2 voter";
    assert_eq!(next_ordinal(scaling_in), Some(2));
    // The last pod does not exist yet, and gets a new claim instead of the former one.
    let scaling_out = "replicas 3 bootstrapped set=2; 0 voter leader; 1 voter; 2 no-pod";
    assert_eq!(next_ordinal(scaling_out), None);
    // A terminating claim will be replaced.
    let deleted = "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter deleted";
    assert_eq!(next_ordinal(deleted), None);
}

#[test]
fn the_statefulset_is_not_recreated_while_a_member_is_unreachable() {
    let mut observed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unready; 2 voter");
    observed.cluster.spec.storage.size = "16Gi".into();
    set_expanded(&mut observed, 0..3);
    check_observed(&observed, expect!["(GrowingVolumes)"]);
}

#[test]
fn an_orphaned_statefulset_is_recreated_even_while_paused() {
    let mut paused =
        observed("replicas 3 bootstrapped paused no-set; 0 voter leader; 1 voter; 2 voter");
    // A user deleted the StatefulSet.
    check_observed(&paused, expect!["(Paused)"]);
    paused.record.has_orphaned_pods = true;
    check_observed(&paused, expect!["Create { replicas: 3 } (Beginning)"]);
    let current = observed(STABLE);
    paused.set = current.set;
    check_observed(&paused, expect!["(Paused)"]);
}

#[test]
fn a_pod_is_restarted_if_its_file_system_grows_only_when_mounted() {
    let pending = |ordinal: i32, now: i64| {
        move |observed: &mut ObservedCluster| {
            set_expanded(observed, 0..ordinal);
            let claim = observed.claims.get_mut(&ordinal).unwrap();
            claim.requested = GROWN;
            claim.pending_since = Some(1000);
            observed.maintenance.now = now;
        }
    };
    check(pending(1, 1299), expect!["(GrowingVolumes)"]);
    let after_outage = |observed: &mut ObservedCluster| {
        pending(1, 1300)(observed);
        observed.maintenance.observed_since = 1001;
    };
    check(after_outage, expect!["(GrowingVolumes)"]);
    check(
        pending(1, 1300),
        expect![[r#"Restart { ordinal: 1, pod: "pod-1" } (GrowingVolumes)"#]],
    );
    check(
        pending(0, 1300),
        expect!["MoveLeader { from: 100, to: 101 } (GrowingVolumes)"],
    );
}

#[test]
fn a_pod_that_was_restarted_for_a_larger_volume_is_not_restarted_again() {
    check(
        |observed| {
            let claim = observed.claims.get_mut(&0).unwrap();
            claim.requested = GROWN;
            claim.pending_since = Some(1000);
            observed.maintenance.now = 1301;
            let pod = observed.pods.get_mut(&0).unwrap();
            (pod.created, pod.is_ready, pod.is_available) = (1300, false, false);
            observed.members.as_mut().unwrap()[0].health = Health::Unreachable;
        },
        expect!["(GrowingVolumes)"],
    );
}

#[test]
fn volumes_are_expanded_while_a_template_change_waits() {
    let check = |text: &str, expected: [Expect; 2]| {
        let mut observed = observed(text);
        observed.cluster.spec.storage.size = "16Gi".into();
        let [before, after] = expected;
        check_observed(&observed, before);
        set_expanded(&mut observed, 0..3);
        check_observed(&observed, after);
    };
    let expand = || expect![[r#"Expand { ordinal: 0, claim: "claim-0" } (GrowingVolumes)"#]];
    check(
        "replicas 3 bootstrapped supervised; 0 voter leader outdated; 1 voter; 2 voter",
        [expand(), expect!["(WaitingForProceed)"]],
    );
    // All members run the former template, and the StatefulSet is recreated with it.
    check(
        "replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated",
        [expand(), expect!["LetGo (GrowingVolumes)"]],
    );
}

#[test]
fn a_protected_cluster_does_not_own_its_volumes() {
    let mut observed = observed("replicas 1 bootstrapped; 0 voter leader");
    observed.cluster.spec.storage.retention = VolumeRetention::Delete;
    observed.cluster.spec.deletion_protection = true;
    observed.claims.get_mut(&0).unwrap().is_owned = true;
    let (_, patch) = &claim_owner_patches(&observed)[0];
    assert_eq!(patch["metadata"]["ownerReferences"].to_string(), "[]");
}

#[test]
fn volumes_are_deleted_with_the_cluster_only_if_the_spec_requests_it() {
    let check = |retention: VolumeRetention, owned: bool, expected: Expect| {
        // The second claim belongs to another cluster.
        let mut observed = observed("replicas 1 bootstrapped; 0 voter leader; 1 no-pod");
        observed.cluster.spec.storage.retention = retention;
        let claims = observed.claims.values_mut();
        claims.for_each(|claim| claim.is_owned = owned);
        let patches = claim_owner_patches(&observed);
        let lines = patches.iter().map(|(ordinal, patch)| {
            let owner = &patch["metadata"]["ownerReferences"][0]["name"];
            format!("{ordinal}: {owner}")
        });
        expected.assert_eq(&lines.collect::<Vec<_>>().join(", "));
    };
    check(VolumeRetention::Delete, false, expect![[r#"0: "orders""#]]);
    check(VolumeRetention::Delete, true, expect![""]);
    check(VolumeRetention::Retain, true, expect!["0: null, 1: null"]);
    check(VolumeRetention::Retain, false, expect![""]);
}

#[test]
fn claims_record_what_a_recreated_cluster_needs() {
    let check = |text: &str, created: i64, expected: Expect| {
        let mut observed = observed(text);
        observed.cluster.created = created;
        let patches = claim_annotation_patches(&observed);
        let lines = patches.iter().map(|(ordinal, patch)| {
            let metadata = &patch["metadata"];
            assert_eq!(metadata["uid"], format!("claim-{ordinal}"));
            format!("{ordinal}: {}", metadata["annotations"])
        });
        expected.assert_eq(&lines.collect::<Vec<_>>().join("\n"));
        for claim in observed.claims.values_mut() {
            (claim.has_retained_annotation, claim.has_used_by_annotation) = (true, true);
        }
        assert!(claim_annotation_patches(&observed).is_empty());
    };
    let recovered = "replicas 3 bootstrapped; 0 voter leader; 1 foreign retained; 2 voter";
    check(
        recovered,
        0,
        expect![[r#"1: {"metastore.io/kept":"true"}"#]],
    );
    // The volumes of the others are older than the cluster, which has adopted them.
    check(
        recovered,
        1,
        expect![[r#"
            0: {"metastore.io/taken-up-by":"6f1c"}
            1: {"metastore.io/kept":"true"}
            2: {"metastore.io/taken-up-by":"6f1c"}"#]],
    );
    // The content of the volumes is not known yet.
    check("replicas 3 no-quorum; 0 unready; 1 unready", 1, expect![""]);
    check(
        "replicas 2 bootstrapped; 0 voter leader; 1 learner unreachable foreign",
        1,
        expect![[r#"0: {"metastore.io/taken-up-by":"6f1c"}"#]],
    );
}

/// Returns three members, some of which have volumes of the requested class.
fn with_classes(text: &str, moved: &[i32], set: &str) -> ObservedCluster {
    let mut observed = observed(text);
    observed.cluster.spec.storage.class_name = Some("fast".into());
    observed.set.as_mut().unwrap().class = Some(set.into());
    for (ordinal, claim) in &mut observed.claims {
        let class = if moved.contains(ordinal) {
            "fast"
        } else {
            "slow"
        };
        claim.class = Some(class.into());
    }
    observed
}

#[test]
fn members_move_to_the_new_storage_class_one_at_a_time() {
    check_observed(
        &with_classes(STABLE, &[], "slow"),
        expect!["LetGo (ReplacingVolumes)"],
    );
    check_observed(
        &with_classes(STABLE, &[], "fast"),
        expect!["RemoveMember { member: 101 } (ReplacingVolumes)"],
    );
    // The StatefulSet creates the next claim, and the other members wait until its member is a voter.
    check_observed(
        &with_classes(
            "replicas 3 bootstrapped; 0 voter leader; 1 foreign; 2 voter",
            &[],
            "fast",
        ),
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)"#]],
    );
    check_observed(
        &with_classes(
            "replicas 3 bootstrapped; 0 voter leader; 1 unknown unready; 2 voter",
            &[1],
            "fast",
        ),
        expect!["(ReplacingVolumes)"],
    );
    check_observed(
        &with_classes(STABLE, &[1, 2], "fast"),
        expect!["MoveLeader { from: 100, to: 101 } (ReplacingVolumes)"],
    );
    check_observed(
        &with_classes(STABLE, &[0, 1, 2], "fast"),
        expect!["(AsWanted)"],
    );
}

#[test]
fn a_storage_class_replaced_at_admission_is_reported_and_replaces_no_member() {
    let mut renamed = with_classes(STABLE, &[0, 1, 2], "fast");
    renamed.claims.get_mut(&1).unwrap().actual_class = Some("encrypted".into());
    check_observed(&renamed, expect!["(AsWanted)"]);
    let condition = find_condition(&renamed, ConditionType::UpToDate);
    assert_eq!(condition.status, Some(true));
    expect!["3 of 3 members run the current spec; the volume of orders-1 has the storage class encrypted instead of fast, which an admission controller has replaced"
    ]
    .assert_eq(&condition.message);
}

#[test]
fn no_volume_is_replaced_while_the_class_of_new_claims_is_unknown() {
    let without_recorded_class = |moved: &[i32]| {
        let mut observed = with_classes(STABLE, moved, "fast");
        observed.set.as_mut().unwrap().records_class = false;
        observed
    };
    check_observed(
        &without_recorded_class(&[1, 2]),
        expect!["LetGo (ReplacingVolumes)"],
    );
    // No member needs to be replaced.
    check_observed(&without_recorded_class(&[0, 1, 2]), expect!["(AsWanted)"]);
}

#[test]
fn no_volume_is_replaced_while_a_member_is_unreachable() {
    let unreachable =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unready; 2 voter";
    for set in ["slow", "fast"] {
        check_observed(
            &with_classes(unreachable, &[], set),
            expect!["(ReplacingVolumes)"],
        );
    }
}

#[test]
fn a_storage_class_without_volumes_can_be_replaced_by_another() {
    let waiting = "replicas 3 bootstrapped; 0 voter leader; 1 unknown unready; 2 voter";
    let mut misspelled = with_classes(waiting, &[], "fats");
    misspelled.claims.get_mut(&1).unwrap().capacity = 0;
    check_observed(&misspelled, expect!["LetGo (ReplacingVolumes)"]);
    misspelled.set.as_mut().unwrap().class = Some("fast".into());
    check_observed(
        &misspelled,
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ReplacingVolumes)"#]],
    );
}

#[test]
fn the_volume_of_the_only_member_is_kept_and_a_solution_is_reported() {
    let single = with_classes("replicas 1 bootstrapped; 0 voter leader", &[], "fast");
    check_observed(&single, expect!["(AsWanted)"]);
    let condition = find_condition(&single, ConditionType::UpToDate);
    assert_eq!(condition.status, Some(false));
    expect!["the volume of orders-0 is not of the class fast, and no other member has its data: set `replicas` to 3 until it is replaced"]
        .assert_eq(&condition.message);
}
