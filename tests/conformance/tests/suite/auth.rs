//! Users, roles and permissions.

mod changes;
mod etcdctl;
mod gateway;
mod jwt;
pub(crate) mod matrix;
pub(crate) mod steps;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use metastore_conformance::build::{
    DeleteExt, IntoOp, PutExt, RangeExt, WatchExt, all, delete, delete_range, get, put, range, txn,
    watch, watch_prefix,
};
use metastore_conformance::errors::{DENIED, INVALID_TOKEN};
use metastore_conformance::{SHORT_TTL, Session, Setup, check_with, expect, fails};
use metastore_harness::eventually;
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::Code;

use steps::{
    change_hash, change_password, disable, enable, forbid, grant_role, permit, revoke_role,
    role_add, role_delete, role_get, role_list, status, user_add, user_delete, user_get, user_list,
    user_without_password,
};

/// One member with a low cost of password hashes.
fn single_member() -> Setup {
    Setup::single().flags(&["--bcrypt-cost=4"])
}

fn three_members() -> Setup {
    Setup::three().flags(&["--bcrypt-cost=4"])
}

/// Creates root, and `ann` with permission to read and write `a/`, to read `r` and everything from `x` on, and to
/// write `w`. Then enables authentication.
pub(crate) async fn enable_auth(t: &Session) -> Result<()> {
    for step in [
        user_add("root", "root"),
        grant_role("root", "root"),
        user_add("ann", "ann"),
        role_add("keys"),
        grant_role("ann", "keys"),
        permit("keys", Type::Readwrite, "a/", "a0"),
        permit("keys", Type::Read, "r", ""),
        permit("keys", Type::Write, "w", ""),
        permit("keys", Type::Read, "x", "\0"),
        enable(),
    ] {
        step.execute(t).await?;
    }
    Ok(())
}

#[test]
fn users_and_roles_are_managed_step_by_step() -> Result<()> {
    check_with(&single_member(), async |t| {
        for step in [
            status(),
            enable(),
            user_add("", "pw"),
            user_add("ann", "pw"),
            user_add("ann", "pw"),
            user_add("long", &"x".repeat(73)),
            user_without_password("cert"),
            user_get("ann"),
            user_get("bob"),
            user_list(),
            change_password("ann", "other"),
            change_password("bob", "other"),
            change_hash("bob", "no Base64"),
            change_hash("cert", "no Base64"),
            change_hash("ann", "no Base64"),
            role_add(""),
            role_add("keys"),
            role_add("keys"),
            role_get("keys"),
            role_get("none"),
            role_list(),
            grant_role("ann", "keys"),
            grant_role("ann", "keys"),
            grant_role("ann", "none"),
            grant_role("bob", "keys"),
            user_get("ann"),
            permit("keys", Type::Read, "b", ""),
            permit("keys", Type::Write, "a", "c"),
            permit("keys", Type::Readwrite, "z", "\0"),
            permit("keys", Type::Read, "z", "\0"),
            permit("keys", Type::Read, "", ""),
            permit("keys", Type::Read, "b", "a"),
            permit("keys", Type::Read, "b", "b"),
            permit("none", Type::Read, "b", ""),
            role_get("keys"),
            forbid("keys", "a", "c"),
            forbid("keys", "a", "c"),
            forbid("none", "a", "c"),
            role_get("keys"),
            revoke_role("ann", "none"),
            revoke_role("ann", "keys"),
            revoke_role("bob", "keys"),
            grant_role("ann", "keys"),
            role_delete("keys"),
            role_delete("keys"),
            user_get("ann"),
            user_add("root", "pw"),
            enable(),
            grant_role("root", "root"),
            role_get("root"),
            role_add("root"),
            role_get("root"),
            status(),
            disable(),
            enable(),
            status(),
            user_delete("bob"),
        ] {
            // Each response is compared, including errors.
            let _ = step.execute(t).await;
        }
        Ok(())
    })
}

