//! The life of one member: the steps of its start in their order, and its stop. The parent module
//! calls [`run_member`], either directly or through the module `repair`.
//!
//! The member binds its ports, opens its data directory, and starts its node, which runs raft and
//! the store. It then serves the peer ports and, once it is ready, the client ports. It stops these
//! parts in reverse order.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use metastore_backup::Backups;
use metastore_data_dir::{DataDirectory, Identity};
use metastore_node::Node;
use metastore_repair::Repairer;
use metastore_transport::dial::Dialer;
use metastore_transport::listen::{self, BoundListener};
use metastore_transport::tls::{ServerTls, TlsOptions};
use metastore_transport::url::Url;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use super::client_ports::{BoundPorts, client_urls, serve_clients, tokens};
use super::error::Error;
use super::exit_reason::ExitReason;
use super::{etcd_import, lost_data, node_options, peer_port, switch, wrong_directory};
use crate::config::{Config, Discovery};
use crate::discovery;
use crate::file_budget::FileBudget;
use crate::signal::{Signal, Signals};

/// How long a member that has failed waits for its node to stop.
const ERROR_STOP_TIMEOUT: Duration = Duration::from_secs(5);

fn bind_peer_ports(config: &Config) -> Result<Vec<BoundListener>, Error> {
    listen::bind_all(&config.listen.peer, config.listen.reuse_port).map_err(Error::other)
}

/// Starts the member, and serves until it has to stop. `repairer` is given with `--auto-repair`.
pub(super) async fn run_member(
    mut config: Config,
    files: FileBudget,
    signals: &Signals,
    repairer: Option<&Repairer>,
) -> Result<ExitReason, Error> {
    let peers = bind_peer_ports(&config)?;
    let clients = BoundPorts::open(&config).map_err(Error::other)?;

    // `etcd` is the directory of etcd if the member runs on an import, now or since an earlier
    // start. Otherwise it is none.
    let imported = etcd_import::use_etcd_data(&mut config, signals).await;
    let mut etcd = match imported.map_err(Error::Conversion)? {
        ControlFlow::Continue(directory) => directory,
        ControlFlow::Break(signal) => return Ok(ExitReason::Signal(signal)),
    };

    let data = DataDirectory::open(&config.data.location)?;
    // A member that has data but no identity must not start, because its flags could give it other
    // IDs than it has had.
    data.check_identity()?;
    if let Some(signal) = find_members(&mut config, signals).await? {
        return Ok(ExitReason::Signal(signal));
    }
    if let Some(lost) = lost_data::detect(&config, &data).await? {
        lost_data::prepare_restore(&config, data);
        return Err(Error::LostData(lost));
    }
    if etcd.is_none() {
        complete_origin(&config, &data);
    }
    config.log_start(Identity::exists(&config.data.location.directory));

    // Generated certificates are kept in a directory that etcd calls fixtures.
    let tls = |port, options: &TlsOptions, urls: &[Url]| {
        let of_import = etcd.as_ref().map(|etcd| etcd.fixtures(port));
        let fixtures = of_import.unwrap_or_else(|| data.fixtures(port));
        server_tls(port, options, urls, &fixtures).map_err(Error::Other)
    };
    let peer_tls = tls("peer", &config.peer_tls, &config.listen.peer)?;
    let client_tls = tls("client", &config.client_tls, &client_urls(&config))?;
    let tokens = tokens(&config).map_err(Error::other)?;

    // A member that has imported the data of etcd has a wait record as long as it must wait for a
    // majority to run MetaStore.
    if let Some(directory) = etcd.as_mut().filter(|etcd| etcd.wait_record().is_some()) {
        // `metastore import revert` needs this path to find the log.
        data.record_log_path()?;
        let ports = switch::Ports {
            peers: &peers,
            peer_tls: peer_tls.clone(),
            clients: &clients,
            client_tls: client_tls.clone(),
        };
        let waited = tokio::select! {
            waited = switch::wait_for_majority(&config, directory, ports, &files) => waited,
            signal = signals.received() => return Ok(ExitReason::Signal(signal)),
        };
        if let ControlFlow::Break(reason) = waited.map_err(Error::Conversion)? {
            return Ok(reason);
        }
    }

    let dialer = node_options::dialer(&config).map_err(Error::Other)?;
    // With an import, this is the point from which etcd refuses the directory. Without one, the
    // member must not found a cluster in which it has already run as etcd.
    match &mut etcd {
        Some(directory) => etcd_import::start(directory).map_err(Error::Conversion)?,
        None => switch::check_founder(&config, &dialer, &peers, peer_tls.as_ref(), &files)
            .await
            .map_err(Error::Other)?,
    }

    let node = match start_node(&config, &data, dialer.clone(), &files).await {
        Ok(node) => node,
        // If the start has failed because the cluster to join runs etcd, the error says so instead.
        Err(error) => return Err(switch::reject_join_of_etcd(&config, &dialer, data, error).await),
    };
    let _peer_tasks = serve_peers(&node, peers, peer_tls, etcd.is_some(), repairer, &files);

    let name = config.name.clone();
    let stop = CancellationToken::new();
    let serving = tokio::spawn({
        let node = node.clone();
        let stop = stop.clone();
        let log = data.log().to_owned();
        async move {
            let served = serve_clients(&config, clients, &node, tokens, client_tls, &files, &stop);
            with_backups(&config, &node, &log, served).await
        }
    });
    supervise(&node, &name, &stop, serving, signals).await
}

