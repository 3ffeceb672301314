//! Decides at the start how a member gets its first log. An empty member bootstraps the cluster, or
//! waits for the log of an existing cluster. A member that has a log continues with it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_peer::{Connect, client_without_identity, hello_request};
use metastore_proto::peerpb::HelloResponse;
use tokio::runtime::Handle;

use crate::error::StartError;
use crate::handle::{Options, Settings};
use crate::membership::removal::confirms_removal;
use crate::replica::Replica;

/// Minimum timeout for the Hello requests (etcd: BootstrapTimeout). Members that start at the same
/// time do not answer each other yet, so each of them waits for the whole timeout.
const MIN_HELLO_TIMEOUT: Duration = Duration::from_secs(1);
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Bootstraps the cluster on an empty member, unless the cluster already runs.
///
/// The members take turns in the order of their ids, so that they do not all campaign at the same
/// time after a simultaneous start.
pub(crate) async fn initialize_empty_member(
    replica: &Arc<Replica>,
    runtime: &Handle,
    options: &Options,
) -> Result<(), StartError> {
    let initialized = replica.raft.is_initialized().await;
    let initialized = initialized.map_err(|error| StartError::Other(error.to_string()))?;
    if options.initial_members.is_empty() {
        return Ok(());
    }

    // This member does not bootstrap in three cases: it has a log or a vote already, another member
    // reports a running cluster, or its flags say that it joins one.
    if initialized || is_cluster_running(options).await? || options.joins {
        if !knows_members(replica) {
            runtime.spawn(poll_removal(replica.clone(), InitialPeers::new(options)));
        }
        return Ok(());
    }

    let rank = options
        .initial_members
        .keys()
        .position(|id| *id == options.member_id)
        .unwrap_or(0);
    let raft = replica.raft.clone();
    let members = options.initial_members.clone();
    let delay = options.settings.election * 2 * u32::try_from(rank).unwrap_or(u32::MAX);
    let initialize = async move {
        tokio::time::sleep(delay).await;
        // Fails if this member has received a log from the others meanwhile. Then nothing is left
        // to do.
        if let Err(error) = raft.initialize(members).await {
            tracing::debug!(error = %error, "another member has bootstrapped the cluster");
        }
    };

    if rank == 0 {
        initialize.await;
    } else {
        drop(runtime.spawn(initialize))
    }
    Ok(())
}

/// Returns whether one of the other members reports that the cluster already runs.
async fn is_cluster_running(options: &Options) -> Result<bool, StartError> {
    let mut is_running = false;
    for (id, response) in InitialPeers::new(options).call_all().await {
        check_peer(id, &response, options)?;
        // A member that is initialized but finds no leader may never get one. Then this member
        // bootstraps in its turn, with the same first entry.
        if response.cluster_id == options.cluster_id
            && response.initialized
            && response.knows_leader
        {
            is_running = true;
        }
    }
    Ok(is_running)
}

fn knows_members(replica: &Replica) -> bool {
    replica.membership().nodes().next().is_some()
}

/// Asks the initial members whether this member was removed, until a log or a snapshot has told
/// raft who the members are. From then on the regular Hello calls ask those members.
async fn poll_removal(replica: Arc<Replica>, peers: InitialPeers) {
    loop {
        tokio::time::sleep(REMOVAL_POLL_INTERVAL).await;
        if replica.shared.is_stopped() || knows_members(&replica) {
            return;
        }
        for (_, response) in peers.call_all().await {
            // `confirms_removal` means that this member was removed, and that its vote no longer
            // counts.
            if response.cluster_id == peers.cluster_id && confirms_removal(&response) {
                replica.shared.set_removed();
                return;
            }
        }
    }
}

/// The other members in `--initial-cluster`.
struct InitialPeers {
    cluster_id: u64,
    local_id: MemberId,
    /// Each peer URL with the id of its member.
    urls: Vec<(MemberId, String)>,
    connect: Connect,
    settings: Settings,
}

impl InitialPeers {
    fn new(options: &Options) -> Self {
        let members = options.initial_members.iter();
        let others = members.filter(|(id, _)| **id != options.member_id);
        let urls =
            others.flat_map(|(id, node)| node.peer_urls.iter().map(|url| (*id, url.clone())));
        Self {
            cluster_id: options.cluster_id,
            local_id: options.member_id,
            urls: urls.collect(),
            connect: options.connect.clone(),
            settings: options.settings,
        }
    }

    /// Sends a Hello request to each URL, and returns the responses with the ids of their members.
    async fn call_all(&self) -> Vec<(MemberId, HelloResponse)> {
        let mut calls = Vec::new();
        for (id, url) in &self.urls {
            calls.push(self.call(*id, url.clone()));
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    async fn call(&self, id: MemberId, url: String) -> Option<(MemberId, HelloResponse)> {
        let connect = self.connect.clone();
        let mut client = client_without_identity(connect, url, self.settings.peer_idle_timeout);
        let call = client.hello(hello_request(self.cluster_id, self.local_id));
        let timeout = self.settings.election.max(MIN_HELLO_TIMEOUT);
        let response = tokio::time::timeout(timeout, call).await;
        Some((id, response.ok()?.ok()?.into_inner()))
    }
}

/// Checks whether this empty member can form a cluster with the member `id`, which has sent
/// `response`. In the response, the asker is this member, and `asker_known` says that it has run
/// before.
///
/// If `id` belongs to another cluster, it is expected to be replaced, so this member starts and
/// waits for that (etcd: `isMemberBootstrapped` in server/etcdserver/cluster_util.go). The
/// exception is another cluster that knows this member's id.
fn check_peer(id: MemberId, response: &HelloResponse, options: &Options) -> Result<(), StartError> {
    if response.cluster_id != options.cluster_id {
        return if response.asker_known {
            Err(StartError::AlreadyBootstrapped(options.member_id))
        } else {
            Ok(())
        };
    }

    // The engine is checked even if the other member is empty, too. Once there is a log, neither
    // member can change its engine.
    let local_engine = options.identity.engine();
    if response.engine != local_engine {
        return Err(StartError::EngineMismatch {
            member: id,
            peer_engine: response.engine.clone(),
            local_engine: local_engine.to_owned(),
        });
    }

    if response.asker_removed {
        return Err(StartError::Removed(options.member_id));
    }
    // If another member knows that this member has run, this member has lost its data and must not
    // vote again.
    if response.asker_known {
        return Err(StartError::AlreadyBootstrapped(options.member_id));
    }
    Ok(())
}
