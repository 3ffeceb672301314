//! Starts a member of the raft group: opens its log, connects its parts and starts their tasks.

use std::sync::Arc;
use std::time::Duration;

use metastore_files::is_same_file_system;
use metastore_mvcc::Store;
use metastore_peer::{LinkTimeouts, LocalIds, Peers};
use metastore_state_machine::{Members, StateMachine};
use metastore_wal as wal;
use openraft::errors::RaftError;
use openraft::{Config, SnapshotPolicy};
use tokio::runtime::Handle;

use super::{Options, RaftHandle};
use crate::apply::adapter::StateMachineAdapter;
use crate::apply::flush::StateFlusher;
use crate::apply::history_recorder::HistoryRecorder;
use crate::apply::visible_state::VisibleState;
use crate::damage::file_check::FileCheck;
use crate::damage::scrub;
use crate::damage::transfer::transfer_leadership_when_damaged;
use crate::disk::full_disk_transfer;
use crate::disk::log_retention::LogRetention;
use crate::disk::slow_sync;
use crate::error::{DataState, Failure, StartError};
use crate::feature_level::LevelTracker;
use crate::handle::bootstrap;
use crate::handle::force_new::Survivor;
use crate::history::check::HistoryCheck;
use crate::history::marker::{self, StartMode};
use crate::history::restore_check::RestoreCheck;
use crate::leadership;
use crate::leadership_io;
use crate::log::continuity;
use crate::log::store::LogStore;
use crate::membership::sync;
use crate::peer_check::twin_search::TwinSearch;
use crate::process::copy_marker;
use crate::process::own::OwnProcess;
use crate::proposal::queue::Queue;
use crate::proposal::sender::ProposalSender;
use crate::read::batcher::ReadIndexBatcher;
use crate::replica::disk_space::DiskSpace;
use crate::replica::{OpenRaft, Replica, ReplicaParts};
use crate::replication::watch_replication;
use crate::rpc::grpc_service::PeerService;
use crate::rpc::network::NetworkFactory;
use crate::rpc::prober::PeerProber;
use crate::rpc::request_handler::PeerRequestHandler;
use crate::rpc::snapshot_receiver::SnapshotReceiver;
use crate::shared_state::SharedState;
use crate::snapshot::SnapshotCache;
use crate::state_directory::StateDirectory;
use crate::timeouts::Timeouts;
use crate::types::error_cause::is_corruption;

impl RaftHandle {
    /// Opens the log, replays it and joins the group. All tasks of raft run on `runtime`.
    pub async fn start(
        options: Options,
        machine: StateMachine,
        store: Store,
        directory: StateDirectory,
        runtime: Handle,
    ) -> Result<Self, StartError> {
        let handle = runtime.clone();
        let directory = Arc::new(directory);
        runtime
            .spawn(
                async move { Self::start_replica(options, machine, store, directory, handle).await },
            )
            .await
            .map_err(|error| StartError::Other(error.to_string()))?
    }