/// Earlier versions have stored only a part of the origin in a restored directory. This adds the
/// checksum of all restored data, if no member has run on the directory yet. A failure is only a
/// warning, because the start of the node itself reports a state that cannot be opened.
fn complete_origin(config: &Config, data: &DataDirectory) {
    if let Err(error) = metastore_data_dir::complete_origin(data, config.data.location.engine) {
        tracing::warn!(
            error = format_args!("{error:#}"),
            "failed to compute the checksum of the restored data"
        );
    }
}

/// Runs `served`, which serves the clients. If --backup-dir is set, the member keeps backups
/// during that time.
async fn with_backups(
    config: &Config,
    node: &Node,
    log: &Path,
    served: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let start = |options| Backups::start(node.clone(), options, log);
    let backups = config.backups.clone().map(start).transpose()?;

    let result = served.await;
    if let Some(backups) = backups {
        backups.stop().await;
    }
    result
}

/// Serves the peer ports until the returned tasks are dropped.
fn serve_peers(
    node: &Node,
    ports: Vec<BoundListener>,
    tls: Option<Arc<ServerTls>>,
    has_imported: bool,
    repairer: Option<&Repairer>,
    files: &FileBudget,
) -> JoinSet<()> {
    let mut router = peer_port::router(node);
    // Members that are still switching from etcd learn from these routes that this one has started.
    if has_imported {
        let engine = node.store().engine().kind().name();
        router = router.merge(metastore_switch::started_routes(engine));
    }
    if let Some(repairer) = repairer {
        router = router.merge(repairer.attach(node));
    }

    let mut tasks = JoinSet::new();
    for port in ports {
        let tls = tls.clone();
        let router = router.clone();
        let limit = files.peers.clone();
        let serving = async move { peer_port::serve(&port, tls, router, limit).await };
        tasks.spawn_on(serving, node.peer_runtime());
    }
    tasks
}

