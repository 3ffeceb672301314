//! Passwords and tokens do not appear in anything that a member writes, returns to other clients or exports.

use std::fs;

use anyhow::{Context, Result, ensure};
use metastore_harness::{Clients, Cluster, Collector, Engine};
use metastore_proto::etcdserverpb::{
    AuthUserChangePasswordRequest, AuthenticateRequest, SnapshotRequest,
};
use metastore_proto::requests::get;

use crate::auth::{authenticate, enable_auth, is_stored, with};
use crate::member;

/// Returns the secret part of a token. A simple token starts with it, and a signed token ends with its signature.
fn secret_part(token: &str) -> String {
    let parts: Vec<_> = token.split('.').collect();
    let position = if parts.len() == 3 { 2 } else { 0 };
    parts[position].to_owned()
}

/// Authenticates over the JSON gateway.
async fn authenticate_as_json(url: &str, name: &str) -> Result<String> {
    let body = format!(r#"{{"name":"{name}","password":"{name}'s secret"}}"#);
    let response = metastore_harness::post(url, "/v3/auth/authenticate", &[], &body).await?;
    let token = response
        .body
        .split_once(r#""token":""#)
        .context("a token")?
        .1;
    Ok(token.trim_end_matches("\"}").to_owned())
}

/// Returns a complete snapshot as a client receives it.
async fn snapshot(clients: &Clients, root: &str) -> Result<Vec<u8>> {
    let mut maintenance = clients.maintenance.clone();
    let parts = maintenance.snapshot(with(root, SnapshotRequest {})).await?;
    let (mut parts, mut snapshot) = (parts.into_inner(), Vec::new());
    while let Some(part) = parts.message().await? {
        snapshot.extend(part.blob);
    }
    Ok(snapshot)
}

/// Uses passwords in all kinds of requests. Returns the tokens that were issued for them.
async fn use_secrets(cluster: &Cluster) -> Result<Vec<String>> {
    let clients = cluster.clients(0).await?;
    enable_auth(&clients).await?;
    let token = authenticate(&clients, "ann").await?;
    let json_token = authenticate_as_json(cluster.members()[0].client_url(), "ann").await?;
    let mut auth = clients.auth.clone();
    let change = AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        password: "ann's other secret".to_owned(),
        ..Default::default()
    };
    let root = authenticate(&clients, "root").await?;
    auth.user_change_password(with(&root, change)).await?;
    let wrong_password = AuthenticateRequest {
        name: "ann".to_owned(),
        password: "ann's wrong secret".to_owned(),
    };
    ensure!(auth.authenticate(wrong_password).await.is_err());
    let stale_read = clients.kv.clone().range(with(&token, get("a"))).await;
    ensure!(stale_read.is_err(), "the token of another password");
    Ok(vec![token, json_token, root])
}

/// Fails if a secret appears in the files, the responses or the exported traces of a member.
async fn check_for_secrets(engine: Engine, tokens: &str) -> Result<()> {
    let (collector, address) = Collector::start().await?;
    let flags = [
        "--bcrypt-cost=4",
        "--log-level=debug",
        "--metrics=extensive",
        "--warning-unary-request-duration=1ns",
        "--enable-distributed-tracing",
        "--distributed-tracing-sampling-rate=1000000",
        &format!("--distributed-tracing-address={address}"),
        tokens,
    ];
    let mut cluster = Cluster::start(&member(engine, &flags)).await?;
    let tokens = use_secrets(&cluster).await?;
    let api = cluster.clients(0).await?;
    let root = authenticate(&api, "root").await?;
    let snapshot = snapshot(&api, &root).await?;
    let url = cluster.members()[0].client_url().to_owned();
    let metrics = metastore_harness::get(&url, "/metrics").await?.body;
    // The stop flushes the state and exports the last spans.
    cluster.member(0).stop().await?;
    let spans = format!("{:?}", collector.take());
    ensure!(spans.contains("etcdserverpb.Auth/Authenticate"), "{spans}");
    let contains =
        |bytes: &[u8], pattern: &[u8]| bytes.windows(pattern.len()).any(|found| found == pattern);
    let secrets = tokens.iter().chain([&root]).map(|token| secret_part(token));
    for secret in secrets.chain([" secret".to_owned()]) {
        for (source, bytes) in [
            ("a metric", metrics.as_bytes()),
            ("a span", spans.as_bytes()),
            ("the snapshot", &snapshot[..]),
        ] {
            ensure!(
                !contains(bytes, secret.as_bytes()),
                "{source} contains {secret}"
            );
        }
        let stored = is_stored(cluster.directory(), secret.as_bytes())?;
        ensure!(!stored, "a file contains {secret}");
    }
    ensure!(contains(&snapshot, b"$2a$04$"), "the hash is missing");
    ensure!(is_stored(cluster.directory(), b"$2a$04$")?);
    ensure!(is_stored(cluster.directory(), b"request stats")?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_and_tokens_are_never_written() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let key = directory.path().join("key");
    fs::write(&key, "what signs")?;
    let signed_tokens = format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={}",
        key.display()
    );
    for engine in [Engine::Memory, Engine::RocksDb] {
        for tokens in ["--auth-token=simple", &signed_tokens] {
            let result = check_for_secrets(engine, tokens).await;
            result.with_context(|| format!("{engine:?} with {tokens}"))?;
        }
    }
    Ok(())
}

/// All HTTP endpoints of the client port except those that record a profile.
const PATHS: [&str; 10] = [
    "/metrics",
    "/health",
    "/livez?verbose",
    "/readyz?verbose",
    "/version",
    "/debug/vars",
    "/debug/pprof/",
    "/debug/pprof/cmdline",
    "/debug/pprof/goroutine",
    "/debug/pprof/threadcreate",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_in_flags_and_variables_are_never_shown() -> Result<()> {
    const SECRET: &str = "swordfish";
    let flags = [
        "--enable-pprof",
        "--log-level=debug",
        "--metrics=extensive",
        "--discovery-password",
        SECRET,
    ];
    let mut spec = member(Engine::Memory, &flags);
    // Images of etcd set the second variable, which is not a flag of etcd.
    let variables = ["ETCD_DISCOVERY_USER", "ETCD_ROOT_PASSWORD"];
    spec.environment = variables
        .map(|name| (name.to_owned(), format!("user:{SECRET}")))
        .into();
    let mut cluster = Cluster::start(&spec).await?;
    let (client, peer) = {
        let member = &cluster.members()[0];
        (member.client_url().to_owned(), member.peer_url().to_owned())
    };
    let paths = PATHS.map(|path| (&client, path));
    for (url, path) in paths
        .into_iter()
        .chain([(&peer, "/members"), (&peer, "/version")])
    {
        let response = metastore_harness::get(url, path).await?;
        ensure!(response.status == 200, "{path}: {response:?}");
        ensure!(!response.body.contains(SECRET), "{path}: {}", response.body);
        let has_flags = ["/debug/vars", "/debug/pprof/cmdline"].contains(&path);
        let is_named = response.body.contains("--discovery-password");
        ensure!(has_flags == is_named, "{path}: {}", response.body);
    }
    cluster.member(0).stop().await?;
    let directory = cluster.directory();
    for name in variables.into_iter().chain(["--discovery-password"]) {
        ensure!(
            is_stored(directory, name.as_bytes())?,
            "{name} is not logged"
        );
    }
    ensure!(
        !is_stored(directory, SECRET.as_bytes())?,
        "a file contains the secret"
    );
    Ok(())
}
