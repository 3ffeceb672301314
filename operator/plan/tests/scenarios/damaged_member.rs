//! Members that run with damaged or deleted files are replaced; one with another history is not.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::{Alarm, AlarmKind, DataHash, LastLogId, MemberId};

use crate::checks::{check_observed, check_steps, check_table, find_condition, summary};
use crate::text::observed;

#[test]
fn damaged_voters_are_replaced_one_at_a_time() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter damaged
            => RemoveMember { member: 101 } (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader; 1 damaged; 2 voter damaged
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
        replicas 3 bootstrapped set=3; 0 voter leader; 1 no-pod; 2 voter damaged
            => (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader; 1 empty joining; 2 voter damaged
            => AddLearner { ordinal: 1 } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 learner lagging; 2 voter damaged
            => (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader; 1 learner; 2 voter damaged
            => Promote { member: 101 } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter damaged
            => RemoveMember { member: 102 } (DataUnreadable)
    "#]]);
}

#[test]
fn members_without_a_vote_are_replaced_first() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter gone
            => RemoveMember { member: 102 } (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 gone
            => Discard { ordinal: 2, claim: "claim-2" } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 learner damaged
            => RemoveMember { member: 102 } (DataUnreadable)
        replicas 5 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter unreachable corrupt; 3 voter; 4 voter
            => RemoveMember { member: 102 } (DataUnreadable)
    "#]]);
}

#[test]
fn a_replacement_needs_a_quorum_and_an_intact_leader() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter unreachable
            => (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter terminating
            => (DataUnreadable)
        // The member transfers leadership by itself.
        replicas 3 bootstrapped; 0 voter leader damaged; 1 voter; 2 voter
            => (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader terminating; 1 voter damaged; 2 voter
            => (DataUnreadable)
    "#]]);
}

#[test]
fn the_last_copy_is_kept() {
    check_steps(expect![[r#"
        replicas 1 bootstrapped; 0 voter leader damaged
            => (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader damaged; 1 voter damaged; 2 voter unreachable corrupt
            => (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader damaged; 1 voter damaged; 2 corrupt
            => (DataUnreadable)
        // Scaling in would remove the only intact member.
        replicas 2 bootstrapped; 0 voter leader damaged; 1 voter damaged; 2 voter
            => (DataUnreadable)
        // A rollout restarts unavailable members, but not one whose files exist only while it runs.
        replicas 1 bootstrapped no-quorum; 0 unready outdated
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
        replicas 1 bootstrapped no-quorum; 0 gone outdated
            => (NoQuorum)
    "#]]);
}

#[test]
fn the_status_names_the_cause() {
    check_table(
        |observed| summary(&find_condition(observed, ConditionType::Degraded)),
        expect![[r#"
            replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter
                => Some(true) DataUnreadable: the files of orders-1 are damaged: such members are replaced one at a time while an intact member leads and the others have a quorum
            replicas 1 bootstrapped; 0 voter leader damaged
                => Some(true) DataUnreadable: the files of orders-0 are damaged: no member is replaced without a quorum and an intact member; if none is intact, restore a backup
            replicas 1 bootstrapped no-quorum; 0 gone
                => Some(true) NoQuorum: No quorum of members is reachable; the files of orders-0 are gone, and only until its pod restarts does such a member provide a snapshot (`etcdctl snapshot save`): no member is replaced without a quorum and an intact member; if none is intact, restore a backup
            replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable failing diverged; 2 voter
                => Some(true) HistoryDiverged: unreachable: orders-1; orders-1 may have writes that the other members lack, so it is not replaced (entry 7 differs): see `kubectl logs orders-1`, save its data, and replace it by a MetaStoreTask with `replaceMember`
        "#]],
    );
}

#[test]
fn only_an_intact_member_is_a_survivor() {
    let text = "replicas 5 bootstrapped no-quorum recover=3; 0 empty; 1 empty; 2 gone; 3 damaged; 4 unready";
    let mut observed = observed(text);
    let logs = [(2, 9), (3, 9), (4, 8)];
    observed.last_log_ids = logs
        .map(|(ordinal, index)| (ordinal, LastLogId { term: 2, index }))
        .into();
    check_observed(&observed, expect!["(NoQuorum)"]);
    expect!["Some(true) VolumeLost: the volumes of orders-0, orders-1, orders-2 are lost: the cluster rejects writes, and no member is replaced; unless it has restarted since, orders-4 can still provide a snapshot (`etcdctl snapshot save`); `kubectl metastore recover orders orders-4 -n shop` shows what a recovery from it would lose; to recover, add `--yes`, or create a MetaStoreTask with `recoverQuorum: {survivor: 4, confirm: 6f1c}`; the files of orders-3 are damaged; the files of orders-2 are gone, and only until its pod restarts does such a member provide a snapshot (`etcdctl snapshot save`): no member is replaced without a quorum and an intact member; if none is intact, restore a backup"].assert_eq(&summary(&find_condition(
        &observed,
        ConditionType::QuorumLost,
    )));
}

#[test]
fn a_member_with_another_history_is_kept_even_if_an_alarm_names_it() {
    let text =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable failing diverged; 2 voter";
    let mut observed = observed(text);
    check_observed(&observed, expect!["(HistoryDiverged)"]);
    let kind = AlarmKind::Corrupt;
    let member = Some(MemberId::new(101));
    let hash = DataHash {
        compacted: 1,
        hash: 7,
    };
    observed.maintenance.alarms = vec![Alarm { kind, member }];
    observed.maintenance.hashes = [(MemberId::new(100), hash), (MemberId::new(102), hash)].into();
    check_observed(
        &observed,
        expect!["Disarm { alarm: Alarm { kind: Corrupt, member: 101 } } (Corrupt)"],
    );
}
