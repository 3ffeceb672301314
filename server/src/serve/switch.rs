//! Lets a member that has imported the data of etcd wait until a majority runs MetaStore.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use metastore_data_dir::etcd::EtcdDirectory;
use metastore_node::Node;
use metastore_switch::decision::Outcome;
use metastore_switch::{
    ClientPort, Options, PortRole, WaitObserver, WaitRecord, WaitingMember, finds_etcd,
};
use metastore_transport::dial::{Dialer, Timeouts};
use metastore_transport::http2::{FlowControl, ListenerSettings};
use metastore_transport::listen::BoundListener;
use metastore_transport::tls::{PeerClientTls, ServerTls, TlsOptions};

use super::client_ports::{BoundPorts, connections};
use super::{ExitReason, node_options, peer_port};
use crate::config::Config;
use crate::file_budget::{FileBudget, proxy_clients};
use crate::{init_daemon, process};

const FENCED_MESSAGE: &str = "etcd refuses this data directory from now on; the members can return to etcd only all together";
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
    let record = directory
        .wait_record()
        .filter(|_| !config.cluster.force_new);
    if let Some(record) = record.cloned() {
        match serve_and_wait(config, record, directory, ports, files).await? {
            Outcome::Start => tracing::info!("a majority of the members runs MetaStore"),
            Outcome::Removed => return Ok(ControlFlow::Break(ExitReason::removed())),
            Outcome::PendingChange => anyhow::bail!(
                "etcd was stopped directly after a change of its members: start etcd on this member again, wait until it is \
                 healthy, and stop it with SIGTERM"
            ),
        }
    }
    directory.end_wait()?;
    if directory.is_fenced() {
        tracing::warn!("{FENCED_MESSAGE}");
    }
    Ok(ControlFlow::Continue(()))
}

/// Creates the fence of a member that has started without one, if etcd turns out to run on another member. Returns when that is
/// decided.
pub(super) async fn fence_if_etcd_runs(dialer: Dialer, directory: Arc<EtcdDirectory>, node: Node) {
    let header = node.header(0);
    let record = || WaitRecord {
        cluster_id: header.cluster_id,
        member_id: header.member_id,
        members: node.view().members().iter().map(Into::into).collect(),
        ..WaitRecord::default()
    };
    let can_return = directory.database().is_some() && !directory.is_fenced();
    if can_return && finds_etcd(&dialer, record).await {
        match directory.create_fence() {
            Ok(()) => tracing::warn!("{FENCED_MESSAGE}"),
            Err(error) => tracing::error!(
                error = format_args!("{error:#}"),
                "failed to make etcd refuse this data directory; starting etcd on it can lose writes"
            ),
        }
    }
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
