//! A cluster under load: real processes on loopback, one target at a time.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::requests::{self, RangeExt};
use metastore_harness::{
    self as harness, Clients, Engine, Exit, Identity, Member, Metrics, Spec, TlsClientOptions,
};
use metastore_proto::etcdserverpb::{MemberAddRequest, PutRequest};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::cpu_time::CpuTime;
use crate::disk::SmallDisk;
use crate::memory_limit::MemoryLimit;
use crate::process;
use crate::sample::Sample;

const HTTP_TIMEOUT: Duration = Duration::from_secs(5);

/// The server that is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Target {
    #[serde(rename = "etcd")]
    Etcd,
    MetaStore,
    /// An earlier version of MetaStore.
    Earlier,
}

impl Target {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Target::Etcd => "etcd",
            Target::MetaStore => "MetaStore",
            Target::Earlier => "earlier MetaStore",
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Binaries {
    pub(crate) etcd: PathBuf,
    pub(crate) metastore: PathBuf,
    pub(crate) earlier: Option<PathBuf>,
    pub(crate) benchmark: PathBuf,
}

/// How the members of a cluster are started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// Whether clients and members connect with mutual TLS. [`Cluster::leader_clients`] can, but the
    /// functions of this binary that take a URL cannot.
    pub(crate) has_tls: bool,
    pub(crate) quota_bytes: u64,
    /// Additional flags of MetaStore.
    pub(crate) metastore_flags: &'static [&'static str],
    /// Whether MetaStore serves clients with one thread. Otherwise the task of a connection moves between threads, and no
    /// thread shows its time.
    pub(crate) has_one_worker: bool,
    /// Whether the data is on a loop device with ext4 that nothing else writes to. Needs root.
    pub(crate) has_own_disk: bool,
}

impl Setup {
    pub(crate) const PLAIN: Self = Self {
        has_tls: false,
        quota_bytes: 8 << 30,
        metastore_flags: &[],
        has_one_worker: false,
        has_own_disk: false,
    };
    pub(crate) const TLS: Self = Self {
        has_tls: true,
        ..Self::PLAIN
    };
}

const OWN_DISK_MIB: u64 = 3 << 10;
const START_TIMEOUT: Duration = Duration::from_secs(300);
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// A running cluster with its data. Its methods block, so they must not be called in a task.
pub(crate) struct Cluster {
    cluster: harness::Cluster,
    /// Must be dropped after the members.
    disk: Option<SmallDisk>,
    runtime: Handle,
    target: Target,
    /// The binary that the members run.
    binary: PathBuf,
    /// The certificate of all clients, if the cluster uses TLS.
    client: Option<Identity>,
    /// For the report, without names, addresses and directories.
    pub(crate) command_line: String,
}

impl Cluster {
    /// Returns a new cluster whose members are not started.
    pub(crate) fn prepare(
        target: Target,
        binaries: &Binaries,
        size: usize,
        data: &Path,
        setup: Setup,
        runtime: Handle,
    ) -> Result<Self> {
        let binary = match target {
            Target::Etcd => &binaries.etcd,
            Target::MetaStore => &binaries.metastore,
            Target::Earlier => binaries.earlier.as_ref().context("--earlier is missing")?,
        };
        let quota = format!("--quota-backend-bytes={}", setup.quota_bytes);
        let common_flags = [quota.as_str(), "--log-level=warn"];
        let (kind, flags) = match target {
            Target::Etcd => (harness::Target::Etcd, common_flags.to_vec()),
            Target::MetaStore | Target::Earlier => (
                harness::Target::MetaStore(Engine::RocksDb),
                [
                    &common_flags[..],
                    &["--storage-engine=rocksdb"],
                    setup.metastore_flags,
                ]
                .concat(),
            ),
        };
        let mut spec = Spec::new(kind, size).with_flags(&flags);
        let disk = setup.has_own_disk.then(|| SmallDisk::new(OWN_DISK_MIB));
        let disk = disk.transpose()?;
        spec.parent_directory = disk.as_ref().map_or(data.to_owned(), SmallDisk::path);
        (spec.client_tls, spec.peer_tls) = (setup.has_tls, setup.has_tls);
        let mut cluster = harness::Cluster::prepare(&spec)?;
        for index in 0..size {
            let member = cluster.member(index);
            member.set_binary(Some(binary.clone()));
            if setup.has_one_worker {
                let workers = ("TOKIO_WORKER_THREADS".to_owned(), "1".to_owned());
                member.environment_mut().push(workers);
            }
        }
        let client = cluster.ca().map(|ca| ca.issue("load", &["load"]));
        Ok(Self {
            client: client.transpose()?,
            cluster,
            disk,
            runtime,
            target,
            binary: binary.clone(),
            command_line: format!("{} {}", target.name(), flags.join(" ")),
        })
    }

