//! A cluster under load: real processes on loopback, one target at a time.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::{self as harness, Engine, Exit, Member, Metrics, Spec};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::memory_limit::MemoryLimit;
use crate::process;

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);

/// The server that is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Target {
    #[serde(rename = "etcd")]
    Etcd,
    MetaStore,
}

impl Target {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Target::Etcd => "etcd",
            Target::MetaStore => "MetaStore",
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Binaries {
    pub(crate) etcd: PathBuf,
    pub(crate) metastore: PathBuf,
    pub(crate) benchmark: PathBuf,
}

const FLAGS: [&str; 2] = ["--quota-backend-bytes=8589934592", "--log-level=warn"];
const START_TIMEOUT: Duration = Duration::from_secs(60);
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);

/// A running cluster with its data. Its methods block, so they must not be called in a task.
pub(crate) struct Cluster {
    cluster: harness::Cluster,
    runtime: Handle,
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
        metastore_flags: &[&str],
        runtime: Handle,
    ) -> Result<Self> {
        let (kind, binary, flags) = match target {
            Target::Etcd => (harness::Target::Etcd, &binaries.etcd, FLAGS.to_vec()),
            Target::MetaStore => (
                harness::Target::MetaStore(Engine::RocksDb),
                &binaries.metastore,
                [&FLAGS[..], &["--storage-engine=rocksdb"], metastore_flags].concat(),
            ),
        };
        let mut spec = Spec::new(kind, size).with_flags(&flags);
        spec.parent_directory = data.to_owned();
        let mut cluster = harness::Cluster::prepare(&spec)?;
        for index in 0..size {
            cluster.member(index).set_binary(Some(binary.clone()));
        }
        Ok(Self {
            cluster,
            runtime,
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
        let size = self.size();
        let all_healthy = async {
            for index in 0..size {
                let member = self.cluster.member(index);
                while !is_healthy(member.client_url()).await {
                    let process = member.process()?;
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
        let result = self
            .runtime
            .block_on(async { timeout(START_TIMEOUT, all_healthy).await });
        result.context("the members were not ready in time")?
    }

    /// Restarts all members with the same data. Returns the time until they serve clients.
    pub(crate) fn restart(&mut self) -> Result<Duration> {
        for index in 0..self.size() {
            self.runtime.block_on(self.cluster.member(index).stop())?;
        }
        let started = Instant::now();
        self.start_members()?;
        Ok(started.elapsed())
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
            let scrape = async { tokio::time::timeout(SCRAPE_TIMEOUT, Metrics::scrape(url)).await };
            self.runtime.block_on(scrape).ok()?.ok()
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
        self.process_ids().map(process::thread_cpu_seconds).sum()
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
        while !is_healthy(url).await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let result = timeout(CATCH_UP_TIMEOUT, polling).await;
    result.context("a member has not caught up in time")
}

async fn is_healthy(url: &str) -> bool {
    let response = timeout(Duration::from_secs(5), harness::get(url, "/health")).await;
    matches!(response, Ok(Ok(response)) if response.body.contains("\"true\""))
}