#[test]
fn root_cannot_be_removed_while_authentication_is_enabled() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let root = t.authenticated("root", "root").await?;
        let forbidden = "etcdserver: invalid auth management";
        for step in [
            user_delete("root"),
            revoke_role("root", "root"),
            role_delete("root"),
        ] {
            fails(
                step.execute(&root).await,
                (Code::InvalidArgument, forbidden),
            )?;
        }
        disable().execute(&root).await?;
        status().execute(t).await?;
        user_delete("root").execute(t).await?;
        fails(
            enable().execute(t).await,
            (
                Code::FailedPrecondition,
                "etcdserver: root user does not exist",
            ),
        )
    })
}

#[test]
fn a_user_authenticates_with_a_password() -> Result<()> {
    check_with(&single_member(), async |t| {
        let result = t.authenticated("root", "root").await;
        ensure!(result.is_err(), "authentication is off");
        enable_auth(t).await?;
        let wrong_password = "etcdserver: authentication failed, invalid user ID or password";
        for (name, password) in [("ann", "bob"), ("ann", ""), ("bob", "ann"), ("", "")] {
            let request = pb::AuthenticateRequest {
                name: name.to_owned(),
                password: password.to_owned(),
            };
            let response = t.send("etcdserverpb.Auth/Authenticate", &request).await;
            fails(response, (Code::InvalidArgument, wrong_password))?;
        }
        let ann = t.authenticated("ann", "ann").await?;
        ann.put(put("a/1", "1")).await?;
        let root = t.authenticated("root", "root").await?;
        change_password("ann", "new").execute(&root).await?;
        fails(ann.put(put("a/1", "2")).await, INVALID_TOKEN)?;
        let ann = t.authenticated("ann", "new").await?;
        ann.put(put("a/1", "2")).await?;
        user_delete("ann").execute(&root).await?;
        fails(ann.put(put("a/1", "3")).await, INVALID_TOKEN)?;
        // The new user has the same name, and no token yet.
        user_add("ann", "new").execute(&root).await?;
        fails(ann.put(put("a/1", "3")).await, INVALID_TOKEN)?;
        // A client can send a password as a hash; this is Go's hash of `allmine`.
        let hash = STANDARD.encode("$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga");
        // Split into lines, as `base64` does.
        let (line, remainder) = hash.split_at(76);
        let lines = format!("{line}\n{remainder}\n");
        change_hash("ann", &lines).execute(&root).await?;
        t.authenticated("ann", "allmine").await?;
        Ok(())
    })
}

#[test]
fn user_changes_are_validated_in_the_order_of_etcd() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        let long = "x".repeat(73);
        for session in [t, &ann] {
            for step in [
                user_add("bob", &long),
                user_add("ann", "pw"),
                user_add("", "pw"),
                change_password("ann", &long),
                change_password("bob", "pw"),
                change_hash("bob", "no Base64"),
                change_hash("ann", "no Base64"),
            ] {
                // Each error is compared.
                let _ = step.execute(session).await;
            }
        }
        Ok(())
    })
}

/// If another member has issued the token, etcd may reject it for a moment, although it should wait.
async fn wait_until_token_is_known(ann: &Session) -> Result<()> {
    let unrecorded = ann.unrecorded();
    eventually("the token should be accepted", async || {
        Ok(unrecorded.range(get("a/1")).await.is_ok())
    })
    .await
}

