//! Members that run raft on an engine in memory, and are connected within this process.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use metastore_engine::Kind;
use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_proto::commandpb::command::Request;
use metastore_proto::requests::{command, put};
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
pub(crate) const M1: MemberId = MemberId::new(1);
pub(crate) const M2: MemberId = MemberId::new(2);
pub(crate) const M3: MemberId = MemberId::new(3);
pub(crate) const M4: MemberId = MemberId::new(4);
pub(crate) const M5: MemberId = MemberId::new(5);
/// An id that no member has at the start of a test.
pub(crate) const STRANGER: MemberId = MemberId::new(9);
/// The only lease that every member can renew.
pub(crate) const LEASE: i64 = 3;
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// A heartbeat interval and an election timeout with which a stalled thread causes no election.
pub(crate) const STABLE_TIMES: (Duration, Duration) =
    (Duration::from_millis(50), Duration::from_secs(10));

/// The network and the directory of some members.
pub(crate) struct Group {
    pub(crate) network: Network,
    directory: TempDir,
}

/// A member that stops when it is dropped.
pub(crate) struct Member {
    pub(crate) raft: RaftHandle,
    pub(crate) view: StateView,
    pub(crate) store: Store,
    pub(crate) network_link: NetworkLink,
    runtime: Option<Runtime>,
}

impl Group {
    pub(crate) fn new(network: Network) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        Self { network, directory }
    }

    pub(crate) fn directory_of(&self, id: MemberId) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Starts a member of the cluster of `ids`. `observer` is notified of what it applies.
    pub(crate) async fn start(
        &self,
        id: MemberId,
        ids: &[MemberId],
        observer: Option<Box<dyn Observer>>,
    ) -> Member {
        self.run(id, ids, observer, |_| {}).await
    }

    /// Does the same as [`Self::start`], with [`STABLE_TIMES`].
    pub(crate) async fn start_stable(
        &self,
        id: MemberId,
        ids: &[MemberId],
        observer: Option<Box<dyn Observer>>,
    ) -> Member {
        let configure = |options: &mut Options| {
            (options.settings.heartbeat, options.settings.election) = STABLE_TIMES;
        };
        self.run(id, ids, observer, configure).await
    }

    /// Starts an empty member that was added to a running cluster, whose members are now `ids`.
    pub(crate) async fn join(&self, id: MemberId, ids: &[MemberId]) -> Member {
        self.run(id, ids, None, |options| options.joins = true)
            .await
    }

    async fn run(
        &self,
        id: MemberId,
        ids: &[MemberId],
        observer: Option<Box<dyn Observer>>,
        configure: impl FnOnce(&mut Options),
    ) -> Member {
        let (network, directory) = (&self.network, self.directory_of(id));
        let network_link = NetworkLink::new(id);
        let mut options = options(id, ids, &directory, network.connect(network_link.clone()));
        configure(&mut options);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let engine = metastore_engine::Options::default();
        let state = StateDirectory::open(
            &directory.join("state"),
            &options.log_directory,
            Kind::Memory,
            engine,
        );
        let (state, engine) = state.expect("a state");
        let store = Store::open(engine, metastore_mvcc::Options::default());
        let (store, writer) = store.expect("a store");
        let identity = metastore_state_machine::Options {
            member_id: id.get(),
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
        Member {
            raft,
            view,
            store,
            network_link,
            runtime: Some(runtime),
        }
    }
}

impl Member {
    pub(crate) fn id(&self) -> MemberId {
        self.network_link.id()
    }

    /// Returns the leader as far as this member knows it.
    pub(crate) fn leader(&self) -> Option<MemberId> {
        self.raft.leadership().leader
    }

    pub(crate) fn term(&self) -> u64 {
        self.raft.leadership().term
    }

    pub(crate) fn disconnect_from(&self, other: &Self) {
        self.network_link.disconnect_from(other.id());
    }

    /// Proposes a request that must succeed.
    pub(crate) async fn propose(&self, request: Request) {
        let outcome = within("a proposal", self.raft.propose(command(request))).await;
        outcome.expect("committed").expect("applied");
    }

    /// Puts a short value, which must succeed.
    pub(crate) async fn put(&self, key: &str) {
        self.propose(put_request(key, 8)).await;
    }

