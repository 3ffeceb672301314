//! The gRPC proxy as the operator starts it for `tls.client.passwordPort`.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt as _, stream};
use metastore_harness::{Clients, Cluster, Engine, Port, Process, connect};
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, SnapshotRequest, WatchRequest,
};
use metastore_proto::requests::{get, put, watch_prefix};
use tokio::time::timeout;

use crate::auth::{authenticate, enable_auth, with};
use crate::member;

const TIMEOUT: Duration = Duration::from_secs(60);

fn expect_refusal(response: impl std::fmt::Debug) -> Result<()> {
    let text = format!("{response:?}");
    ensure!(text.contains("while authentication is disabled"), "{text}");
    Ok(())
}

async fn expect_closed(clients: &mut Clients) -> Result<()> {
    expect_refusal(clients.kv.range(get("a")).await)?;
    expect_refusal(clients.kv.put(put("a", "open")).await)?;
    expect_refusal(clients.auth.auth_enable(AuthEnableRequest {}).await)?;
    match clients.maintenance.snapshot(SnapshotRequest {}).await {
        Ok(parts) => expect_refusal(parts.into_inner().message().await),
        Err(status) => expect_refusal(status),
    }
}

#[tokio::test]
async fn the_password_port_serves_only_while_authentication_is_enabled() -> Result<()> {
    let cluster = Cluster::start(&member(Engine::Memory, &["--bcrypt-cost=4"])).await?;
    let (url, port) = (cluster.members()[0].client_url(), Port::reserve()?);
    let mut command = Command::new(cluster.target().binary()?);
    command
        .args(["grpc-proxy", "start", &format!("--endpoints={url}")])
        .arg(format!("--listen-addr=127.0.0.1:{}", port.number()))
        .env("METASTORE_PROXY_REQUIRE_AUTH", "true");
    let log = cluster.directory().join("proxy.log");
    let mut proxy = Process::spawn("gRPC proxy", &mut command, &log)?;
    proxy.wait_for_text("started gRPC proxy", TIMEOUT).await?;
    let mut direct = cluster.clients(0).await?;
    let mut proxied = Clients::new(connect(&port.url()).await?);
    expect_closed(&mut proxied).await?;

    enable_auth(&direct).await?;
    let root = authenticate(&proxied, "root").await?;
    proxied.kv.put(with(&root, put("a", "1"))).await?;
    let mut create = watch_prefix("a");
    create.start_revision = 1;
    let request_union = Some(RequestUnion::CreateRequest(create));
    let requests = stream::iter([WatchRequest { request_union }]).chain(stream::pending());
    let mut watch = proxied
        .watch
        .watch(with(&root, requests))
        .await?
        .into_inner();
    for events in [0, 1] {
        let response = timeout(TIMEOUT, watch.message()).await??;
        ensure!(response.is_some_and(|response| response.events.len() == events));
    }

    direct
        .auth
        .auth_disable(with(&root, AuthDisableRequest {}))
        .await?;
    direct.kv.put(put("a", "2")).await?;
    expect_closed(&mut proxied).await?;
    expect_refusal(timeout(TIMEOUT, watch.message()).await?)?;

    direct.auth.auth_enable(AuthEnableRequest {}).await?;
    let root = authenticate(&proxied, "root").await?;
    proxied.kv.put(with(&root, put("a", "3"))).await?;
    Ok(())
}
