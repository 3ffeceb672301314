//! Every method of every service with every kind of caller: which calls are accepted, and the errors of the others.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use metastore_conformance::build::{IntoOp, PutExt, RangeExt, get, put, txn, watch};
use metastore_conformance::{Session, Setup, check_with, expect, methods};
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use metastore_proto::v3lockpb::{LockRequest, UnlockRequest};
use prost::Message;
use tonic::Status;

use super::steps::{enable, grant_role, permit, role_add, user_add, user_without_password};

/// The expected results. `-` means accepted; the result of the request is then compared with etcd. `refused` means
/// rejected with any message: etcd ends an `Observe` without one.
///
/// The columns: no token; an unknown token; an expired one; a user without permissions; one with permissions for the
/// keys; root; and by certificate: an unknown user name, a user with permissions, root.
const MATRIX: &str = "
KV/Range                    empty  token  token  denied  -       -  denied   -       -
KV/Range@counted            empty  token  token  denied  -       -  denied   -       -
KV/RangeStream              empty  token  token  denied  -       -  denied   -       -
KV/Put                      empty  token  token  denied  -       -  denied   -       -
KV/DeleteRange              empty  token  token  denied  -       -  denied   -       -
KV/Txn                      empty  token  token  denied  -       -  denied   -       -
KV/Txn@reading              empty  token  token  denied  -       -  denied   -       -
KV/Compact                  empty  token  token  denied  denied  -  unknown  denied  -
Watch/Watch                 empty  token  token  denied  -       -  denied   -       -
Lease/LeaseGrant            empty  token  token  -       -       -  -        -       -
Lease/LeaseTimeToLive       empty  token  token  -       -       -  -        -       -
Lease/LeaseTimeToLive@keys  empty  token  token  denied  -       -  denied   -       -
Lease/LeaseLeases           empty  token  token  denied  -       -  denied   -       -
Lease/LeaseRevoke           empty  token  token  denied  -       -  denied   -       -
Lease/LeaseKeepAlive        empty  token  token  denied  -       -  denied   -       -
v3lockpb.Lock/Lock          empty  token  token  denied  -       -  denied   -       -
v3lockpb.Lock/Unlock        empty  token  token  denied  -       -  denied   -       -
v3electionpb.Election/Observe   refused  refused  refused  refused  -  -  refused  -  -
v3electionpb.Election/Campaign  empty  token  token  denied  -       -  denied  -       -
v3electionpb.Election/Proclaim  empty  token  token  denied  -       -  denied  -       -
v3electionpb.Election/Leader    empty  token  token  denied  -       -  denied  -       -
v3electionpb.Election/Resign    empty  token  token  denied  -       -  denied  -       -
Cluster/MemberList          empty  token  token  -       -       -  -        -       -
Cluster/MemberAdd           empty  token  token  denied  denied  -  unknown  denied  -
Cluster/MemberRemove        empty  token  token  denied  denied  -  unknown  denied  -
Cluster/MemberUpdate        empty  token  token  denied  denied  -  unknown  denied  -
Cluster/MemberPromote       empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/Alarm           empty  token  token  -       -       -  -        -       -
Maintenance/Alarm@disarm    empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/Status          empty  token  token  -       -       -  -        -       -
Maintenance/Defragment      empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/Hash            empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/HashKV          empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/Snapshot        empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/MoveLeader      empty  token  token  denied  denied  -  unknown  denied  -
Maintenance/Downgrade       empty  token  token  denied  denied  -  unknown  denied  -
Auth/AuthStatus             -      token  token  -       -       -  -        -       -
Auth/Authenticate           -      -      -      -       -       -  -        -       -
Auth/AuthEnable             empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserAdd                empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserGet                empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserList               empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserChangePassword     empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserGrantRole          empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserRevokeRole         empty  token  token  denied  denied  -  unknown  denied  -
Auth/RoleAdd                empty  token  token  denied  denied  -  unknown  denied  -
Auth/RoleGet                empty  token  token  denied  denied  -  unknown  denied  -
Auth/RoleList               empty  token  token  denied  denied  -  unknown  denied  -
Auth/RoleDelete             empty  token  token  denied  denied  -  unknown  denied  -
Auth/RoleGrantPermission    empty  token  token  denied  denied  -  unknown  denied  -
Auth/RoleRevokePermission   empty  token  token  denied  denied  -  unknown  denied  -
Auth/UserDelete             empty  token  token  denied  denied  -  unknown  denied  -
Auth/AuthDisable            empty  token  token  denied  denied  -  unknown  denied  -
";