    /// Waits until the member can serve a linearizable read.
    pub(crate) async fn read(&self) {
        let read = within("a read", self.raft.read_barrier()).await;
        read.unwrap_or_else(|error| panic!("member {}: {error}", self.id()));
    }

    pub(crate) async fn transfer_leadership_to(&self, id: MemberId) {
        within("leadership moves", self.raft.transfer_leadership_to(id)).await;
    }

    /// Waits until the member follows another leader than `old`, or leads.
    pub(crate) async fn wait_for_successor(&self, old: MemberId) {
        until("a new leader", || {
            self.leader().is_some_and(|leader| leader != old)
        })
        .await;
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
    ids: &[MemberId],
    times: Option<(Duration, Duration)>,
) -> (Group, Vec<Member>) {
    let (group, mut members) = (Group::new(Network::new()), Vec::new());
    let configure = |options: &mut Options| {
        if let Some(times) = times {
            (options.settings.heartbeat, options.settings.election) = times;
        }
    };
    // The first member campaigns when it starts, so the others must be reachable by then.
    for &id in ids.iter().rev() {
        members.push(group.run(id, ids, None, configure).await);
    }
    members.reverse();
    // A heartbeat can arrive before the first entry. Until then a member neither campaigns nor notices its leader's exit.
    let knows_voters = |member: &Member| member.raft.voters().len() == ids.len();
    until("the membership", || members.iter().all(knows_voters)).await;
    wait_for_leader(&members).await;
    (group, members)
}

/// Waits until all members know the same leader.
pub(crate) async fn wait_for_leader(members: &[Member]) {
    let is_known =
        |id: Option<MemberId>| id.is_some() && members.iter().all(|member| member.leader() == id);
    until("a common leader", || is_known(members[0].leader())).await;
}

/// Waits until all members know `id` as their leader.
pub(crate) async fn wait_until_led_by(members: &[Member], id: MemberId) {
    let is_known = || members.iter().all(|member| member.leader() == Some(id));
    until(&format!("member {id} leads"), is_known).await;
}

pub(crate) fn take_leader(members: &mut Vec<Member>) -> Member {
    let id = members[0].leader();
    let index = members.iter().position(|member| Some(member.id()) == id);
    members.remove(index.expect("the leader is a member"))
}

pub(crate) fn put_request(key: &str, bytes: usize) -> Request {
    Request::Put(put(key.to_owned(), vec![7; bytes]))
}

/// Returns the leader and the other members.
pub(crate) fn leader_of(members: &[Member]) -> (&Member, Vec<&Member>) {
    let id = members[0].leader();
    let (leaders, followers): (Vec<&Member>, _) =
        members.iter().partition(|member| Some(member.id()) == id);
    (leaders[0], followers)
}

pub(crate) fn url(id: MemberId) -> String {
    format!("http://member/{id}")
}

fn options(id: MemberId, ids: &[MemberId], directory: &Path, connect: Connect) -> Options {
    let node = |id: &MemberId| {
        let node = PeerNode {
            name: format!("m{id}").into(),
            peer_urls: [url(*id)].into(),
        };
        (*id, node)
    };
    Options {
        cluster_id: CLUSTER,
        member_id: id,
        initial_members: ids.iter().map(node).collect(),
        joins: false,
        force_new: None,
        peer_urls: vec![url(id)],
        configured_urls: Vec::new(),
        settings: metastore_raft::Settings {
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(500),
            pre_vote: true,
            early_election: true,
            log_retention_bytes: 1 << 30,
            max_queued_bytes: 256 << 20,
            fsync: true,
            peer_idle_timeout: Duration::from_secs(5),
            slow_apply: WAIT_TIMEOUT,
        },
        log_directory: directory.join("log"),
        connect,
        identity: Arc::new(EmptyMember),
        lessor: Arc::new(EmptyMember),
        needs_space: |_| false,
        is_slow_command: |command| matches!(command.request, Some(Request::DeleteRange(_))),
    }
}

/// Knows no published member, and only one lease.
struct EmptyMember;

impl LocalMemberInfo for EmptyMember {
    fn engine(&self) -> &str {
        Kind::Memory.name()
    }

    fn version(&self) -> &str {
        "3.7.5"
    }

    fn has_published(&self, _: MemberId) -> bool {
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
    let result = tokio::time::timeout(WAIT_TIMEOUT, future).await;
    result.unwrap_or_else(|_| panic!("{description}: not within {WAIT_TIMEOUT:?}"))
}
