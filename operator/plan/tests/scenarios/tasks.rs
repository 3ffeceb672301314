//! One-time operations that users request.

use expect_test::{Expect, expect};
use metastore_plan::{MemberId, ObservedCluster, RevisionAt, Task, task};

use crate::checks::{check_observed, summary};
use crate::common::new_task;
use crate::fixtures::STABLE;
use crate::text::observed;

/// Start time of the tasks in this file.
pub(crate) const STARTED_AT: i64 = 10_000;

/// Returns the condition of a task.
pub(crate) fn describe_condition(observed: &ObservedCluster, task: &Task) -> String {
    summary(&task::task_condition(observed, task))
}

/// Returns a cluster with a task that has just started.
pub(crate) fn with_task(text: &str, request: &str) -> ObservedCluster {
    let mut observed = observed(text);
    observed.maintenance.now = STARTED_AT;
    observed.maintenance.revision = 500;
    observed.task = Some(task::start_task(&observed, &new_task(request)));
    observed
}

/// Checks the next step and the task's condition.
pub(crate) fn check_task(observed: &ObservedCluster, step: Expect, condition: Expect) {
    check_observed(observed, step);
    let task = observed.task.as_ref().unwrap();
    condition.assert_eq(&describe_condition(observed, task));
}

#[test]
fn a_task_records_its_parameters_before_the_first_step() {
    let mut observed = with_task(STABLE, "compact: {keepRevisions: 100}");
    observed.task = Some(new_task("compact: {keepRevisions: 100}"));
    check_observed(&observed, expect!["(AsWanted)"]);
}

#[test]
fn a_compaction_task_keeps_its_initial_revision() {
    let mut observed = with_task(STABLE, "compact: {keepRevisions: 100}");
    observed.maintenance.revision = 900;
    check_task(
        &observed,
        expect!["Compact { revision: 400 } (Requested)"],
        expect!["None Requested: compacting to revision 400"],
    );
    observed.maintenance.compacted = Some(RevisionAt {
        revision: 400,
        at: STARTED_AT,
    });
    check_task(
        &observed,
        expect!["(AsWanted)"],
        expect!["Some(true) AsWanted: the history before revision 400 is compacted"],
    );
    check_task(
        &with_task(STABLE, "compact: {keepRevisions: 1000}"),
        expect!["(AsWanted)"],
        expect!["Some(true) AsWanted: nothing to compact: there are no more than 1000 revisions"],
    );
}

#[test]
fn members_are_defragmented_one_after_another_and_the_leader_last() {
    let mut observed = with_task(STABLE, "defragment: {}");
    // They were defragmented before the task started.
    observed.maintenance.defragmented = [(0, 0), (1, 0), (2, 0)].into();
    check_task(
        &observed,
        expect!["Defragment { ordinal: 1 } (Requested)"],
        expect!["None Requested: remaining: orders-0, orders-1, orders-2"],
    );
    observed.maintenance.defragmented = [(1, STARTED_AT), (2, STARTED_AT + 1)].into();
    check_task(
        &observed,
        expect!["MoveLeader { from: 100, to: 101 } (Requested)"],
        expect!["None Requested: remaining: orders-0"],
    );
    observed.maintenance.defragmented.insert(0, STARTED_AT + 2);
    check_task(
        &observed,
        expect!["(AsWanted)"],
        expect!["Some(true) AsWanted: all requested members are defragmented"],
    );
    check_task(
        &with_task(STABLE, "defragment: {ordinals: [2, 4]}"),
        expect!["(AsWanted)"],
        expect!["Some(false) Refused: orders-4 is no member of orders"],
    );
}

