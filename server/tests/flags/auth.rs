//! Flags for authentication, and behaviour that etcd does not have.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::{Clients, Cluster, Engine};
use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserDeleteRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
    AuthenticateRequest, WatchRequest, WatchResponse,
};
use metastore_proto::requests::{get, put, watch_prefix};
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};

use crate::{member, three_members};

/// Adds a token to a request.
pub(crate) fn with<T>(token: &str, request: T) -> Request<T> {
    let mut request = Request::new(request);
    let token = token.parse().expect("a token is text");
    request.metadata_mut().insert("token", token);
    request
}

pub(crate) async fn authenticate(clients: &Clients, name: &str) -> Result<String> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: format!("{name}'s secret"),
    };
    let response = clients.auth.clone().authenticate(request).await?;
    Ok(response.into_inner().token)
}

fn add_user(name: &str) -> AuthUserAddRequest {
    AuthUserAddRequest {
        name: name.to_owned(),
        password: format!("{name}'s secret"),
        ..Default::default()
    }
}

fn add_role(name: &str) -> AuthRoleAddRequest {
    let name = name.to_owned();
    AuthRoleAddRequest { name }
}

/// Grants a user the role of the same name.
fn grant_role(name: &str) -> AuthUserGrantRoleRequest {
    let (user, role) = (name.to_owned(), name.to_owned());
    AuthUserGrantRoleRequest { user, role }
}

fn grant_to_ann(kind: Type) -> AuthRoleGrantPermissionRequest {
    let permission = Permission {
        perm_type: kind.into(),
        key: "a".into(),
        range_end: "b".into(),
    };
    AuthRoleGrantPermissionRequest {
        name: "ann".to_owned(),
        perm: Some(permission),
    }
}

/// Enables authentication with the user root, and `ann` with permission to read and write `a`.
pub(crate) async fn enable_auth(clients: &Clients) -> Result<()> {
    let mut auth = clients.auth.clone();
    for name in ["root", "ann"] {
        auth.user_add(add_user(name)).await?;
        auth.role_add(add_role(name)).await?;
        auth.user_grant_role(grant_role(name)).await?;
    }
    let grant = grant_to_ann(Type::Readwrite);
    auth.role_grant_permission(grant).await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    Ok(())
}

/// Returns whether a file under `directory` contains these bytes.
pub(crate) fn is_stored(directory: &Path, bytes: &[u8]) -> Result<bool> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let contains_secret = if path.is_dir() {
            is_stored(&path, bytes)?
        } else {
            fs::read(&path)?
                .windows(bytes.len())
                .any(|window| window == bytes)
        };
        if contains_secret {
            return Ok(true);
        }
    }
    Ok(false)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_hashes_have_the_configured_cost() -> Result<()> {
    let cluster = Cluster::start(&member(Engine::Memory, &["--bcrypt-cost=5"])).await?;
    enable_auth(&cluster.clients(0).await?).await?;
    let directory = cluster.members()[0].data_dir();
    ensure!(
        is_stored(directory, b"$2a$05$")?,
        "the log holds no hash of this cost"
    );
    Ok(())
}