    /// Starts the members and waits until they serve clients.
    pub(crate) fn start_members(&mut self) -> Result<()> {
        for index in 0..self.size() {
            self.launch(index)?;
        }
        self.wait_for_members()
    }

    /// Gives the first member a memory limit from its next start on.
    pub(crate) fn limit_memory(&mut self, limit: &MemoryLimit) {
        self.cluster.member(0).set_runner(limit.runner());
    }

    /// Returns how the member of [`Cluster::url`] has ended, or `None` if it runs.
    pub(crate) fn exit(&mut self) -> Result<Option<Exit>> {
        let process = self.cluster.member(0).process()?;
        Ok(self.runtime.block_on(process.wait(EXIT_TIMEOUT)).ok())
    }

    /// Polls `/health`, because at the level `warn` members do not log that they are ready.
    fn wait_for_members(&mut self) -> Result<()> {
        let (size, runtime) = (self.size(), self.runtime.clone());
        let all_healthy = async {
            for index in 0..size {
                while !is_healthy(self.cluster.members()[index].client_url(), self.tls()).await {
                    let process = self.cluster.member(index).process()?;
                    ensure!(
                        process.is_running(),
                        "a member has exited:\n{}",
                        process.tail(20)
                    );
                    sleep(Duration::from_millis(2)).await;
                }
            }
            Ok(())
        };
        let result = runtime.block_on(async { timeout(START_TIMEOUT, all_healthy).await });
        result.context("the members were not ready in time")?
    }

    /// Restarts all members with the same data. Returns the time until they serve clients.
    pub(crate) fn restart(&mut self) -> Result<Duration> {
        self.stop_members()?;
        let started = Instant::now();
        self.start_members()?;
        Ok(started.elapsed())
    }

    /// Stops all members with SIGTERM, and waits until they have exited.
    pub(crate) fn stop_members(&mut self) -> Result<()> {
        for index in 0..self.size() {
            self.runtime.block_on(self.cluster.member(index).stop())?;
        }
        Ok(())
    }

    /// Stops a follower, but not the member of [`Cluster::url`]. Returns its index and its URL.
    pub(crate) fn stop_follower(&mut self) -> Result<(usize, String)> {
        let leader = self.runtime.block_on(self.cluster.leader())?;
        let index = (1..self.size())
            .find(|index| *index != leader)
            .context("a follower")?;
        let follower = self.cluster.member(index);
        self.runtime.block_on(follower.stop())?;
        Ok((index, follower.client_url().to_owned()))
    }

    /// Starts a stopped member without waiting until it is ready.
    pub(crate) fn launch(&mut self, index: usize) -> Result<()> {
        self.cluster.member(index).launch()
    }

    /// Announces one more member as a learner, without starting it. Returns its index.
    pub(crate) fn add_learner(&mut self) -> Result<usize> {
        let peers: Vec<usize> = (0..self.size()).collect();
        let index = self.cluster.prepare_member()?;
        self.cluster.set_initial_cluster(index, &peers);
        let learner = self.cluster.member(index);
        learner.set_binary(Some(self.binary.clone()));

        let request = MemberAddRequest {
            peer_urls: vec![learner.peer_url().to_owned()],
            is_learner: true,
        };
        self.runtime.block_on(async {
            let mut clients = self.cluster.clients(0).await?;
            clients.cluster.member_add(request).await?;
            Ok(index)
        })
    }

