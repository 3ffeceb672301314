//! Runs a member with `--auto-repair`. The parent module calls [`run`] instead of starting the
//! member directly.
//!
//! The `Repairer` of the crate `metastore_repair` makes the decisions. This module gives it the
//! member to run, tells it whether the member's end calls for a repair, and serves the peer ports
//! while the stopped member waits for an offer.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures::FutureExt;
use futures::future::join_all;
use metastore_node::Connect;
use metastore_repair::{Cause, Flags, Options, Outcome, PeerCertificates, Repairer};
use metastore_state_machine::membership::identity::{cluster_id, member_id};
use metastore_transport::listen::{self, BoundListener};
use metastore_transport::url::{self, Url};

use super::error::Error;
use super::exit_reason::ExitReason;
use super::member::{run_member, server_tls};
use super::{corruption, node_options, peer_port};
use crate::config::{ClusterState, Config, parse_members};
use crate::file_budget::FileBudget;
use crate::init_daemon;
use crate::signal::Signals;

/// Binding is retried, because the tasks of a stopped node close its ports a little later.
const BIND_ATTEMPTS: usize = 50;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How often systemd is told that the member is still starting.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(20);

/// Returns whether every process that connects to the peer port must present a certificate from a
/// trusted CA.
fn peer_certificates(config: &Config) -> PeerCertificates {
    let has_ca = config.peer_tls.trusted_ca_file.is_some() && !config.peer_tls.is_self_signed();
    if has_ca && config.listen.peer.iter().all(Url::is_secure) {
        PeerCertificates::Verified
    } else {
        PeerCertificates::Unverified
    }
}

/// Runs the member, and lets it be repaired if it ends because of its files or because its cluster
/// rejects it.
pub(super) async fn run(
    config: Config,
    files: FileBudget,
    signals: &Signals,
) -> Result<ExitReason, Error> {
    let options = Options {
        location: config.data.location.clone(),
        flags: flags(&config),
        connect: connect_on_demand(config.clone()),
        peer_certificates: peer_certificates(&config),
    };
    let repairer = Repairer::open(options).map_err(Error::Conversion)?;

    let member = run_member(config.clone(), files.clone(), signals, Some(&repairer));
    let cause_of = |ended: &Result<ExitReason, Error>| match ended {
        // A member that was removed counts as rejected. It is repaired only if the cluster still
        // lists its peer URLs.
        Ok(ExitReason::Removed) => Some(Cause::Rejected),
        Ok(_) => None,
        Err(error) => {
            let cause = corruption::repair_cause(error)?;
            corruption::log_repair(error, cause, &config.data.location.directory);
            Some(cause)
        }
    };
    let serve = |router| serve_peers(&config, &files, signals, router);
    let outcome = repairer.run(Box::pin(member), cause_of, serve).await;

    match outcome.map_err(Error::Conversion)? {
        Outcome::Ended(ended) => ended,
        // A signal that has arrived during the repair takes precedence over the restart.
        Outcome::Restart => match signals.received().now_or_never() {
            Some(signal) => Ok(ExitReason::Signal(signal)),
            None => Ok(ExitReason::Restart),
        },
    }
}

/// Returns what the repairer needs to know of the flags. This resolves no host name and rejects no
/// value, because a member with data ignores its `--initial-` flags.
fn flags(config: &Config) -> Flags {
    let mut members = parse_members(&config.cluster.initial).unwrap_or_default();
    // With discovery the flags do not name the members. The list is left empty, so that the ID
    // below is not that of any real cluster.
    if config.cluster.discovery.is_some() {
        members.clear();
    }

    let id_of = |urls: &Vec<Url>| member_id(&url::to_strings(urls), &config.cluster.token, None);
    let ids: Vec<u64> = members.values().map(id_of).collect();
    // This is the ID of the cluster that the process would found if it had no data.
    let founded_cluster = match config.cluster.state {
        ClusterState::New => Some(cluster_id(&ids)),
        ClusterState::Existing => None,
    };

    Flags {
        name: config.name.clone(),
        peer_urls: url::to_strings(&config.advertise.peer),
        founded_cluster,
        initial_peers: node_options::configured_urls(config),
    }
}

/// Returns a function that connects to other members. It reads the certificates only when it makes
/// a connection, so that only a member without an identity needs them at this point of the start.
fn connect_on_demand(config: Config) -> Connect {
    Arc::new(move |url| match node_options::dialer(&config) {
        Ok(dialer) => node_options::connector(dialer)(url),
        Err(error) => Box::pin(std::future::ready(Err(io::Error::other(error)))),
    })
}

/// Serves the peer ports without a node, until a signal arrives.
async fn serve_peers(
    config: &Config,
    files: &FileBudget,
    signals: &Signals,
    router: Router,
) -> Result<ExitReason, Error> {
    let ports = bind(config).await.map_err(Error::other)?;
    let fixtures = config.data.location.directory.join("fixtures/peer");
    let tls = server_tls("peer", &config.peer_tls, &config.listen.peer, &fixtures)
        .map_err(Error::Other)?;

    let serve = |port| peer_port::serve(port, tls.clone(), router.clone(), files.peers.clone());
    let mut serving = join_all(ports.iter().map(serve));
    loop {
        init_daemon::notify_still_starting();
        tokio::select! {
            _ = &mut serving, if !ports.is_empty() => {
                return Err(Error::Other(anyhow::anyhow!("the ports have closed")));
            }
            signal = signals.received() => return Ok(ExitReason::Signal(signal)),
            () = tokio::time::sleep(NOTIFY_INTERVAL) => {}
        }
    }
}

async fn bind(config: &Config) -> Result<Vec<BoundListener>, listen::Error> {
    let bind = || listen::bind_all(&config.listen.peer, config.listen.reuse_port);
    for _ in 1..BIND_ATTEMPTS {
        if let Ok(ports) = bind() {
            return Ok(ports);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    bind()
}
