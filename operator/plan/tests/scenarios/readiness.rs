//! Whether Helm, Flux and others consider an object as ready.

use expect_test::{Expect, expect};
use metastore_crd::BackupStatus;
use metastore_plan::access::{inactive_condition, user_condition};
use metastore_plan::status::readiness::{Progress, Readiness};
use metastore_plan::{ConflictCause, ObjectConflict, ObservedCluster, Reason, conditions, plan};
use serde_json::json;

use crate::observed;

fn readiness(observed: &ObservedCluster) -> Readiness {
    let plan = plan(observed);
    Readiness::of_cluster(observed, &plan, &conditions(observed, &plan))
}

fn check(text: &str, expected: Expect) {
    let Readiness {
        progress,
        reason,
        message,
    } = readiness(&observed(text));
    expected.assert_eq(&format!("{progress:?} {}: {message}", reason.name()));
}

#[test]
fn a_cluster_is_ready_when_all_requested_members_serve_with_the_present_spec() {
    check(
        "replicas 3 no-set",
        expect!["Reconciling Beginning: the members have not started yet"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter",
        expect!["Ready AsWanted: The cluster is as the spec requests."],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 learner",
        expect!["Reconciling ScalingOut: There are fewer members than the spec requests."],
    );
    check(
        "replicas 3 bootstrapped changed\n0 voter leader outdated\n1 voter outdated\n2 voter outdated",
        expect!["Reconciling Updating: 0 of 3 members run the present spec"],
    );
    // The last member of a rolling update has restarted, but does not serve yet.
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter unreachable unready",
        expect!["Waiting MemberAway: unreachable: orders-2"],
    );
}

#[test]
fn a_cluster_that_needs_a_user_waits() {
    check(
        "replicas 3 bootstrapped changed paused\n0 voter leader outdated\n1 voter outdated\n2 voter outdated",
        expect!["Waiting Paused: 0 of 3 members run the present spec"],
    );
    check(
        "replicas 3 bootstrapped changed failed\n0 voter leader outdated\n1 voter outdated\n2 voter outdated",
        expect![
            "Waiting RolloutFailed: orders-1 failed with the changed spec, and was reverted to the previous one: no such flag. The next change of the spec will be tried"
        ],
    );

    // The operator tries the same request again and again.
    let mut rejected = observed("replicas 3 no-set");
    rejected.conflicts.push(ObjectConflict {
        kind: "StatefulSet".into(),
        name: "orders".into(),
        cause: ConflictCause::Rejected("no limits".into()),
    });
    assert_eq!(readiness(&rejected).progress, Progress::Waiting);

    // Only the response to the request for a pod says why no member runs.
    let mut refused = observed("replicas 3 set=3");
    refused.conflicts.push(ObjectConflict {
        kind: "Pod".into(),
        name: "orders-0".into(),
        cause: ConflictCause::Rejected("violates PodSecurity".into()),
    });
    let expected = Readiness {
        progress: Progress::Waiting,
        reason: Reason::ObjectRefused,
        message: "the Pod orders-0 could not be applied: violates PodSecurity".into(),
    };
    assert_eq!(readiness(&refused), expected);
}

#[test]
fn a_hibernated_cluster_is_ready_without_pods() {
    check(
        "replicas 3 bootstrapped hibernated no-quorum",
        expect!["Ready Hibernated: The cluster is hibernated."],
    );
    check(
        "replicas 3 bootstrapped hibernated\n0 voter leader\n1 voter\n2 voter",
        expect!["Reconciling Hibernated: The cluster is hibernated."],
    );
}

#[test]
fn a_user_may_wait_for_objects_that_are_applied_with_it() {
    let progress = |condition| Readiness::of_access(&condition).progress;
    let login = Err("the Secret ann does not exist".to_owned());
    assert_eq!(
        progress(user_condition(&login, &[], None)),
        Progress::Waiting
    );
    let missing = inactive_condition(Reason::ClusterMissing);
    assert_eq!(progress(missing), Progress::Waiting);
    // A new cluster may take longer than a minute to start.
    for reason in [Reason::NoQuorum, Reason::IntroducingTls] {
        assert_eq!(progress(inactive_condition(reason)), Progress::Reconciling);
    }
}

/// Otherwise a wrong name would be noticed only when a backup is missing.
#[test]
fn a_schedule_is_ready_if_its_cluster_exists() {
    let progress = |error, has_cluster| Readiness::of_schedule(error, has_cluster).progress;
    assert_eq!(progress(None, true), Progress::Ready);
    assert_eq!(progress(None, false), Progress::Waiting);
    assert_eq!(progress(Some("no such day"), false), Progress::Stalled);
}

#[test]
fn a_backup_is_ready_when_it_is_complete() {
    let progress = |verified: &str, completed: Option<&str>| {
        let condition = |type_: &str, status: &str| {
            json!({
                "type": type_,
                "status": status,
                "reason": "BackingUp",
                "message": type_,
                "lastTransitionTime": "2026-12-01T03:00:00Z",
            })
        };
        let conditions = [
            condition("Succeeded", "True"),
            condition("Verified", verified),
            // The archive of its changes ends when a later backup takes over.
            condition("Continuous", "False"),
        ];
        let status = json!({ "completedAt": completed, "conditions": conditions });
        let status: BackupStatus = serde_json::from_value(status).unwrap();
        let readiness = Readiness::of_backup(&status);
        assert_eq!(readiness.message, "Verified");
        readiness.progress
    };
    let completed_at = Some("2026-12-01T03:01:00Z");
    assert_eq!(progress("Unknown", None), Progress::Reconciling);
    assert_eq!(progress("True", completed_at), Progress::Ready);
    assert_eq!(progress("False", completed_at), Progress::Stalled);
}