    /// Waits until a member serves the revision that the first member has now.
    pub(crate) fn wait_for_data(&self, index: usize) -> Result<()> {
        let revision_of = async |index| {
            let mut clients = self.cluster.clients(index).await?;
            let request = requests::get("any").with_serializable();
            let header = clients.kv.range(request).await?.into_inner().header;
            anyhow::Ok(header.context("no header")?.revision)
        };
        let polling = async {
            let newest = revision_of(0).await?;
            while !revision_of(index).await.is_ok_and(|own| own >= newest) {
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let waiting = async {
            tokio::select! {
                result = polling => result,
                result = self.keep_writing() => result,
            }
        };

        let result = self
            .runtime
            .block_on(async { timeout(CATCH_UP_TIMEOUT, waiting).await });
        result.context("a member has not caught up in time")?
    }

    /// Writes a key again and again. After a snapshot, a new member of etcd counts as far behind
    /// until it has applied another entry. In an idle cluster it therefore rejects its own proposal
    /// to publish its URLs, and never serves a client.
    async fn keep_writing(&self) -> Result<()> {
        let mut clients = self.cluster.clients(0).await?;
        loop {
            clients.kv.put(requests::put("/activity", "")).await?;
            sleep(WRITE_INTERVAL).await;
        }
    }

    /// Creates a data directory from a snapshot file. For etcd this runs the `etcdutl` beside it.
    pub(crate) fn restore(&self, snapshot: &Path, data_dir: &Path) -> Result<()> {
        let tool = match self.target {
            Target::Etcd => self.binary.with_file_name("etcdutl"),
            Target::MetaStore | Target::Earlier => self.binary.clone(),
        };
        let output = Command::new(&tool)
            .args(["snapshot", "restore", "--data-dir"])
            .args([data_dir, snapshot])
            .output()
            .with_context(|| format!("run {}", tool.display()))?;

        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the restore failed: {errors}");
        Ok(())
    }

    /// Returns a directory on the disk of the members, which is deleted with the cluster.
    pub(crate) fn directory(&self) -> &Path {
        self.cluster.directory()
    }

    /// Connects to the leader, with TLS if the cluster uses it.
    pub(crate) fn leader_clients(&mut self) -> Result<Clients> {
        let leader = self.runtime.block_on(self.cluster.leader())?;
        self.runtime.block_on(self.cluster.clients(leader))
    }

    /// The number of snapshots that members have sent to each other.
    pub(crate) fn snapshots_sent(&self) -> u64 {
        self.sum_of_metric("etcd_network_snapshot_send_success")
    }

    /// Completed syncs of the logs of all members.
    pub(crate) fn fsyncs(&self) -> u64 {
        self.sum_of_metric("etcd_disk_wal_fsync_duration_seconds_count")
    }

    /// A member that does not respond counts as 0.
    fn sum_of_metric(&self, name: &str) -> u64 {
        let scrape = |url| {
            let page = self.runtime.block_on(get(url, "/metrics", self.tls()));
            page.map(Metrics::new)
        };
        let scrapes = self.urls().filter_map(scrape);
        scrapes.map(|all| all.sum(name, &[])).sum::<f64>() as u64
    }

    fn urls(&self) -> impl Iterator<Item = &str> {
        self.cluster.members().iter().map(Member::client_url)
    }

    /// Client endpoints, separated by commas.
    pub(crate) fn endpoints(&self) -> String {
        let endpoints = self.urls().map(|url| url.trim_start_matches("http://"));
        endpoints.collect::<Vec<_>>().join(",")
    }

    fn tls(&self) -> Option<TlsClientOptions<'_>> {
        let ca = self.cluster.ca()?;
        Some(TlsClientOptions::new(ca, self.client.as_ref()))
    }

    /// The flags with which etcd's benchmark client connects, in addition to the endpoints.
    pub(crate) fn client_flags(&self) -> Vec<String> {
        let (Some(ca), Some(client)) = (self.cluster.ca(), &self.client) else {
            return Vec::new();
        };
        vec![
            format!("--cacert={}", ca.file().display()),
            format!("--cert={}", client.certificate_file.display()),
            format!("--key={}", client.key_file.display()),
        ]
    }

    /// Writes keys one after the other, with TLS if the cluster uses it.
    pub(crate) fn put(
        &self,
        keys: impl Iterator<Item = Vec<u8>>,
        value_bytes: usize,
    ) -> Result<()> {
        let request = |key: Vec<u8>| PutRequest {
            key: key.into(),
            value: vec![b'v'; value_bytes].into(),
            ..PutRequest::default()
        };
        self.runtime.block_on(async {
            let mut client = self.cluster.clients(0).await?.kv;
            for key in keys {
                client.put(request(key)).await?;
            }
            Ok(())
        })
    }

    /// One endpoint's URL.
    pub(crate) fn url(&self) -> String {
        self.cluster.members()[0].client_url().to_owned()
    }

    fn process_ids(&self) -> impl Iterator<Item = u32> {
        self.cluster.members().iter().filter_map(Member::process_id)
    }

    /// CPU seconds of all members together.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        self.process_ids().map(process::cpu_seconds).sum()
    }