/// Returns the name and method of each row, and a request without harmful effects.
pub(crate) fn requests() -> impl Iterator<Item = (&'static str, String, Bytes)> {
    let rows = MATRIX
        .lines()
        .filter_map(|row| row.split_whitespace().next());
    rows.map(|name| (name, method(name), request(name)))
}

/// Returns the method of a row.
fn method(name: &str) -> String {
    let method = name.split('@').next().unwrap_or_default();
    if method.starts_with("v3") {
        method.to_owned()
    } else {
        format!("etcdserverpb.{method}")
    }
}

/// Returns a request that does not affect the following rows.
fn request(row: &str) -> Bytes {
    let request = kv_or_lease_request(row).or_else(|| lock_or_election_request(row));
    let request = request
        .or_else(|| cluster_request(row))
        .or_else(|| auth_request(row));
    request.unwrap_or_default().into()
}

fn kv_or_lease_request(row: &str) -> Option<Vec<u8>> {
    let key = || Bytes::from_static(b"key");
    Some(match row {
        "KV/Range" => get("key").encode_to_vec(),
        "KV/Range@counted" => get("key").with_count_only().encode_to_vec(),
        "KV/RangeStream" => get("key").encode_to_vec(),
        "KV/Put" => put("key", "1").encode_to_vec(),
        "KV/DeleteRange" => pb::DeleteRangeRequest {
            key: key(),
            ..Default::default()
        }
        .encode_to_vec(),
        "KV/Txn" => txn([], [put("key", "1").op()], []).encode_to_vec(),
        "KV/Txn@reading" => txn([], [get("key").op()], []).encode_to_vec(),
        "KV/Compact" => pb::CompactionRequest {
            revision: 1,
            ..Default::default()
        }
        .encode_to_vec(),
        "Lease/LeaseGrant" => pb::LeaseGrantRequest { ttl: 600, id: 1 }.encode_to_vec(),
        "Lease/LeaseTimeToLive" => {
            pb::LeaseTimeToLiveRequest { id: 1, keys: false }.encode_to_vec()
        }
        "Lease/LeaseTimeToLive@keys" => {
            pb::LeaseTimeToLiveRequest { id: 1, keys: true }.encode_to_vec()
        }
        "Lease/LeaseRevoke" => pb::LeaseRevokeRequest { id: 1 }.encode_to_vec(),
        "Lease/LeaseKeepAlive" => pb::LeaseKeepAliveRequest { id: 1 }.encode_to_vec(),
        "Watch/Watch" => pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(watch("key"))),
        }
        .encode_to_vec(),
        _ => return None,
    })
}

fn lock_or_election_request(row: &str) -> Option<Vec<u8>> {
    let key = || Bytes::from_static(b"key");
    Some(match row {
        "v3lockpb.Lock/Lock" => LockRequest {
            name: "lock".into(),
            lease: 2,
        }
        .encode_to_vec(),
        "v3lockpb.Lock/Unlock" => UnlockRequest { key: key() }.encode_to_vec(),
        "v3electionpb.Election/Campaign" => CampaignRequest {
            name: "election".into(),
            lease: 2,
            ..Default::default()
        }
        .encode_to_vec(),
        "v3electionpb.Election/Leader" => LeaderRequest {
            name: "election".into(),
        }
        .encode_to_vec(),
        "v3electionpb.Election/Observe" => LeaderRequest {
            name: "observed".into(),
        }
        .encode_to_vec(),
        "v3electionpb.Election/Proclaim" => ProclaimRequest {
            leader: leader(),
            ..Default::default()
        }
        .encode_to_vec(),
        "v3electionpb.Election/Resign" => ResignRequest { leader: leader() }.encode_to_vec(),
        _ => return None,
    })
}

