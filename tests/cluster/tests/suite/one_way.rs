//! Connections between two members are dropped in one direction. Each member's clients wait no longer than with etcd.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::filter::PortFilter;
use metastore_harness::requests::{get, put};
use metastore_harness::{Cluster, Engine, Spec, Target};

/// The default election timeout.
const ELECTION: Duration = Duration::from_secs(1);
/// Longer than members keep a silent connection.
const FAULT: Duration = Duration::from_secs(7);
/// After this time without a response, a client sends its request again.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
const WAIT: Duration = Duration::from_secs(60);

/// A description, the members whose connections are dropped, and the member they connect to. Member 0 is the leader.
type Fault = (&'static str, &'static [usize], usize);

const FAULTS: [Fault; 4] = [
    ("from both followers to the leader", &[1, 2], 0),
    ("from a follower to the leader", &[1], 0),
    ("from the leader to a follower", &[0], 1),
    ("from a follower to the other", &[1], 2),
];

/// The longest time that a client of one member has waited for a write and for a read.
#[derive(Clone, Copy, Debug, Default)]
struct Waits {
    write: Duration,
    read: Duration,
}

struct Filtered {
    cluster: Cluster,
    filters: Vec<PortFilter>,
}

impl Filtered {
    async fn start(spec: &Spec) -> Result<Self> {
        let mut cluster = Cluster::prepare(spec)?;
        let mut filters = Vec::new();
        for index in 0..3 {
            filters.push(PortFilter::before(cluster.member(index)).await?);
        }
        cluster.start_members(0..3).await?;
        Ok(Self { cluster, filters })
    }

    /// Injects a fault. Returns the longest waits by member, beginning with the leader.
    async fn inject(&mut self, (_, from, to): Fault) -> Result<Vec<Waits>> {
        let leader_index = leader(&self.cluster).await?;
        let index_of = |member: usize| (leader_index + member) % 3;
        let mut urls = Vec::new();
        for member in 0..3 {
            let url = self.cluster.members()[index_of(member)]
                .client_url()
                .to_owned();
            wait_for_service(&url).await?;
            urls.push(url);
        }
        let mut processes = Vec::new();
        for member in from {
            processes.push(self.cluster.member(index_of(*member)).process()?.id());
        }
        let end = Instant::now() + FAULT;
        let clients = urls.iter().map(|url| client(url, end));
        let injection = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            self.filters[index_of(to)].drop_from(&processes);
            anyhow::Ok(())
        };
        let (waits, ()) = tokio::try_join!(try_join_all(clients), injection)?;
        // Some members of etcd serve no client as long as the fault lasts.
        if self.cluster.target() != Target::Etcd {
            try_join_all(urls.iter().map(|url| wait_for_service(url))).await?;
        }
        self.filters[index_of(to)].drop_from(&[]);
        Ok(waits)
    }
}

async fn wait_for_service(url: &str) -> Result<()> {
    retry("a write and a read", WAIT, async || {
        let mut kv = lazy_clients(url)?.kv;
        kv.put(put("key", "value")).await?;
        kv.range(get("key")).await?;
        Ok(())
    })
    .await
}

/// Writes and reads in turn until `end`.
async fn client(url: &str, end: Instant) -> Result<Waits> {
    let clients = lazy_clients(url)?;
    let mut waits = Waits::default();
    while Instant::now() < end {
        let (mut kv, mut reads) = (clients.kv.clone(), clients.kv.clone());
        let write = time_until_success(end, async || kv.put(put("key", "value")).await.is_ok());
        waits.write = waits.write.max(write.await);
        let read = time_until_success(end, async || reads.range(get("key")).await.is_ok());
        waits.read = waits.read.max(read.await);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(waits)
}

/// Returns the time until a repeated request succeeds, or until `end`.
async fn time_until_success(end: Instant, mut send: impl AsyncFnMut() -> bool) -> Duration {
    let started = Instant::now();
    while Instant::now() < end && tokio::time::timeout(ATTEMPT_TIMEOUT, send()).await != Ok(true) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    started.elapsed()
}

/// Returns the longest waits of one cluster for some of the faults.
async fn all_waits(target: Target, faults: &[Fault]) -> Result<Vec<Vec<Waits>>> {
    let mut filtered = Filtered::start(&Spec::new(target, 3)).await?;
    let mut results = Vec::new();
    for fault in faults {
        let waits = filtered.inject(*fault).await;
        results.push(waits.with_context(|| format!("{target}: dropped {}", fault.0))?);
    }
    Ok(results)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_serve_clients_without_an_election() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 3).with_flags([STABLE_LEADER]);
    let run = async |faults: &[Fault]| {
        let mut filtered = Filtered::start(&spec).await?;
        let first = leader(&filtered.cluster).await?;
        for fault in faults {
            filtered.inject(*fault).await.context(fault.0)?;
            let current = leader(&filtered.cluster).await?;
            ensure!(
                current == first,
                "dropped {}: another member leads",
                fault.0
            );
        }
        Ok(())
    };
    try_join_all(FAULTS.chunks(2).map(run)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_clients_wait_no_longer_than_in_etcd() -> Result<()> {
    let targets = [Target::Etcd, Target::MetaStore(Engine::Memory)];
    let pairs = FAULTS.chunks(2);
    let runs = pairs.flat_map(|faults| targets.map(|target| all_waits(target, faults)));
    let runs = try_join_all(runs).await?;
    let mut violations = Vec::new();
    for (faults, runs) in FAULTS.chunks(2).zip(runs.chunks(2)) {
        for (index, fault) in faults.iter().enumerate() {
            let (etcd, metastore) = (&runs[0][index], &runs[1][index]);
            eprintln!(
                "dropped {}: etcd {etcd:?}, MetaStore {metastore:?}",
                fault.0
            );
            for (member, (etcd, metastore)) in etcd.iter().zip(metastore).enumerate() {
                // Where etcd does not notice the fault, an election timeout is the limit.
                let limits = (etcd.write.max(ELECTION), etcd.read.max(ELECTION));
                if metastore.write > limits.0 || metastore.read > limits.1 {
                    violations.push((fault.0, member, *etcd, *metastore));
                }
            }
        }
    }
    ensure!(
        violations.is_empty(),
        "longer than in etcd: {violations:#?}"
    );
    Ok(())
}