/// Uses a token once a second, and then lets it expire.
async fn check_token_expiry(ttl_flag: &str, uses: usize) -> Result<()> {
    let flags = [ttl_flag, "--bcrypt-cost=4"];
    let cluster = Cluster::start(&member(Engine::Memory, &flags)).await?;
    let clients = cluster.clients(0).await?;
    enable_auth(&clients).await?;
    let token = authenticate(&clients, "ann").await?;
    let mut kv = clients.kv.clone();
    for _ in 0..uses {
        tokio::time::sleep(Duration::from_secs(1)).await;
        kv.range(with(&token, get("a"))).await?;
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    let rejection = kv.range(with(&token, get("a"))).await.err();
    let rejection = rejection.context("the token is still valid")?;
    ensure!(rejection.code() == Code::Unauthenticated, "{rejection:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_expires_after_its_ttl() -> Result<()> {
    check_token_expiry("--auth-token-ttl=2", 0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_each_use_of_a_token_restarts_its_ttl() -> Result<()> {
    check_token_expiry("--auth-token-ttl=2", 3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_survives_a_rolling_restart() -> Result<()> {
    let mut cluster = Cluster::start(&three_members(&["--bcrypt-cost=4"])).await?;
    let clients = cluster.clients(0).await?;
    enable_auth(&clients).await?;
    let token = authenticate(&clients, "ann").await?;
    for index in 0..3 {
        let mut before = cluster.clients(index).await?.kv;
        before.range(with(&token, get("a"))).await?;
        cluster.member(index).stop().await?;
        cluster.member(index).start().await?;
        let mut after = cluster.clients(index).await?.kv;
        after.range(with(&token, get("a"))).await?;
    }
    Ok(())
}

/// Returns the median duration of a read while passwords are checked, and the duration of one check.
async fn read_beside_password_checks() -> Result<(Duration, Duration)> {
    // Each step doubles the time: this takes a good part of a second.
    let cluster = Cluster::start(&member(Engine::Memory, &["--bcrypt-cost=12"])).await?;
    let clients = cluster.clients(0).await?;
    enable_auth(&clients).await?;
    let started = Instant::now();
    let token = authenticate(&clients, "ann").await?;
    let authentication = started.elapsed();
    let mut authentications = JoinSet::new();
    for _ in 0..50 {
        let clients = clients.clone();
        authentications.spawn(async move { authenticate(&clients, "ann").await });
    }
    let mut durations = Vec::new();
    for _ in 0..200 {
        let started = Instant::now();
        let mut kv = clients.kv.clone();
        kv.range(with(&token, get("a"))).await?;
        durations.push(started.elapsed());
    }
    while let Some(result) = authentications.try_join_next() {
        result??;
    }
    ensure!(
        !authentications.is_empty(),
        "the password checks finished before the reads"
    );
    durations.sort_unstable();
    Ok((durations[durations.len() / 2], authentication))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checking_a_password_does_not_delay_other_requests() -> Result<()> {
    read_beside_password_checks().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_reads_are_fast_while_passwords_are_checked() -> Result<()> {
    let (median, authentication) = read_beside_password_checks().await?;
    ensure!(
        median < authentication / 10,
        "a read takes {median:?} beside passwords that take {authentication:?}"
    );
    Ok(())
}

/// Watches `a`, with the token if one is given.
async fn watch(clients: &Clients, token: Option<&str>) -> Result<Streaming<WatchResponse>> {
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(watch_prefix("a"))),
    };
    let requests = futures::stream::iter([request]);
    let request = match token {
        Some(token) => with(token, requests),
        None => Request::new(requests),
    };
    let mut responses = clients.watch.clone().watch(request).await?.into_inner();
    let created = responses.message().await?.context("a response")?;
    ensure!(created.created && !created.canceled, "{created:?}");
    Ok(responses)
}

async fn expect_permission_denied(watch: &mut Streaming<WatchResponse>) -> Result<()> {
    let response = tokio::time::timeout(Duration::from_secs(60), watch.message()).await;
    let response = response
        .context("the watch is not canceled")??
        .context("a response")?;
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    ensure!(
        response.canceled && response.cancel_reason == reason,
        "{response:?}"
    );
    ensure!(response.events.is_empty(), "{response:?}");
    Ok(())
}

async fn expect_event(watch: &mut Streaming<WatchResponse>) -> Result<()> {
    let response = watch.message().await?.context("an event")?;
    ensure!(response.events.len() == 1, "{response:?}");
    Ok(())
}

/// The ways in which `ann` loses her permission.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Revocation {
    RevokePermission,
    RevokeRole,
    DeleteUser,
    DeleteRole,
}

impl Revocation {
    async fn apply(self, auth: &mut AuthClient<Channel>, root: &str) -> Result<()> {
        let (name, role) = ("ann".to_owned(), "ann".to_owned());
        match self {
            Self::RevokePermission => {
                let revoke = AuthRoleRevokePermissionRequest {
                    role,
                    key: "a".into(),
                    range_end: "b".into(),
                };
                auth.role_revoke_permission(with(root, revoke)).await?;
            }
            Self::RevokeRole => {
                let revoke = AuthUserRevokeRoleRequest { name, role };
                auth.user_revoke_role(with(root, revoke)).await?;
            }
            Self::DeleteUser => {
                let delete = AuthUserDeleteRequest { name };
                auth.user_delete(with(root, delete)).await?;
            }
            Self::DeleteRole => {
                let delete = AuthRoleDeleteRequest { role };
                auth.role_delete(with(root, delete)).await?;
            }
        }
        Ok(())
    }

    /// Lets `ann` read `a` again.
    async fn undo(self, auth: &mut AuthClient<Channel>, root: &str) -> Result<()> {
        if self == Self::DeleteUser {
            auth.user_add(with(root, add_user("ann"))).await?;
        }
        if self == Self::DeleteRole {
            auth.role_add(with(root, add_role("ann"))).await?;
        }
        if matches!(self, Self::RevokePermission | Self::DeleteRole) {
            let grant = grant_to_ann(Type::Read);
            auth.role_grant_permission(with(root, grant)).await?;
        }
        if self != Self::RevokePermission {
            auth.user_grant_role(with(root, grant_role("ann"))).await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_is_canceled_when_its_permission_is_revoked() -> Result<()> {
    let cluster = Cluster::start(&three_members(&["--bcrypt-cost=4"])).await?;
    let clients = cluster.clients(0).await?;
    // Permissions are changed at another member than the one that serves the watch.
    let watcher = cluster.clients(1).await?;
    let (mut auth, mut kv) = (clients.auth.clone(), clients.kv.clone());
    let mut anonymous = watch(&watcher, None).await?;
    enable_auth(&clients).await?;
    expect_permission_denied(&mut anonymous).await?;

    let root = authenticate(&clients, "root").await?;
    let mut root_watch = watch(&watcher, Some(&root)).await?;
    for revocation in [
        Revocation::RevokePermission,
        Revocation::RevokeRole,
        Revocation::DeleteUser,
        Revocation::DeleteRole,
    ] {
        let ann = authenticate(&clients, "ann").await?;
        let mut stream = watch(&watcher, Some(&ann)).await?;
        // A change that does not concern the watch does not cancel it.
        let unrelated_role = add_role(&format!("unrelated {revocation:?}"));
        auth.role_add(with(&root, unrelated_role)).await?;
        kv.put(with(&root, put("a", "1"))).await?;
        expect_event(&mut stream).await?;
        revocation.apply(&mut auth, &root).await?;
        kv.put(with(&root, put("a", "2"))).await?;
        let denied = expect_permission_denied(&mut stream).await;
        denied.with_context(|| format!("{revocation:?}"))?;
        revocation.undo(&mut auth, &root).await?;
    }

    // A watch continues when authentication is disabled.
    let ann = authenticate(&clients, "ann").await?;
    let mut stream = watch(&watcher, Some(&ann)).await?;
    kv.put(with(&root, put("a", "1"))).await?;
    expect_event(&mut stream).await?;
    auth.auth_disable(with(&root, AuthDisableRequest {}))
        .await?;
    kv.put(put("a", "2")).await?;
    expect_event(&mut stream).await?;
    for _ in 0..10 {
        expect_event(&mut root_watch).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_tokens_are_rejected_after_their_key_was_replaced() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let key = directory.path().join("secret");
    fs::write(&key, "one secret")?;
    let token = format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={}",
        key.display()
    );
    let flags = [token.as_str(), "--bcrypt-cost=4"];
    let mut cluster = Cluster::start(&member(Engine::Memory, &flags)).await?;
    let api = cluster.clients(0).await?;
    enable_auth(&api).await?;
    let old_token = authenticate(&api, "ann").await?;
    ensure!(
        old_token.split('.').count() == 3,
        "no JSON web token: {old_token}"
    );
    api.kv.clone().range(with(&old_token, get("a"))).await?;
    // The token contains its user, so it remains valid after a restart.
    cluster.member(0).stop().await?;
    cluster.member(0).start().await?;
    let api = cluster.clients(0).await?;
    api.kv.clone().range(with(&old_token, get("a"))).await?;
    fs::write(&key, "another secret")?;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let rejection = api.kv.clone().range(with(&old_token, get("a"))).await.err();
    let rejection = rejection.context("the old key is still accepted")?;
    ensure!(rejection.code() == Code::Unauthenticated, "{rejection:?}");
    let new_token = authenticate(&api, "ann").await?;
    api.kv.clone().range(with(&new_token, get("a"))).await?;
    Ok(())
}
