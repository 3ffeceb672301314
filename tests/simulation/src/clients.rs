//! The clients of a simulation, and what they record for the checks.
//!
//! Each simulation has clients that use registers, and two other kinds that follow from the seed, so that it stays fast.

mod endpoints;
mod flood;
mod kubernetes;
mod leases;
pub(crate) mod probe;
mod readers;
mod registers;
mod sessions;
mod watch_stream;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use parking_lot::Mutex;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use endpoints::Endpoints;

use crate::checks::Records;
use crate::network::Network;
use crate::virtual_time::elapsed;
use sessions::Contest;

/// The number of kinds of clients in a simulation, in addition to the registers.
const KINDS: usize = 2;
/// In one of so many seeds, the last of these kinds is the flood.
const FLOOD_SEEDS: u64 = 5;

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClientKind {
    Registers,
    Leases,
    Locks,
    Elections,
    Kubernetes,
    Readers,
    Watches,
    Flood,
}

/// Returns the clients of a seed.
pub(crate) fn select(seed: u64) -> Vec<ClientKind> {
    let mut others = ClientKind::value_variants().to_vec();
    others.retain(|kind| !matches!(kind, ClientKind::Registers | ClientKind::Flood));
    let selected = others.sample(&mut StdRng::seed_from_u64(seed.rotate_left(32)), KINDS);
    let kinds = [ClientKind::Registers].into_iter().chain(selected.copied());
    let mut kinds: Vec<_> = kinds.collect();
    if seed.is_multiple_of(FLOOD_SEEDS) {
        kinds[KINDS] = ClientKind::Flood;
    }
    kinds
}

/// What all clients share.
#[derive(Clone)]
struct Context {
    network: Network,
    members: usize,
    /// When the cluster had recovered from all faults, and the clients have to end; none before.
    stopped: watch::Receiver<Option<Duration>>,
    records: Arc<Mutex<Records>>,
}

impl Context {
    /// Returns connections for one client.
    fn connect(&self) -> Endpoints {
        Endpoints::new(&self.network, self.members)
    }

    fn is_stopped(&self) -> bool {
        self.stopped.borrow().is_some()
    }

    /// Waits until the clients have to end.
    async fn wait_stopped(&self) {
        let mut stopped = self.stopped.clone();
        // The sender exists as long as the simulation.
        let _ = stopped.wait_for(Option::is_some).await;
    }

    /// Returns whether the clients have to end since at least this time.
    fn has_waited(&self, time: Duration) -> bool {
        let stopped = *self.stopped.borrow();
        stopped.is_some_and(|stopped| elapsed() >= stopped + time)
    }
}

/// All clients of a simulation.
pub(crate) struct Clients {
    stopped: watch::Sender<Option<Duration>>,
    records: Arc<Mutex<Records>>,
    /// None until all clients have ended.
    result: Arc<Mutex<Option<Result<()>>>>,
}

impl Clients {
    /// Starts the clients of a cluster that has `members` at first.
    pub(crate) fn start(
        (network, runtime): (&Network, &Handle),
        members: usize,
        kinds: &'static [ClientKind],
        reads_stale_data: bool,
    ) -> Self {
        let (sender, stopped) = watch::channel(None);
        let context = Context {
            network: network.clone(),
            members,
            stopped,
            records: Arc::default(),
        };
        let clients = Self {
            stopped: sender,
            records: context.records.clone(),
            result: Arc::default(),
        };
        let result = clients.result.clone();
        runtime.spawn(async move {
            let ended = run(&context, kinds, reads_stale_data).await;
            *result.lock() = Some(ended);
        });
        clients
    }

    /// Lets the clients end. The cluster must have recovered from all faults.
    pub(crate) fn stop(&self) {
        self.stopped.send_replace(Some(elapsed()));
    }

    /// Returns whether all clients have ended.
    pub(crate) fn have_ended(&self) -> bool {
        self.result.lock().is_some()
    }

    /// Returns what the clients have seen, after they have ended.
    pub(crate) fn finish(self) -> Result<Records> {
        self.result.lock().take().context("clients still run")??;
        Ok(std::mem::take(&mut *self.records.lock()))
    }
}

/// Runs the clients of these kinds.
async fn run(context: &Context, kinds: &[ClientKind], reads_stale_data: bool) -> Result<()> {
    let mut clients = JoinSet::new();
    for kind in kinds {
        tracing::info!(?kind, "clients start");
        match kind {
            ClientKind::Registers => {
                clients.spawn(registers::run(context.clone(), reads_stale_data));
            }
            ClientKind::Leases => leases::start(context, &mut clients),
            ClientKind::Locks => sessions::start(context, &mut clients, Contest::Lock),
            ClientKind::Elections => sessions::start(context, &mut clients, Contest::Election),
            ClientKind::Kubernetes => kubernetes::start(context, &mut clients),
            ClientKind::Readers => readers::start(context, &mut clients),
            ClientKind::Watches => watches::start(context, &mut clients),
            ClientKind::Flood => flood::start(context, &mut clients),
        }
    }
    while let Some(ended) = clients.join_next().await {
        ended.context("a client has panicked")??;
    }
    Ok(())
}
