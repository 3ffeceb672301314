//! `gateway start` with endpoints from DNS.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::build::{get, put};
use metastore_conformance::{expect, start_cluster};
use metastore_harness::{
    Clients, Cluster, Engine, NameServer, Port, Process, Spec, Target, connect,
};

use super::{check_in_namespace, port_of};

const READY: &str = "ready to proxy client requests";

/// Starts the gateway and waits until it is ready. Returns its port and process.
async fn gateway(
    target: Target,
    cluster: &Cluster,
    server: &NameServer,
    flags: &[String],
) -> Result<(Port, Process)> {
    let port = Port::reserve()?;
    let mut command: Command = server.command(&target.binary()?);
    command
        .args(["gateway", "start"])
        .arg(format!("--listen-addr=127.0.0.1:{}", port.number()))
        .args(flags);
    let log = cluster
        .directory()
        .join(format!("gateway-{}.log", port.number()));
    let mut process = Process::spawn(&format!("gateway of {target}"), &mut command, &log)?;
    let ready = process.wait_for_text(READY, Duration::from_secs(60));
    ready.await?;
    Ok((port, process))
}

#[test]
fn the_gateway_discovers_members_by_srv_records() -> Result<()> {
    check_in_namespace(async {
        let cluster = start_cluster(&Spec::new(Target::Etcd, 1)).await?;
        let member_port = port_of(cluster.members()[0].client_url())?;
        let records = [
            (
                "_etcd-client._tcp.metastore.test",
                "m1.metastore.test",
                member_port,
            ),
            (
                "_etcd-client-ssl-blue._tcp.metastore.test",
                "m1.metastore.test",
                member_port,
            ),
            (
                "_etcd-client-ssl-gone._tcp.metastore.test",
                "m1.metastore.test",
                1,
            ),
        ];
        let server = NameServer::start(&records)?;
        let endpoints = format!("--endpoints=127.0.0.1:{member_port}");
        let domain = "--discovery-srv=metastore.test".to_owned();
        let cases = [
            // Records of members without TLS are used only with a flag.
            vec![domain.clone(), "--insecure-discovery".to_owned()],
            vec![domain.clone(), endpoints.clone()],
            vec![domain.clone(), "--discovery-srv-name=blue".to_owned()],
            vec![
                domain.clone(),
                "--discovery-srv-name=gone".to_owned(),
                endpoints.clone(),
            ],
            vec![endpoints],
        ];
        for target in [Target::Etcd, Target::MetaStore(Engine::Memory)] {
            for flags in &cases {
                let (port, _process) = gateway(target, &cluster, &server, flags).await?;
                let url = port.url();
                let mut kv = Clients::new(connect(&url).await?).kv;
                kv.put(put("a", target.to_string())).await?;
                let page = kv.range(get("a")).await?.into_inner();
                expect("count", page.count, 1)?;
            }
            let mut command = server.command(&target.binary()?);
            command.args(["gateway", "start", "--discovery-srv=nowhere.test"]);
            let log = cluster.directory().join("refused.log");
            let mut process = Process::spawn("gateway", &mut command, &log)?;
            let exit = process.wait(Duration::from_secs(60)).await?;
            expect("ending", exit, metastore_harness::Exit::Code(1))?;
            let output = process.lines().join("\n");
            ensure!(
                output.contains("dns lookup errors: lookup _etcd-client-ssl._tcp.nowhere.test"),
                "{output}"
            );
        }
        Ok(())
    })
}
