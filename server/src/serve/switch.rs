//! The steps of a member's start that concern the switch from etcd. The crate `metastore_switch`
//! contains the protocol, and this module connects it to the member's flags and ports.
//!
//! A member that has imported the data of etcd waits here until a majority runs MetaStore. A member
//! without an import is stopped here if it should have had one, or if it tries to join a cluster of
//! etcd. The command `metastore check` uses this module to try a switch in advance.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use futures::future::{join, join_all};
use metastore_data_dir::etcd::EtcdDirectory;
use metastore_data_dir::{DataDirectory, Identity};
use metastore_proto::exit::ALREADY_BOOTSTRAPPED;
use metastore_switch::decision::Outcome;
use metastore_switch::{
    ExpectedCertificate, Guards, Member, Options, PortRole, TrialOutcome, WaitObserver, WaitRecord,
    WaitingMember, find_etcd_cluster, find_former_cluster,
};
use metastore_transport::accept::Acceptor;
use metastore_transport::dial::{Dialer, Timeouts};
use metastore_transport::http2::{FlowControl, ListenerSettings};
use metastore_transport::listen::BoundListener;
use metastore_transport::tls::{PeerClientTls, ServerTls, TlsOptions};
use metastore_transport::url::Url;

use super::client_ports::{BoundPorts, access_control, client_urls, connections};
use super::error::Error;
use super::exit_reason::ExitReason;
use super::joining::JoinError;
use super::{identity, node_options, peer_port};
use crate::config::{ClusterState, Config};
use crate::file_budget::{FileBudget, proxy_clients};
use crate::{init_daemon, process};

/// The timeouts for connections to the client ports of other members, which may still run etcd.
const ETCD_TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(2),
    write: Duration::from_secs(20),
};

/// The ports of the member. The wait only borrows them, so that they stay bound afterwards.
pub(super) struct Ports<'p> {
    pub(super) peers: &'p [BoundListener],
    pub(super) peer_tls: Option<Arc<ServerTls>>,
    pub(super) clients: &'p BoundPorts,
    pub(super) client_tls: Option<Arc<ServerTls>>,
}

/// Saves the progress of the wait in the data directory, and tells systemd when clients are served.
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

/// Serves the ports as a waiting member. Returns `Continue` when the member may take part in raft,
/// and `Break` if it has been removed. The connections that were accepted during the wait are
/// closed then.
pub(super) async fn wait_for_majority(
    config: &Config,
    directory: &mut EtcdDirectory,
    ports: Ports<'_>,
    files: &FileBudget,
) -> anyhow::Result<ControlFlow<ExitReason>> {
    // The record is the stored state of the wait. Without one, the member has nothing to wait for.
    let Some(record) = directory.wait_record().cloned() else {
        return Ok(ControlFlow::Continue(()));
    };
    // With `--force-new-cluster` the member continues alone, and so does not wait. That is refused
    // if it has seen etcd running since its import, because etcd may have acknowledged later
    // writes.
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

    check_owner(config, &record)?;
    match serve_and_wait(config, record, directory, ports, files).await? {
        Outcome::Start => {
            tracing::info!("a majority of the members runs MetaStore");
            Ok(ControlFlow::Continue(()))
        }
        Outcome::Removed => Ok(ControlFlow::Break(ExitReason::removed())),
        // This member has run raft with MetaStore before, and has then returned to the data of
        // etcd. So it has forgotten votes and entries, and must not start.
        Outcome::Returned(found) => Err(found.into()),
        // A member that has switched uses another storage engine, so the two could not form a
        // cluster.
        Outcome::OtherEngine(found) => anyhow::bail!(
            "{found}. Run `metastore import revert` on this member only, and start it with that engine; or start etcd on it again"
        ),
        // etcd may change the voters once more while this member waits. The member could then
        // campaign with voters that are two changes old, so it must not start.
        Outcome::PendingChange => anyhow::bail!(
            "etcd was stopped directly after a change of its members: start etcd on this member again, wait until it is \
             healthy, and stop it with SIGTERM"
        ),
    }
}

/// Returns an error if the name and a peer URL in the flags belong to another member than the
/// imported data does. `record` lists the members that etcd had.
pub(crate) fn check_owner(config: &Config, record: &WaitRecord) -> anyhow::Result<()> {
    let is_advertised = |url: &str| config.advertise.peer.iter().any(|own| own.as_str() == url);
    anyhow::ensure!(
        !record.is_other_member(&config.name, is_advertised),
        "the flags are those of {}, but the directory belongs to another member",
        config.name
    );
    Ok(())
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
    // A member that joins a cluster, or that already has an identity, is not about to found one.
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

    // The peer ports answer "unavailable" during the search. Members that start together would
    // otherwise wait for each other's answers.
    let unavailable = Router::new().fallback(async || StatusCode::SERVICE_UNAVAILABLE);
    let serve =
        |port| peer_port::serve(port, tls.cloned(), unavailable.clone(), files.peers.clone());
    let found = tokio::select! {
        biased;
        found = find_former_cluster(dialer, identity.cluster_id, identity.member_id.get(), &founders) => found,
        _ = join_all(ports.iter().map(serve)), if !ports.is_empty() => anyhow::bail!("the ports have closed"),
    };

    if let Some(url) = found {
        anyhow::bail!(
            "member {:x} {ALREADY_BOOTSTRAPPED}: {url} knows that it has run as etcd, but {} holds no data. Start it \
             with the --data-dir of etcd, or replace the member if that data is lost",
            identity.member_id,
            data_dir.display()
        );
    }
    Ok(())
}