    async fn start_replica(
        options: Options,
        machine: StateMachine,
        store: Store,
        directory: Arc<StateDirectory>,
        runtime: Handle,
    ) -> Result<Self, StartError> {
        let OpenedReplica {
            replica,
            flusher,
            snapshot_cache,
        } = open_replica(&options, machine, &store, &directory, &runtime).await?;

        let queue = spawn_proposal_sender(&runtime, &replica, options.settings.max_queued_bytes);
        let prober = start_prober(&runtime, &replica, &options, &directory);
        spawn_background_tasks(&runtime, &replica);

        let files = FileCheck::new(
            &replica.shared,
            &replica.log,
            &store,
            directory.path(),
            &options.log_directory,
        );
        scrub::start(&files);
        let shares_disk = is_same_file_system(directory.path(), &options.log_directory);
        let receiver = Arc::new(SnapshotReceiver::new(directory, store.clone()));
        let retention = LogRetention {
            replica: replica.clone(),
            files: files.clone(),
            store: store.clone(),
            flusher,
            receiver: receiver.clone(),
            snapshot_cache,
            max_log_bytes: options.settings.log_retention_bytes,
            shares_disk,
        };
        runtime.spawn(retention.run());

        let service = Arc::new(PeerService {
            replica: replica.clone(),
            identity: options.identity.clone(),
            receiver,
            store,
            prober: prober.clone(),
        });
        let request_handler = Arc::new(PeerRequestHandler::new(&replica, &options.lessor));
        replica.peers.set_request_handler(&request_handler);

        let this = Self {
            replica,
            queue,
            files,
            reads: ReadIndexBatcher::default(),
            runtime,
            service,
            request_handler,
            peer_idle_timeout: idle_timeout(&options),
            prober,
        };

        bootstrap::initialize_empty_member(&this.replica, &this.runtime, &options).await?;
        let search = TwinSearch::new(
            this.replica.clone(),
            options.connect,
            options.configured_urls,
        );
        this.runtime.spawn(search.run());
        leadership_io::task::start(this.replica.clone()).await;
        Ok(this)
    }
}

/// A running replica, which is this member's part of raft, and the objects that openraft shares
/// with the task that purges the log.
struct OpenedReplica {
    replica: Arc<Replica>,
    flusher: Arc<StateFlusher>,
    snapshot_cache: Arc<SnapshotCache>,
}

/// Opens the log and starts openraft.
async fn open_replica(
    options: &Options,
    mut machine: StateMachine,
    store: &Store,
    directory: &Arc<StateDirectory>,
    runtime: &Handle,
) -> Result<OpenedReplica, StartError> {
    let disk_space = DiskSpace::new(options.needs_space);
    let log = open_log(options, &mut machine, &disk_space).await?;
    check_markers(options, directory, &log)?;
    disk_space.follow_store_health(store);

    let flusher = Arc::new(StateFlusher::new(store.clone(), &log).map_err(other)?);
    let snapshot_cache = Arc::new(SnapshotCache::default());
    let applied = machine.applied().map_or(0, |position| position.index + 1);
    let view = machine.view();
    let times = Timeouts::new(options.settings.heartbeat, options.settings.election);
    let shared = shared_state(options, times, applied, view.members());
    let visible = Arc::new(VisibleState::new(store.clone(), applied));
    let process = OwnProcess::new(options.peer_urls.clone(), &log, applied);
    let peers = Arc::new(peers(options, &process, times, runtime));
    let recorder = HistoryRecorder::load(&machine, &log, &shared).map_err(|error| {
        StartError::Storage(Failure {
            reason: error.to_string(),
            data: DataState::of_storage_error(error.is_corruption()),
        })
    })?;

    let adapter = StateMachineAdapter {
        machine,
        view,
        log: log.clone(),
        store: store.clone(),
        shared: shared.clone(),
        visible: visible.clone(),
        history: recorder.clone(),
        directory: directory.clone(),
        slow_apply: options.settings.slow_apply,
        is_slow_command: options.is_slow_command,
        flusher: flusher.clone(),
        snapshot_cache: snapshot_cache.clone(),
    };
    let network = NetworkFactory::new(
        peers.clone(),
        shared.clone(),
        recorder.clone(),
        snapshot_cache.clone(),
        times,
    );

    let has_published = options.identity.has_published(shared.member_id);
    let restore = RestoreCheck::new(log.vote(), log.purged(), has_published);
    let history = HistoryCheck::new(restore, log.length(), directory.path(), times);
    let raft = start_raft(options, times, network, &log, adapter).await?;

    let replica = Arc::new(Replica::new(ReplicaParts {
        raft,
        log,
        recorder,
        history,
        process,
        peers,
        shared: shared.clone(),
        visible,
        disk_space: disk_space.clone(),
        timeouts: times,
    }));
    runtime.spawn(disk_space.monitor_disk(directory.path().to_owned(), shared));
    Ok(OpenedReplica {
        replica,
        flusher,
        snapshot_cache,
    })
}

