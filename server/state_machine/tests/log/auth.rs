//! Tests changes of users, roles and permissions, and their effect on requests.

mod privacy;

use bytes::Bytes;
use metastore_proto::authpb::permission::Type;
use metastore_proto::authpb::{Permission, UserAddOptions};
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{Authentication, Caller, Command, Entry, UserAdd, UserPassword};
use metastore_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserDeleteRequest,
    AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, DeleteRangeRequest, PutRequest,
};
use metastore_proto::requests::{self, IntoOp, delete_range, get, txn, unchanged_since};
use metastore_state_machine::{ENTRY_FORMAT, Error, Outcome, Response};

use crate::member::Member;
use crate::requests::{grant, revoke};

fn user_add(name: &str) -> Request {
    Request::UserAdd(UserAdd {
        name: name.to_owned(),
        password_hash: "hash".into(),
        options: None,
    })
}

fn user_delete(name: &str) -> Request {
    Request::UserDelete(AuthUserDeleteRequest {
        name: name.to_owned(),
    })
}

fn grant_role(user: &str, role: &str) -> Request {
    Request::UserGrantRole(AuthUserGrantRoleRequest {
        user: user.to_owned(),
        role: role.to_owned(),
    })
}

fn revoke_role(name: &str, role: &str) -> Request {
    Request::UserRevokeRole(AuthUserRevokeRoleRequest {
        name: name.to_owned(),
        role: role.to_owned(),
    })
}

fn role_add(name: &str) -> Request {
    Request::RoleAdd(AuthRoleAddRequest {
        name: name.to_owned(),
    })
}

fn role_delete(role: &str) -> Request {
    Request::RoleDelete(AuthRoleDeleteRequest {
        role: role.to_owned(),
    })
}

fn permit(role: &str, kind: Type, key: &str, range_end: &str) -> Request {
    Request::RoleGrantPermission(AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(Permission {
            perm_type: kind.into(),
            key: key.to_owned().into(),
            range_end: range_end.to_owned().into(),
        }),
    })
}

fn forbid(role: &str, key: &str, range_end: &str) -> Request {
    Request::RoleRevokePermission(AuthRoleRevokePermissionRequest {
        role: role.to_owned(),
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
    })
}

fn enable() -> Request {
    Request::AuthEnable(AuthEnableRequest {})
}

fn disable() -> Request {
    Request::AuthDisable(AuthDisableRequest {})
}

fn put(key: &str, lease: i64) -> Request {
    crate::requests::put(key, "value", lease)
}

const DENIED: Option<Error> = Some(Error::PermissionDenied);

struct MemberWithAuth(Member);

impl MemberWithAuth {
    /// Creates the user root, and `ann` with the role `keys`: it can read and write from `a` to `c`, read `r` and write
    /// `w`.
    fn new() -> Self {
        let mut member = Member::new();
        let requests = [
            user_add("root"),
            grant_role("root", "root"),
            user_add("ann"),
            role_add("keys"),
            grant_role("ann", "keys"),
            permit("keys", Type::Readwrite, "a", "c"),
            permit("keys", Type::Read, "r", ""),
            permit("keys", Type::Write, "w", ""),
            enable(),
        ];
        for request in requests {
            member.accept(request);
        }
        Self(member)
    }

    fn apply_as(&mut self, user: &str, request: Request) -> Outcome {
        let auth_revision = self.0.view().auth().revision();
        self.apply_at(user, auth_revision, request)
    }

    /// Applies a command of root that must succeed.
    #[track_caller]
    fn accept(&mut self, request: Request) {
        self.apply_as("root", request).unwrap();
    }

    fn apply_at(&mut self, user: &str, auth_revision: u64, request: Request) -> Outcome {
        let entry = Entry {
            format: ENTRY_FORMAT,
            commands: vec![Command {
                caller: Some(Caller {
                    user: user.to_owned(),
                    auth_revision,
                }),
                request: Some(request),
            }],
            ..Default::default()
        };
        self.0.apply_entry(&entry, true).unwrap().remove(0)
    }

