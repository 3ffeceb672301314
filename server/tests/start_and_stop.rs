//! Start and stop of a member, as init systems and orchestrators rely on them.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_harness::{
    Cluster, Engine, Exit, Port, Process, Signal, Spec, Target, metastore_binary,
};
use metastore_proto::etcdserverpb::{RangeRequest, StatusRequest};
use metastore_proto::requests::{all, get, put};

const READY: &str = "ready to serve client requests";
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a test waits for a response that must not come.
const SILENCE: Duration = Duration::from_millis(500);

fn memory(size: usize) -> Spec {
    Spec::new(Target::MetaStore(Engine::Memory), size)
}

/// Returns a command that starts a member with ports only: without a home or data directory or other variables.
fn minimal_member(directory: &Path, ports: &[Port; 2]) -> Result<Command> {
    let [client, peer] =
        [&ports[0], &ports[1]].map(|port| format!("http://127.0.0.1:{}", port.number()));
    let mut command = Command::new(metastore_binary()?);
    // Set when line coverage is measured.
    let coverage = std::env::vars().filter(|(name, _)| name == "LLVM_PROFILE_FILE");
    command
        .env_clear()
        .envs(coverage)
        .current_dir(directory)
        .args([
            "--name=bare".to_owned(),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=bare={peer}"),
        ]);
    Ok(command)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_home_stores_its_data_in_the_current_directory() -> Result<()> {
    let (directory, ports) = (tempfile::tempdir()?, [Port::reserve()?, Port::reserve()?]);
    fs::create_dir(directory.path().join("bare.etcd"))?;
    let log = directory.path().join("log");
    let mut process = Process::spawn("bare", &mut minimal_member(directory.path(), &ports)?, &log)?;
    process
        .wait_for_line(|line| line.contains(READY), TIMEOUT)
        .await?;
    let marker = directory.path().join("bare.etcd/member/METASTORE");
    ensure!(marker.is_file());
    let is_warning = |line: &String| line.contains("'data-dir' was empty; using default");
    ensure!(process.lines().iter().any(is_warning));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_needs_a_certificate_and_leaves_no_key() -> Result<()> {
    let cluster = Cluster::start(&memory(1).with_client_tls()).await?;
    let ca = cluster.ca().context("a CA")?;
    let url = cluster.members()[0].client_url();
    let mut probe = Command::new(metastore_binary()?);
    probe.args(["probe", "--from", url]);
    probe.arg("--cacert").arg(ca.file());
    let rejection = probe.output()?;
    ensure!(rejection.status.code() == Some(1), "{rejection:?}");

    let certificate = ca.issue("prober", &["client"])?;
    probe.arg("--cert").arg(&certificate.certificate_file);
    probe.arg("--key").arg(&certificate.key_file);
    let accepted = probe.output()?;
    ensure!(accepted.status.success(), "{accepted:?}");
    let response = cluster.clients(0).await?.kv.range(all()).await?;
    let response = response.into_inner();
    ensure!(response.count == 0, "{response:?}");
    // The probe has written and deleted a key.
    let revision = response.header.context("a header")?.revision;
    ensure!(revision > 1, "{revision}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn systemd_is_notified_when_the_member_serves_clients() -> Result<()> {
    let (directory, ports) = (tempfile::tempdir()?, [Port::reserve()?, Port::reserve()?]);
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut command = minimal_member(directory.path(), &ports)?;
    command.env("NOTIFY_SOCKET", &path);
    let _process = Process::spawn("bare", &mut command, &directory.path().join("log"))?;
    let mut message = [0; 64];
    let length = socket.recv(&mut message)?;
    ensure!(
        message[..length].starts_with(b"READY=1"),
        "{:?}",
        &message[..length]
    );
    // Clients are served by now.
    TcpStream::connect(("127.0.0.1", ports[0].number()))?;
    Ok(())
}

/// Connects to a client port, which is open from the start on, and returns whether the member responds in time.
fn is_served(address: &str, timeout: Duration) -> Result<bool> {
    let mut client = TcpStream::connect(address)?;
    client.set_read_timeout(Some(timeout))?;
    client.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
    Ok(client.read(&mut [0]).is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_reports_readiness_only_when_it_serves() -> Result<()> {
    // One of three cannot serve.
    let mut cluster = Cluster::prepare(&memory(3))?;
    let url = cluster.members()[0]
        .client_url()
        .trim_start_matches("http://")
        .to_owned();
    let first = cluster.member(0);
    first.launch()?;
    let ready_line = first
        .process()?
        .wait_for_line(|line| line.contains(READY), Duration::from_secs(3))
        .await;
    ensure!(
        ready_line.is_err(),
        "ready without a quorum: {ready_line:?}"
    );
    ensure!(
        !is_served(&url, SILENCE)?,
        "clients are served without a quorum"
    );
    // The others start in another order, and the last one late.
    cluster.member(2).launch()?;
    cluster.member(0).ready().await?;
    ensure!(is_served(&url, TIMEOUT)?, "clients are not served");
    cluster.member(2).ready().await?;
    cluster.member(1).start().await?;
    for index in 0..3 {
        let member = cluster.member(index);
        let lines = member.process()?.lines();
        let ready = lines.iter().filter(|line| line.contains(READY)).count();
        ensure!(ready == 1, "{ready} times ready");
    }
    cluster.clients(1).await?.kv.put(put("a", "1")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_waits_for_the_others_passes_the_liveness_check() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (ports, [metrics, other]) = (
        [Port::reserve()?, Port::reserve()?],
        [Port::reserve()?, Port::reserve()?],
    );
    let url = |port: &Port| format!("http://127.0.0.1:{}", port.number());
    let mut command = minimal_member(directory.path(), &ports)?;
    let initial_cluster = format!("bare={},other={}", url(&ports[1]), url(&other));
    command
        .arg(format!("--initial-cluster={initial_cluster}"))
        .arg(format!("--listen-metrics-urls={}", url(&metrics)));
    let mut member = Process::spawn("bare", &mut command, &directory.path().join("log"))?;
    let address = url(&metrics);
    let serves = |line: &str| line.contains("serving metrics") && line.contains(&address);
    member.wait_for_line(serves, TIMEOUT).await?;
    let response = metastore_harness::get(&address, "/livez").await?;
    ensure!(response.status == 200, "/livez: {response:?}");
    let client = format!("127.0.0.1:{}", ports[0].number());
    ensure!(
        !is_served(&client, SILENCE)?,
        "clients are served without a quorum"
    );
    Ok(())
}

/// Starts and stops a member, and checks its log and its ports. Returns the duration of the stop.
async fn start_and_stop() -> Result<Duration> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::RocksDb), 1)).await?;
    let mut kv = cluster.clients(0).await?.kv;
    for number in 0..200 {
        kv.put(put(format!("a{number}"), "1")).await?;
    }
    let member = cluster.member(0);
    let urls = [member.client_url().to_owned(), member.peer_url().to_owned()];
    let log = member.process()?.log().to_owned();
    let process = member.process()?;
    let started = Instant::now();
    process.signal(Signal::TERM)?;
    let exit = process.wait(TIMEOUT).await?;
    let elapsed = started.elapsed();
    ensure!(exit == Exit::Signal(15), "{exit:?}");
    for url in urls {
        TcpListener::bind(url.trim_start_matches("http://")).context("the port is free")?;
    }
    for line in fs::read_to_string(log)?.lines() {
        let level = line.split('"').nth(3).unwrap_or_default();
        ensure!(["debug", "info", "warn"].contains(&level), "{line}");
        ensure!(!line.contains("was not flushed"), "{line}");
    }
    Ok(elapsed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_start_and_stop_log_no_errors_and_free_the_ports() -> Result<()> {
    start_and_stop().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_an_idle_member_stops_quickly() -> Result<()> {
    let elapsed = start_and_stop().await?;
    // Well within 1.5 s on a quiet machine; this one may be busy.
    ensure!(
        elapsed < Duration::from_secs(5),
        "{elapsed:?} for the stop of an idle member"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_before_the_leader_stops() -> Result<()> {
    // With the default timeout, a stalled member could cause another election.
    let spec = memory(3).with_flags(["--election-timeout=5000"]);
    let mut cluster = Cluster::start(&spec).await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    let mut clients = cluster.clients(follower).await?;
    clients.kv.put(put("before", "1")).await?;
    let mut status = async || {
        let response = clients.maintenance.status(StatusRequest {}).await;
        response.map(tonic::Response::into_inner)
    };
    let before = status().await?;
    let old_leader = cluster.members()[leader].id();
    cluster.member(leader).process()?.signal(Signal::TERM)?;
    let started = Instant::now();
    let after = loop {
        let status = status().await?;
        if status.leader != 0 && status.leader != old_leader {
            break status;
        }
        ensure!(started.elapsed() < TIMEOUT, "{status:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    // A spontaneous election would start only after the timeout, and could take more than one term.
    ensure!(
        after.raft_term == before.raft_term + 1,
        "{before:?} then {after:?}"
    );
    clients.kv.put(put("after", "1")).await?;
    let exit = cluster.member(leader).process()?.wait(TIMEOUT).await?;
    ensure!(exit == Exit::Signal(15), "{exit:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_runs_as_process_1_exits_with_0_after_a_signal() -> Result<()> {
    let (directory, ports) = (tempfile::tempdir()?, [Port::reserve()?, Port::reserve()?]);
    let minimal_member = minimal_member(directory.path(), &ports)?;
    // A new process namespace needs root, or a kernel that allows it to all users.
    let is_root = rustix::process::geteuid().is_root();
    let mut command = Command::new("unshare");
    if !is_root {
        command.args(["--user", "--map-root-user"]);
    }
    command
        .args(["--pid", "--fork", "--kill-child=TERM"])
        .arg(minimal_member.get_program())
        .args(minimal_member.get_args())
        .current_dir(directory.path());
    let mut process = Process::spawn("first", &mut command, &directory.path().join("log"))?;
    process
        .wait_for_line(|line| line.contains(READY), TIMEOUT)
        .await?;
    let child = child_of(process.id())?;
    rustix::process::kill_process(child, Signal::TERM)?;
    let exit = process.wait(TIMEOUT).await?;
    ensure!(exit == Exit::Code(0), "{exit:?}\n{}", process.tail(5));
    Ok(())
}

fn child_of(process: u32) -> Result<rustix::process::Pid> {
    let children = fs::read_to_string(format!("/proc/{process}/task/{process}/children"))?;
    let child = children
        .split_whitespace()
        .next()
        .context("a child")?
        .parse()?;
    rustix::process::Pid::from_raw(child).context("a process id")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_serves_all_writes_when_it_reports_readiness() -> Result<()> {
    let mut cluster = Cluster::start(&memory(1)).await?;
    let mut last_revision = 0;
    for round in 0..5 {
        let mut kv = cluster.clients(0).await?.kv;
        for number in 0..20 {
            let response = kv.put(put(format!("{round}/{number}"), "1")).await?;
            last_revision = response.into_inner().header.context("a header")?.revision;
        }
        cluster.member(0).kill()?;
        cluster.member(0).start().await?;
        let request = RangeRequest {
            serializable: true,
            ..get("a")
        };
        let mut kv = cluster.clients(0).await?.kv;
        let response = kv.range(request).await?.into_inner();
        let revision = response.header.context("a header")?.revision;
        ensure!(
            revision >= last_revision,
            "{revision} after {last_revision}"
        );
    }
    Ok(())
}
