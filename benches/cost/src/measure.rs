//! The loads, and how the cost of one operation follows from the counters.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use metastore_harness::{Cluster, Engine, Spec, Target};
use rustix::process::Signal;
use tokio::time::timeout;

use crate::callgrind::{self, CountingStart};
use crate::client::{self, Client, Operation, WATCHES};
use crate::clock::Clock;
use crate::settle::{OPERATION_TIMEOUT, settle};

/// Under callgrind a member is some fifty times slower, on a busy machine even more.
const START: Duration = Duration::from_secs(300);
/// How often a cluster is started.
const START_ATTEMPTS: usize = 5;
/// Operations before the first count: connections, caches and buffers grow at first.
const WARM_UP: u64 = 10;
/// Operations that are counted together.
const COUNT: u64 = 10;
/// How often they are counted.
const ROUNDS: usize = 5;
/// Keys that a member has when it starts again.
const KEYS: u64 = 100_000;
/// Objects on a page of a list, and in the store from which it is read. Each round reads another
/// page, after one that is not counted.
const PAGE_OBJECTS: u64 = 1_000;
const STORED_OBJECTS: u64 = (ROUNDS as u64 + 1) * PAGE_OBJECTS;

/// Slow members must not cause elections or more log messages, and disks must not change the order of the threads.
const FLAGS: [&str; 5] = [
    "--heartbeat-interval=1000",
    "--election-timeout=20000",
    "--warning-apply-duration=1h",
    "--warning-unary-request-duration=1h",
    "--unsafe-no-fsync",
];

#[derive(Clone, Debug)]
pub struct Binaries {
    /// The member.
    pub metastore: PathBuf,
    /// The compiled `frozen_clock.c`.
    pub clock: PathBuf,
}

/// Operations that are measured in one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Requests to a cluster of one member.
    OneMember,
    /// Requests to the leader of three members.
    ThreeMembers,
    /// The start of a member with data.
    Restart,
    /// A list whose objects are in no cache, and are scattered in RocksDB's files.
    UncachedList,
}

impl Load {
    /// All loads, in the order of the table.
    pub const ALL: [Self; 4] = [
        Self::OneMember,
        Self::ThreeMembers,
        Self::Restart,
        Self::UncachedList,
    ];

    /// Counts the instructions of each operation, and returns them with its name in the table.
    pub async fn count(self, binaries: &Binaries) -> Result<Vec<(String, u64)>> {
        let rows = match self {
            Self::OneMember => {
                let mut cluster = CountedCluster::start(binaries, 1).await?;
                let put = cluster.count(Operation::Put).await?;
                let range = cluster.count(Operation::Range).await?;
                let txn = cluster.count(Operation::Txn).await?;
                let renewal = cluster.count(Operation::KeepAlive).await?;
                let watched = cluster.count(Operation::WatchedPut).await?;
                vec![
                    ("put", put),
                    ("range of one key", range),
                    ("transaction", txn),
                    ("lease keepalive", renewal),
                    ("watch event", watched.saturating_sub(put) / WATCHES),
                ]
            }
            Self::ThreeMembers => {
                let mut cluster = CountedCluster::start(binaries, 3).await?;
                vec![("put, 3 members", cluster.count(Operation::Put).await?)]
            }
            Self::Restart => vec![("restart with 100,000 keys", restart(binaries).await?)],
            Self::UncachedList => {
                let name = "object of 4 kB in a list that misses the caches";
                vec![(name, uncached_list(binaries).await?)]
            }
        };
        let rows = rows.into_iter();
        Ok(rows.map(|(name, count)| (name.to_owned(), count)).collect())
    }
}

/// A cluster with a stopped clock, whose instructions are counted.
struct CountedCluster {
    cluster: Cluster,
    processes: Vec<u32>,
    client: Client,
    /// The follower that gets all messages of an operation after the other members have completed it. Otherwise the leader
    /// would sometimes handle the responses of two followers together.
    last: Option<usize>,
}

impl CountedCluster {
    /// Starts clusters until one works without its clock.
    async fn start(binaries: &Binaries, size: usize) -> Result<Self> {
        for _ in 0..START_ATTEMPTS {
            let mut cluster = Self::start_once(binaries, size).await?;
            if cluster.is_complete().await? {
                return Ok(cluster);
            }
        }
        bail!("a follower does not receive the leader's data while the clock is stopped");
    }

