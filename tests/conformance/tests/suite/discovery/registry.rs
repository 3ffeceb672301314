//! Members that register under a token in another cluster of etcd or MetaStore.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{prefix, put};
use metastore_conformance::{expect, runtime, start_cluster, time_limit};
use metastore_harness::{Cluster, Engine, Exit, Metrics, Spec, Target, eventually};
use metastore_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{TIMEOUT, all_targets, check_membership, exit_and_errors, prepare_members};

/// Log message of a member whose discovery fails.
const IN_VAIN: &str = "retry connecting to discovery service";
const WAITING: &str = "waiting for peers from discovery service";
const COMPLETE: &str = "found all needed peers from discovery service";

/// Starts a cluster for the registry.
async fn registry(target: Target) -> Result<Cluster> {
    start_cluster(&Spec::new(target, 1).with_flags(["--bcrypt-cost=4"])).await
}

/// Writes the size of a new cluster under a token.
async fn write_size(registry: &Cluster, token: &str, size: &str) -> Result<()> {
    let mut kv = registry.clients(0).await?.kv;
    kv.put(put(
        format!("/_etcd/registry/{token}/_config/size"),
        size.to_owned(),
    ))
    .await?;
    Ok(())
}

/// Returns the keys and values of the members that have registered under a token.
async fn registered(registry: &Cluster, token: &str) -> Result<Vec<(String, String)>> {
    let mut kv = registry.clients(0).await?.kv;
    let request = prefix(&format!("/_etcd/registry/{token}/members/"));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let kvs = kv.range(request).await?.into_inner().kvs.into_iter();
    Ok(kvs
        .map(|pair| (text(&pair.key), text(&pair.value)))
        .collect())
}

/// Returns the flags of a member that uses the first member of `registry`.
fn registry_flags(registry: &Cluster, token: &str) -> [String; 4] {
    let endpoint = registry.members()[0].client_url();
    [
        format!("--discovery-endpoints={endpoint}"),
        format!("--discovery-token={token}"),
        // The default timeouts are too short for a busy machine.
        "--discovery-dial-timeout=60s".to_owned(),
        "--discovery-request-timeout=60s".to_owned(),
    ]
}

#[test]
fn members_discover_each_other_in_a_registry_up_to_its_size() -> Result<()> {
    let metastore = Target::MetaStore(Engine::Memory);
    let mut pairs: Vec<_> = all_targets()?
        .into_iter()
        .map(|target| (Target::Etcd, target))
        .collect();
    // Also members of etcd with a registry in MetaStore.
    pairs.push((metastore, Target::Etcd));
    runtime()?.block_on(async {
        for (registry_target, target) in pairs {
            let registry = registry(registry_target).await?;
            write_size(&registry, "t", "3").await?;
            let flags = registry_flags(&registry, "t");
            let mut cluster = prepare_members(&Spec::new(target, 4).with_flags(&flags))?;
            cluster.start_members(0..3).await?;
            let members = &cluster.members()[..3];
            let urls: Vec<_> = members
                .iter()
                .map(|member| member.peer_url().to_owned())
                .collect();
            check_membership(&cluster, &urls, "t").await?;
            let mut expected: Vec<_> = members
                .iter()
                .map(|member| {
                    let id = metastore_harness::member_id(&[member.peer_url()], "t");
                    let key = format!("/_etcd/registry/t/members/{id:x}");
                    (key, format!("{}={}", member.name(), member.peer_url()))
                })
                .collect();
            expected.sort();
            expect("registered", &registered(&registry, "t").await?, &expected)?;
            cluster.member(3).launch()?;
            let rejection = exit_and_errors(cluster.member(3).process()?).await?;
            let text = "failed to join discovery cluster (discovery: cluster is full)";
            expect("refused", rejection, (Exit::Code(1), vec![text.to_owned()]))?;
            expect("registered", registered(&registry, "t").await?.len(), 3)?;
            // A member with data does not use the registry.
            drop(registry);
            cluster.member(0).stop().await?;
            cluster.member(0).start().await?;
            check_membership(&cluster, &urls, "t").await?;
        }
        Ok(())
    })
}