    fn apply_error(&mut self, user: &str, request: Request) -> Option<Error> {
        self.apply_as(user, request).err()
    }
}

#[test]
fn users_and_roles_do_not_retain_their_log_entry() {
    let mut member = Member::new();
    let received = Bytes::from(vec![b'k'; 1000]);
    let user = UserAdd {
        name: "ann".to_owned(),
        password_hash: received.slice(..10),
        options: None,
    };
    member.accept(Request::UserAdd(user));
    member.accept(role_add("reader"));
    let permission = Permission {
        perm_type: Type::Read.into(),
        key: received.slice(..1),
        range_end: received.slice(..2),
    };
    let grant = AuthRoleGrantPermissionRequest {
        name: "reader".to_owned(),
        perm: Some(permission),
    };
    member.accept(Request::RoleGrantPermission(grant));
    assert!(received.is_unique());
}

#[test]
fn each_auth_change_increments_the_revision() {
    let mut member = Member::new();
    let revision = |member: &Member| member.view().auth().revision();
    assert_eq!(revision(&member), 1);
    let mut expected = 1;
    let mut step = |request: Request, changes: bool| {
        member.accept(request);
        expected += u64::from(changes);
        assert_eq!(revision(&member), expected);
    };
    step(user_add("root"), true);
    step(grant_role("root", "root"), true);
    step(grant_role("root", "root"), false);
    step(enable(), false);
}

#[test]
fn invalid_auth_requests_are_rejected_as_by_etcd() {
    let mut member = Member::new();
    assert_eq!(member.reject(enable()), Error::RootUserNotFound);
    assert_eq!(member.reject(user_add("")), Error::UserEmpty);
    assert_eq!(member.reject(role_add("")), Error::RoleEmpty);
    assert_eq!(member.reject(user_delete("ann")), Error::UserNotFound);
    assert_eq!(
        member.reject(grant_role("ann", "keys")),
        Error::UserNotFound
    );
    assert_eq!(
        member.reject(revoke_role("ann", "keys")),
        Error::UserNotFound
    );
    assert_eq!(member.reject(role_delete("keys")), Error::RoleNotFound);
    assert_eq!(
        member.reject(permit("keys", Type::Read, "a", "")),
        Error::RoleNotFound
    );
    assert_eq!(member.reject(forbid("keys", "a", "")), Error::RoleNotFound);
    let without_permission = AuthRoleGrantPermissionRequest {
        name: "keys".to_owned(),
        perm: None,
    };
    assert_eq!(
        member.reject(Request::RoleGrantPermission(without_permission)),
        Error::PermissionNotGiven
    );
    for (key, end) in [("", ""), ("b", "a"), ("b", "b")] {
        let error = member.reject(permit("keys", Type::Read, key, end));
        assert_eq!(error, Error::InvalidAuthManagement, "{key:?} to {end:?}");
    }
    member.accept(user_add("root"));
    member.accept(role_add("keys"));
    assert_eq!(member.reject(enable()), Error::RootRoleNotFound);
    assert_eq!(member.reject(user_add("root")), Error::UserExists);
    assert_eq!(member.reject(role_add("keys")), Error::RoleExists);
    assert_eq!(
        member.reject(grant_role("root", "other")),
        Error::RoleNotFound
    );
    assert_eq!(
        member.reject(revoke_role("root", "keys")),
        Error::RoleNotGranted
    );
    assert_eq!(
        member.reject(forbid("keys", "a", "")),
        Error::PermissionNotGranted
    );
}

#[test]
fn root_cannot_lock_itself_out() {
    let mut member = MemberWithAuth::new();
    for request in [
        user_delete("root"),
        revoke_role("root", "root"),
        role_delete("root"),
    ] {
        assert_eq!(
            member.apply_error("root", request),
            Some(Error::InvalidAuthManagement)
        );
    }
    member.accept(disable());
    member.apply_as("nobody", user_delete("root")).unwrap();
}