#[test]
fn a_token_is_valid_on_every_member() -> Result<()> {
    check_with(&three_members(), async |t| {
        enable_auth(t).await?;
        for issuer in 0..t.size() {
            let session = t.at(issuer).await?.authenticated("ann", "ann").await?;
            for verifier in 0..t.size() {
                let other_member = session.over(t.at(verifier).await?.channel());
                wait_until_token_is_known(&other_member).await?;
                other_member
                    .put(put("a/1", format!("{issuer} {verifier}")))
                    .await?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_token_is_valid_on_a_member_that_was_stopped_when_it_was_issued() -> Result<()> {
    check_with(&three_members(), async |t| {
        let leader = t.cluster().await.leader().await?;
        enable_auth(t).await?;
        let stopped = (0..t.size()).find(|index| ![leader, t.index()].contains(index));
        let stopped = stopped.context("a third member")?;
        t.cluster().await.member(stopped).stop().await?;
        let ann = t.authenticated("ann", "ann").await?;
        t.cluster().await.member(stopped).start().await?;
        let restarted = ann.over(t.at(stopped).await?.channel());
        wait_until_token_is_known(&restarted).await?;
        restarted.put(put("a/1", "1")).await?;
        Ok(())
    })
}

#[test]
fn keys_are_read_and_written_only_with_permission() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        let root = t.authenticated("root", "root").await?;
        for key in ["a/1", "b", "r", "w"] {
            root.put(put(key, "1")).await?;
        }
        let denied = |response: Result<pb::RangeResponse, tonic::Status>| fails(response, DENIED);
        expect("keys", ann.range(range("a/", "a0")).await?.count, 1)?;
        ann.range(get("r")).await?;
        // The range is empty, so it needs no permission.
        ann.range(range("a/2", "a/1")).await?;
        // The permission has no upper bound.
        ann.range(range("x", "\0")).await?;
        ann.range(range("y", "\0")).await?;
        for request in [
            all(),
            get("b"),
            get("w"),
            range("a/", "b"),
            range("a/", "\0"),
            range("w", "\0"),
            range("a", "a0"),
        ] {
            denied(ann.range(request).await)?;
        }
        denied(ann.range(all().with_count_only()).await)?;
        denied(ann.range(get("b").with_serializable()).await)?;
        let _ = ann.range_stream(all()).await;
        let _ = ann.range_stream(range("a/", "a0")).await;
        let with_prev = |key: &str| put(key.to_owned(), "2").with_prev_kv();
        for request in [
            put("a/2", "1"),
            put("w", "2"),
            put("b", "2"),
            put("r", "2"),
            with_prev("w"),
            with_prev("a/1"),
        ] {
            let _ = ann.put(request).await;
        }
        for request in [
            delete("w"),
            delete("r"),
            delete_range("a/", "a0"),
            delete_range("a/", "b"),
            delete("w").with_prev_kv(),
        ] {
            let _ = ann.delete(request).await;
        }
        expect("keys of all", root.range(all()).await?.count, 2)
    })
}

#[test]
fn every_operation_of_a_transaction_requires_permission() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        let allowed = || vec![put("a/1", "1").op(), get("r").op(), put("w", "1").op()];
        ann.txn(txn(vec![], allowed(), vec![])).await?;
        let forbidden = [
            get("b").op(),
            get("w").op(),
            put("r", "1").op(),
            delete_range("a/", "b").op(),
            txn(vec![], vec![], vec![get("b").op()]).op(),
            txn(
                vec![],
                vec![txn(vec![], vec![], vec![put("b", "1").op()]).op()],
                vec![],
            )
            .op(),
        ];
        for operation in forbidden {
            let in_taken_branch = txn(vec![], vec![operation.clone()], vec![]);
            fails(ann.txn(in_taken_branch).await, DENIED)?;
            let in_other_branch = txn(vec![], allowed(), vec![operation]);
            fails(ann.txn(in_other_branch).await, DENIED)?;
        }
        let compare = |key: &str| pb::Compare {
            key: key.to_owned().into(),
            ..Default::default()
        };
        ann.txn(txn(vec![compare("r")], vec![get("r").op()], vec![]))
            .await?;
        let denied_comparison = txn(vec![compare("b")], vec![get("r").op()], vec![]);
        fails(ann.txn(denied_comparison).await, DENIED)
    })
}

