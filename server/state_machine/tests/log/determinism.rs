//! The same log creates the same state, with and without responses, and after a restart.

use metastore_proto::authpb::Permission;
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{
    Caller, ClusterVersion, Downgrade, MemberAdd, MemberAttributes, MemberPromote, MemberRemove,
    MemberUpdate, UserAdd,
};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::compare::TargetUnion;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest, Compare,
    DeleteRangeRequest, Member as ClusterMember, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use metastore_proto::requests;
use metastore_state_machine::Outcome;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::member::{Member, entry};
use crate::requests::{checkpoint, compaction, grant, revoke};

#[derive(Debug, Clone)]
enum Logged {
    Commands(Vec<Request>),
    Members(Vec<u64>),
    Blank,
}

fn key() -> impl Strategy<Value = bytes::Bytes> {
    prop_oneof![
        8 => "[a-d]{1,2}".prop_map(Into::into),
        1 => Just(bytes::Bytes::new()),
        1 => Just(bytes::Bytes::from_static(b"\0")),
    ]
}

fn lease_id() -> impl Strategy<Value = i64> {
    prop_oneof![4 => 1..4_i64, 1 => Just(0), 1 => Just(i64::MIN)]
}

prop_compose! {
    fn put()(
        key in key(),
        value in vec(any::<u8>(), 0..20),
        lease in prop_oneof![Just(0), lease_id()],
        prev_kv: bool,
        ignore_value in prop::bool::weighted(0.2),
        ignore_lease in prop::bool::weighted(0.2),
    ) -> PutRequest {
        PutRequest { key, value: value.into(), lease, prev_kv, ignore_value, ignore_lease }
    }
}

prop_compose! {
    fn delete_range()(key in key(), range_end in key(), prev_kv: bool) -> DeleteRangeRequest {
        DeleteRangeRequest { key, range_end, prev_kv }
    }
}

prop_compose! {
    fn range()(
        key in key(),
        range_end in key(),
        limit in -1..4_i64,
        revision in prop_oneof![3 => Just(0), 1 => -1..60_i64],
        sort_order in 0..4,
        sort_target in 0..6,
        keys_only: bool,
        count_only: bool,
        min_mod_revision in prop_oneof![3 => Just(0), 1 => 0..30_i64],
    ) -> RangeRequest {
        RangeRequest {
            key, range_end, limit, revision, sort_order, sort_target, keys_only, count_only, min_mod_revision,
            ..Default::default()
        }
    }
}

prop_compose! {
    fn compare()(
        key in key(),
        range_end in prop_oneof![Just(bytes::Bytes::new()), key()],
        target in 0..6,
        result in 0..5,
        target_union in prop_oneof![
            Just(None),
            (0..3_i64).prop_map(|version| Some(TargetUnion::Version(version))),
            (0..30_i64).prop_map(|revision| Some(TargetUnion::ModRevision(revision))),
            (0..30_i64).prop_map(|revision| Some(TargetUnion::CreateRevision(revision))),
            lease_id().prop_map(|lease| Some(TargetUnion::Lease(lease))),
            key().prop_map(|value| Some(TargetUnion::Value(value))),
        ],
    ) -> Compare {
        Compare { key, range_end, target, result, target_union }
    }
}

fn txn() -> impl Strategy<Value = TxnRequest> {
    let of = |operation: BoxedStrategy<Option<Operation>>| {
        let branch = vec(operation.prop_map(|request| RequestOp { request }), 0..4);
        (vec(compare(), 0..2), branch.clone(), branch)
            .prop_map(|(compare, success, failure)| requests::txn(compare, success, failure))
    };
    let leaf = prop_oneof![
        1 => Just(None),
        6 => put().prop_map(|put| Some(Operation::RequestPut(put))),
        3 => delete_range().prop_map(|delete| Some(Operation::RequestDeleteRange(delete))),
        4 => range().prop_map(|range| Some(Operation::RequestRange(range))),
    ]
    .boxed();
    let nested = of(leaf.clone()).prop_map(|txn| Some(Operation::RequestTxn(txn)));
    of(prop_oneof![4 => leaf, 1 => nested].boxed())
}

