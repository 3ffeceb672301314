//! Clients of a waiting member keep their identity. The certificates of the members belong to users with the role `root`.

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_harness::requests::{get, prefix_end, put};
use metastore_harness::{
    Clients, Cluster, Spec, Target, common_name, connect_tls, retry, server_certificate,
};
use metastore_proto::authpb::permission::Type;
use metastore_proto::authpb::{Permission, UserAddOptions};
use metastore_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest,
};
use tonic::{Code, Request};

use super::{
    WAIT, add_metrics_port, switch_and_forward, switch_and_start, wait_for_log, wait_for_probe,
};

/// A user and a role, which can use the keys with this prefix.
const ALICE: &str = "alice";
const SECRET: &str = "secret";

/// Starts etcd with TLS and with users, but does not enable authentication.
pub(super) async fn start_with_users() -> Result<Cluster> {
    let spec = Spec::new(Target::Etcd, 3).with_flags([STABLE_LEADER]);
    let cluster = Cluster::start(&spec.with_client_tls().with_peer_tls()).await?;
    let mut auth = cluster.clients(1).await?.auth;
    for name in ["root", ALICE].map(str::to_owned) {
        auth.role_add(AuthRoleAddRequest { name }).await?;
    }
    let permission = Permission {
        perm_type: Type::Readwrite.into(),
        key: ALICE.into(),
        range_end: prefix_end(ALICE),
    };
    let (name, perm) = (ALICE.to_owned(), Some(permission));
    auth.role_grant_permission(AuthRoleGrantPermissionRequest { name, perm })
        .await?;
    for user in ["root", "m1", "m2", "m3", ALICE].map(str::to_owned) {
        let addition = AuthUserAddRequest {
            name: user.clone(),
            options: Some(UserAddOptions { no_password: true }),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(addition).await?;
        let role = if user == ALICE { ALICE } else { "root" }.to_owned();
        auth.user_grant_role(AuthUserGrantRoleRequest { user, role })
            .await?;
    }
    Ok(cluster)
}

/// Connects to a member with a certificate of this user.
async fn connect(cluster: &Cluster, index: usize, user: &str) -> Result<Clients> {
    let ca = cluster.ca().context("no CA")?;
    let identity = ca.issue(user, &[])?;
    let url = cluster.members()[index].client_url();
    let channel = retry(WAIT, async || connect_tls(url, ca, Some(&identity)).await);
    Ok(Clients::new(channel.await?))
}

/// Enables authentication, and waits until the second and the third member have applied that.
pub(super) async fn enable_authentication(cluster: &Cluster) -> Result<()> {
    let mut second = connect(cluster, 1, "root").await?;
    let mut third = connect(cluster, 2, "root").await?;
    second.auth.auth_enable(AuthEnableRequest {}).await?;
    retry(WAIT, async || Ok(third.kv.range(get(SECRET)).await?)).await?;
    Ok(())
}

/// Returns the name in the certificate that clients of the first member see.
async fn presented_name(cluster: &Cluster) -> Result<String> {
    let identity = cluster.ca().context("no CA")?.issue(ALICE, &[])?;
    let url = cluster.members()[0].client_url();
    common_name(&retry(WAIT, async || server_certificate(url, &identity).await).await?)
}

/// Waits until the first member terminates TLS itself.
async fn wait_for_own_certificate(cluster: &Cluster) -> Result<()> {
    let is_own = async || Ok(presented_name(cluster).await? == "m1");
    metastore_harness::eventually("clients see the certificate of another member", is_own).await
}

async fn expect_logged_rejection(cluster: &mut Cluster) -> Result<()> {
    let ca = cluster.ca().context("no CA")?;
    let expired = ca.issue_expired("expired", &[])?;
    // In TLS 1.3 the client finishes its handshake before the server rejects it.
    let _connection = connect_tls(cluster.members()[0].client_url(), ca, Some(&expired)).await;
    wait_for_log(cluster.member(0), "certificate has expired").await
}

/// Sends requests that only `root` may send, also with empty tokens. None must succeed.
async fn expect_no_root_permissions(clients: &mut Clients) -> Result<()> {
    let read = clients.kv.range(get(SECRET)).await;
    ensure!(read.is_err(), "{read:?}");
    for header in ["token", "authorization"] {
        let mut request = Request::new(put(SECRET, "overwritten"));
        request.metadata_mut().insert(header, "".parse()?);
        let written = clients.kv.put(request).await;
        ensure!(written.is_err(), "a put with an empty {header} succeeded");
    }
    let users = clients.auth.user_list(AuthUserListRequest {}).await;
    ensure!(users.is_err(), "{users:?}");
    Ok(())
}

/// Waits until the client has the permissions of Alice, and checks that it has no others at any time.
async fn wait_for_permissions_of_alice(clients: &mut Clients) -> Result<()> {
    retry(WAIT, async || {
        if let Err(error) = expect_no_root_permissions(clients).await {
            return Ok(Err(error));
        }
        clients.kv.put(put(ALICE, "")).await?;
        let denied = clients.kv.range(get(SECRET)).await.err();
        let code = denied.as_ref().map(tonic::Status::code);
        ensure!(code == Some(Code::PermissionDenied), "{denied:?}");
        Ok(Ok(()))
    })
    .await?
}

#[tokio::test]
async fn tls_passes_unchanged_until_the_member_starts() -> Result<()> {
    let mut cluster = start_with_users().await?;
    enable_authentication(&cluster).await?;
    let metrics_port = add_metrics_port(cluster.member(0))?;
    switch_and_forward(cluster.member(0)).await?;
    for path in ["/livez", "/readyz", "/health", "/metrics"] {
        wait_for_probe(&metrics_port.url(), path, 200).await?;
    }
    ensure!(presented_name(&cluster).await? != "m1");
    let mut alice = connect(&cluster, 0, ALICE).await?;
    wait_for_permissions_of_alice(&mut alice).await?;
    expect_no_root_permissions(&mut connect(&cluster, 0, "unknown").await?).await?;

    switch_and_start(cluster.member(1)).await?;
    wait_for_permissions_of_alice(&mut alice).await?;
    wait_for_own_certificate(&cluster).await
}

#[tokio::test]
async fn authentication_can_be_enabled_while_a_member_waits() -> Result<()> {
    let mut cluster = start_with_users().await?;
    switch_and_forward(cluster.member(0)).await?;
    wait_for_own_certificate(&cluster).await?;
    expect_logged_rejection(&mut cluster).await?;
    let mut alice = connect(&cluster, 0, ALICE).await?;
    retry(WAIT, async || Ok(alice.kv.put(put(SECRET, "")).await?)).await?;
    // The pause keeps the member from learning of the change long before it receives the next request.
    cluster.member(0).pause()?;
    enable_authentication(&cluster).await?;
    cluster.member(0).resume()?;
    wait_for_permissions_of_alice(&mut alice).await?;
    ensure!(presented_name(&cluster).await? != "m1");
    Ok(())
}