    /// As [`Self::cpu_seconds`], more precisely, and without the threads that have ended.
    pub(crate) fn thread_cpu_seconds(&self) -> Result<f64> {
        let threads = self.cpu_time()?.threads;
        Ok(threads.values().map(|thread| thread.seconds).sum())
    }

    pub(crate) fn cpu_time(&self) -> Result<CpuTime> {
        let threads: Result<Vec<_>> = self.process_ids().map(process::threads).collect();
        Ok(CpuTime {
            seconds: self.cpu_seconds()?,
            threads: threads?.into_iter().flatten().collect(),
        })
    }

    /// Adds the CPU time per operation since `before` to a sample.
    pub(crate) fn report_cpu(
        &self,
        before: &CpuTime,
        operations: u64,
        sample: &mut Sample,
    ) -> Result<()> {
        self.cpu_time()?.report_since(before, operations, sample);
        Ok(())
    }

    /// Bytes that the cluster's own disk has written, including those that were still in the page cache.
    pub(crate) fn written_bytes(&self) -> Result<u64> {
        let directory = self.disk.as_ref().context("the disk is shared")?.path();
        rustix::fs::syncfs(std::fs::File::open(&directory)?)?;
        process::written_bytes(&directory)
    }

    pub(crate) fn size(&self) -> usize {
        self.cluster.members().len()
    }

    /// Peak memory of the largest member, in bytes.
    pub(crate) fn peak_memory_bytes(&self) -> Result<u64> {
        self.memory_bytes("VmHWM")
    }

    /// A kind of memory (see [`process::memory_bytes`]) of the member that uses most of it, in bytes.
    pub(crate) fn memory_bytes(&self, field: &str) -> Result<u64> {
        let mut used = self
            .process_ids()
            .map(|id| process::memory_bytes(id, field));
        used.try_fold(0, |most, bytes| Ok(bytes?.max(most)))
    }

    /// Bytes on disk of the largest member.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let directories = self.cluster.members().iter().map(Member::data_dir);
        directories.map(process::disk_bytes).max().unwrap_or(0)
    }
}

/// Waits until a member is healthy, which means that it has caught up with the other members.
pub(crate) async fn wait_until_healthy(url: &str) -> Result<()> {
    let polling = async {
        while !is_healthy(url, None).await {
            sleep(POLL_INTERVAL).await;
        }
    };
    let result = timeout(CATCH_UP_TIMEOUT, polling).await;
    result.context("a member has not caught up in time")
}

async fn is_healthy(url: &str, tls: Option<TlsClientOptions<'_>>) -> bool {
    let page = get(url, "/health", tls).await;
    page.is_some_and(|page| page.contains("\"true\""))
}

/// Returns the body of a member's response, or `None` if it does not respond in time.
async fn get(url: &str, path: &str, tls: Option<TlsClientOptions<'_>>) -> Option<String> {
    let response = match tls {
        Some(tls) => timeout(HTTP_TIMEOUT, harness::get_over_http2(url, path, tls)).await,
        None => timeout(HTTP_TIMEOUT, harness::get(url, path)).await,
    };
    Some(response.ok()?.ok()?.body)
}
