//! Rollout of a template change: its preconditions, its order, and how it is reverted.

use expect_test::{Expect, expect};
use metastore_crd::ConditionType;
use metastore_plan::rollout::approval::used_approvals;
use metastore_plan::rollout::{
    SpecState, TemplateSource, defer_operator_change, retained_status, template_source,
};
use metastore_plan::{
    Alarm, AlarmKind, MemberId, ObservedCluster, Reason, conditions, plan, reason_details,
};

use crate::checks::{check, check_observed, check_steps, find_condition};
use crate::fixtures::{STABLE, refuse, size};
use crate::text::observed;

/// Checks the reason for which a change waits, and the condition Progressing, after `change` was applied to the
/// observed state.
fn check_wait(text: &str, change: impl Fn(&mut ObservedCluster), expected: Expect) {
    let mut observed = observed(text);
    change(&mut observed);
    let plan = plan(&observed);
    let condition = conditions(&observed, &plan).remove(1);
    expected.assert_eq(&format!(
        "{} {}: {}",
        plan.step,
        condition.reason.name(),
        condition.message
    ));
}

/// The spec requests another template than the StatefulSet has.
const CHANGED: &str =
    "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated";

#[test]
fn the_template_that_all_members_run_is_recorded_before_a_change() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped unrecorded; 0 voter leader; 1 voter; 2 voter
            => Remember { template: "new" } (Updating)
        replicas 3 bootstrapped changed unrecorded; 0 voter leader outdated; 1 voter outdated; 2 voter outdated
            => Remember { template: "former" } (Updating)
        // One member has only just become ready, and may crash.
        replicas 3 bootstrapped unrecorded; 0 voter leader; 1 voter recent; 2 voter
            => (Starting)
    "#]]);
}

