//! The flags with which the client commands connect, and their errors.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::{
    CertificateAuthority, Cluster, Engine, Identity, Port, Spec, Target, Terminal, metastore_binary,
};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};

use crate::auth::{authenticate, enable_auth};
use crate::member;

pub(crate) const TARGETS: [Target; 2] = [Target::MetaStore(Engine::Memory), Target::Etcd];

#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs the binary with the words of a line, and with timeouts that a slow machine does not reach. A tilde stands for
/// a space within a word.
pub(crate) fn run(line: &str) -> Result<Output> {
    let output = Command::new(metastore_binary()?)
        .args(line.split(' ').map(|word| word.replace('~', " ")))
        .env("ETCDCTL_DIAL_TIMEOUT", "60s")
        .env("ETCDCTL_COMMAND_TIMEOUT", "60s")
        .output()?;
    Ok(Output {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout)?,
        stderr: String::from_utf8(output.stderr)?,
    })
}

/// Checks that a command fails with one line, which has this text and none of Rust's types.
fn check_error(line: &str, text: &str) -> Result<()> {
    let output = run(line)?;
    let error = &output.stderr;
    ensure!(output.code == Some(1), "{line}: {output:?}");
    ensure!(error.contains(text), "{line}: {error}");
    ensure!(error.lines().count() == 1, "{line}: {error}");
    ensure!(!error.contains("Error("), "{line}: {error}");
    Ok(())
}

pub(crate) fn certificate_flags(identity: &Identity) -> String {
    let certificate = identity.certificate_file.display();
    format!("--cert={certificate} --key={}", identity.key_file.display())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_uses_tls_if_the_member_expects_it() -> Result<()> {
    for target in TARGETS {
        let cluster = Cluster::start(&Spec::new(target, 1).with_client_tls()).await?;
        let url = cluster.members()[0].client_url();
        let address = url.strip_prefix("https://").context("TLS")?;
        let ca = cluster.ca().context("a CA")?;
        let check = format!("check --endpoints={address}");
        let trusting = format!("{check} --cacert={}", ca.file().display());
        let certificate = certificate_flags(&ca.issue("ann", &["client"])?);

        let output = run(&format!("{trusting} {certificate}"))?;
        ensure!(output.stdout.starts_with(url), "{output:?}");

        let directory = tempfile::tempdir()?;
        let other = CertificateAuthority::generate(directory.path())?;
        let foreign = certificate_flags(&other.issue("ann", &["client"])?);
        let distrusting = format!("{check} --cacert={}", other.file().display());
        let plain = format!("check --from=http://{address} {certificate}");
        check_error(&check, "expects TLS; write https://")?;
        check_error(&plain, "expects TLS; write https://")?;
        check_error(&trusting, "requires a client certificate; name one")?;
        check_error(&format!("{trusting} {foreign}"), "rejects the client")?;
        check_error(&distrusting, "issued it with --cacert")?;
        check_error(&format!("{check} --cacert=/missing"), "open /missing")?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_stays_in_plain_text_and_each_rejection_has_its_remedy() -> Result<()> {
    for target in TARGETS {
        let cluster = Cluster::start(&Spec::new(target, 1).with_flags(["--bcrypt-cost=4"])).await?;
        let url = cluster.members()[0].client_url();
        let address = url.strip_prefix("http://").context("plain text")?;
        let check = format!("check --from={address}");
        let output = run(&format!("{check} --cacert=/missing"))?;
        ensure!(output.stdout.starts_with(url), "{output:?}");
        let secure = format!("check --from=https://{address} --insecure-skip-tls-verify");
        check_error(&secure, "does not use TLS; write http://")?;

        let clients = cluster.clients(0).await?;
        enable_auth(&clients).await?;
        check_error(&check, "name a user with --user")?;
        check_error(&format!("{check} --user=root"), "has no password")?;
        check_error(&format!("{check} --user=root:x"), "or the password")?;
        check_error(&format!("{check} --user=ann:ann's~secret"), "role root")?;
        let token = authenticate(&clients, "root").await?;
        for flags in [
            "--user=root --password=root's~secret",
            &format!("--auth-jwt-token={token}"),
        ] {
            let output = run(&format!("{check} {flags}"))?;
            ensure!(output.code == Some(0), "{output:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_port_is_one_line_and_json_has_every_endpoint() -> Result<()> {
    let cluster = Cluster::start(&member(Engine::Memory, &[])).await?;
    let port = Port::reserve()?;
    let closed = port.url();
    let error = format!("Error: {closed}: connection refused; start the member");
    check_error(&format!("check --endpoints={closed}"), &error)?;
    check_error(&format!("top --endpoints={closed}"), &error)?;
    let peer = cluster.members()[0].peer_url();
    check_error(&format!("check --endpoints={peer}"), "name a client port")?;

    let url = cluster.members()[0].client_url();
    let output = run(&format!("check -w json --endpoints={closed},{url}"))?;
    let report: Value = serde_json::from_str(&output.stdout)?;
    assert_eq!(output.code, Some(1));
    assert_eq!(report["has_passed"], false);
    assert_eq!(report["checks"][0]["has_passed"], false);
    assert_eq!(report["checks"][1]["name"], url);
    assert_eq!(report["checks"][1]["revision"], 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_is_asked_for_the_password_and_does_not_show_it() -> Result<()> {
    let cluster = Cluster::start(&member(Engine::Memory, &["--bcrypt-cost=4"])).await?;
    enable_auth(&cluster.clients(0).await?).await?;
    let commands = r#"modes=$(stty -g); "$BINARY" check --user root; test "$(stty -g)" = "$modes""#;
    for (keys, expected) in [
        ("root's secret\n", "has stored and returned a key"),
        ("root's secret\x03", "no password was entered"),
    ] {
        let mut terminal = Terminal::start(commands, cluster.members()[0].client_url())?;
        let session = async {
            let mut prompt = Vec::new();
            terminal.screen.read_until(b':', &mut prompt).await?;
            ensure!(prompt == b"Password:", "{prompt:?}");
            terminal.keyboard.write_all(keys.as_bytes()).await?;

            let text = terminal.wait_success().await?;
            ensure!(text.contains(expected), "{text:?}");
            ensure!(!text.contains("secret"), "{text:?}");
            Ok(())
        };
        tokio::time::timeout(Duration::from_secs(60), session).await??;
    }
    Ok(())
}
