//! Lets a member that has imported the data of etcd wait until a majority runs MetaStore, and stops one that
//! should have imported it.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use futures::future::{join, join_all};
use metastore_data_dir::Identity;
use metastore_data_dir::etcd::EtcdDirectory;
use metastore_switch::decision::Outcome;
use metastore_switch::{
    ClientPort, Member, Options, PortRole, WaitObserver, WaitRecord, WaitingMember,
    find_former_cluster,
};
use metastore_transport::dial::{Dialer, Timeouts};
use metastore_transport::http2::{FlowControl, ListenerSettings};
use metastore_transport::listen::BoundListener;
use metastore_transport::tls::{PeerClientTls, ServerTls, TlsOptions};

use super::client_ports::{BoundPorts, connections};
use super::{ExitReason, node_options, peer_port};
use crate::config::{ClusterState, Config};
use crate::file_budget::{FileBudget, proxy_clients};
use crate::{init_daemon, process};

const ETCD_TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(2),
    write: Duration::from_secs(20),
};

/// The ports of the member, which it keeps after the wait.
pub(super) struct Ports<'p> {
    pub(super) peers: &'p [BoundListener],
    pub(super) peer_tls: Option<Arc<ServerTls>>,
    pub(super) clients: &'p BoundPorts,
    pub(super) client_tls: Option<Arc<ServerTls>>,
}

struct Observer<'d>(&'d mut EtcdDirectory);

impl WaitObserver for Observer<'_> {
    type Error = anyhow::Error;

    fn save(&mut self, record: &WaitRecord) -> anyhow::Result<()> {
        self.0.save_wait_record(record)
    }

    fn forwarding_started(&mut self) {
        init_daemon::notify_ready();
    }
}

/// Returns when the member may take part in raft, or has been removed. The connections of the wait are then closed.
pub(super) async fn wait_for_majority(
    config: &Config,
    directory: &mut EtcdDirectory,
    ports: Ports<'_>,
    files: &FileBudget,
) -> anyhow::Result<ControlFlow<ExitReason>> {
    let Some(record) = directory.wait_record().cloned() else {
        return Ok(ControlFlow::Continue(()));
    };
    if config.cluster.force_new {
        anyhow::ensure!(
            !record.has_seen_etcd,
            "--force-new-cluster would lose all writes after raft index {}: since then this member has only forwarded its \
             clients to etcd. Recover from a member that has run etcd longer. If none is left, run `metastore import revert` \
             on this one, and start it with the flag again",
            record.applied_index
        );
        return Ok(ControlFlow::Continue(()));
    }
    match serve_and_wait(config, record, directory, ports, files).await? {
        Outcome::Start => {
            tracing::info!("a majority of the members runs MetaStore");
            Ok(ControlFlow::Continue(()))
        }
        Outcome::Removed => Ok(ControlFlow::Break(ExitReason::removed())),
        Outcome::PendingChange => anyhow::bail!(
            "etcd was stopped directly after a change of its members: start etcd on this member again, wait until it is \
             healthy, and stop it with SIGTERM"
        ),
    }
}

/// Returns an error if the member is about to found a cluster in which it has already run as etcd.
pub(super) async fn check_founder(
    config: &Config,
    dialer: &Dialer,
    ports: &[BoundListener],
    tls: Option<&Arc<ServerTls>>,
    files: &FileBudget,
) -> anyhow::Result<()> {
    let data_dir = &config.data.location.directory;
    if matches!(config.cluster.state, ClusterState::Existing) || Identity::exists(data_dir) {
        return Ok(());
    }
    let identity = config.identity_in_new_cluster()?;
    let founders = identity.members.into_iter().map(|founder| Member {
        id: founder.id,
        peer_urls: founder.peer_urls,
        ..Member::default()
    });
    let founders: Vec<_> = founders.collect();
    // Members that start together would otherwise wait for each other's answers.
    let unavailable = Router::new().fallback(async || StatusCode::SERVICE_UNAVAILABLE);
    let serve =
        |port| peer_port::serve(port, tls.cloned(), unavailable.clone(), files.peers.clone());
    let found = tokio::select! {
        biased;
        found = find_former_cluster(dialer, identity.cluster_id, identity.member_id, &founders) => found,
        _ = join_all(ports.iter().map(serve)), if !ports.is_empty() => anyhow::bail!("the ports have closed"),
    };
    if let Some(url) = found {
        anyhow::bail!(
            "member {:x} has already been bootstrapped: {url} knows that it has run as etcd, but {} holds no data. Start it \
             with the --data-dir of etcd, or replace the member if that data is lost",
            identity.member_id,
            data_dir.display()
        );
    }
    Ok(())
}

async fn serve_and_wait(
    config: &Config,
    record: WaitRecord,
    directory: &mut EtcdDirectory,
    ports: Ports<'_>,
    files: &FileBudget,
) -> anyhow::Result<Outcome> {
    tracing::info!(
        "waiting until a majority of the members runs MetaStore; until then this member can return to etcd"
    );
    let member = WaitingMember::new(record, options(config, ports.client_tls.is_some())?);
    let serve_peers = ports.peers.iter().map(|port| {
        let (tls, limit) = (ports.peer_tls.clone(), files.peers.clone());
        peer_port::serve(port, tls, member.peer_routes(), limit)
    });
    let client_limit = proxy_clients(process::file_limit());
    let client_ports = [
        (&ports.clients.client, PortRole::Clients, &client_limit),
        (&ports.clients.client_http, PortRole::Probes, &client_limit),
        (&ports.clients.metrics, PortRole::Probes, &files.metrics),
    ];
    let mut serve_clients = Vec::new();
    for (listeners, role, limit) in client_ports {
        serve_clients.extend(listeners.iter().map(|listener| {
            member.serve(ClientPort {
                listener,
                role,
                tls: ports.client_tls.clone(),
                limit: limit.clone(),
            })
        }));
    }
    let mut observer = Observer(directory);
    let serving = join(join_all(serve_peers), join_all(serve_clients));
    tokio::select! {
        outcome = member.wait_for_majority(&mut observer) => outcome,
        _ = serving => anyhow::bail!("the ports have closed"),
    }
}

fn options(config: &Config, has_tls: bool) -> anyhow::Result<Options> {
    // The allowed names are those of clients, not of the members that this one connects to.
    let tls = TlsOptions {
        allowed_cns: Vec::new(),
        allowed_hostnames: Vec::new(),
        ..config.client_tls.clone()
    };
    let tls = has_tls.then(|| PeerClientTls::open(&tls)).transpose()?;
    let connections = connections(config);
    Ok(Options {
        peer_dialer: node_options::dialer(config)?,
        client_dialer: Dialer::new(tls, None, ETCD_TIMEOUTS),
        http2: ListenerSettings {
            flow_control: FlowControl::CLIENT_REQUESTS,
            max_concurrent_streams: connections.max_concurrent_streams,
            keepalive_interval: connections.keepalive_interval,
            keepalive_timeout: connections.keepalive_timeout,
        },
        engine: config.data.location.engine.name(),
    })
}
