//! Tests that no response reveals keys for which the user has no permission.

use metastore_proto::authpb::permission::Type;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest};
use metastore_proto::requests::{self, IntoOp, delete_range, range, txn};
use proptest::collection::vec;
use proptest::prelude::*;

use super::{MemberWithAuth, grant_role, permit, role_add, user_add};
use crate::requests::{grant, put, revoke};

/// Generates keys; the user has permissions for some of them.
fn key() -> impl Strategy<Value = String> {
    "[a-f]"
}

fn key_range() -> impl Strategy<Value = (String, String)> {
    (
        key(),
        prop_oneof![2 => Just(String::new()), 1 => Just("\0".to_owned()), 2 => key()],
    )
}

fn may_use(range: &(String, String), key: &str) -> bool {
    match range.1.as_str() {
        "" => range.0 == key,
        "\0" => range.0.as_str() <= key,
        end => range.0.as_str() <= key && key < end,
    }
}

fn request() -> impl Strategy<Value = Request> {
    let lease = || 0..3_i64;
    let put = (key(), lease(), any::<bool>(), any::<bool>()).prop_map(
        |(key, lease, prev_kv, ignore_value)| {
            let value = if ignore_value { "" } else { "value" };
            PutRequest {
                lease,
                prev_kv,
                ignore_value,
                ..requests::put(key, value)
            }
        },
    );
    let put = put.boxed();
    let delete =
        (key_range(), any::<bool>()).prop_map(|((key, end), prev_kv)| DeleteRangeRequest {
            prev_kv,
            ..delete_range(key, end)
        });
    let delete = delete.boxed();
    let range = (key_range(), any::<bool>()).prop_map(|((key, end), count_only)| RangeRequest {
        count_only,
        ..range(key, end)
    });
    let compare = (key_range(), 0..5, 0..4).prop_map(|((key, end), target, result)| Compare {
        key: key.into(),
        range_end: end.into(),
        target,
        result,
        target_union: None,
    });
    let any_operation = prop_oneof![
        put.clone().prop_map(IntoOp::op),
        delete.clone().prop_map(IntoOp::op),
        range.prop_map(IntoOp::op),
    ];
    let branch = vec(any_operation, 0..3);
    let any_txn = (vec(compare, 0..2), branch.clone(), branch)
        .prop_map(|(compare, success, failure)| txn(compare, success, failure))
        .boxed();
    prop_oneof![
        2 => put.prop_map(Request::Put),
        1 => delete.prop_map(Request::DeleteRange),
        4 => any_txn.clone().prop_map(Request::Txn),
        1 => any_txn.prop_map(|inner| Request::Txn(txn([], [inner.op()], []))),
        1 => lease().prop_map(revoke),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    /// Two members differ only in keys for which the user has no permission. All responses to the user must be equal.
    /// Exceptions are revisions, which etcd shows to every user, and whether a lease has keys of other users.
    #[test]
    fn responses_do_not_reveal_keys_without_permission(
        permissions in vec((key_range(), 0..3_i32), 0..4),
        hidden_keys in vec((key(), key()), 1..6),
        permitted_keys in vec((key(), 0..2_i64), 0..4),
        requests in vec(request(), 1..12),
    ) {
        let permissions: Vec<_> = permissions.into_iter().filter(|((key, end), _)| end.is_empty() || end == "\0" || key < end).collect();
        let is_permitted = |key: &str| permissions.iter().any(|(range, _)| may_use(range, key));
        let mut members = [MemberWithAuth::new(), MemberWithAuth::new()];
        for member in &mut members {
            member.accept(role_add("own"));
            member.accept(user_add("eve"));
            member.accept(grant_role("eve", "own"));
            for ((key, end), kind) in &permissions {
                member.accept(permit("own", Type::try_from(*kind).unwrap(), key, end));
            }
            for id in [1, 2] {
                member.accept(grant(id, 60));
            }
            member.accept(put("A", "value", 2));
            for (key, lease) in &permitted_keys {
                if is_permitted(key) {
                    member.accept(put(key, "value", *lease));
                }
            }
        }
        for (left_key, right_key) in &hidden_keys {
            if is_permitted(left_key) || is_permitted(right_key) {
                continue;
            }
            let [left, right] = &mut members;
            left.accept(put(left_key, "value", 0));
            right.accept(put(right_key, "another", 2));
        }
        for request in requests {
            let [left, right] = members.each_mut().map(|member| format!("{:?}", member.apply_as("eve", request.clone())));
            prop_assert_eq!(left, right, "{:?}", request);
        }
    }
}