fn cluster_request(row: &str) -> Option<Vec<u8>> {
    Some(match row {
        "Cluster/MemberAdd" => {
            let peer_urls = vec!["http://127.0.0.1:1".to_owned()];
            // A second learner exceeds the limit. The first one never starts, which does not affect the test.
            pb::MemberAddRequest {
                peer_urls,
                is_learner: true,
            }
            .encode_to_vec()
        }
        "Cluster/MemberRemove" => pb::MemberRemoveRequest { id: 1 }.encode_to_vec(),
        "Cluster/MemberUpdate" => pb::MemberUpdateRequest {
            id: 1,
            ..Default::default()
        }
        .encode_to_vec(),
        "Cluster/MemberPromote" => pb::MemberPromoteRequest { id: 1 }.encode_to_vec(),
        "Maintenance/Alarm@disarm" => pb::AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            ..Default::default()
        }
        .encode_to_vec(),
        "Maintenance/MoveLeader" => pb::MoveLeaderRequest { target_id: 1 }.encode_to_vec(),
        _ => return None,
    })
}

fn auth_request(row: &str) -> Option<Vec<u8>> {
    let name = || "spare".to_owned();
    Some(match row {
        "Auth/Authenticate"
        | "Auth/UserAdd"
        | "Auth/UserGet"
        | "Auth/UserDelete"
        | "Auth/UserChangePassword"
        | "Auth/RoleAdd"
        | "Auth/RoleGet"
        | "Auth/RoleDelete" => {
            // The name is the first field of each.
            pb::AuthUserGetRequest { name: name() }.encode_to_vec()
        }
        "Auth/UserGrantRole" | "Auth/UserRevokeRole" | "Auth/RoleRevokePermission" => {
            pb::AuthUserGrantRoleRequest {
                user: name(),
                role: name(),
            }
            .encode_to_vec()
        }
        "Auth/RoleGrantPermission" => pb::AuthRoleGrantPermissionRequest {
            name: name(),
            perm: None,
        }
        .encode_to_vec(),
        _ => return None,
    })
}

/// Returns the key of a former leader.
fn leader() -> Option<LeaderKey> {
    Some(LeaderKey {
        name: "election".into(),
        key: "key".into(),
        rev: 1,
        lease: 0,
    })
}

/// Returns the error message of a response, or `ok`.
fn error_message(row: &str, response: Result<Option<Bytes>, Status>) -> Result<String> {
    Ok(match (row, response) {
        // The rejection of a watch is a response.
        ("Watch/Watch", Ok(Some(response))) => {
            let response = pb::WatchResponse::decode(response)?;
            let reason = response.cancel_reason.split("desc = ").last();
            if response.canceled {
                reason.unwrap_or_default().to_owned()
            } else {
                "ok".to_owned()
            }
        }
        ("v3electionpb.Election/Observe", Ok(None) | Err(_)) => "refused".to_owned(),
        (_, Ok(_)) => "ok".to_owned(),
        (_, Err(status)) => status.message().to_owned(),
    })
}

/// Returns the abbreviation of an error message in the matrix.
fn abbreviation(error_message: &str) -> &'static str {
    match error_message {
        "etcdserver: user name is empty" => "empty",
        "etcdserver: invalid auth token" => "token",
        "etcdserver: permission denied" => "denied",
        "etcdserver: user name not found" => "unknown",
        "refused" => "refused",
        _ => "-",
    }
}

/// Sends the request of each row as each of `callers`, and compares the results with their columns of the matrix.
async fn check_callers(
    t: &Session,
    callers: &[(&str, Session)],
    first_column: usize,
) -> Result<()> {
    let mut differences = Vec::new();
    for row in MATRIX.lines().filter(|line| !line.is_empty()) {
        let mut cells = row.split_whitespace();
        let name = cells.next().unwrap_or_default();
        let cells: Vec<_> = cells.skip(first_column).take(callers.len()).collect();
        for (expected, (caller, session)) in cells.iter().zip(callers) {
            prepare(t, name).await;
            let response = session.call_any(&method(name), request(name)).await;
            let message = error_message(name, response)?;
            t.record_text(format!("{name} as {caller}"), &message);
            if abbreviation(&message) != *expected {
                differences.push(format!(
                    "{name} as {caller}: wanted {expected}, got {message}"
                ));
            }
        }
    }
    expect(
        "differences from the matrix",
        differences.join("\n"),
        String::new(),
    )
}