/// Generates changes of users and roles. If one enables authentication, requests without a user are rejected from then
/// on.
fn auth() -> impl Strategy<Value = Request> {
    let name = || prop_oneof![Just("root".to_owned()), Just("ann".to_owned())];
    prop_oneof![
        2 => name().prop_map(|name| Request::UserAdd(UserAdd { name, ..Default::default() })),
        1 => name().prop_map(|name| Request::UserDelete(AuthUserDeleteRequest { name })),
        2 => name().prop_map(|name| Request::RoleAdd(AuthRoleAddRequest { name })),
        1 => name().prop_map(|role| Request::RoleDelete(AuthRoleDeleteRequest { role })),
        2 => (name(), name())
            .prop_map(|(user, role)| Request::UserGrantRole(AuthUserGrantRoleRequest { user, role })),
        2 => (name(), key(), key(), 0..4).prop_map(|(name, key, range_end, perm_type)| {
            let perm = Some(Permission { perm_type, key, range_end });
            Request::RoleGrantPermission(AuthRoleGrantPermissionRequest { name, perm })
        }),
        1 => Just(Request::AuthEnable(AuthEnableRequest {})),
    ]
}

fn request() -> impl Strategy<Value = Request> {
    let alarm = (0..4, 0..2_u64, 0..4).prop_map(|(action, member_id, alarm)| AlarmRequest {
        action,
        member_id,
        alarm,
    });
    prop_oneof![
        8 => put().prop_map(Request::Put),
        3 => delete_range().prop_map(Request::DeleteRange),
        8 => txn().prop_map(Request::Txn),
        1 => (-2..40_i64, any::<bool>()).prop_map(|(revision, physical)| compaction(revision, physical)),
        3 => (lease_id(), prop_oneof![-1..50_i64, Just(9_000_000_001)]).prop_map(|(id, ttl)| grant(id, ttl)),
        1 => lease_id().prop_map(revoke),
        1 => vec((lease_id(), -1..50_i64), 0..3).prop_map(|checkpoints| checkpoint(&checkpoints)),
        1 => alarm.prop_map(Request::Alarm),
        2 => auth(),
        1 => (0..4_u64, "[a-c]?").prop_map(|(member_id, name)| {
            Request::MemberAttributes(MemberAttributes { member_id, name, client_urls: Vec::new() })
        }),
        2 => member_change(),
        1 => "3\\.[67](\\.0)?".prop_map(|version| Request::ClusterVersion(ClusterVersion { version })),
        1 => (any::<bool>(), "3\\.[67](\\.0)?").prop_map(|(enabled, target_version)| {
            Request::Downgrade(Downgrade { enabled, target_version })
        }),
    ]
}

fn member_change() -> impl Strategy<Value = Request> {
    let urls = || vec("[ab]", 0..2);
    let member_id = 0..5_u64;
    prop_oneof![
        (member_id.clone(), urls(), any::<bool>()).prop_map(
            |(member_id, peer_urls, is_learner)| {
                Request::MemberAdd(MemberAdd {
                    member_id,
                    peer_urls,
                    is_learner,
                    learners_max: 1,
                })
            }
        ),
        (member_id.clone(), urls()).prop_map(|(member_id, peer_urls)| Request::MemberUpdate(
            MemberUpdate {
                member_id,
                peer_urls
            }
        )),
        member_id
            .clone()
            .prop_map(|member_id| Request::MemberPromote(MemberPromote { member_id })),
        member_id.prop_map(|member_id| Request::MemberRemove(MemberRemove { member_id })),
    ]
}

fn log() -> impl Strategy<Value = Vec<Logged>> {
    let logged = prop_oneof![
        8 => vec(request(), 1..8).prop_map(Logged::Commands),
        1 => vec(0..4_u64, 1..4).prop_map(Logged::Members),
        1 => Just(Logged::Blank),
    ];
    vec(logged, 1..30)
}

fn apply(member: &mut Member, logged: &Logged, with_outcomes: bool) -> Vec<Outcome> {
    match logged {
        Logged::Commands(requests) => {
            let entry = entry(requests.clone());
            return member.apply_entry(&entry, with_outcomes).unwrap();
        }
        Logged::Members(ids) => {
            let members: Vec<ClusterMember> = ids
                .iter()
                .map(|&id| ClusterMember {
                    id,
                    is_learner: id % 2 == 0,
                    ..Default::default()
                })
                .collect();
            let position = member.position();
            member
                .machine
                .apply_membership(position, &position.index.to_be_bytes(), &members);
        }
        Logged::Blank => {
            let position = member.position();
            member.machine.apply_empty_entry(position);
        }
    }
    Vec::new()
}