#[test]
fn leadership_is_transferred_to_the_member_in_the_task() {
    let check_transfer = |text: &str, step: Expect, condition: Expect| {
        check_task(
            &with_task(text, "moveLeader: {ordinal: 2}"),
            step,
            condition,
        );
    };
    check_transfer(
        STABLE,
        expect!["MoveLeader { from: 100, to: 102 } (Requested)"],
        expect!["None Requested: transferring leadership to orders-2"],
    );
    check_transfer(
        "replicas 3 bootstrapped; 0 voter; 1 voter; 2 voter leader",
        expect!["(AsWanted)"],
        expect!["Some(true) AsWanted: orders-2 is the leader"],
    );
    check_transfer(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unready",
        expect!["(MemberAway)"],
        expect!["None Requested: waiting: orders-2 is unreachable or not up to date"],
    );
    check_transfer(
        "replicas 1 bootstrapped; 0 voter leader",
        expect!["(AsWanted)"],
        expect!["Some(false) Refused: orders-2 is no member of orders"],
    );
}

#[test]
fn a_member_is_replaced_once() {
    let request = "replaceMember: {ordinal: 1}";
    let started = with_task(STABLE, request);
    check_task(
        &started,
        expect!["RemoveMember { member: 101 } (Requested)"],
        expect!["None Requested: orders-1 is being replaced"],
    );
    let at_next_pass = |text: &str| {
        let mut observed = observed(text);
        observed.maintenance.now = STARTED_AT + 60;
        observed.task.clone_from(&started.task);
        observed
    };
    // From here on the steps are the same as after a volume loss.
    check_task(
        &at_next_pass("replicas 3 bootstrapped; 0 voter leader; 1 foreign; 2 voter"),
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)"#]],
        expect!["None Requested: orders-1 joins as a new member"],
    );
    let mut joined = at_next_pass(STABLE);
    joined.members.as_mut().unwrap()[1].id = MemberId::new(201);
    joined.pods.get_mut(&1).unwrap().volume =
        metastore_plan::VolumeContent::Member(MemberId::new(201));
    check_task(
        &joined,
        expect!["(AsWanted)"],
        expect!["Some(true) AsWanted: orders-1 is replaced, and the new member is a voter"],
    );
}

#[test]
fn a_member_whose_node_is_gone_is_replaced_with_its_claim() {
    let started = with_task(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unknown; 2 voter",
        "replaceMember: {ordinal: 1, fenced: true}",
    );
    check_task(
        &started,
        expect!["RemoveMember { member: 101 } (Requested)"],
        expect!["None Requested: orders-1 is being replaced"],
    );
    let mut removed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 unknown unready; 2 voter");
    removed.task.clone_from(&started.task);
    removed.pods.get_mut(&1).unwrap().created = STARTED_AT + 30;
    check_task(
        &removed,
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)"#]],
        expect!["None Requested: orders-1 joins as a new member"],
    );
    // The next pod has not reported its volume's content yet.
    removed.claims.get_mut(&1).unwrap().created = STARTED_AT + 60;
    removed.pods.get_mut(&1).unwrap().created = STARTED_AT + 60;
    check_task(
        &removed,
        expect!["(WaitingForPods)"],
        expect!["None Requested: orders-1 joins as a new member"],
    );
}