/// Returns an error if an earlier run has left a marker, the file `COPY` or `OUTDATED`, which says
/// that the member must not start again. `--force-new-cluster` deletes these files.
fn check_markers(
    options: &Options,
    directory: &StateDirectory,
    log: &LogStore,
) -> Result<(), StartError> {
    let mode = match options.force_new {
        Some(_) => StartMode::ForceNewCluster,
        None => StartMode::Normal,
    };
    if mode == StartMode::ForceNewCluster {
        copy_marker::remove(directory.path()).map_err(other)?;
    }
    if let Some(failure) = copy_marker::read(directory.path()).map_err(other)? {
        return Err(StartError::Storage(failure));
    }

    match marker::check(directory.path(), log.length(), mode).map_err(other)? {
        Some(failure) => Err(StartError::Storage(failure)),
        None => Ok(()),
    }
}

fn other(error: impl std::fmt::Display) -> StartError {
    StartError::Other(error.to_string())
}

/// Returns how long a connection may receive nothing. The response to a ping must arrive within
/// this time, at any distance that the election timeout allows.
fn idle_timeout(options: &Options) -> Duration {
    let settings = &options.settings;
    settings.peer_idle_timeout.max(settings.election * 2)
}

fn shared_state(
    options: &Options,
    timeouts: Timeouts,
    applied: u64,
    members: Arc<Members>,
) -> Arc<SharedState> {
    let leadership = leadership::Options {
        member_id: options.member_id,
        timeouts,
        pre_vote: options.settings.pre_vote,
        early_election: options.settings.early_election,
        seed: rand::random(),
    };
    Arc::new(SharedState::new(leadership, applied, members))
}

fn peers(options: &Options, process: &OwnProcess, timeouts: Timeouts, runtime: &Handle) -> Peers {
    let local = LocalIds {
        cluster: options.cluster_id,
        member: options.member_id,
        process: rand::random_range(1..=u64::MAX),
    };
    let times = LinkTimeouts {
        idle: idle_timeout(options),
        failover: timeouts.failover_timeout,
    };
    // These connections are opened only after the search for a twin has shown that this process may
    // run. The search itself uses `options.connect`.
    let connect = process.connect_when_cleared(options.connect.clone());
    Peers::new(local, connect, times, runtime.clone())
}

/// Opens the log that belongs to the state of `machine`, and forces a new cluster if that was
/// requested.
async fn open_log(
    options: &Options,
    machine: &mut StateMachine,
    disk_space: &Arc<DiskSpace>,
) -> Result<LogStore, StartError> {
    let directory = &options.log_directory;
    let mut log = LogStore::open_checked(log_options(options, disk_space), |log| {
        continuity::check_start(log, directory, machine.applied())?;
        // Without syncs a crash can lose the end of the log, and a forced cluster continues with
        // whatever is left. So in both cases a lost end is no error.
        let accepts_loss = options.force_new.is_some() || !options.settings.fsync;
        let is_alone = continuity::sole_voter(machine.raft_membership()) == Some(options.member_id);
        if !accepts_loss && continuity::has_lost_end(log, machine.applied(), is_alone) {
            return Err(StartError::LogEndLost(directory.clone()));
        }
        Ok(())
    })?;

    let summary = log.wal().log_summary();
    let read = |index| {
        // The log may have purged the entry, or may end before it.
        summary.term_at(index)?;
        Some(log.wal().read(index..index + 1).ok()?.pop()?.into())
    };
    if continuity::has_other_history(&summary, machine, read) {
        return Err(StartError::OtherHistory(directory.clone()));
    }

    let mut survivor = Survivor {
        id: options.member_id,
        log: &mut log,
        machine,
    };
    let recovery = survivor.recover(options.force_new.as_ref(), &options.peer_urls);
    recovery.await.map_err(|error| {
        StartError::Storage(Failure {
            reason: format!("force a new cluster: {error}"),
            data: DataState::of_storage_error(is_corruption(&error)),
        })
    })?;
    Ok(log)
}

