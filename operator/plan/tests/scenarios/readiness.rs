//! Whether Helm, Flux and others consider an object as ready.

use expect_test::expect;
use metastore_crd::BackupStatus;
use metastore_plan::access::{inactive_condition, user_condition};
use metastore_plan::status::readiness::{ClusterPresence, Progress, Readiness};
use metastore_plan::{PlanInput, Reason, Rejections};
use serde_json::json;

use crate::checks::{check_table, describe_readiness, readiness};
use crate::fixtures::{refuse, stored_condition};
use crate::text::observed;

#[test]
fn a_cluster_is_ready_when_all_requested_members_serve_with_the_current_spec() {
    check_table(
        describe_readiness,
        expect![[r#"
            replicas 3 no-set
                => Reconciling Beginning: the members have not started yet
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter
                => Ready AsWanted: The cluster is as the spec requests.
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 learner
                => Reconciling ScalingOut: There are fewer members than the spec requests.
            replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated
                => Reconciling Updating: 0 of 3 members run the current spec
            // The last member of a rolling update has restarted, but does not serve yet.
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unready
                => Waiting MemberAway: unreachable: orders-2
        "#]],
    );
}

#[test]
fn a_cluster_that_needs_a_user_waits() {
    check_table(
        describe_readiness,
        expect![[r#"
            replicas 3 bootstrapped changed paused; 0 voter leader outdated; 1 voter outdated; 2 voter outdated
                => Waiting Paused: 0 of 3 members run the current spec
            replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated
                => Waiting RolloutFailed: orders-1 failed with the changed spec, and was reverted to the previous one: no such flag. The next change of the spec will be tried
        "#]],
    );

    // The operator tries the same request again and again.
    let mut rejected = observed("replicas 3 no-set");
    refuse(&mut rejected, "StatefulSet orders", "no limits");
    let rejections = Rejections {
        conflicts: std::mem::take(&mut rejected.conflicts),
        expansion: None,
    };
    let input = PlanInput {
        observed: &rejected,
        rejections: &rejections,
    };
    assert_eq!(readiness(input).progress, Progress::Waiting);

    // Only the response to the request for a pod says why no member runs.
    let mut refused = observed("replicas 3 set=3");
    refuse(&mut refused, "Pod orders-0", "violates PodSecurity");
    let expected = Readiness {
        progress: Progress::Waiting,
        reason: Reason::ObjectRefused,
        message: "the Pod orders-0 could not be applied: violates PodSecurity".into(),
    };
    assert_eq!(readiness(&refused), expected);
}

#[test]
fn a_hibernated_cluster_is_ready_without_pods() {
    check_table(
        describe_readiness,
        expect![[r#"
            replicas 3 bootstrapped hibernated no-quorum
                => Ready Hibernated: The cluster is hibernated.
            replicas 3 bootstrapped hibernated; 0 voter leader; 1 voter; 2 voter
                => Reconciling Hibernated: The cluster is hibernated.
        "#]],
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
    let progress = |error, cluster| Readiness::of_schedule(error, cluster).progress;
    assert_eq!(progress(None, ClusterPresence::Exists), Progress::Ready);
    assert_eq!(progress(None, ClusterPresence::Missing), Progress::Waiting);
    assert_eq!(
        progress(Some("no such day"), ClusterPresence::Missing),
        Progress::Stalled
    );
}

#[test]
fn a_backup_is_ready_when_it_is_complete() {
    let progress = |verified: &str, completed: Option<&str>| {
        let conditions = [
            stored_condition("Succeeded", "True"),
            stored_condition("Verified", verified),
            // The archive of its changes ends when a later backup takes over.
            stored_condition("Continuous", "False"),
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