/// Creates a lease with a key for which not all users have permission, for rows about leases.
async fn prepare(root: &Session, row: &str) {
    let root = root.unrecorded();
    if row.starts_with("Lease/") && row != "Lease/LeaseGrant" {
        let _ = root.lease_grant(600, 1).await;
        let _ = root.put(put("key", "1").with_lease(1)).await;
    }
}

async fn set_up(t: &Session) -> Result<()> {
    // The lease of the locks and elections.
    t.lease_grant(600, 2).await?;
    t.put(put("observed/leader", "1")).await?;
    for step in [
        user_add("root", "root"),
        grant_role("root", "root"),
        user_add("without", "without"),
        user_add("with", "with"),
        user_without_password("client"),
        role_add("keys"),
        permit("keys", Type::Readwrite, "key", ""),
        permit("keys", Type::Readwrite, "lock/", "lock0"),
        permit("keys", Type::Readwrite, "election/", "election0"),
        permit("keys", Type::Read, "observed/", "observed0"),
        grant_role("with", "keys"),
        grant_role("client", "keys"),
        enable(),
    ] {
        step.execute(t).await?;
    }
    Ok(())
}

#[test]
fn every_method_has_a_row() {
    let rows = MATRIX
        .lines()
        .filter_map(|row| row.split_whitespace().next());
    let rows: BTreeSet<_> = rows.map(method).collect();
    // Messages between members and health checks need no authentication.
    let needs_authentication =
        |method: &String| !method.starts_with("peerpb") && !method.starts_with("grpc");
    // The matrix also runs against etcd, which lacks the methods of `metastorepb`. The tests of `server/api` cover them.
    let missing: Vec<_> = methods()
        .filter(needs_authentication)
        .filter(|method| !method.starts_with("metastorepb."))
        .filter(|method| !rows.contains(method))
        .collect();
    assert_eq!(missing, [""; 0]);
}

#[test]
fn every_method_checks_its_caller() -> Result<()> {
    let setup = Setup::default().flags(&["--bcrypt-cost=4", "--auth-token-ttl=10"]);
    check_with(&setup, async |t| {
        set_up(t).await?;
        let expired = t.authenticated("with", "with").await?;
        tokio::time::sleep(Duration::from_secs(12)).await;
        let root = t.authenticated("root", "root").await?;
        let callers = [
            ("anonymous", t.clone()),
            ("one with a bad token", t.with_token("bad.1")?),
            ("one with an expired token", expired),
            (
                "a user without the right",
                t.authenticated("without", "without").await?,
            ),
            (
                "a user with the right",
                t.authenticated("with", "with").await?,
            ),
            ("root", root.clone()),
        ];
        check_callers(&root, &callers, 0).await
    })
}

#[test]
fn the_common_name_of_a_certificate_is_the_user() -> Result<()> {
    let setup = Setup {
        client_tls: true,
        ..Setup::single().flags(&["--bcrypt-cost=4"])
    };
    check_with(&setup, async |t| {
        set_up(t).await?;
        let mut sessions = Vec::new();
        for name in ["stranger", "client", "root"] {
            let cluster = t.cluster().await;
            let ca = cluster.ca().expect("the cluster has a CA");
            let identity = ca.issue(name, &[name])?;
            let url = cluster.members()[0].client_url();
            let channel = metastore_harness::connect_tls(url, ca, Some(&identity)).await?;
            sessions.push((name, t.over(channel)));
        }
        let root = sessions[2].1.clone();
        check_callers(&root, &sessions, 6).await?;
        // A token goes before the certificate.
        enable().execute(&root).await?;
        let user = sessions[0].1.authenticated("with", "with").await?;
        user.put(put("key", "1")).await?;
        Ok(())
    })
}