#[test]
fn the_template_changes_only_while_all_members_are_reachable() {
    check(
        CHANGED,
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );
    check_steps(expect![[r#"
        replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter unreachable unready outdated; 2 voter outdated
            => (OneAtATime)
        replicas 3 bootstrapped changed no-quorum; 0 unready outdated; 1 unready outdated; 2 unready outdated
            => (NoQuorum)
    "#]]);
}

#[test]
fn a_template_change_is_allowed_if_it_can_repair_a_failing_member() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter unreachable failing outdated; 2 voter outdated
            => Retemplate { template: "new" } (Updating)
        replicas 3 bootstrapped changed no-quorum; 0 unready failing outdated; 1 unready failing outdated; 2 unready outdated
            => Retemplate { template: "new" } (Updating)
    "#]]);
}

#[test]
fn a_template_change_waits_for_members_that_can_return_without_it() {
    check_steps(expect![[r#"
        // Two pods are ready, so the members are unreachable only for the operator.
        replicas 3 bootstrapped changed no-quorum; 0 outdated; 1 outdated; 2 unready failing outdated
            => (NoQuorum)
        replicas 3 bootstrapped changed no-quorum; 0 unready outdated; 1 unready failing outdated; 2 unready failing
            => Restart { ordinal: 2, pod: "pod-2" } (Updating)
    "#]]);
}

#[test]
fn the_exit_of_a_removed_member_does_not_fail_the_rollout() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader outdated; 1 foreign unready failing; 2 voter outdated
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
        replicas 2 bootstrapped changed no-quorum; 0 unready outdated; 1 unready outdated; 2 unready failing outdated
            => (NoQuorum)
        // It is unknown whether this pod still has a member: the others serve, but the operator cannot reach them.
        replicas 3 bootstrapped no-quorum; 0 outdated; 1 unready failing; 2 outdated
            => (NoQuorum)
    "#]]);
}

#[test]
fn versions_move_by_one_minor_from_what_members_run() {
    let request_version = |version: &'static str| {
        move |observed: &mut ObservedCluster| observed.cluster.spec.version = version.into()
    };
    check_wait(
        CHANGED,
        request_version("1.1.3"),
        expect![[
            r#"Retemplate { template: "new" } Updating: Members are being updated to the current spec."#
        ]],
    );
    check_wait(
        CHANGED,
        request_version("1.2.0"),
        expect![
            "Nothing VersionSkipped: orders-0 runs 1.0.0, and the spec requests 1.2.0: update by one minor version at a time"
        ],
    );
    // A rollout in progress is finished first.
    check_wait(
        "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter; 2 voter outdated",
        |observed| {
            observed.template = "third".into();
            observed.cluster.spec.version = "1.2.0".into();
        },
        expect![[
            r#"Restart { ordinal: 2, pod: "pod-2" } Updating: Members are being updated to the current spec."#
        ]],
    );
}

#[test]
fn a_change_waits_for_alarms_and_free_quota() {
    let set_state = |total: i64, alarm: Option<AlarmKind>| {
        move |observed: &mut ObservedCluster| {
            let size = size(total, total, Some(2 << 30));
            observed.maintenance.database_sizes.insert(1, size);
            let member = Some(MemberId::new(101));
            let active = alarm.map(|kind| Alarm { kind, member });
            observed.maintenance.alarms = active.into_iter().collect();
        }
    };
    check_wait(
        CHANGED,
        set_state(1_000, Some(AlarmKind::Corrupt)),
        expect!["Nothing Corrupt: Members have inconsistent data, so writes are rejected."],
    );
    let full = set_state(2 << 30, Some(AlarmKind::NoSpace));
    check_wait(
        CHANGED,
        full,
        expect![
            "Nothing AlarmRaised: the alarm NOSPACE is active: increase quotaBackendBytes, or free space (compact, defragment) and disarm it"
        ],
    );
    check_wait(
        CHANGED,
        |observed| {
            full(observed);
            observed.cluster.spec.quota_backend_bytes = Some(4 << 30);
        },
        expect![[
            r#"Retemplate { template: "new" } Updating: Members are being updated to the current spec."#
        ]],
    );
    check_wait(
        CHANGED,
        |observed| {
            set_state(1_000, None)(observed);
            observed.cluster.spec.quota_backend_bytes = Some(999);
        },
        expect![
            "Nothing QuotaTooSmall: orders-1 has more data than a quotaBackendBytes of 999 allows, and would reject writes"
        ],
    );
}

#[test]
fn a_rejected_change_does_not_block_the_replacement_of_a_lost_member() {
    check_wait(
        "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter unreachable empty outdated; 2 voter outdated",
        |observed| observed.cluster.spec.version = "1.5.0".into(),
        expect!["RemoveMember { member: 101 } VolumeLost: The volume of a member is lost."],
    );
}

#[test]
fn the_next_member_changes_when_the_last_one_has_run_for_a_while() {
    check(
        "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter recent; 2 voter outdated",
        expect!["(OneAtATime)"],
    );
}

#[test]
fn a_failing_member_reverts_the_change() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable failing; 2 voter outdated
            => Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-1", message: "no such flag" } } (RolloutFailed)
        // The quorum may be lost by then: other failed pods restarted from the changed template.
        replicas 3 bootstrapped no-quorum; 0 unready outdated; 1 unready failing; 2 unready
            => Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-1", message: "no such flag" } } (RolloutFailed)
        // The failure is recorded, but the template was not reverted yet.
        replicas 3 bootstrapped failed; 0 voter leader outdated; 1 voter unreachable; 2 voter outdated
            => Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-1", message: "no such flag" } } (RolloutFailed)
        // A template that all members ran is not the cause.
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable failing; 2 voter
            => (MemberAway)
    "#]]);
}

/// Adds that the API server refuses this pod, which does not exist.
fn refuse_pod(observed: &mut ObservedCluster, pod: &str) {
    refuse(observed, &format!("Pod {pod}"), "exceeded quota");
}

#[test]
fn a_failure_of_its_node_reverts_no_change_of_a_member() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable failing node-down on=b1; 2 voter outdated
            => (NodeDown)
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable failing unschedulable on=b1; 2 voter outdated; node b1 cordoned
            => (VolumeStranded)
        // The deadline starts again when the node returns.
        replicas 3 bootstrapped now=600; 0 voter leader outdated; 1 voter unreachable failing on=b1; 2 voter outdated; node b1 returned
            => (OneAtATime)
        replicas 3 bootstrapped now=601; 0 voter leader outdated; 1 voter unreachable failing on=b1; 2 voter outdated; node b1 returned
            => Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-1", message: "no such flag" } } (RolloutFailed)
    "#]]);
}

#[test]
fn a_change_is_reverted_if_the_pod_of_a_member_is_refused() {
    let mut refused = observed(
        "replicas 3 bootstrapped set=3; 0 voter leader outdated; 1 voter unreachable no-pod; 2 voter outdated",
    );
    check_observed(&refused, expect!["(OneAtATime)"]);
    refuse_pod(&mut refused, "orders-1");
    check_observed(
        &refused,
        expect![[
            r#"Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-1", message: "exceeded quota" } } (RolloutFailed)"#
        ]],
    );

    let mut single = observed("replicas 1 bootstrapped no-quorum set=1; 0 no-pod");
    single.record.rollout.template = Some("former".into());
    check_observed(&single, expect!["(NoQuorum)"]);
    refuse_pod(&mut single, "orders-0");
    check_observed(
        &single,
        expect![[
            r#"Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-0", message: "exceeded quota" } } (RolloutFailed)"#
        ]],
    );
}

#[test]
fn a_corrected_spec_is_accepted_while_the_pod_of_a_member_is_refused() {
    for (text, pod, reason) in [
        (
            "replicas 1 bootstrapped changed no-quorum set=1; 0 no-pod",
            "orders-0",
            Reason::NoQuorum,
        ),
        (
            "replicas 3 bootstrapped changed set=3; 0 voter leader outdated; 1 voter unreachable no-pod; 2 voter outdated",
            "orders-1",
            Reason::OneAtATime,
        ),
        // No template is recorded, and the other member would not return either after a restart.
        (
            "replicas 2 bootstrapped changed unrecorded no-quorum set=2; 0 unready; 1 no-pod",
            "orders-1",
            Reason::Updating,
        ),
    ] {
        let mut observed = observed(text);
        assert_eq!(plan(&observed).reason, reason, "{text}");
        refuse_pod(&mut observed, pod);
        check_observed(
            &observed,
            expect![[r#"Retemplate { template: "new" } (Updating)"#]],
        );
    }
}

#[test]
fn a_refused_additional_member_does_not_revert_a_change() {
    let mut observed = observed(
        "replicas 3 bootstrapped set=3; 0 voter leader outdated; 1 voter outdated; 2 no-pod",
    );
    refuse_pod(&mut observed, "orders-2");
    check_observed(&observed, expect!["(ObjectRefused)"]);
}

#[test]
fn only_members_with_the_failed_template_are_restarted() {
    check(
        "replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter unreachable failing; 2 voter outdated",
        expect![[r#"Restart { ordinal: 1, pod: "pod-1" } (Updating)"#]],
    );
}

#[test]
fn a_failed_change_is_not_tried_again_until_the_spec_changes() {
    let failed = CHANGED.replace("changed", "changed failed");
    check_wait(
        &failed,
        |_| {},
        expect![
            "Nothing RolloutFailed: orders-1 failed with the changed spec, and was reverted to the previous one: no such flag. The next change of the spec will be tried"
        ],
    );
    check_wait(
        &failed,
        |observed| observed.template = "third".into(),
        expect![[
            r#"Retemplate { template: "third" } Updating: Members are being updated to the current spec."#
        ]],
    );
    let rollout = observed(&failed).record.rollout;
    assert_eq!(retained_status(&rollout, "new"), rollout);
    assert_eq!(retained_status(&rollout, "third").failed, None);
}

/// Returns the next observation of members with the template `new`, by an operator version that creates another
/// template from the spec.
fn observe_next(
    previous: &ObservedCluster,
    version: &str,
    template: &str,
    spec: SpecState,
) -> ObservedCluster {
    let mut next = observed(STABLE);
    next.record.rollout.clone_from(&previous.record.rollout);
    next.template = template.into();
    defer_operator_change(next, version, spec)
}

#[test]
fn a_new_operator_version_defers_template_changes_until_the_next_change() {
    let first = observe_next(
        &observed("replicas 3 bootstrapped"),
        "1.0.0",
        "new",
        SpecState::Changed,
    );
    let next = observe_next(&first, "1.1.0", "other", SpecState::Unchanged);
    check_observed(&next, expect!["(AsWanted)"]);
    let condition = find_condition(&next, ConditionType::UpToDate);
    assert_eq!(condition.status, Some(true));
    expect![[r#"3 of 3 members run the current spec; this operator version uses another pod template, which is applied together with the next change; to apply it now: `kubectl patch metastorecluster orders --type merge -p '{"spec":{"pod":{"annotations":{"renewed":"other"}}}}'`"#]]
    .assert_eq(&condition.message);
    // Another part of the spec has changed, and the operator was upgraded once more.
    check_observed(
        &observe_next(&next, "1.1.0", "other", SpecState::Changed),
        expect!["(AsWanted)"],
    );
    check_observed(
        &observe_next(&next, "1.2.0", "third", SpecState::Unchanged),
        expect!["(AsWanted)"],
    );
    check_observed(
        &observe_next(&next, "1.1.0", "third", SpecState::Changed),
        expect![[r#"Retemplate { template: "third" } (Updating)"#]],
    );
}

#[test]
fn changes_of_the_spec_and_repairs_are_not_deferred() {
    let first = observe_next(
        &observed("replicas 3 bootstrapped"),
        "1.0.0",
        "new",
        SpecState::Changed,
    );
    let other = || expect![[r#"Retemplate { template: "other" } (Updating)"#]];
    // The operator version is the same, so the change has another cause.
    check_observed(
        &observe_next(&first, "1.0.0", "other", SpecState::Unchanged),
        other(),
    );
    // A change of the spec had not reached the members when the operator was upgraded.
    let pending = observe_next(&first, "1.0.0", "second", SpecState::Changed);
    check_observed(
        &observe_next(&pending, "1.1.0", "other", SpecState::Unchanged),
        other(),
    );

    let text = "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable failing; 2 voter";
    let mut failing = observed(text);
    failing.record.rollout.clone_from(&first.record.rollout);
    failing.template = "other".into();
    check_observed(
        &defer_operator_change(failing.clone(), "1.1.0", SpecState::Unchanged),
        other(),
    );
    // This member will be replaced, which needs no other template.
    failing.pods.get_mut(&1).unwrap().has_corrupt_data = true;
    assert_eq!(
        defer_operator_change(failing, "1.1.0", SpecState::Unchanged).template,
        "new"
    );
}

#[test]
fn the_source_of_a_changed_template_is_known_if_it_can_be_restored() {
    let first = observe_next(
        &observed("replicas 3 bootstrapped"),
        "1.0.0",
        "new",
        SpecState::Changed,
    );
    assert_eq!(template_source(&first), Some(TemplateSource::Spec));
    // The rollout must not include the deferred template of a new operator version.
    let deferred = observe_next(&first, "1.1.0", "other", SpecState::Unchanged);
    assert_eq!(template_source(&deferred), Some(TemplateSource::Record));
    let unknown = observed(&CHANGED.replace("changed", "changed unrecorded"));
    assert_eq!(
        template_source(&defer_operator_change(unknown, "1.0.0", SpecState::Changed)),
        None
    );
}

#[test]
fn a_supervised_rollout_waits_for_approval_before_the_last_member() {
    let last = "0 voter leader outdated; 1 voter; 2 voter";
    check_steps(expect![[r#"
        replicas 3 bootstrapped supervised; 0 voter leader outdated; 1 voter; 2 voter outdated terminating
            => (Updating)
        replicas 3 bootstrapped supervised; 0 voter leader outdated; 1 voter; 2 voter outdated
            => Restart { ordinal: 2, pod: "pod-2" } (Updating)
    "#]]);
    check_wait(
        &format!("replicas 3 bootstrapped supervised; {last}"),
        |_| {},
        expect![
            "Nothing WaitingForProceed: all members but orders-0 are updated; to approve its update: `kubectl annotate --overwrite metastorecluster orders metastore.io/approve-rollout=new`"
        ],
    );
    check(
        &format!("replicas 3 bootstrapped supervised approval=former; {last}"),
        expect!["(WaitingForProceed)"],
    );
    check(
        &format!("replicas 3 bootstrapped supervised approval=new; {last}"),
        expect!["MoveLeader { from: 100, to: 101 } (Updating)"],
    );
    // Leadership has moved meanwhile, but the last member waits in any case.
    check(
        "replicas 3 bootstrapped supervised; 0 voter outdated; 1 voter leader; 2 voter",
        expect!["(WaitingForProceed)"],
    );
}

#[test]
fn an_approval_is_valid_for_one_change_also_if_it_stays_in_a_manifest() {
    let mut approved_cluster = observed(
        "replicas 3 bootstrapped supervised approval=new; 0 voter leader; 1 voter; 2 voter",
    );
    assert_eq!(
        approved_cluster.record.rollout.template.as_deref(),
        Some("new")
    );
    let used = used_approvals(&approved_cluster);
    assert_eq!(used, ["new"]);
    approved_cluster
        .record
        .rollout
        .used_approvals
        .clone_from(&used);
    assert_eq!(used_approvals(&approved_cluster), used);

    // The spec changes and returns to its former state.
    let with_value = |value: &str| {
        let text = "replicas 3 bootstrapped supervised approval=";
        let mut observed = observed(&format!(
            "{text}{value}; 0 voter leader outdated; 1 voter; 2 voter"
        ));
        assert_eq!(observed.record.rollout.template.as_deref(), Some("former"));
        observed.record.rollout.used_approvals.clone_from(&used);
        observed
    };
    let unapproved = with_value("new");
    assert_eq!(plan(&unapproved).reason, Reason::WaitingForApproval);
    let prompt = reason_details(&unapproved, Reason::WaitingForApproval).unwrap();
    assert!(
        prompt.ends_with("metastore.io/approve-rollout=new-2`"),
        "{prompt}"
    );
    let approved = with_value("new-2");
    assert_eq!(plan(&approved).reason, Reason::Updating);
    // The approval is valid until all members have the change.
    assert_eq!(used_approvals(&approved), used);
}

#[test]
fn a_change_waits_if_interruptions_are_forbidden() {
    let forbid = |observed: &mut ObservedCluster| {
        observed.cluster.spec.scheduling.forbid_interruption = true
    };
    check_wait(
        "replicas 1 bootstrapped; 0 voter leader outdated",
        forbid,
        expect![
            "Nothing InterruptionForbidden: Members must restart, but `scheduling.forbidInterruption` forbids it."
        ],
    );
    // A cluster of three tolerates the restart.
    check_wait(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter outdated; 2 voter",
        forbid,
        expect![[
            r#"Restart { ordinal: 1, pod: "pod-1" } Updating: Members are being updated to the current spec."#
        ]],
    );
}

#[test]
fn a_pod_on_an_unreachable_node_is_deleted_only_after_fencing() {
    let text =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable terminating overdue; 2 voter";
    for fenced in [None, Some("earlier")] {
        check_wait(
            text,
            |observed| observed.fenced = fenced.map(str::to_owned),
            expect![
                "Nothing NodeUnreachable: the unreachable node worker-1 prevents the pod of orders-1 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node worker-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume, and a MetaStoreTask with `replaceMember: {ordinal: 1, fenced: true}` creates a new member"
            ],
        );
    }
    check_wait(
        text,
        |observed| observed.fenced = Some("pod-1".into()),
        expect![[
            r#"Release { ordinal: 1, pod: "pod-1" } NodeUnreachable: A pod cannot terminate because its node is unreachable."#
        ]],
    );
}
