//! Starts the operator, for `main`. It waits until this replica has won the leader election, and
//! then runs the caches and the controllers for each managed namespace.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::FutureExt as _;
use futures::future::join_all;
use kube::Client;
use tokio::time::{Instant, sleep};

use crate::apply::adopt_crds;
use crate::arguments::Arguments;
use crate::check::check_installation;
use crate::lease::Election;
use crate::metrics::{self, Metrics};
use crate::namespace_lease::NamespaceLeases;
use crate::observe::{Caches, NodeCache};
use crate::runtime::{FIELD_MANAGER, raise_file_limit, shutdown_signal};
use crate::schedules::{RestoreCache, RestoreCaches};
use crate::{access, backups, clusters, contact, schedules, tasks};

/// Read timeout for the API server. The API server ends each watch a little earlier, so a quiet
/// watch does not run into it.
const API_READ_TIMEOUT: Duration = Duration::from_secs(295);
/// Maximum time until another operator takes over after a crash. `--check` waits this long for a
/// holder of the lease.
const LEASE_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for which the controllers wait for the first list of nodes.
const NODE_LIST_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for the lease, then runs all controllers until the process shuts down or loses the lease.
/// With `--adopt-crds` or `--check`, it only does what that flag requests.
pub(crate) async fn run_operator(arguments: Arguments) -> anyhow::Result<()> {
    raise_file_limit();
    let client = connect().await?;
    if let Some(release) = &arguments.adopt_crds {
        return adopt_crds(client, &arguments.lease_namespace, release).await;
    }

    let election = Election::new(
        client.clone(),
        &arguments.lease_namespace,
        arguments.lease_name.clone(),
        arguments.identity.clone(),
    );
    if arguments.check {
        return check_installation(&client, &election, LEASE_TAKEOVER_TIMEOUT).await;
    }

    let metrics = Metrics::new()?;
    let pages = tokio::spawn(metrics::serve(arguments.listen_metrics, metrics.clone()));

    let won = tokio::select! {
        won = election.acquire() => won,
        () = shutdown_signal() => return Ok(()),
        ended = pages => return ended?.context("the metrics server"),
    };

    contact::start(election.contact_since());
    metrics.set_leader();
    tracing::info!(
        identity = arguments.identity,
        "this operator holds the lease"
    );

    tokio::select! {
        () = run_controllers(client, &arguments, metrics) => {
            election.release().await;
            Ok(())
        }
        () = election.renew_until_lost(won) => anyhow::bail!("the lease is lost: another operator takes over"),
    }
}

async fn connect() -> anyhow::Result<Client> {
    let config = kube::Config::infer().await.context(
        "cannot connect to Kubernetes: neither a service account nor a kubeconfig is available",
    )?;
    new_client(config)
}

/// Returns a client that detects broken connections.
fn new_client(mut config: kube::Config) -> anyhow::Result<Client> {
    config.read_timeout = Some(API_READ_TIMEOUT);
    // The read timeout starts again with each request, so the time for which a connection was
    // unused does not count.
    config.reset_reader_on_write = true;
    // Do not retry rejected requests here; the next reconcile pass decides again. Retrying an
    // eviction that the disruption budget forbids would block all other steps for that cluster for
    // minutes, and could evict the pod for an outdated reason.
    config.default_retry = false;
    // The API server uses this name as the field manager of requests that specify none.
    let agent = FIELD_MANAGER.parse()?;
    config.headers.push(("user-agent".parse()?, agent));
    Ok(Client::try_from(config)?)
}

/// Runs separate controllers for each namespace, so that a missing permission in one does not
/// affect the others.
async fn run_controllers(client: Client, arguments: &Arguments, metrics: Metrics) {
    let namespaces = arguments.per_namespace();
    // All namespaces share two things: the cache of nodes, and the caches in which a schedule looks
    // for restores that still need its backups.
    let nodes = arguments.watch_nodes.then(Arc::<NodeCache>::default);
    let restores = Arc::new(RestoreCaches::new(namespaces.len()));
    let work = |arguments| {
        run_namespace_controllers(
            client.clone(),
            arguments,
            metrics.clone(),
            nodes.clone(),
            restores.clone(),
        )
    };

    let controllers = join_all(namespaces.iter().map(work));
    match &nodes {
        None => drop(controllers.await),
        Some(nodes) => tokio::select! {
            () = nodes.run(client.clone()) => {}
            _ = wait_for_nodes(nodes).then(|()| controllers) => {}
        },
    }
}

/// Waits until the cache of nodes is loaded, but at most for [`NODE_LIST_TIMEOUT`]. Without the
/// nodes, a first pass could restart a member that cannot return to its volume.
async fn wait_for_nodes(nodes: &NodeCache) {
    let started = Instant::now();
    while !nodes.is_loaded() && started.elapsed() < NODE_LIST_TIMEOUT {
        sleep(POLL_INTERVAL).await;
    }
}

/// Runs the caches and all five controllers for the namespace in `arguments`, until the process
/// shuts down.
async fn run_namespace_controllers(
    client: Client,
    arguments: &Arguments,
    metrics: Metrics,
    nodes: Option<Arc<NodeCache>>,
    restores: Arc<RestoreCaches>,
) {
    let (caches, events, reflectors) = Caches::start(&client, &arguments.namespace, nodes).await;
    let caches = Arc::new(caches);
    if let Some(tasks) = caches.tasks() {
        let clusters = events.clusters.clusters();
        restores.add(RestoreCache { clusters, tasks });
    }

    let leases = &NamespaceLeases::new(client.clone(), arguments);

    let controllers = async {
        tokio::join!(
            clusters::run_controller(
                client.clone(),
                arguments,
                metrics.clone(),
                caches.clone(),
                events.clusters,
                leases
            ),
            access::run_controller(
                client.clone(),
                arguments,
                metrics,
                caches,
                events.access,
                leases
            ),
            backups::run_controller(client.clone(), arguments, leases),
            schedules::run_controller(client.clone(), arguments, leases, restores),
            tasks::run_controller(client.clone(), arguments, leases),
        );
    };
    tokio::select! {
        () = controllers => {}
        () = reflectors => {}
        () = leases.watch(arguments) => {}
    }
}

#[cfg(test)]
mod tests;