/// Returns the error to report for a failed start. That is `error`, unless the member has tried to
/// join a cluster that runs etcd. Then the result says so, and the unused data directory is emptied
/// so that etcd can start in it.
pub(super) async fn reject_join_of_etcd(
    config: &Config,
    dialer: &Dialer,
    data: DataDirectory,
    error: Error,
) -> Error {
    // Only `NoResponse` can mean a cluster of etcd: no member has answered the request for the
    // cluster's members.
    let Error::Identity(identity::Error::Joining(JoinError::NoResponse)) = error else {
        return error;
    };

    let members = config.members_of_new_cluster().unwrap_or_default();
    let others = members.iter().filter(|(name, _)| **name != config.name);
    let urls: Vec<_> = others.flat_map(|(_, urls)| urls).map(Url::as_str).collect();
    let Some(url) = find_etcd_cluster(dialer, &urls).await else {
        return error;
    };

    drop(data);
    if let Err(error) = DataDirectory::remove_if_unused(&config.data.location.directory) {
        tracing::warn!(%error, "failed to empty the data directory; a later import does that");
    }
    Error::Other(anyhow::anyhow!(
        "the cluster at {url} runs etcd, which MetaStore cannot join: start this member as etcd and switch it with the \
         others, or switch a majority of them first"
    ))
}

/// Serves all ports as a waiting member, until the wait has an outcome.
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
    let options = options(config)?;
    let client_limit = options.client_limit.clone();
    let member = WaitingMember::new(record, options);

    let serve_peers = ports.peers.iter().map(|port| {
        let tls = ports.peer_tls.clone();
        let limit = files.peers.clone();
        peer_port::serve(port, tls, member.peer_routes(), limit)
    });

    let client_ports = [
        (&ports.clients.client, PortRole::Clients, &client_limit),
        (&ports.clients.client_http, PortRole::Http, &client_limit),
        (&ports.clients.metrics, PortRole::Metrics, &files.metrics),
    ];
    let mut serve_clients = Vec::new();
    for (listeners, role, limit) in client_ports {
        serve_clients.extend(listeners.iter().map(|listener| {
            let port = Acceptor {
                listener,
                tls: ports.client_tls.clone(),
                limit: limit.clone(),
            };
            member.serve(port, role)
        }));
    }

    let mut observer = Observer(directory);
    let serving = join(join_all(serve_peers), join_all(serve_clients));
    tokio::select! {
        outcome = member.wait_for_majority(&mut observer) => outcome,
        _ = serving => anyhow::bail!("the ports have closed"),
    }
}

/// Tests whether the member could forward its clients to etcd after an import with this record.
pub(crate) async fn try_forwarding(
    config: &Config,
    record: WaitRecord,
) -> anyhow::Result<TrialOutcome> {
    let urls = config.advertise.client.iter().chain(&config.listen.client);
    let urls = urls.filter(|url| url.is_secure());
    let hosts: Vec<_> = urls.map(|url| url.host().to_owned()).collect();

    // The trial also checks the certificates that forwarded clients would see against the host
    // names of this member. Its dialer accepts any certificate, because only the clients may have
    // the CA.
    let unverified = TlsOptions {
        insecure_skip_verify: true,
        ..config.client_tls.clone()
    };
    let dialer = client_dialer(config, unverified)?;
    // Only a certificate from a file is checked, because no client can verify a generated one.
    let file = config.client_tls.cert_file.clone();
    let expected = file.map(|file| ExpectedCertificate {
        file,
        hosts,
        dialer,
    });

    let member = WaitingMember::new(record, options(config)?);
    Ok(member.try_forwarding(expected.as_ref()).await?)
}

/// Creates the dialer with which a waiting member connects to the client ports of other members.
fn client_dialer(config: &Config, mut tls: TlsOptions) -> anyhow::Result<Dialer> {
    // These rules are for clients, not for the members that this one connects to.
    tls.crl_file = None;
    tls.allowed_cns.clear();
    tls.allowed_hostnames.clear();

    let has_tls = client_urls(config).iter().any(Url::is_secure);
    let tls = if has_tls {
        Some(PeerClientTls::open(&tls)?)
    } else {
        None
    };
    Ok(Dialer::new(tls, None, ETCD_TIMEOUTS))
}

/// Returns the options of a waiting member.
fn options(config: &Config) -> anyhow::Result<Options> {
    let connections = connections(config);
    Ok(Options {
        peer_dialer: node_options::dialer(config)?,
        client_dialer: client_dialer(config, config.client_tls.clone())?,
        client_urls: config.listen.client.clone(),
        // Like a proxy, a waiting member needs a second connection for each client that it
        // forwards.
        client_limit: proxy_clients(process::file_limit()),
        http2: ListenerSettings {
            flow_control: FlowControl::CLIENT_REQUESTS,
            max_concurrent_streams: connections.max_concurrent_streams,
            keepalive_interval: connections.keepalive_interval,
            keepalive_timeout: connections.keepalive_timeout,
        },
        guards: Guards {
            access: access_control(config),
            tls: config.client_tls.clone(),
            // If HTTP has ports of its own, the forwarded client ports serve only gRPC, and so have
            // no gateway.
            has_gateway: config.grpc.gateway && config.listen.client_http.is_empty(),
            has_profiles: config.profiles,
        },
        engine: config.data.location.engine.name(),
    })
}