#[test]
fn only_root_changes_users_and_roles() {
    let mut member = MemberWithAuth::new();
    let requests = [
        disable(),
        enable(),
        user_add("bob"),
        user_delete("ann"),
        grant_role("ann", "root"),
        role_add("more"),
        permit("keys", Type::Read, "x", ""),
    ];
    for request in requests {
        assert_eq!(member.apply_error("ann", request.clone()), DENIED);
        let unknown_user = member.apply_error("bob", request.clone());
        assert_eq!(unknown_user, Some(Error::UserNotFound));
        assert_eq!(member.0.reject(request), Error::UserEmpty);
    }
    assert_eq!(member.apply_error("root", user_add("bob")), None);
}

#[test]
fn reads_and_writes_require_permissions() {
    let mut member = MemberWithAuth::new();
    let put = |key, prev_kv| {
        Request::Put(PutRequest {
            prev_kv,
            ..requests::put(key, "value")
        })
    };
    let delete = |key, end, prev_kv| {
        Request::DeleteRange(DeleteRangeRequest {
            prev_kv,
            ..delete_range(key, end)
        })
    };
    for (request, expected) in [
        (put("a", true), None),
        (put("c", false), DENIED),
        (put("r", false), DENIED),
        (put("w", false), None),
        (put("w", true), DENIED),
        (delete("w", "", false), None),
        (delete("w", "", true), DENIED),
        (delete("a", "c", true), None),
        (delete("a", "d", false), DENIED),
    ] {
        let error = member.apply_error("ann", request.clone());
        assert_eq!(error, expected, "{request:?}");
    }
}

#[test]
fn permissions_are_checked_for_all_operations_of_a_transaction() {
    let mut member = MemberWithAuth::new();
    let range = |key| get(key).op();
    let put = |key| requests::put(key, "value").op();
    let delete = |key| requests::delete(key).op();
    let nested = |operation| txn([], [], [operation]).op();
    let mut error = |compared, failure| {
        let request = txn([unchanged_since(compared, 0)], [], [failure]);
        member.apply_error("ann", Request::Txn(request))
    };
    for allowed in [range("r"), put("w"), delete("b"), nested(nested(put("a")))] {
        assert_eq!(error("a", allowed.clone()), None);
        assert_eq!(error("w", allowed), DENIED);
    }
    for forbidden in [range("w"), put("r"), delete("c"), nested(nested(put("z")))] {
        assert_eq!(error("a", forbidden), DENIED);
    }
}

#[test]
fn lease_requires_write_permission_for_all_its_keys() {
    let mut member = MemberWithAuth::new();
    for (id, key) in [(1, "a"), (2, "z")] {
        member.apply_as("ann", grant(id, 60)).unwrap();
        member.accept(put(key, id));
    }

    assert_eq!(member.apply_error("ann", put("b", 1)), None);
    assert_eq!(member.apply_error("ann", put("b", 2)), DENIED);
    assert_eq!(member.apply_error("ann", revoke(2)), DENIED);
    assert_eq!(member.apply_error("ann", revoke(1)), None);
    // The lease has a key without permission between two permitted ones.
    member.apply_as("ann", grant(3, 60)).unwrap();
    for key in ["a", "w"] {
        assert_eq!(member.apply_error("ann", put(key, 3)), None);
    }
    let view = member.0.view();
    let caller = Caller {
        user: "ann".to_owned(),
        auth_revision: view.auth().revision(),
    };
    assert_eq!(view.check_lease_write(Some(&caller), 3), Ok(()));
    assert_eq!(
        view.check_lease_read(Some(&caller), 3),
        Err(Error::PermissionDenied)
    );
    assert_eq!(view.check_lease_read(None, 3), Err(Error::UserEmpty));
    assert_eq!(view.check_lease_read(None, 4), Ok(()), "it has no keys");
}