#[test]
fn a_token_without_a_size_is_rejected() -> Result<()> {
    runtime()?.block_on(async {
        let registry = registry(Target::Etcd).await?;
        for (token, text) in [
            ("none", "discovery: size key not found"),
            ("0", "discovery: size key is bad"),
            ("three", "discovery: size key is bad"),
        ] {
            if token != "none" {
                write_size(&registry, token, token).await?;
            }
            for target in all_targets()? {
                let flags = registry_flags(&registry, token);
                let mut cluster = prepare_members(&Spec::new(target, 1).with_flags(&flags))?;
                cluster.member(0).launch()?;
                let rejection = exit_and_errors(cluster.member(0).process()?).await?;
                let text = format!("failed to join discovery cluster ({text})");
                expect("refused", rejection, (Exit::Code(1), vec![text]))?;
                expect("registered", registered(&registry, token).await?.len(), 0)?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_member_that_waits_for_others_can_be_stopped() -> Result<()> {
    runtime()?.block_on(async {
        let registry = registry(Target::Etcd).await?;
        for (index, target) in all_targets()?.into_iter().enumerate() {
            let token = index.to_string();
            write_size(&registry, &token, "2").await?;
            let flags = registry_flags(&registry, &token);
            let mut cluster = prepare_members(&Spec::new(target, 1).with_flags(&flags))?;
            cluster.member(0).launch()?;
            let process = cluster.member(0).process()?;
            process.wait_for_text(WAITING, TIMEOUT).await?;
            let started = Instant::now();
            expect("ending", cluster.member(0).stop().await?, Exit::Signal(15))?;
            ensure!(
                started.elapsed() < time_limit(Duration::from_secs(5)),
                "{:?}",
                started.elapsed()
            );
        }
        Ok(())
    })
}

/// Starts a single member with these flags. Returns whether it has started; otherwise its discovery fails.
async fn becomes_ready(
    target: Target,
    environment: &[(String, String)],
    flags: &[String],
) -> Result<bool> {
    let mut spec = Spec::new(target, 1).with_flags(flags);
    spec.environment.extend(environment.iter().cloned());
    let mut cluster = prepare_members(&spec)?;
    cluster.member(0).launch()?;
    let process = cluster.member(0).process()?;
    let is_result =
        |line: &str| line.contains("ready to serve client requests") || line.contains(IN_VAIN);
    let line = process.wait_for_line(is_result, TIMEOUT).await?;
    Ok(!line.contains(IN_VAIN))
}

#[test]
fn a_registry_with_tls_uses_the_certificates_of_the_flags() -> Result<()> {
    runtime()?.block_on(async {
        let mtls = start_cluster(&Spec::new(Target::Etcd, 1).with_client_tls()).await?;
        let tls = ["--trusted-ca-file=", "--client-cert-auth=false"];
        let tls = Spec::new(Target::Etcd, 1).with_client_tls().with_flags(tls);
        let tls = start_cluster(&tls).await?;
        let file = |cluster: &Cluster| -> Result<String> {
            let ca = cluster.ca().context("a CA")?;
            Ok(ca.file().display().to_string())
        };
        let (mtls_ca, tls_ca) = (file(&mtls)?, file(&tls)?);
        let client = mtls.ca().context("a CA")?.issue("client", &["client"])?;
        let cacert = |file: &str| format!("--discovery-cacert={file}");
        let cert = format!("--discovery-cert={}", client.certificate_file.display());
        let key = format!("--discovery-key={}", client.key_file.display());
        let skip = "--discovery-insecure-skip-tls-verify".to_owned();
        let secure = "--discovery-insecure-transport=false".to_owned();
        let system_cas = |file: &str, directory: &str| {
            let variables = [("SSL_CERT_FILE", file), ("SSL_CERT_DIR", directory)];
            variables.map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let dir = Path::new(&tls_ca).parent().context("a directory")?;
        let file = &system_cas(&tls_ca, "");
        let directory = &system_cas("/nope", &dir.display().to_string());
        let no_cas = &system_cas("/nope", "/nope");
        let mut number = 0;
        for target in all_targets()? {
            let identity = vec![cacert(&mtls_ca), cert.clone(), key.clone()];
            let cases = [
                (&mtls, file, identity, true),
                (&mtls, file, vec![cacert(&mtls_ca)], false),
                (&tls, file, vec![cacert(&tls_ca)], true),
                (&tls, file, vec![cacert(&mtls_ca)], false),
                (&tls, file, vec![cacert(&mtls_ca), skip.clone()], true),
                // CAs of the system, and an address without a scheme.
                (&tls, file, vec![secure.clone()], true),
                (&tls, directory, vec![secure.clone()], true),
                (&tls, no_cas, vec![secure.clone()], false),
                (&tls, file, vec![], false),
            ];
            for (registry, environment, flags, expected) in cases {
                number += 1;
                let token = number.to_string();
                write_size(registry, &token, "1").await?;
                let endpoint = registry.members()[0]
                    .client_url()
                    .trim_start_matches("https://");
                // A successful request can be slow if the machine is busy.
                let request_timeout = if expected { "60s" } else { "1s" };
                let mut discovery_flags = vec![
                    format!("--discovery-endpoints={endpoint}"),
                    format!("--discovery-token={token}"),
                    format!("--discovery-request-timeout={request_timeout}"),
                ];
                discovery_flags.extend(flags.iter().cloned());
                let is_ready = becomes_ready(target, environment, &discovery_flags).await?;
                ensure!(is_ready == expected, "{target} with {flags:?}: {is_ready}");
            }
        }
        Ok(())
    })
}

/// Enables authentication with the user root, whose password is `secret`.
async fn enable_auth(cluster: &Cluster) -> Result<()> {
    let mut auth = cluster.clients(0).await?.auth;
    let root = || "root".to_owned();
    let user = AuthUserAddRequest {
        name: root(),
        password: "secret".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await?;
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    auth.user_grant_role(grant).await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    Ok(())
}

#[test]
fn a_registry_with_authentication_requires_a_user() -> Result<()> {
    runtime()?.block_on(async {
        let registry = registry(Target::Etcd).await?;
        for token in 0..12 {
            write_size(&registry, &token.to_string(), "1").await?;
        }
        enable_auth(&registry).await?;
        let mut tokens = 0..12;
        for target in all_targets()? {
            for (user, password, expected) in [
                ("--discovery-user=root", "--discovery-password=secret", true),
                ("--discovery-user=", "--discovery-password=secret", false),
                ("--discovery-user=root", "--discovery-password=", false),
            ] {
                let token = tokens.next().context("a token")?.to_string();
                let mut flags = registry_flags(&registry, &token).to_vec();
                flags.extend([user.to_owned(), password.to_owned()]);
                let is_ready = becomes_ready(target, &[], &flags).await?;
                ensure!(
                    is_ready == expected,
                    "{target} with {user} {password}: {is_ready}"
                );
            }
            let token = tokens.next().context("a token")?.to_string();
            let mut flags = registry_flags(&registry, &token).to_vec();
            flags
                .extend(["--discovery-user=root", "--discovery-password=wrong"].map(str::to_owned));
            let mut cluster = prepare_members(&Spec::new(target, 1).with_flags(&flags))?;
            cluster.member(0).launch()?;
            let (exit, errors) = exit_and_errors(cluster.member(0).process()?).await?;
            expect("ending", exit, Exit::Code(1))?;
            let text = "etcdserver: authentication failed, invalid user ID or password";
            ensure!(
                errors.len() == 1 && errors[0].contains(text),
                "{target}: {errors:?}"
            );
        }
        Ok(())
    })
}

#[test]
fn an_unresponsive_registry_is_retried_after_the_configured_timeouts() -> Result<()> {
    runtime()?.block_on(async {
        let unresponsive = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("--discovery-endpoints={}", unresponsive.local_addr()?);
        let common = [endpoint, "--discovery-token=t".to_owned()];
        for target in all_targets()? {
            let start = |flags: &[&str]| -> Result<Cluster> {
                let spec = Spec::new(target, 1).with_flags(&common);
                let mut cluster = prepare_members(&spec.with_flags(flags.iter().copied()))?;
                cluster.member(0).launch()?;
                Ok(cluster)
            };
            let started = Instant::now();
            let mut short_request_timeout = start(&["--discovery-request-timeout=1s"])?;
            let mut long_request_timeout = start(&["--discovery-request-timeout=1h"])?;
            // The authentication of a user is not retried.
            let user = ["--discovery-user=a", "--discovery-password=b"];
            let mut short_dial_timeout =
                start(&[&user[..], &["--discovery-dial-timeout=1s"]].concat())?;
            let mut long_dial_timeout =
                start(&[&user[..], &["--discovery-dial-timeout=1h"]].concat())?;
            let process = short_request_timeout.member(0).process()?;
            process.wait_for_text(IN_VAIN, TIMEOUT).await?;
            let (exit, errors) = exit_and_errors(short_dial_timeout.member(0).process()?).await?;
            expect("ending", exit, Exit::Code(1))?;
            let text = "failed to join discovery cluster (context deadline exceeded)";
            expect("errors", errors, vec![text.to_owned()])?;
            ensure!(
                started.elapsed() >= Duration::from_secs(1),
                "{:?}",
                started.elapsed()
            );
            let lines = long_request_timeout.member(0).process()?.lines();
            ensure!(
                !lines.iter().any(|line| line.contains(IN_VAIN)),
                "{lines:?}"
            );
            ensure!(
                long_dial_timeout.member(0).process()?.is_running(),
                "{target} has given up"
            );
        }
        Ok(())
    })
}

/// Forwards connections to `address`. Existing connections stay open when `silence` changes, but no data is forwarded.
async fn relay(listener: TcpListener, address: String, silence: watch::Receiver<()>) -> Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        let (address, mut silence) = (address.clone(), silence.clone());
        silence.mark_unchanged();
        tokio::spawn(async move {
            let mut server = TcpStream::connect(address).await?;
            tokio::select! {
                result = copy_bidirectional(&mut client, &mut server) => result.map(drop),
                _ = silence.changed() => std::future::pending().await,
            }
        });
    }
}

/// Waits until members watch the registry, which happens shortly after they have logged that they wait.
async fn wait_for_watches(registry: &Cluster, count: usize) -> Result<()> {
    let url = registry.members()[0].client_url();
    eventually("all members should watch the registry", async || {
        let metrics = Metrics::scrape(url).await?;
        Ok(metrics.sum("etcd_debugging_mvcc_watcher_total", &[]) as usize == count)
    })
    .await
}

#[test]
fn a_lost_registry_connection_is_detected_after_the_configured_keepalive() -> Result<()> {
    runtime()?.block_on(async {
        let registry = registry(Target::Etcd).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("--discovery-endpoints={}", listener.local_addr()?);
        let address = registry.members()[0]
            .client_url()
            .trim_start_matches("http://");
        let (silence_sender, silence) = watch::channel(());
        tokio::spawn(relay(listener, address.to_owned(), silence));
        // Idle time of a connection before a ping (at least ten seconds), timeout of the ping, and the side that
        // detects it.
        let times = [("1s", "1s", true), ("1h", "1s", false), ("1s", "1h", false)];
        let mut waiting = Vec::new();
        for target in all_targets()? {
            for (time, timeout, is_detected) in times {
                let token = waiting.len().to_string();
                write_size(&registry, &token, "2").await?;
                let flags = [
                    endpoint.as_str(),
                    &format!("--discovery-token={token}"),
                    &format!("--discovery-keepalive-time={time}"),
                    &format!("--discovery-keepalive-timeout={timeout}"),
                ]
                .map(|flag: &str| flag.to_owned());
                let mut cluster = prepare_members(&Spec::new(target, 1).with_flags(&flags))?;
                cluster.member(0).launch()?;
                waiting.push((target, flags, cluster, is_detected));
            }
        }
        for (_, _, cluster, _) in &mut waiting {
            let process = cluster.member(0).process()?;
            process.wait_for_text(WAITING, TIMEOUT).await?;
        }
        wait_for_watches(&registry, waiting.len()).await?;
        silence_sender.send(())?;
        let mut kv = registry.clients(0).await?.kv;
        for token in 0..waiting.len() {
            let key = format!("/_etcd/registry/{token}/members/1");
            kv.put(put(key, "m2=http://127.0.0.1:1")).await?;
        }
        for (_, _, cluster, _) in waiting.iter_mut().filter(|(.., is_detected)| *is_detected) {
            let process = cluster.member(0).process()?;
            process.wait_for_text(COMPLETE, TIMEOUT).await?;
        }
        for (target, flags, cluster, _) in
            waiting.iter_mut().filter(|(.., is_detected)| !is_detected)
        {
            let lines = cluster.member(0).process()?.lines();
            let is_complete = lines.iter().any(|line| line.contains(COMPLETE));
            ensure!(!is_complete, "{target} with {flags:?} noticed");
        }
        Ok(())
    })
}