async fn start_raft(
    options: &Options,
    times: Timeouts,
    network: NetworkFactory,
    log: &LogStore,
    adapter: StateMachineAdapter,
) -> Result<OpenRaft, StartError> {
    let config = Arc::new(config(options.cluster_id, times).map_err(other)?);
    OpenRaft::new(options.member_id, config, network, log.clone(), adapter)
        .await
        .map_err(|error| match error {
            RaftError::Fatal(fatal) => StartError::Storage(Failure::from(&fatal)),
            RaftError::APIError(invalid) => other(invalid),
        })
}

/// Starts the task that proposes commands, and returns its queue.
fn spawn_proposal_sender(
    runtime: &Handle,
    replica: &Arc<Replica>,
    max_queued_bytes: usize,
) -> Arc<Queue> {
    let queue = Arc::new(Queue::new(max_queued_bytes));
    // The first sequence number is random, so that the numbers of earlier runs do not occur again.
    let first_sequence = rand::random::<u64>() >> 1;
    runtime.spawn(ProposalSender::new(queue.clone(), replica.clone(), first_sequence).run());
    queue
}

/// Starts the task that checks whether the other members can be reached.
fn start_prober(
    runtime: &Handle,
    replica: &Arc<Replica>,
    options: &Options,
    directory: &StateDirectory,
) -> Arc<PeerProber> {
    let levels = LevelTracker::load(replica.clone(), directory.path());
    let prober = PeerProber::new(replica.clone(), options.identity.clone(), levels);
    let prober = Arc::new(prober);
    runtime.spawn(prober.clone().run());
    prober
}

/// Starts the tasks that react to changes of the disk, the network and the members.
fn spawn_background_tasks(runtime: &Handle, replica: &Arc<Replica>) {
    runtime.spawn(full_disk_transfer::transfer_leadership_when_full(
        replica.clone(),
    ));
    runtime.spawn(transfer_leadership_when_damaged(replica.clone()));
    runtime.spawn(sync::sync_membership(replica.clone()));
    runtime.spawn(slow_sync::watch_syncs(replica.clone()));
    runtime.spawn(watch_replication(replica.clone()));
}

fn log_options(options: &Options, disk_space: &Arc<DiskSpace>) -> wal::Options {
    wal::Options {
        fsync: options.settings.fsync,
        on_space: Some(disk_space.log_space_callback()),
        ..wal::Options::new(options.log_directory.clone())
    }
}

/// Returns the configuration of openraft. Its timers are off, because the module `leadership`
/// replaces them. So its intervals only serve as timeouts.
fn config(cluster_id: u64, times: Timeouts) -> Result<Config, openraft::ConfigError> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: format!("{cluster_id:x}"),
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: millis(times.call_timeout),
        // The timeout of a vote and of a leadership transfer, which include a sync.
        election_timeout_min: millis(times.request_timeout),
        // How long a leader accepts writes after it has sent the last heartbeat that a quorum
        // acknowledged.
        election_timeout_max: millis(times.request_timeout + times.heartbeat),
        // With a full channel the core would neither vote nor append while a slow entry is applied.
        state_machine_channel_size: Some(1 << 20),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 4096,
        // The task that purges the log decides when a snapshot is built and how much of the log
        // stays.
        replication_lag_threshold: u64::MAX,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // A leader must survive a follower that has lost entries, even in the cases in which
        // `rpc/network.rs` cannot detect the loss and hide it from openraft.
        allow_log_reversion: Some(true),
        // openraft must not make a restarted leader lead again by itself. The module `leadership`
        // decides about its election.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
    .validate()
}