#[test]
fn old_auth_revisions_are_rejected() {
    let mut member = MemberWithAuth::new();
    let old = member.0.view().auth().revision();
    member.accept(forbid("keys", "a", "c"));
    let request = put("w", 0);
    assert_eq!(
        member.apply_at("ann", old, request.clone()).unwrap_err(),
        Error::OldAuthRevision
    );
    assert_eq!(member.apply_error("ann", request), None);
    assert_eq!(member.apply_error("ann", put("a", 0)), DENIED);
    // As in etcd, user management does not check the auth revision.
    assert!(member.apply_at("root", old, role_add("more")).is_ok());
}

#[test]
fn permissions_for_the_same_range_are_replaced_and_sorted() {
    let mut member = Member::new();
    member.accept(role_add("keys"));
    for (kind, key, end) in [
        (Type::Read, "b", ""),
        (Type::Readwrite, "a", "c"),
        (Type::Write, "a", ""),
        (Type::Read, "a", "c"),
    ] {
        member.accept(permit("keys", kind, key, end));
    }
    let auth = member.view().auth();
    let permissions = auth.role("keys").unwrap().key_permission.iter();
    let actual = permissions.map(|p| (p.perm_type(), &*p.key, &*p.range_end));
    let expected: [(_, &[u8], &[u8]); 3] = [
        (Type::Read, b"a", b"c"),
        (Type::Write, b"a", b""),
        (Type::Read, b"b", b""),
    ];
    assert_eq!(actual.collect::<Vec<_>>(), expected);
}

#[test]
fn deleted_role_is_revoked_from_its_users() {
    let mut member = MemberWithAuth::new();
    member.accept(role_delete("keys"));
    assert!(member.0.view().auth().user("ann").unwrap().roles.is_empty());
    // A new role with the same name has its own permissions.
    member.accept(role_add("keys"));
    member.accept(permit("keys", Type::Write, "a", ""));
    assert_eq!(member.apply_error("ann", put("a", 0)), DENIED);
}

#[test]
fn authentication_requires_a_password_and_the_current_revision() {
    let mut member = MemberWithAuth::new();
    let without_password = UserAdd {
        name: "cert".to_owned(),
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    };
    member.accept(Request::UserAdd(without_password));
    let password = UserPassword {
        name: "cert".to_owned(),
        password_hash: "hash".into(),
    };
    member.accept(Request::UserPassword(password));
    let auth = member.0.view().auth();
    assert!(auth.user("cert").unwrap().password.is_empty());
    let revision = auth.revision();
    let mut authenticate = |user: &str, auth_revision| {
        let request = Authentication {
            user: user.to_owned(),
            token_hash: vec![7; 32].into(),
            auth_revision,
            issued_ms: 0,
        };
        member.0.apply(Request::Authentication(request))
    };
    for (user, revision, error) in [
        ("ann", revision - 1, Error::OldAuthRevision),
        ("cert", revision, Error::AuthenticationFailed),
        ("bob", revision, Error::AuthenticationFailed),
    ] {
        assert_eq!(authenticate(user, revision).unwrap_err(), error, "{user}");
    }
    let Response::Authentication { index } = authenticate("ann", revision).unwrap().response else {
        panic!("expected the response to an authentication");
    };
    assert_eq!(index, member.0.machine.applied().unwrap().index);
    member.accept(disable());
    let request = Request::Authentication(Authentication::default());
    assert_eq!(member.0.apply(request).unwrap_err(), Error::AuthNotEnabled);
}

#[test]
fn users_and_roles_survive_a_restart() {
    let mut member = MemberWithAuth::new();
    member.accept(user_add("bob"));
    member.accept(user_delete("bob"));
    member.0.flush();
    let before = member.0.view().auth();
    let mut member = MemberWithAuth(member.0.restart());
    let after = member.0.view().auth();
    assert!(after.is_enabled());
    assert_eq!(after.revision(), before.revision());
    assert!(after.users().eq(before.users()) && after.roles().eq(before.roles()));
    assert_eq!(member.apply_error("ann", put("a", 0)), None);
    assert_eq!(member.apply_error("ann", put("z", 0)), DENIED);
}
