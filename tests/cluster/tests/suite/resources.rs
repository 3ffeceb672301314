//! Two members of three lose a resource of their machine, and then the leader is killed.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{retry, write};
use metastore_cluster_tests::control_group::ControlGroup;
use metastore_cluster_tests::disk::SmallDisk;
use metastore_cluster_tests::faults::transfer_leadership;
use metastore_cluster_tests::soak;
use metastore_cluster_tests::verify::{same_hashes, urls, wait_caught_up};
use metastore_harness::requests::{delete, put};
use metastore_harness::{
    Clients, Cluster, Engine, Exit, Member, Metrics, Spec, Target, eventually,
};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};
use rustix::process::{self, Pid, Rlimit};

use crate::snapshot::{wait_for_purge, wait_for_snapshot};

const METASTORE: Target = Target::MetaStore(Engine::RocksDb);
const LEADER: usize = 0;
const SENDER: usize = 1;
const RECEIVER: usize = 2;
const SURVIVORS: [usize; 2] = [SENDER, RECEIVER];
const WAIT: Duration = Duration::from_secs(60);
/// Longer than a member keeps threads that it does not need.
const IDLE_TIME: Duration = Duration::from_secs(70);

macro_rules! cases {
    ($($(#[$attribute:meta])* $name:ident: $scenario:ident($resource:ident);)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        $(#[$attribute])*
        async fn $name() -> anyhow::Result<()> {
            use crate::resources::{Fixture, Resource};
            let mut fixture = Fixture::start(Resource::$resource).await?;
            let result = fixture.$scenario().await;
            result.map_err(|error| error.context(fixture.cluster.log_tails(20)))
        }
    )*};
}
pub(crate) use cases;

cases! {
    a_leader_is_elected_without_a_log_reader: fail_over(LogReader);
    a_leader_is_elected_without_file_descriptors: fail_over(Descriptors);
    a_leader_is_elected_without_certificate_files: fail_over(CertificateFiles);
    a_leader_is_elected_without_the_trace_collector: fail_over(Collector);
    #[ignore = "repeats parts of other cases: make soak"]
    soak_a_new_leader_sends_a_snapshot_without_a_log_reader: fail_over_with_snapshot(LogReader);
    #[ignore = "repeats parts of other cases: make soak"]
    soak_a_new_leader_sends_a_snapshot_without_certificate_files: fail_over_with_snapshot(CertificateFiles);
    #[ignore = "repeats parts of other cases: make soak"]
    soak_a_snapshot_is_received_when_file_descriptors_return: delay_snapshot(Descriptors);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resource {
    LogReader,
    Descriptors,
    Threads,
    CertificateFiles,
    DiskSpace,
    Collector,
}

/// What takes a resource from one member.
enum Fault {
    /// The pipe of the member's standard error.
    FullPipe(File),
    FileLimit,
    ThreadLimit(ControlGroup),
    RemovedCertificates,
    FullDisk(SmallDisk),
    /// Never responds.
    SilentCollector {
        _listener: TcpListener,
    },
}

impl Fault {
    fn prepare(resource: Resource, member: &mut Member) -> Result<Self> {
        Ok(match resource {
            Resource::LogReader => Self::FullPipe(redirect_stderr(member)?),
            Resource::Descriptors => Self::FileLimit,
            Resource::Threads => Self::ThreadLimit(ControlGroup::new("pids")?),
            Resource::CertificateFiles => Self::RemovedCertificates,
            Resource::DiskSpace => {
                let disk = SmallDisk::new(200)?;
                member.add_flag(format!("--data-dir={}/data", disk.path().display()));
                Self::FullDisk(disk)
            }
            Resource::Collector => {
                let listener = TcpListener::bind("127.0.0.1:0")?;
                let address = listener.local_addr()?;
                member.add_flag("--enable-distributed-tracing");
                member.add_flag("--distributed-tracing-sampling-rate=1000000");
                member.add_flag(format!("--distributed-tracing-address={address}"));
                // The first span is exported at once.
                let batch = ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE".into(), "1".into());
                member.environment_mut().push(batch);
                Self::SilentCollector {
                    _listener: listener,
                }
            }
        })
    }

    async fn begin(&self, member: &mut Member) -> Result<()> {
        match self {
            Self::FullPipe(pipe) => fill(pipe),
            Self::FileLimit => limit_files(member, Some(0)),
            Self::ThreadLimit(group) => {
                group.add(member.process()?.id())?;
                group.set("pids.max", "0")
            }
            Self::RemovedCertificates => {
                // The members share this directory.
                let directory = member.data_dir().with_file_name("tls");
                fs::remove_dir_all(&directory)?;
                Ok(fs::create_dir(directory)?)
            }
            Self::FullDisk(disk) => {
                disk.fill(0)?;
                let full = member.process()?.wait_for_text("disk is almost full", WAIT);
                full.await.map(drop)
            }
            Self::SilentCollector { .. } => Ok(()),
        }
    }
}

/// Returns a pipe for the member's standard error. The harness reads a copy of the log from standard output.
fn redirect_stderr(member: &mut Member) -> Result<File> {
    let path = member.data_dir().with_extension("stderr");
    mkfifoat(CWD, &path, Mode::RWXU)?;
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let pipe = rustix::fs::open(&path, flags, Mode::empty())?;
    let script = r#"exec "$@" 2>"$0""#;
    member.set_runner(vec!["sh".into(), "-c".into(), script.into(), path.into()]);
    member.add_flag("--log-outputs=stderr,stdout");
    Ok(pipe.into())
}

fn fill(mut pipe: &File) -> Result<()> {
    loop {
        match pipe.write_all(b"\n") {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            written => written?,
        }
    }
}

/// Sets the limit of open files; `None` restores it.
fn limit_files(member: &mut Member, files: Option<u64>) -> Result<()> {
    let id = Pid::from_raw(member.process()?.id().try_into()?).context("a process id")?;
    let maximum = process::getrlimit(process::Resource::Nofile).maximum;
    let current = files.or(maximum);
    process::prlimit(
        Some(id),
        process::Resource::Nofile,
        Rlimit { current, maximum },
    )?;
    Ok(())
}

pub(crate) struct Fixture {
    // Must be dropped before the disks and control groups.
    pub(crate) cluster: Cluster,
    resource: Resource,
    /// One for each survivor.
    faults: Vec<Fault>,
    /// Connections to the survivors, from before the faults.
    clients: Vec<Clients>,
}

impl Fixture {
    pub(crate) async fn start(resource: Resource) -> Result<Self> {
        Self::start_target(METASTORE, resource).await
    }

    async fn start_target(target: Target, resource: Resource) -> Result<Self> {
        let (mut faults, mut clients) = (Vec::new(), Vec::new());
        // A paused member keeps its connections.
        let spec = Spec::new(target, 3).with_flags(["--raft-read-timeout=60s"]);
        let mut cluster = Cluster::prepare(&spec.with_peer_tls())?;
        if target == METASTORE {
            cluster
                .member(SENDER)
                .add_flag("--raft-log-retention-bytes=1048576");
        }
        for index in SURVIVORS {
            faults.push(Fault::prepare(resource, cluster.member(index))?);
        }
        cluster.start_members(0..3).await?;
        for (index, other) in [(SENDER, RECEIVER), (RECEIVER, SENDER)] {
            let peer = format!("\"remote-peer-id\":\"{:x}\"", cluster.member(other).id());
            let process = cluster.member(index).process()?;
            for stream in ["stream Message", "stream MsgApp v2"] {
                let parts = ["established TCP", stream, &peer];
                let is_connected = |line: &str| parts.iter().all(|part| line.contains(part));
                process.wait_for_line(is_connected, WAIT).await?;
            }
            clients.push(cluster.clients(index).await?);
        }
        transfer_leadership(&cluster, LEADER).await?;
        let fixture = Self {
            cluster,
            resource,
            faults,
            clients,
        };
        fixture.write_through_survivors(WAIT).await?;
        Ok(fixture)
    }

    async fn begin_faults(&mut self) -> Result<()> {
        for (fault, index) in self.faults.iter().zip(SURVIVORS) {
            fault.begin(self.cluster.member(index)).await?;
        }
        Ok(())
    }

    async fn write_through_survivors(&self, timeout: Duration) -> Result<()> {
        for clients in &self.clients {
            retry("a write", timeout, async || {
                let mut kv = clients.kv.clone();
                if self.resource == Resource::DiskSpace {
                    kv.delete_range(delete("key")).await?;
                } else {
                    kv.put(put("key", "value")).await?;
                }
                Ok(())
            })
            .await?;
            wait_caught_up(&mut clients.clone()).await?;
        }
        Ok(())
    }

    /// Pauses the receiver until the sender has purged more of its log than the buffers of a connection hold.
    async fn leave_receiver_behind(&mut self) -> Result<()> {
        self.cluster.member(RECEIVER).pause()?;
        let value = "v".repeat(1 << 20);
        for _ in 0..24 {
            write(self.cluster.member(LEADER).client_url(), "large", &value).await?;
        }
        wait_for_purge(&self.cluster, &[SENDER], 3).await
    }

    pub(crate) async fn fail_over(&mut self) -> Result<()> {
        self.begin_faults().await?;
        self.cluster.member(LEADER).kill()?;
        self.write_through_survivors(WAIT).await
    }

    /// No write is committed until one survivor has sent a snapshot to the other.
    pub(crate) async fn fail_over_with_snapshot(&mut self) -> Result<()> {
        self.begin_faults().await?;
        self.leave_receiver_behind().await?;
        self.cluster.member(LEADER).kill()?;
        self.cluster.member(RECEIVER).resume()?;
        self.verify_snapshot().await
    }

    pub(crate) async fn fail_over_after_idle_time(&mut self) -> Result<()> {
        tokio::time::sleep(IDLE_TIME).await;
        self.fail_over_with_snapshot().await
    }

    /// The receiver cannot create the files of a snapshot until the first attempt has failed.
    async fn delay_snapshot(&mut self) -> Result<()> {
        self.leave_receiver_behind().await?;
        self.cluster.member(LEADER).kill()?;
        limit_files(self.cluster.member(RECEIVER), Some(0))?;
        self.cluster.member(RECEIVER).resume()?;
        let sender = self.cluster.member(SENDER).process()?;
        sender.wait_for_text("Too many open files", WAIT).await?;
        limit_files(self.cluster.member(RECEIVER), None)?;
        self.verify_snapshot().await
    }

    async fn verify_snapshot(&mut self) -> Result<()> {
        wait_for_snapshot(self.cluster.member(RECEIVER)).await?;
        self.write_through_survivors(WAIT).await?;
        same_hashes(&urls(&self.cluster)[SENDER..]).await.map(drop)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_counts_the_lines_that_a_full_pipe_misses_and_still_stops() -> Result<()> {
    // The line with the arguments is larger than the buffer.
    let flag = format!("--distributed-tracing-instance-id={}", "x".repeat(100_000));
    let flags = vec![flag; 11];
    let mut cluster = Cluster::prepare(&Spec::new(METASTORE, 1).with_flags(flags))?;
    let mut pipe = redirect_stderr(cluster.member(0))?;
    fill(&pipe)?;
    let member = cluster.member(0);
    // The output blocks before that line, at the warning about this variable.
    let unknown = ("ETCD_UNKNOWN".into(), "1".into());
    member.environment_mut().push(unknown);
    member.start().await?;
    write(member.client_url(), "key", "value").await?;
    let metrics = Metrics::scrape(member.client_url()).await?;
    ensure!(metrics.value("metastore_log_dropped_lines_total")? > 0.0);
    let mut log = Vec::new();
    eventually("the dropped lines are not reported", async || {
        // The read fails when the pipe is empty.
        let _ = pipe.read_to_end(&mut log);
        Ok(String::from_utf8_lossy(&log).contains("\"dropped-lines\":"))
    })
    .await?;
    fill(&pipe)?;
    ensure!(member.stop().await? == Exit::Signal(15));
    ensure!(cluster.log_tails(20).contains("closed etcd server"));
    Ok(())
}

/// Returns how long writes wait after the leader is killed; `None` if that is more than ten seconds.
async fn measure_failover(target: Target, is_log_read: bool) -> Result<Option<Duration>> {
    let mut fixture = Fixture::start_target(target, Resource::LogReader).await?;
    if !is_log_read {
        fixture.faults[0]
            .begin(fixture.cluster.member(SENDER))
            .await?;
    }
    fixture.cluster.member(LEADER).kill()?;
    let started = Instant::now();
    // A request that was forwarded to the old leader is sent again.
    let attempt = || fixture.write_through_survivors(Duration::from_millis(100));
    let written = retry("writes", Duration::from_secs(10), attempt).await;
    Ok(written.ok().map(|()| started.elapsed()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_an_unread_log_does_not_delay_a_failover() -> Result<()> {
    for target in [Target::Etcd, METASTORE] {
        let read = measure_failover(target, true).await?.context("no writes")?;
        let unread = measure_failover(target, false).await?;
        let wait = unread.map_or("more than 10s".to_owned(), |wait| format!("{wait:?}"));
        soak::report(&format!(
            "{target}, leader killed: writes wait {read:?}, and {wait} if one member's log is not read"
        ));
        let is_fast = unread.is_some_and(|wait| wait < read + Duration::from_millis(500));
        ensure!(is_fast || target == Target::Etcd, "writes waited {wait}");
    }
    Ok(())
}