/// Returns the comparable part of outcomes: everything except compaction handles.
fn comparable(outcomes: &[Outcome]) -> Vec<String> {
    outcomes
        .iter()
        .map(|outcome| format!("{outcome:?}"))
        .collect()
}

/// Disarms all alarms and writes a key, so that the newest revision is not a compaction revision. etcd's hash at a
/// compaction revision changes when the compaction finishes, which depends on timing.
fn write_again(member: &mut Member) {
    let alarms = member.view().alarms(AlarmType::None);
    let disarm = alarms.iter().map(|alarm| {
        Request::Alarm(AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        })
    });
    let put = crate::requests::put("last", "", 0);
    let mut entry = entry(disarm.chain([put]).collect());
    for command in &mut entry.commands {
        command.caller = Some(Caller {
            user: "root".to_owned(),
            auth_revision: u64::MAX,
        });
    }
    let outcomes = member.apply_entry(&entry, true).unwrap();
    assert!(outcomes.iter().all(Result::is_ok));
}

fn assert_same(left: &Member, right: &Member) {
    assert_eq!(left.machine.applied(), right.machine.applied());
    let revision = left.store().revision();
    assert_eq!(left.hash(revision), right.hash(revision));
    assert_eq!(left.system_rows(), right.system_rows());
    let (left, right) = (left.view(), right.view());
    assert_eq!(left.leases(), right.leases());
    for lease in left.leases() {
        assert_eq!(left.lease_keys(lease.id), right.lease_keys(lease.id));
    }
    assert_eq!(left.members(), right.members());
    let (left, right) = (left.auth(), right.auth());
    assert_eq!(left.revision(), right.revision());
    assert!(left.users().eq(right.users()) && left.roles().eq(right.roles()));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn same_log_gives_the_same_state(log in log(), flush_at: prop::sample::Index, crash_at: prop::sample::Index) {
        let mut first = Member::new();
        let mut second = Member::new();
        let mut crashing = Member::new();
        let (flush_at, crash_at) = (flush_at.index(log.len()), crash_at.index(log.len()));
        let mut outcomes = Vec::new();
        for (at, logged) in log.iter().enumerate() {
            outcomes.push(comparable(&apply(&mut first, logged, true)));
            prop_assert!(apply(&mut second, logged, false).is_empty());
            if at <= crash_at {
                apply(&mut crashing, logged, true);
            }
            if at == flush_at.min(crash_at) {
                crashing.flush();
            }
        }
        let mut restarted = crashing.restart();
        let next_index = restarted.next_index as usize;
        prop_assert!(next_index > flush_at.min(crash_at));
        restarted.next_index = 0;
        for (at, logged) in log.iter().enumerate() {
            let repeated = comparable(&apply(&mut restarted, logged, true));
            if at < next_index {
                prop_assert!(repeated.is_empty());
            } else {
                prop_assert_eq!(&repeated, &outcomes[at]);
            }
        }
        assert_eq!(first.view().alarms(AlarmType::None), second.view().alarms(AlarmType::None));
        assert_eq!(first.view().alarms(AlarmType::None), restarted.view().alarms(AlarmType::None));
        for member in [&mut first, &mut second, &mut restarted] {
            write_again(member);
        }
        assert_same(&first, &second);
        assert_same(&first, &restarted);
    }

    #[test]
    fn read_only_transactions_have_the_same_result_without_the_log(log in log(), request in txn()) {
        let mut member = Member::new();
        for logged in &log {
            apply(&mut member, logged, false);
        }
        let reads = |operations: Vec<RequestOp>| {
            let is_range = |op: &RequestOp| matches!(op.request, Some(Operation::RequestRange(_)));
            operations.into_iter().filter(is_range).collect::<Vec<_>>()
        };
        let request = requests::txn(request.compare, reads(request.success), reads(request.failure));
        let read = metastore_state_machine::read_txn(member.store(), &request).unwrap();
        let applied = member.apply(Request::Txn(request));
        if member.view().alarms(AlarmType::Corrupt).is_empty() && !member.view().is_auth_enabled() {
            prop_assert_eq!(comparable(&[read]), comparable(&[applied]));
        }
    }
}