    /// Returns whether all members receive the leader's data. If a connection has failed just before the clock was stopped, the
    /// leader never tries it again, and the follower's work would be missing.
    async fn is_complete(&mut self) -> Result<bool> {
        self.run(Operation::Put, 1).await?;
        for index in 0..self.processes.len() {
            let mut clients = self.cluster.clients(index).await?;
            if !client::has_key(&mut clients, self.client.sent()).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn start_once(binaries: &Binaries, size: usize) -> Result<Self> {
        let mut cluster = prepare(binaries, Engine::Memory, size)?;
        let clock = Clock::new(cluster.directory())?;
        let mut processes = Vec::new();
        for index in 0..size {
            let environment = clock.environment(&binaries.clock);
            cluster.member(index).environment_mut().extend(environment);
            processes.push(launch(&mut cluster, index, CountingStart::Later)?);
        }
        for index in 0..size {
            cluster.member(index).ready_within(START).await?;
        }
        let leader = cluster.leader().await?;
        let mut client = Client::new(cluster.clients(leader).await?);
        client.send(Operation::Put, 1).await?;
        for process in &processes {
            callgrind::begin(*process)?;
        }
        clock.freeze()?;
        Ok(Self {
            cluster,
            processes,
            client,
            last: (0..size).rfind(|index| *index != leader),
        })
    }

    /// Returns the instructions that all members together execute for one operation: the median of some rounds.
    async fn count(&mut self, operation: Operation) -> Result<u64> {
        self.run(operation, WARM_UP).await?;
        let mut rounds = Vec::with_capacity(ROUNDS);
        let mut before = self.instructions()?;
        for _ in 0..ROUNDS {
            self.run(operation, COUNT).await?;
            let after = self.instructions()?;
            rounds.push((after - before) / COUNT);
            before = after;
        }
        rounds.sort_unstable();
        Ok(rounds[ROUNDS / 2])
    }

    /// Executes an operation `count` times, and returns when no member has anything left to do.
    async fn run(&mut self, operation: Operation, count: u64) -> Result<()> {
        for _ in 0..count {
            if let Some(last) = self.last {
                self.cluster.member(last).process()?.pause()?;
            }
            let sent = timeout(OPERATION_TIMEOUT, self.client.send(operation, 1));
            sent.await.context("a request has no response")??;
            settle(&self.processes).await?;
            if let Some(last) = self.last {
                self.cluster.member(last).process()?.signal(Signal::CONT)?;
                settle(&self.processes).await?;
            }
        }
        Ok(())
    }

    fn instructions(&self) -> Result<u64> {
        let processes = self.processes.iter();
        processes.map(|id| callgrind::instructions(*id)).sum()
    }
}

/// Returns the instructions from the start of a member that has [`KEYS`] keys until it serves clients.
async fn restart(binaries: &Binaries) -> Result<u64> {
    let mut cluster = prepare(binaries, Engine::RocksDb, 1)?;
    cluster.member(0).start().await?;
    client::fill(&mut cluster.clients(0).await?, KEYS).await?;
    cluster.member(0).stop().await?;
    let process = launch(&mut cluster, 0, CountingStart::Always)?;
    cluster.member(0).ready_within(START).await?;
    callgrind::instructions(process)
}

/// Returns the instructions for one object of a page that a member reads for the first time since
/// its start: the median of some pages.
async fn uncached_list(binaries: &Binaries) -> Result<u64> {
    let mut cluster = prepare(binaries, Engine::RocksDb, 1)?;
    // The values of a large store find no room in this cache.
    cluster.member(0).add_flag("--value-cache-bytes=0");
    cluster.member(0).start().await?;
    client::fill_scattered(&mut cluster.clients(0).await?, STORED_OBJECTS).await?;
    cluster.member(0).stop().await?;

    let process = launch(&mut cluster, 0, CountingStart::Later)?;
    cluster.member(0).ready_within(START).await?;
    let mut clients = cluster.clients(0).await?;
    callgrind::begin(process)?;
    client::read_page(&mut clients, 0, PAGE_OBJECTS).await?;

    let mut rounds = Vec::with_capacity(ROUNDS);
    for page in 1..=ROUNDS as u64 {
        let before = callgrind::instructions(process)?;
        client::read_page(&mut clients, page * PAGE_OBJECTS, PAGE_OBJECTS).await?;
        rounds.push((callgrind::instructions(process)? - before) / PAGE_OBJECTS);
    }
    rounds.sort_unstable();
    Ok(rounds[ROUNDS / 2])
}

fn prepare(binaries: &Binaries, engine: Engine, size: usize) -> Result<Cluster> {
    let spec = Spec::new(Target::MetaStore(engine), size).with_flags(FLAGS);
    let mut cluster = Cluster::prepare(&spec)?;
    for index in 0..size {
        let member = cluster.member(index);
        member.set_binary(Some(binaries.metastore.clone()));
        // The same number of threads on every machine.
        let threads = ("TOKIO_WORKER_THREADS".to_owned(), "1".to_owned());
        member.environment_mut().push(threads);
    }
    Ok(cluster)
}

/// Starts a member under callgrind and returns its process id.
fn launch(cluster: &mut Cluster, index: usize, start: CountingStart) -> Result<u32> {
    let profile = cluster.directory().join(format!("profile-{index}"));
    let member = cluster.member(index);
    member.set_runner(callgrind::command(&profile, start));
    member.launch()?;
    let process = member.process().context("a member that was started")?;
    Ok(process.id())
}
