//! The operation in the status, from its first step to its last.

use expect_test::{Expect, expect};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::{ConditionType, Operation};
use metastore_plan::{current_operation, plan};

use crate::checks::find_condition;
use crate::fixtures::STABLE;
use crate::text::observed;

/// Checks the reason, the condition Progressing and the operation after each of several passes, one second apart.
fn check(states: &[&str], expected: Expect) {
    let (mut former, mut lines): (Option<Operation>, Vec<String>) = (None, Vec::new());
    for (second, text) in (0..).zip(states) {
        let mut observed = observed(text);
        observed.record.had_operation = former.is_some();
        observed.record.operation_kind = former.as_ref().map(|former| former.kind.clone());
        let (plan, now) = (plan(&observed), Timestamp::from_second(second).unwrap());
        former = current_operation(&observed, &plan, former.as_ref(), None, &Time(now));
        let description = former.as_ref().map_or_else(String::new, |operation| {
            let since = operation.started_at.0.as_second();
            format!(" {} since {since}, {}", operation.kind, operation.step)
        });
        let progressing = find_condition(&observed, ConditionType::Progressing);
        let progresses = progressing.status.unwrap();
        lines.push(format!("{} {progresses}{description}", plan.reason.name()));
    }
    expected.assert_eq(&lines.join("\n"));
}

#[test]
fn a_change_is_one_operation_also_while_members_restart() {
    check(
        &[
            "replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated",
            "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter outdated; 2 voter outdated",
            "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable; 2 voter outdated",
            "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter recent; 2 voter outdated",
            "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter; 2 voter outdated",
            "replicas 3 bootstrapped unrecorded; 0 voter leader; 1 voter; 2 voter",
            STABLE,
        ],
        expect![[r#"
            Updating true Updating since 0, Retemplate
            Updating true Updating since 0, Restart
            OneAtATime true Updating since 0, Restart
            OneAtATime true Updating since 0, Restart
            Updating true Updating since 0, Restart
            Updating true Updating since 0, Remember
            AsWanted false"#]],
    );
}

#[test]
fn a_joining_member_does_not_change_the_reason_of_the_operation() {
    check(
        &[
            "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable empty; 2 voter",
            "replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 voter",
            "replicas 3 bootstrapped; 0 voter leader; 1 empty joining; 2 voter",
            "replicas 3 bootstrapped; 0 voter leader; 1 learner unreachable empty joining; 2 voter",
            "replicas 3 bootstrapped; 0 voter leader; 1 learner lagging joining; 2 voter",
            "replicas 3 bootstrapped; 0 voter leader; 1 learner joining; 2 voter",
            STABLE,
        ],
        expect![[r#"
            VolumeLost true VolumeLost since 0, RemoveMember
            ReplacingMember true VolumeLost since 0, Adopt
            ReplacingMember true VolumeLost since 0, AddLearner
            ReplacingMember true VolumeLost since 0, Assign
            CatchingUp true VolumeLost since 0, Assign
            ReplacingMember true VolumeLost since 0, Promote
            AsWanted false"#]],
    );
    // Its pod has not reported the volume's content yet. Then another operation starts.
    check(
        &[
            "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter",
            "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 unknown unready",
            "replicas 4 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated; 3 voter outdated",
        ],
        expect![[r#"
            ScalingOut true ScalingOut since 0, Scale
            WaitingForPods true ScalingOut since 0, Scale
            Updating true Updating since 2, Retemplate"#]],
    );
}

#[test]
fn an_operation_ends_when_it_needs_a_user() {
    check(
        &[
            "replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter unreachable failing; 2 voter outdated",
            "replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter unreachable outdated; 2 voter outdated",
            "replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated",
        ],
        expect![[r#"
            Updating true Updating since 0, Restart
            OneAtATime true Updating since 0, Restart
            RolloutFailed false"#]],
    );
    // The next member would wait forever for one that does not run.
    check(
        &[
            "replicas 3 bootstrapped unrecorded; 0 voter leader outdated; 1 voter unreachable failing; 2 voter outdated",
        ],
        expect!["OneAtATime false"],
    );
}

#[test]
fn an_unreachable_member_does_not_start_an_operation() {
    let unreachable =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unready; 2 voter";
    check(&[unreachable], expect!["MemberAway false"]);
    // In this case a step has stopped the member, which then fails to start.
    check(
        &[
            "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable halted; 2 voter",
            unreachable,
            "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable failing; 2 voter",
        ],
        expect![[r#"
            MemberHalted true MemberHalted since 0, Restart
            MemberAway true MemberHalted since 0, Restart
            MemberAway false"#]],
    );
}

#[test]
fn the_replacement_of_the_last_member_is_told_from_growth() {
    let joins = [
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 empty",
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 empty joining",
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 learner unreachable empty joining",
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 learner joining",
    ];
    let after = |first| [&[first], &joins[..]].concat();
    check(
        &after("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable empty"),
        expect![[r#"
            VolumeLost true VolumeLost since 0, RemoveMember
            ReplacingMember true VolumeLost since 0, Adopt
            ReplacingMember true VolumeLost since 0, AddLearner
            ReplacingMember true VolumeLost since 0, Assign
            ReplacingMember true VolumeLost since 0, Promote"#]],
    );
    // A user has removed the member.
    check(
        &after("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2"),
        expect![[r#"
        ReplacingMember true ReplacingMember since 0, Discard
        ReplacingMember true ReplacingMember since 0, Adopt
        ReplacingMember true ReplacingMember since 0, AddLearner
        ReplacingMember true ReplacingMember since 0, Assign
        ReplacingMember true ReplacingMember since 0, Promote"#]],
    );
    check(
        &after("replicas 3 bootstrapped; 0 voter leader; 1 voter"),
        expect![[r#"
        ScalingOut true ScalingOut since 0, Scale
        ScalingOut true ScalingOut since 0, Adopt
        ScalingOut true ScalingOut since 0, AddLearner
        Beginning true ScalingOut since 0, Assign
        ScalingOut true ScalingOut since 0, Promote"#]],
    );
}
