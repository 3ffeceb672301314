//! `metastore gateway start` forwards TCP connections to a reachable member. It follows etcd's
//! `server/etcdmain/gateway.go`.
//!
//! This file has the flags and the startup. The forwarding is in `tcp_proxy`.

use std::collections::HashSet;
use std::io;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{ArgAction, Args, Parser};
use metastore_transport::url::reject_passwords;
use tokio::net::{TcpListener, lookup_host};

use super::client_discovery::ClientDiscovery;
use super::print;
use crate::duration::GoDuration;
use crate::file_budget::proxy_clients;
use crate::logging::{self, LogOptions};
use crate::tcp_proxy::{Endpoint, TcpProxy};
use crate::{init_daemon, process};

/// Forward TCP connections to any reachable member. TLS is not terminated.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379"
)]
pub(super) enum Gateway {
    /// Start the gateway.
    #[command(
        after_help = "Example:\n  metastore gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379"
    )]
    Start(Start),
}

#[derive(Args)]
pub(super) struct Start {
    /// Address to listen on.
    #[arg(long, default_value = "127.0.0.1:23790")]
    listen_addr: String,
    /// Client endpoints of the members, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// DNS domain whose SRV records name the members; `--endpoints` is used if none of them is
    /// usable.
    #[arg(long, default_value = "")]
    discovery_srv: String,
    /// Suffix of the services in those records.
    #[arg(long, default_value = "")]
    discovery_srv_name: String,
    /// Also use the records of members without TLS, and of members that are unreachable at startup.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    insecure_discovery: bool,
    /// CA certificates of the discovered members. As in etcd, the file is only read: the clients
    /// verify the members.
    #[arg(long, default_value = "")]
    trusted_ca_file: String,
    /// Time after which an unreachable member is tried again.
    #[arg(long, default_value = "1m0s", value_parser = duration)]
    retry_delay: Duration,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("gateway", arguments, |Gateway::Start(start)| {
        print::exit_code(serve(start))
    })
}

/// Parses `--retry-delay` in Go's notation. A value that is not positive means five minutes, which
/// is the default interval of etcd's proxy.
fn duration(text: &str) -> Result<Duration, crate::duration::Error> {
    let duration = GoDuration::parse(text)?;
    Ok(duration.positive().unwrap_or(Duration::from_secs(300)))
}

fn serve(start: &Start) -> anyhow::Result<()> {
    logging::start(&LogOptions::default())?;
    reject_passwords(&start.endpoints.join(","))?;
    let limit = process::raise_file_limit()?;
    let configured = start.endpoints.iter().map(|text| endpoint(text));
    let runtime = metastore_machine::runtime_builder(crate::process::MAX_WORKERS)?.build()?;

    runtime.block_on(async {
        let discovery = ClientDiscovery {
            domain: &start.discovery_srv,
            service: &start.discovery_srv_name,
            insecure: start.insecure_discovery,
            trusted_ca_file: &start.trusted_ca_file,
        };
        let discovered = discovery.find().await?.into_iter();
        let mut endpoints: Vec<_> = discovered.map(|member| member.endpoint).collect();
        if endpoints.is_empty() {
            endpoints = configured.collect::<Result<_, _>>()?;
        }

        reject_own_address(&start.listen_addr, &endpoints).await?;
        let listener = TcpListener::bind(&start.listen_addr).await;
        let listener = listener.with_context(|| format!("listen tcp {}", start.listen_addr))?;

        init_daemon::notify_ready();
        TcpProxy::new(endpoints, start.retry_delay)
            .run(listener, proxy_clients(limit))
            .await;
        Ok(())
    })
}

/// Parses `host:port`, or a URL of which only the host and the port are used.
pub(super) fn endpoint(text: &str) -> anyhow::Result<Endpoint> {
    let address = match text.split_once("://") {
        Some((_, rest)) => rest.split('/').next().unwrap_or(rest),
        None => text,
    };
    let (host, port) =
        split(address).with_context(|| format!("error parsing endpoint {text:?}"))?;
    Ok(Endpoint {
        host,
        port,
        priority: 0,
        weight: 0,
    })
}

/// Splits `host:port` or `[IPv6 address]:port` into the host and the port.
fn split(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let ipv6 = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    // Without brackets the port of an IPv6 address would be ambiguous.
    let host = ipv6.or((!host.contains(':')).then_some(host))?;
    Some((host.to_owned(), port.parse().ok()?))
}

/// Rejects a proxy that is one of its own endpoints, because it would connect to itself forever.
pub(super) async fn reject_own_address(listen: &str, endpoints: &[Endpoint]) -> anyhow::Result<()> {
    let Some((host, port)) = split(listen) else {
        bail!("failed to validate listen address: {listen}");
    };

    let listen_addresses = addresses(&host).await;
    let listen_addresses =
        listen_addresses.with_context(|| format!("failed to resolve listen host: {host}"))?;

    for endpoint in endpoints {
        let host = &endpoint.host;
        let endpoint_addresses = addresses(host).await;
        let endpoint_addresses = endpoint_addresses
            .with_context(|| format!("failed to resolve endpoint host: {host}"))?;
        ensure!(
            endpoint.port != port || listen_addresses.is_disjoint(&endpoint_addresses),
            "SRV or endpoint ({}) should not resolve to the gateway listen addr ({listen})",
            endpoint.address(),
        );
    }
    Ok(())
}

async fn addresses(host: &str) -> io::Result<HashSet<IpAddr>> {
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    Ok(lookup_host((host, 0))
        .await?
        .map(|address| address.ip())
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_may_be_a_url() {
        for (text, address) in [
            ("127.0.0.1:2379", "127.0.0.1:2379"),
            ("https://m1.example:2379/", "m1.example:2379"),
            ("http://[::1]:2379", "[::1]:2379"),
        ] {
            assert_eq!(endpoint(text).expect("an endpoint").address(), address);
        }
        for text in ["m1", "m1:", "::1:2379", "m1:99999"] {
            let error = endpoint(text).expect_err("no endpoint").to_string();
            assert_eq!(error, format!("error parsing endpoint {text:?}"));
        }
    }

    #[tokio::test]
    async fn a_gateway_rejects_its_own_address_as_an_endpoint() {
        let gateway = endpoint("localhost:23790").expect("an endpoint");
        let error = reject_own_address("127.0.0.1:23790", std::slice::from_ref(&gateway))
            .await
            .expect_err("itself");
        assert!(error.to_string().contains("should not resolve"), "{error}");
        reject_own_address("127.0.0.1:23791", &[gateway])
            .await
            .expect("another port");
    }
}