/// Waits until the member has to stop, and stops it.
async fn supervise(
    node: &Node,
    name: &str,
    stop: &CancellationToken,
    mut serving: JoinHandle<anyhow::Result<()>>,
    signals: &Signals,
) -> Result<ExitReason, Error> {
    let reason = tokio::select! {
        signal = signals.received() => ExitReason::Signal(signal),
        () = node.membership().wait_removed() => ExitReason::removed(),
        failure = node.wait_failed() => {
            stop.cancel();
            stop_after_error(node).await;
            return Err(failure.into());
        }
        served = &mut serving => {
            stop_after_error(node).await;
            served.map_err(Error::other)?.map_err(Error::Other)?;
            return Err(Error::Other(anyhow::anyhow!("the client ports have closed")));
        }
    };

    // If this member was removed and its vote still counts, the stop is delayed for a limited time,
    // because the remaining member could not lead without that vote.
    if matches!(reason, ExitReason::Signal(_)) {
        node.membership().wait_safe_to_stop().await;
    }
    stop_member(node, name, stop, serving).await;
    Ok(reason)
}

/// Stops the member gracefully. It transfers leadership first, while clients can still be notified.
/// Then it closes the client ports, ends the backups, and stops raft.
async fn stop_member(
    node: &Node,
    name: &str,
    stop: &CancellationToken,
    serving: JoinHandle<anyhow::Result<()>>,
) {
    tracing::info!(name, "closing etcd server");
    node.transfer_leadership().await;
    stop.cancel();
    // This wait is bounded, because the ports have timeouts for closing. Their error no longer
    // matters.
    let _ = serving.await;
    node.stop().await;
    tracing::info!(name, "closed etcd server");
}

/// Lets a member without data discover the others. Returns the signal if one arrives first.
async fn find_members(config: &mut Config, signals: &Signals) -> Result<Option<Signal>, Error> {
    if Identity::exists(&config.data.location.directory) {
        if let Some(Discovery::Registry(_)) = config.cluster.discovery {
            tracing::warn!(
                "discovery token is ignored since cluster already initialized; valid logs are found"
            );
        }
        return Ok(None);
    }
    tokio::select! {
        result = discovery::find_members(config) => Ok(result.map(|()| None)?),
        signal = signals.received() => Ok(Some(signal)),
    }
}

/// Starts the node. If its data turns out to belong to another member, the node is stopped again.
async fn start_node(
    config: &Config,
    directory: &DataDirectory,
    dialer: Dialer,
    files: &FileBudget,
) -> Result<Node, Error> {
    let mut options = node_options::node_options(config, directory, dialer).await?;
    options.engine_options.open_files = files.engine_files;
    let member_id = options.member_id.get();

    let result = Node::start(options).await;
    // The cluster can reject a member that has no data yet, for example because it has run before
    // or was removed. Its stored identity is then deleted, so that the next start determines it
    // again.
    if let Err(error) = &result
        && error.is_rejected_by_cluster()
    {
        Identity::remove(&config.data.location.directory);
    }
    let node = result?;

    let checked = wrong_directory::check_owner(config, &node, member_id).map_err(Error::Other);
    if let Err(error) = checked.and_then(|()| Ok(directory.record_log_path()?)) {
        stop_after_error(&node).await;
        return Err(error);
    }

    // Files that an earlier version has written get checksums, and the fence of a deleted or
    // replaced import is removed. Both are safe only now that the member has started with these
    // files.
    directory.add_checksums();
    directory.remove_stale_fence();
    Ok(node)
}

/// Stops the node, but waits only for a limited time. RocksDB must not be running when the process
/// exits.
pub(super) async fn stop_after_error(node: &Node) {
    if tokio::time::timeout(ERROR_STOP_TIMEOUT, node.stop())
        .await
        .is_err()
    {
        tracing::warn!("the member did not stop in time");
    }
}

/// Returns the TLS configuration of a port, or none if none of its URLs uses TLS. `fixtures` is the
/// directory for generated certificates.
pub(super) fn server_tls(
    port: &'static str,
    options: &TlsOptions,
    urls: &[Url],
    fixtures: &Path,
) -> anyhow::Result<Option<Arc<ServerTls>>> {
    if !urls.iter().any(Url::is_secure) {
        return Ok(None);
    }
    Ok(Some(Arc::new(ServerTls::open(
        port, options, urls, fixtures,
    )?)))
}