#[test]
fn locks_require_permission_for_their_keys() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        ann.lease_grant(600, 7).await?;
        let lock = async |t: &Session, name: &'static str| {
            let request = LockRequest {
                name: name.into(),
                lease: 7,
            };
            let response: Result<LockResponse, _> = t.call("v3lockpb.Lock/Lock", &request).await;
            response
        };
        lock(&ann, "a").await?;
        fails(lock(&ann, "b").await, (Code::Unknown, DENIED.1))?;
        ensure!(lock(t, "a").await.is_err(), "the user name is missing");
        let unlock = UnlockRequest { key: "a/7".into() };
        let _: UnlockResponse = ann.call("v3lockpb.Lock/Unlock", &unlock).await?;
        Ok(())
    })
}

#[test]
fn leases_require_permission_for_their_keys() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        let root = t.authenticated("root", "root").await?;
        let no_user = "etcdserver: user name is empty";
        fails(
            t.lease_grant(600, 1).await,
            (Code::InvalidArgument, no_user),
        )?;
        for id in [1, 2, 3] {
            ann.lease_grant(600, id).await?;
        }
        let put_with_lease = |key: &str, lease| put(key.to_owned(), "1").with_lease(lease);
        root.put(put_with_lease("a/1", 1)).await?;
        root.put(put_with_lease("b", 2)).await?;
        root.put(put_with_lease("w", 3)).await?;
        for lease in [1, 2, 3] {
            let _ = ann.put(put_with_lease("a/2", lease)).await;
            for keys in [false, true] {
                let _ = ann.lease_time_to_live(lease, keys).await;
                let _ = t.lease_time_to_live(lease, keys).await;
            }
        }
        let _ = ann.leases().await;
        let _ = t.leases().await;
        root.leases().await?;
        for lease in [1, 2, 3, 4] {
            let _ = t.lease_revoke(lease).await;
            let _ = ann.lease_revoke(lease).await;
        }
        ann.leases()
            .await
            .err()
            .context("b is attached to lease 2")?;
        Ok(())
    })
}

#[test]
fn keeping_a_lease_alive_requires_write_permission_for_its_keys() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        let root = t.authenticated("root", "root").await?;
        for (id, key) in [(1, "a/1"), (2, "b")] {
            root.lease_grant(600, id).await?;
            root.put(put(key, "1").with_lease(id)).await?;
        }
        for (name, session) in [("anonymous", t), ("ann", &ann), ("root", &root)] {
            for id in [1, 2, 3] {
                t.record(format!("keep alive {id}"), name);
                let _ = session.keep_alive().renew(id).await;
            }
        }
        Ok(())
    })
}

#[test]
fn leases_expire_with_authentication_enabled() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        ann.lease_grant(SHORT_TTL, 1).await?;
        ann.put(put("a/1", "1").with_lease(1)).await?;
        let mut stream = ann.watch();
        stream.created(watch_prefix("a/")).await?;
        stream.events(1).await?;
        Ok(())
    })
}

#[test]
fn creating_a_watch_requires_read_permission() -> Result<()> {
    check_with(&single_member(), async |t| {
        enable_auth(t).await?;
        let ann = t.authenticated("ann", "ann").await?;
        let all_keys = watch("").with_range_end("\0");
        for session in [t, &ann, &t.with_token("none")?] {
            let mut stream = session.watch();
            for request in [watch("b"), watch("w"), watch_prefix("a"), all_keys.clone()] {
                let response = stream.create(request).await?;
                ensure!(
                    response.created && response.canceled && response.watch_id == -1,
                    "{response:?}"
                );
            }
            let negative_start = watch("b").with_start_revision(-1);
            stream.create(negative_start).await?;
        }
        let mut stream = ann.watch();
        stream.created(watch_prefix("a/")).await?;
        ann.put(put("a/1", "1")).await?;
        stream.events(1).await?;
        Ok(())
    })
}
