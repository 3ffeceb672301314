//! What the API server accepts and Kubernetes cannot carry out is undone by correcting the spec.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::PeerScheme::{Http, Https};
use metastore_plan::TlsRollout::{Complete, InProgress, WaitingForCertificates};
use metastore_plan::build::claim_annotation_patches;
use metastore_plan::certificates::tls_rollout;
use metastore_plan::{
    ObservedCluster, PeerScheme, PodProblem, RestoreProgress, Step, TlsRollout, plan,
};

use crate::checks::{check_observed, find_condition};
use crate::fixtures::{STABLE, refuse, size};
use crate::text::{STORAGE, observed};

/// Returns a cluster whose StatefulSet and last pod have a template that the spec no longer requests.
fn after_wrong_template(text: &str, desired: &str) -> ObservedCluster {
    let mut cluster = observed(text);
    cluster.record.rollout.template = Some("new".into());
    cluster.set.as_mut().unwrap().template = "wrong".into();
    cluster.pods.last_entry().unwrap().get_mut().template = "wrong".into();
    cluster.template = desired.into();
    cluster
}

#[test]
fn a_member_without_a_node_gets_the_corrected_template_at_once() {
    for text in [
        "replicas 1 bootstrapped no-quorum; 0 unknown unschedulable",
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unknown unschedulable",
        // Kubernetes reports nothing about a member that merely does not become ready.
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable",
    ] {
        check_observed(
            &after_wrong_template(text, "new"),
            expect![[r#"Retemplate { template: "new" } (Updating)"#]],
        );
        let mut corrected = after_wrong_template(text, "right");
        check_observed(
            &corrected,
            expect![[r#"Retemplate { template: "right" } (Updating)"#]],
        );
        corrected.set.as_mut().unwrap().template = "right".into();
        let last = corrected.desired_members() - 1;
        let step = plan(&corrected).step.to_string();
        assert_eq!(
            step,
            format!("Restart {{ ordinal: {last}, pod: \"pod-{last}\" }}")
        );
    }
}

#[test]
fn only_the_last_stable_template_is_applied_while_another_member_is_unreachable() {
    let text = "replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter unreachable terminating; 4 voter unreachable unschedulable";
    check_observed(
        &after_wrong_template(text, "new"),
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );
    check_observed(
        &after_wrong_template(text, "right"),
        expect!["(Unschedulable)"],
    );
}

/// Returns a cluster whose last claim gets no volume of the class `fats`.
fn with_missing_class(text: &str, desired: Option<&str>) -> ObservedCluster {
    let mut cluster = observed(text);
    cluster.cluster.spec.storage.class_name = desired.map(str::to_owned);
    cluster
        .set
        .iter_mut()
        .for_each(|set| set.class = Some("fats".into()));
    let claim = cluster.claims.last_entry().unwrap().into_mut();
    (claim.class, claim.records_class, claim.capacity) = (Some("fats".into()), true, 0);
    cluster
}

#[test]
fn a_claim_without_a_volume_gets_the_corrected_class() {
    for text in [
        "replicas 1 unrecorded; 0 unknown unschedulable",
        // The volume of this member was lost.
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unknown unschedulable",
    ] {
        for desired in [Some("fast"), None] {
            let mut cluster = with_missing_class(text, desired);
            check_observed(&cluster, expect!["LetGo (ReplacingVolumes)"]);
            // A cluster that was deleted and created again starts here.
            cluster.set.as_mut().unwrap().class = desired.map(str::to_owned);
            let last = cluster.desired_members() - 1;
            let step = plan(&cluster).step.to_string();
            assert_eq!(
                step,
                format!("Discard {{ ordinal: {last}, claim: \"claim-{last}\" }}")
            );
        }
    }
}

#[test]
fn the_claim_of_a_restore_gets_the_corrected_class() {
    let restored = with_missing_class("replicas 3 no-set backup=running; 0 no-pod", Some("fast"));
    check_observed(
        &restored,
        expect![[r#"Discard { ordinal: 0, claim: "claim-0" } (ReplacingVolumes)"#]],
    );
}

#[test]
fn a_claim_that_has_or_will_get_data_is_not_deleted_before_the_bootstrap() {
    let corrected = |pod: &str| {
        let mut cluster =
            with_missing_class(&format!("replicas 1 unrecorded; 0 {pod}"), Some("fast"));
        cluster.set.as_mut().unwrap().class = Some("fast".into());
        cluster
    };
    let mut snapshot = corrected("unknown unready");
    snapshot.claims.get_mut(&0).unwrap().has_source = true;
    check_observed(&snapshot, expect!["(WaitingForPods)"]);
    for (pod, expected) in [
        ("unknown unready", expect!["(WaitingForPods)"]),
        ("unready", expect!["(VolumeInUse)"]),
        (
            "empty",
            expect![[r#"Discard { ordinal: 0, claim: "claim-0" } (ReplacingVolumes)"#]],
        ),
    ] {
        let mut bound = corrected(pod);
        bound.claims.get_mut(&0).unwrap().capacity = STORAGE;
        check_observed(&bound, expected);
    }
}

#[test]
fn a_new_volume_that_cannot_be_mounted_gets_the_corrected_class() {
    for text in [
        "replicas 1 unrecorded; 0 unknown unready unmarked",
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 unknown unready unmarked",
    ] {
        let mut cluster = with_missing_class(text, Some("fast"));
        cluster.set.as_mut().unwrap().class = Some("fast".into());
        let last = cluster.desired_members() - 1;
        cluster.claims.get_mut(&last).unwrap().capacity = STORAGE;
        cluster.pods.get_mut(&last).unwrap().problem =
            Some(PodProblem::NotStarted("no driver".into()));
        let is_deleted =
            |cluster: &ObservedCluster| matches!(plan(cluster).step, Step::DeleteVolume { .. });
        assert!(is_deleted(&cluster), "{text}");
        cluster
            .claims
            .get_mut(&last)
            .unwrap()
            .has_used_by_annotation = true;
        assert!(!is_deleted(&cluster), "{text}");
    }
}

#[test]
fn a_restore_that_did_not_fit_gets_a_larger_volume() {
    let mut cluster = observed("replicas 3 no-set backup=ready; 0 no-pod unmarked");
    cluster.cluster.spec.storage.size = "16Gi".into();
    // A user has prepared this claim.
    check_observed(&cluster, expect!["Restore (Restoring)"]);
    cluster.claims.get_mut(&0).unwrap().recorded_size = Some(STORAGE);
    check_observed(
        &cluster,
        expect![[r#"Discard { ordinal: 0, claim: "claim-0" } (ReplacingVolumes)"#]],
    );
}

#[test]
fn the_claim_of_a_migration_is_never_deleted_after_the_switch_over() {
    let mut cluster = observed("replicas 3 no-set backup=ready; 0 no-pod unmarked");
    cluster.restoration = Some(RestoreProgress::MigrationPending);
    cluster.cluster.spec.storage.size = "16Gi".into();
    cluster.claims.get_mut(&0).unwrap().recorded_size = Some(STORAGE);
    assert!(matches!(plan(&cluster).step, Step::DeleteVolume { .. }));
    cluster.cluster.switch_over = true;
    assert_eq!(plan(&cluster).step, Step::Restore);
}

#[test]
fn a_size_that_is_too_small_changes_nothing() {
    let text = "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unknown unschedulable";
    let mut cluster = observed(text);
    cluster.cluster.spec.storage.size = "8Mi".into();
    cluster.claims.get_mut(&2).unwrap().capacity = 0;
    let size = size(0, 0, None);
    cluster.maintenance.database_sizes.insert(0, size);
    assert!(claim_annotation_patches(&cluster).is_empty());
    check_observed(&cluster, expect!["(VolumeTooSmall)"]);
}

#[test]
fn a_size_that_a_quota_refuses_can_be_corrected() {
    let mut new = observed("replicas 1 set=1 unrecorded");
    new.set.as_mut().unwrap().storage = 100 * STORAGE;
    check_observed(&new, expect!["LetGo (ReplacingVolumes)"]);

    let mut joining = observed("replicas 2 bootstrapped set=2; 0 voter leader recent");
    joining.set.as_mut().unwrap().storage = 100 * STORAGE;
    refuse(
        &mut joining,
        "PersistentVolumeClaim data-orders-1",
        "exceeded quota",
    );
    check_observed(&joining, expect!["LetGo (ReplacingVolumes)"]);
}

#[test]
fn an_expansion_that_the_storage_cannot_provide_is_repeated_with_the_corrected_size() {
    let mut cluster = observed(STABLE);
    let claim = cluster.claims.get_mut(&0).unwrap();
    (claim.requested, claim.recorded_size) = (1 << 50, Some(1 << 50));
    // Kubernetes does not let a claim return to the size of its volume.
    check_observed(
        &cluster,
        expect!["MoveLeader { from: 100, to: 101 } (ReplacingVolumes)"],
    );
    cluster.cluster.spec.storage.size = "16Gi".into();
    check_observed(
        &cluster,
        expect![[r#"Expand { ordinal: 0, claim: "claim-0" } (GrowingVolumes)"#]],
    );
}

/// Returns a cluster whose StatefulSet has been recreated for a smaller size.
fn shrinking(text: &str) -> ObservedCluster {
    let mut cluster = observed(text);
    cluster.cluster.spec.storage.size = "1Gi".into();
    assert_eq!(
        claim_annotation_patches(&cluster).len(),
        cluster.claims.len()
    );
    check_observed(&cluster, expect!["LetGo (ReplacingVolumes)"]);
    cluster.set.as_mut().unwrap().storage = 1 << 30;
    for claim in cluster.claims.values_mut() {
        claim.recorded_size = Some(STORAGE);
    }
    cluster
}

#[test]
fn members_move_to_smaller_volumes_if_their_data_fit() {
    let mut cluster = shrinking(STABLE);
    check_observed(
        &cluster,
        expect!["RemoveMember { member: 101 } (ReplacingVolumes)"],
    );
    let size = size(400 << 20, 0, None);
    cluster.maintenance.database_sizes.insert(2, size);
    check_observed(&cluster, expect!["(VolumeTooSmall)"]);
    expect!["volumes of 1Gi are too small for orders-2, which needs twice the size of its data and 256Mi: raise `storage.size`"].assert_eq(&find_condition(&cluster, ConditionType::UpToDate).message);

    let single = shrinking("replicas 1 bootstrapped; 0 voter leader");
    check_observed(&single, expect!["(AsWanted)"]);
    expect!["the volume of orders-0 is larger than 1Gi, and no other member has its data: set `replicas` to 3 until it is replaced"].assert_eq(&find_condition(&single, ConditionType::UpToDate).message);
}

#[test]
fn a_volume_that_a_user_has_expanded_keeps_its_size() {
    for recorded_size in [None, Some(STORAGE)] {
        let mut cluster = observed(STABLE);
        let claim = cluster.claims.get_mut(&1).unwrap();
        (claim.requested, claim.capacity) = (2 * STORAGE, 2 * STORAGE);
        claim.recorded_size = recorded_size;
        assert!(claim_annotation_patches(&cluster).is_empty());
        check_observed(&cluster, expect!["(AsWanted)"]);
    }
}

#[test]
fn tls_can_be_taken_back_until_a_member_relies_on_it() {
    let is_pending = |flags: &str, state: TlsRollout, last: PeerScheme| {
        let mut cluster = observed(&format!(
            "replicas 2 bootstrapped {flags}; 0 voter leader; 1 voter"
        ));
        cluster.cluster.tls_rollout = state;
        let members = cluster.members.as_mut().unwrap();
        (members[0].peer_scheme, members[1].peer_scheme) = (Http, last);
        tls_rollout::is_pending(&cluster)
    };
    for (flags, state, last, expected) in [
        ("", WaitingForCertificates, Http, true),
        ("changed failed", InProgress, Http, true),
        ("changed failed", InProgress, Https, false),
        ("", InProgress, Http, false),
        ("", Complete, Https, false),
    ] {
        let actual = is_pending(flags, state, last);
        assert_eq!(actual, expected, "{flags} {state:?} {last:?}");
    }
}
