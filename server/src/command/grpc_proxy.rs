//! `metastore grpc-proxy start` serves clients in front of the members. It follows etcd's
//! `server/etcdmain/grpc_proxy.go`.
//!
//! This file turns the flags into options, opens the ports, and stops on a signal. The crate
//! `proxy` handles the requests.

mod flags;
mod profile_pages;

use std::process::ExitCode;
use std::sync::Arc;
use std::{fs, io};

use anyhow::Context;
use clap::Parser;
use metastore_proxy::{MemberAccess, Options, Proxy, Registration};
use metastore_transport::listen::{self, BoundListener};
use metastore_transport::tls::{PeerClientTls, ServerTls};
use metastore_transport::url::{Url, reject_passwords};
use tokio_util::sync::CancellationToken;

use super::client_discovery::ClientDiscovery;
use super::gateway::{endpoint, reject_own_address};
use super::port::{self, Port};
use super::print;
use crate::file_budget::proxy_clients;
use crate::logging::{self, Level, LogOptions};
use crate::signal::{Signal, Signals, exit_by_signal};
use crate::{init_daemon, process, profiles};
use flags::{DEFAULT_PING_TIMEOUT, Start};

/// Serve clients in front of the members, and combine their watches and lease renewals.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379"
)]
pub(super) enum GrpcProxy {
    /// Start the proxy.
    #[command(
        after_help = "Example:\n  metastore grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379"
    )]
    Start(Box<Start>),
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("grpc-proxy", arguments, |GrpcProxy::Start(start)| {
        print::exit_code(start.check().and_then(|()| serve(start)))
    })
}

fn serve(start: &Start) -> anyhow::Result<()> {
    let level = if start.debug {
        Level::Debug
    } else {
        Level::Info
    };
    logging::start(&LogOptions {
        level,
        ..LogOptions::default()
    })?;
    if start.enable_pprof
        && let Err(error) = profiles::sample_allocations()
    {
        tracing::warn!(%error, "failed to sample allocations");
    }

    let limit = process::raise_file_limit()?;
    let signals = Signals::catch()?;
    let runtime = metastore_machine::runtime_builder(crate::process::MAX_WORKERS)?.build()?;
    let signal = runtime.block_on(serve_until_signal(start, limit, &signals))?;
    exit_by_signal(signal)
}

/// Runs the proxy until a signal arrives, and returns that signal. `file_limit` is the process's
/// limit of open files.
async fn serve_until_signal(
    start: &Start,
    file_limit: Option<u64>,
    signals: &Signals,
) -> anyhow::Result<Signal> {
    let scheme = if start.has_listener_tls() {
        "https"
    } else {
        "http"
    };
    let url = Url::parse(&format!("{scheme}://{}", start.listen_addr))?;
    let tls = listener_tls(start, &url)?.map(Arc::new);
    let listeners = listen::bind_all(&[url], false)?;
    // The port of `--metrics-addr` serves only the metrics and health endpoints.
    let page_listeners = match start.metrics_addr.as_str() {
        "" => Vec::new(),
        address => listen::bind_all(&[Url::parse(address)?], false)?,
    };

    let proxy = Proxy::start(options(start).await?)?;
    let stop = CancellationToken::new();
    // `limit` limits the number of connections, and `budget` the memory of their requests.
    let limit = proxy_clients(file_limit);
    let budget = port::start_budget();
    let port = |listener: BoundListener, router| Port {
        tls: tls.clone(),
        listener,
        router,
        limit: limit.clone(),
        budget: budget.clone(),
        options: start.connection_options(),
    };

    let mut ports = tokio::task::JoinSet::new();
    let router = if start.enable_pprof {
        proxy.router().merge(profile_pages::router())
    } else {
        proxy.router()
    };
    for listener in listeners {
        ports.spawn(port(listener, router.clone()).serve(stop.clone()));
    }
    for listener in page_listeners {
        ports.spawn(port(listener, proxy.pages()).serve(stop.clone()));
    }

    tracing::info!(address = start.listen_addr, "started gRPC proxy");
    init_daemon::notify_ready();

    let signal = signals.received().await;
    stop.cancel();
    proxy.stop().await;
    ports.join_all().await;
    tracing::info!(address = start.listen_addr, "stopped gRPC proxy");
    Ok(signal)
}

/// Opens the certificates of the port, or generates them in the data directory. Returns `None` if
/// the port has no TLS.
fn listener_tls(start: &Start, url: &Url) -> anyhow::Result<Option<ServerTls>> {
    if !start.has_listener_tls() {
        return Ok(None);
    }

    let fixtures = start.data_dir.join("fixtures").join("proxy");
    let urls = std::slice::from_ref(url);
    let tls = ServerTls::open("gRPC proxy TLS", &start.listener_tls(), urls, &fixtures);
    Ok(Some(tls.context("failed to create TLS listener")?))
}

/// Finds the endpoints of the members, and returns the options of the proxy.
async fn options(start: &Start) -> anyhow::Result<Options> {
    reject_passwords(&start.endpoints.join(","))?;
    let discovery = ClientDiscovery {
        domain: &start.discovery_srv,
        service: &start.discovery_srv_name,
        insecure: start.insecure_discovery,
        trusted_ca_file: &start.cacert,
    };
    let mut endpoints = Vec::new();
    for discovered in discovery.find().await? {
        let scheme = if discovered.is_secure {
            "https"
        } else {
            "http"
        };
        endpoints.push(format!("{scheme}://{}", discovered.endpoint.address()));
    }
    if endpoints.is_empty() {
        endpoints.clone_from(&start.endpoints);
    }

    for endpoint in endpoints.iter().filter_map(|text| endpoint(text).ok()) {
        let checked = reject_own_address(&start.listen_addr, &[endpoint]).await;
        // A failed lookup is no reason to stop, because the name of a member need not exist yet.
        if let Err(error) = checked
            && !error.is::<io::Error>()
        {
            return Err(error.context("the proxy would connect to itself"));
        }
    }

    if start.insecure_skip_tls_verify {
        tracing::warn!(
            "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication of etcd server TLS certificates. This option should be enabled only for testing purposes."
        );
    }

    let is_secure =
        |endpoint: &String| endpoint.starts_with("https:") || endpoint.starts_with("unixs:");
    let needs_tls = start.has_member_tls() || endpoints.iter().any(is_secure);
    let tls = if needs_tls {
        Some(PeerClientTls::open(&start.member_tls())?)
    } else {
        None
    };

    // With `--resolver-prefix`, the proxy registers its address in a key below that prefix.
    let registration = (!start.resolver_prefix.is_empty()).then(|| Registration {
        prefix: start.resolver_prefix.clone(),
        ttl: start.resolver_ttl,
    });
    Ok(Options {
        members: MemberAccess {
            endpoints,
            tls,
            keepalive_time: start.dial_keepalive_time.positive(),
            keepalive_timeout: start
                .dial_keepalive_timeout
                .positive()
                .unwrap_or(DEFAULT_PING_TIMEOUT),
            pings_while_idle: start.permit_without_stream,
            requires_auth: start.require_auth,
        },
        sync_interval: start.endpoints_auto_sync_interval.positive(),
        namespace: start.namespace.clone(),
        address: start.advertise_client_url.clone(),
        host_name: fs::read_to_string("/proc/sys/kernel/hostname")
            .map(|name| name.trim_end().to_owned())
            .unwrap_or_default(),
        registration,
        orders_reads: start.experimental_serializable_ordering,
        max_send_bytes: start.max_send_bytes,
        max_receive_bytes: start.max_recv_bytes,
    })
}
