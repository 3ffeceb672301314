//! Three members under a Kubernetes control plane for two hours, with compactions, backups and a fault every three minutes.

mod control_plane;
mod faults;
mod samples;

use std::env;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{items, name, version};
use metastore_apiserver_tests::{ApiServer, Informer, Options, Version};
use metastore_cluster_tests::soak;
use metastore_cluster_tests::verify::{same_hashes, urls};
use metastore_harness::{Cluster, Engine, Member, Spec, Target, retry};
use tokio::time::{Instant, MissedTickBehavior};

use control_plane::ControlPlane;
use faults::{Fault, start_absent_members};
use samples::{Sample, check_trends};

const METASTORE: Target = Target::MetaStore(Engine::RocksDb);
/// The member whose resources are measured.
const OBSERVED: usize = 0;
/// Each round begins a rollout, and takes a sample.
const ROUND: Duration = Duration::from_secs(10);
const FAULT_INTERVAL: Duration = Duration::from_secs(180);
const WAIT: Duration = Duration::from_secs(120);
const PODS: &str = "/api/v1/namespaces/default/pods";

/// With the defaults, the log and the backups would grow for longer than the test runs, and so would the events.
const MEMBER_FLAGS: [&str; 2] = [
    "--raft-log-retention-bytes=4194304",
    "--backup-retention=10m",
];
const APISERVER_FLAGS: [&str; 2] = ["--event-ttl=5m", "--etcd-compaction-interval=2m"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_under_a_control_plane_show_no_trend() -> Result<()> {
    let minutes = env::var("METASTORE_ENDURANCE_MINUTES").map_or(Ok(120), |text| text.parse())?;
    let mut cluster = Cluster::prepare(&Spec::new(METASTORE, 3).with_flags(MEMBER_FLAGS))?;
    for index in 0..3 {
        let member = cluster.member(index);
        member.add_flag(format!("--backup-dir={}", backups(member).display()));
        member.add_flag("--backup-reserve-bytes=1Gi");
    }
    cluster.start_members(0..3).await?;
    let result = run(&mut cluster, Duration::from_secs(minutes * 60)).await;
    check_trends(&result.with_context(|| cluster.log_tails(10))?)
}

async fn run(cluster: &mut Cluster, duration: Duration) -> Result<Vec<Sample>> {
    let mut apiserver = ApiServer::start(Options {
        version: Version::V1_34,
        stores: urls(cluster),
        tls: None,
        flags: APISERVER_FLAGS.map(String::from).to_vec(),
        environment: Vec::new(),
    })
    .await?;
    let mut control_plane = ControlPlane::start(&apiserver, cluster.directory()).await?;
    let informer = Informer::start(apiserver.address(), PODS);

    let started = Instant::now();
    let mut rounds = tokio::time::interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut samples = Vec::new();
    let mut faults = 0;
    while rounds.tick().await < started + duration {
        samples.push(Sample::take(&cluster.members()[OBSERVED], &apiserver).await?);
        control_plane.roll_out(samples.len()).await?;
        if started.elapsed() > FAULT_INTERVAL * u32::try_from(faults + 1)? {
            let fault = Fault::ALL[faults % Fault::ALL.len()];
            let injected = fault.inject(cluster, &mut apiserver).await;
            injected.with_context(|| format!("{fault:?}"))?;
            control_plane.touch_pods(samples.len()).await?;
            control_plane.wait_for_pods().await?;
            faults += 1;
        }
    }

    start_absent_members(cluster).await?;
    control_plane.wait_for_pods().await?;
    check_informer(&informer, &apiserver).await?;
    drop((control_plane, apiserver));
    let hash = same_hashes(&urls(cluster)).await?;
    ensure!(hash.compact_revision > 0, "no compaction: {hash:?}");
    check_backups(&cluster.members()[OBSERVED])?;
    soak::report(&format!(
        "{} minutes, {faults} faults, {} revisions",
        duration.as_secs() / 60,
        hash.hash_revision
    ));
    Ok(samples)
}

fn backups(member: &Member) -> PathBuf {
    member.data_dir().join("backups")
}

/// Checks that the changes of all watches add up to the list of pods.
async fn check_informer(informer: &Informer, apiserver: &ApiServer) -> Result<()> {
    retry(WAIT, async || {
        let list = apiserver.client().await?.get(PODS).await?;
        let state = informer.state();
        ensure!(state.violation.is_none(), "{:?}", state.violation);
        let pods = items(&list)?;
        let is_known = |pod| state.objects.get(name(pod)).copied() == version(pod).ok();
        ensure!(
            pods.len() == state.objects.len() && pods.iter().all(is_known),
            "the informer has other pods than the list"
        );
        Ok(())
    })
    .await
}

fn check_backups(member: &Member) -> Result<()> {
    let mut command = Command::new(METASTORE.binary()?);
    let status = command.args(["snapshot", "status"]).arg(backups(member));
    let output = status.output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}