#[test]
fn a_fencing_task_applies_only_to_the_pod_that_existed_at_its_start() {
    let request = "replaceMember: {ordinal: 1, fenced: true}";
    let unreachable =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable terminating overdue; 2 voter";
    let mut started = with_task(unreachable, request);
    started.fenced = started.task.as_ref().and_then(|task| task.fenced.clone());
    check_observed(
        &started,
        expect![[r#"Release { ordinal: 1, pod: "pod-1" } (NodeUnreachable)"#]],
    );
    // The next pod's node becomes unreachable as well, and no task declares that this one is shut down.
    let mut later =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 terminating overdue; 2 voter");
    later.pods.get_mut(&1).unwrap().uid = "next".into();
    let task = task::start_task(&later, started.task.as_ref().unwrap());
    assert_eq!(task.fenced.as_deref(), Some("pod-1"));
    later.fenced.clone_from(&task.fenced);
    later.task = Some(task);
    check_observed(&later, expect!["(NodeUnreachable)"]);
    // The task does not refer to a pod that was created after it, while it was waiting for its turn.
    later.pods.get_mut(&1).unwrap().created = 1;
    assert_eq!(task::start_task(&later, &new_task(request)).fenced, None);
}

#[test]
fn a_replacement_reports_that_it_waits_for_a_pod_on_an_unreachable_node() {
    let started = with_task(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable terminating overdue; 2 voter",
        "replaceMember: {ordinal: 1}",
    );
    let mut removed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 terminating overdue; 2 voter");
    removed.task.clone_from(&started.task);
    check_task(
        &removed,
        expect!["(NodeUnreachable)"],
        expect![
            "None Requested: orders-1 joins as a new member; the unreachable node worker-1 prevents the pod of orders-1 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node worker-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume"
        ],
    );
}

#[test]
fn a_leader_transfers_leadership_before_it_is_replaced() {
    // This also holds while another member is missing.
    for text in [STABLE, "replicas 3 bootstrapped; 0 voter leader; 1 voter"] {
        check_task(
            &with_task(text, "replaceMember: {ordinal: 0}"),
            expect!["MoveLeader { from: 100, to: 101 } (Requested)"],
            expect!["None Requested: orders-0 is being replaced"],
        );
    }
}

#[test]
fn a_member_with_the_only_copy_of_the_data_is_not_replaced() {
    check_task(
        &with_task(
            "replicas 1 bootstrapped; 0 voter leader",
            "replaceMember: {ordinal: 0}",
        ),
        expect!["(AsWanted)"],
        expect!["Some(false) Refused: orders-0 is the only member: no other one has the data"],
    );
}

#[test]
fn a_task_waits_for_its_turn_and_for_no_longer_than_an_hour() {
    let mut observed = with_task(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unready",
        "replaceMember: {ordinal: 1}",
    );
    check_task(
        &observed,
        expect!["(MemberAway)"],
        expect!["None Requested: waiting: not all members are stable"],
    );
    observed.maintenance.now += 3601;
    let mut after_outage = observed.clone();
    after_outage.maintenance.observed_since = observed.maintenance.now - 3600;
    check_task(
        &after_outage,
        expect!["(MemberAway)"],
        expect!["None Requested: waiting: not all members are stable"],
    );
    check_task(
        &observed,
        expect!["(MemberAway)"],
        expect![
            "Some(false) TimedOut: not finished within an hour: waiting: not all members are stable"
        ],
    );
    check_task(
        &with_task(
            "replicas 3 bootstrapped no-quorum; 0; 1; 2",
            "defragment: {}",
        ),
        expect!["(NoQuorum)"],
        expect!["None Requested: waiting: no quorum of members answers"],
    );
    let paused = "replicas 3 bootstrapped paused; 0 voter leader; 1 voter; 2 voter";
    check_task(
        &with_task(paused, "moveLeader: {ordinal: 1}"),
        expect!["(Paused)"],
        expect!["None Requested: waiting: the cluster is paused"],
    );
}

#[test]
fn a_task_does_not_apply_to_a_recreated_cluster() {
    let check = |cluster_created: Option<i64>, expected: Expect| {
        let condition = task::unassigned_task_condition(
            &new_task("replaceMember: {ordinal: 1}").spec,
            STARTED_AT,
            cluster_created,
        );
        let condition =
            condition.map(|condition| format!("{:?}: {}", condition.status, condition.message));
        expected.assert_eq(&condition.unwrap_or_default());
    };
    check(Some(STARTED_AT - 1), expect![""]);
    // Times in Kubernetes are whole seconds.
    check(Some(STARTED_AT), expect![""]);
    check(
        Some(STARTED_AT + 1),
        expect![
            "Some(false): orders was created after this task, which was for an earlier cluster; if it is for this one, create the task again"
        ],
    );
    check(
        None,
        expect!["Some(false): there is no MetaStoreCluster orders in this namespace"],
    );
}

#[test]
fn repair_tasks_run_before_tasks_that_wait_for_them() {
    let priority = |request: &str| new_task(request).kind().priority();
    let recovery = priority("recoverQuorum: {survivor: 0, confirm: 6f1c}");
    let replacement = priority("replaceMember: {ordinal: 1}");
    assert!(recovery < replacement);
    assert!(replacement < priority("defragment: {}"));
}
