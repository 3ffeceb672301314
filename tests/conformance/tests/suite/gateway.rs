//! `etcd gateway` forwards connections to reachable members.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::build::{get, put};
use metastore_conformance::{Setup, check_with, expect};
use metastore_harness::{Clients, Port, Process, connect, retry};

/// Puts through the gateway as soon as it is reachable. Returns the id of the member that has responded.
async fn write(url: &str, value: &'static str) -> Result<u64> {
    retry(Duration::from_secs(60), async || {
        let mut kv = Clients::new(connect(url).await?).kv;
        let response = kv.put(put("a", value)).await?.into_inner();
        Ok(response.header.unwrap_or_default().member_id)
    })
    .await
}

#[test]
fn a_gateway_uses_another_member_after_a_failure() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let port = Port::reserve()?;
        let address = format!("127.0.0.1:{}", port.number());
        let url = format!("http://{address}");
        let mut gateway = {
            let cluster = t.cluster().await;
            let members = cluster.members().iter();
            let endpoints = members.map(|member| format!("--endpoints={}", member.client_url()));
            let mut command = Command::new(cluster.target().binary()?);
            // The last value of a repeated flag counts, and a list gets all of them.
            command
                .args(["gateway", "start", "--listen-addr=unused"])
                .args(["--listen-addr", &address])
                .args(["--insecure-discovery", "--insecure-discovery=false"])
                .args(endpoints);
            Process::spawn(
                "gateway",
                &mut command,
                &cluster.directory().join("gateway.log"),
            )?
        };
        let first_member = write(&url, "1").await?;
        {
            let mut cluster = t.cluster().await;
            let members = cluster.members();
            let used_index = members
                .iter()
                .position(|member| member.id() == first_member);
            cluster.member(used_index.unwrap_or_default()).kill()?;
        }
        let second_member = write(&url, "2").await?;
        ensure!(second_member != first_member, "a dead member has answered");
        let mut clients = Clients::new(connect(&url).await?);
        let response = clients.kv.range(get("a")).await?.into_inner();
        expect("read", response.kvs[0].value.as_ref(), b"2")?;
        gateway.kill().map(drop)
    })
}
