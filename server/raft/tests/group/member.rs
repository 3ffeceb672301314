//! Members that run raft on an engine in memory, and are connected within this process.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use metastore_engine::Kind;
use metastore_mvcc::Store;
use metastore_proto::commandpb::command::Request;
use metastore_raft::types::PeerNode;
use metastore_raft::{
    Connect, LocalMemberInfo, NotPrimaryLessor, Options, PrimaryLessor, RaftHandle, Renewal,
    StateDirectory,
};
use metastore_state_machine::{Observer, StateMachine, StateView};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::network::{Network, NetworkLink};

pub(crate) const CLUSTER: u64 = 7;
/// The only lease that every member can renew.
pub(crate) const LEASE: i64 = 3;
/// Timeout for any condition.
const PATIENCE: Duration = Duration::from_secs(60);

/// A member that stops when it is dropped.
pub(crate) struct Member {
    pub(crate) raft: RaftHandle,
    pub(crate) view: StateView,
    pub(crate) store: Store,
    pub(crate) network_link: NetworkLink,
    runtime: Option<Runtime>,
}

impl Member {
    /// Starts a member of the cluster of `ids` with the data in `directory`. `observer` is notified of what it applies.
    pub(crate) async fn start(
        network: &Network,
        (id, ids): (u64, &[u64]),
        directory: &Path,
        observer: Option<Box<dyn Observer>>,
    ) -> Self {
        let network_link = NetworkLink::new(id);
        let options = options((id, ids), directory, network.connect(network_link.clone()));
        Self::run(network, network_link, directory, options, observer).await
    }

    /// Starts an empty member that was added to a running cluster, whose members are now `ids`.
    pub(crate) async fn join(
        network: &Network,
        (id, ids): (u64, &[u64]),
        directory: &Path,
    ) -> Self {
        let network_link = NetworkLink::new(id);
        let options = Options {
            joins: true,
            ..options((id, ids), directory, network.connect(network_link.clone()))
        };
        Self::run(network, network_link, directory, options, None).await
    }

    async fn run(
        network: &Network,
        network_link: NetworkLink,
        directory: &Path,
        options: Options,
        observer: Option<Box<dyn Observer>>,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let engine = metastore_engine::Options::default();
        let state = StateDirectory::open(&directory.join("state"), Kind::Memory, engine);
        let (state, engine) = state.expect("a state");
        let store = Store::open(engine, metastore_mvcc::Options::default());
        let (store, writer) = store.expect("a store");
        let identity = metastore_state_machine::Options {
            member_id: network_link.id(),
            cluster_id: CLUSTER,
        };
        let machine = StateMachine::open(store.clone(), writer, identity);
        let mut machine = machine.expect("a state machine");
        if let Some(observer) = observer {
            machine.add_observer(observer);
        }
        let view = machine.view();
        let handle = runtime.handle().clone();
        let raft = RaftHandle::start(options, machine, store.clone(), state, handle.clone()).await;
        let raft = raft.expect("started");
        network.serve(network_link.clone(), raft.peer_routes(), handle);
        Self {
            raft,
            view,
            store,
            network_link,
            runtime: Some(runtime),
        }
    }

    pub(crate) fn id(&self) -> u64 {
        self.network_link.id()
    }

    /// Returns the leader as far as this member knows it; 0 for none.
    pub(crate) fn leader(&self) -> u64 {
        self.raft.leadership().leader
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.network_link.disconnect();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Starts empty members with these ids in a new directory, and waits until all know the same leader.
/// `times` replaces their heartbeat interval and election timeout.
pub(crate) async fn start_all(
    ids: &[u64],
    times: Option<(Duration, Duration)>,
) -> (TempDir, Vec<Member>) {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let (network, mut members) = (Network::new(), Vec::new());
    // The first member campaigns when it starts, so the others must be reachable by then.
    for &id in ids.iter().rev() {
        let directory = temp_dir.path().join(id.to_string());
        let network_link = NetworkLink::new(id);
        let mut options = options((id, ids), &directory, network.connect(network_link.clone()));
        if let Some(times) = times {
            (options.settings.heartbeat, options.settings.election) = times;
        }
        members.push(Member::run(&network, network_link, &directory, options, None).await);
    }
    members.reverse();
    until("all members know the leader", || {
        let leader = members[0].leader();
        leader != 0 && members.iter().all(|member| member.leader() == leader)
    })
    .await;
    (temp_dir, members)
}

/// Returns the leader and the other members.
pub(crate) fn leader_of(members: &[Member]) -> (&Member, Vec<&Member>) {
    let id = members[0].leader();
    let (leaders, followers): (Vec<&Member>, _) =
        members.iter().partition(|member| member.id() == id);
    (leaders[0], followers)
}

/// Returns the URL of a member.
pub(crate) fn url(id: u64) -> String {
    format!("http://member/{id}")
}

fn options((id, ids): (u64, &[u64]), directory: &Path, connect: Connect) -> Options {
    let node = |id: &u64| {
        let node = PeerNode {
            name: format!("m{id}").into(),
            peer_urls: [url(*id)].into(),
        };
        (*id, node)
    };
    Options {
        cluster_id: CLUSTER,
        member_id: id,
        initial_members: ids.iter().map(node).collect::<BTreeMap<_, _>>(),
        joins: false,
        force_new: false,
        peer_urls: vec![url(id)],
        settings: metastore_raft::Settings {
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(500),
            pre_vote: true,
            early_election: true,
            log_retention_bytes: 1 << 30,
            fsync: true,
            peer_idle_timeout: Duration::from_secs(5),
            slow_apply: PATIENCE,
        },
        log_directory: directory.join("log"),
        connect,
        identity: Arc::new(EmptyMember),
        lessor: Arc::new(EmptyMember),
        needs_space: |_| false,
        is_slow_command: |command| matches!(command.request, Some(Request::DeleteRange(_))),
    }
}

/// A member information without any member, and a lessor with only one lease.
struct EmptyMember;

impl LocalMemberInfo for EmptyMember {
    fn engine(&self) -> &str {
        Kind::Memory.name()
    }

    fn version(&self) -> &str {
        "3.7.5"
    }

    fn has_published(&self, _: u64) -> bool {
        false
    }
}

impl PrimaryLessor for EmptyMember {
    fn renew(&self, id: i64) -> Result<Option<Renewal>, NotPrimaryLessor> {
        let renewal = Renewal {
            ttl: 60,
            checkpointed: false,
        };
        match id {
            LEASE => Ok(Some(renewal)),
            _ => Err(NotPrimaryLessor),
        }
    }

    fn remaining(&self, _: i64) -> Result<Option<Duration>, NotPrimaryLessor> {
        Err(NotPrimaryLessor)
    }
}

/// Waits until a condition is true.
pub(crate) async fn until(description: &str, mut condition: impl FnMut() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    within(description, waiting).await;
}

/// Waits for an event that must occur.
pub(crate) async fn within<T>(description: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(PATIENCE, future).await;
    result.unwrap_or_else(|_| panic!("{description}: not within {PATIENCE:?}"))
}
