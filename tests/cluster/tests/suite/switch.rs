//! Members of a real etcd cluster are replaced by MetaStore one at a time
//! (`docs/decisions/0069-members-switch-one-at-a-time.md`).

mod authentication;
mod check;
mod fence;
mod members;
mod soak;
mod traffic;
mod under_load;
mod waiting;

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_harness::{Cluster, Engine, Exit, Member, Port, Spec, Target, get, retry};

const WAIT: Duration = Duration::from_secs(90);
const METASTORE: Target = Target::MetaStore(Engine::RocksDb);

/// Log messages of a member that switches.
pub(crate) const WAITING: &str = "waiting until a majority of the members runs MetaStore";
const FORWARDING: &str = "forwarding clients to etcd";
const NO_FURTHER_FAULT: &str = "no further fault is tolerated";
const STARTED: &str = "\"msg\":\"a majority of the members runs MetaStore";

async fn start_etcd_cluster() -> Result<Cluster> {
    Cluster::start(&Spec::new(Target::Etcd, 3)).await
}

/// Stops the member if it runs, and launches `target` with the same flags.
async fn relaunch(member: &mut Member, target: Target) -> Result<()> {
    if member.process().is_ok_and(|process| process.is_running()) {
        member.stop().await?;
    }
    member.set_target(target);
    member.launch()
}

async fn wait_for_log(member: &mut Member, text: &str) -> Result<()> {
    member.process()?.wait_for_text(text, WAIT).await.map(drop)
}

fn has_logged(member: &mut Member, text: &str) -> Result<bool> {
    let lines = member.process()?.lines();
    Ok(lines.iter().any(|line| line.contains(text)))
}

/// Switches a member that does not complete the majority, and waits until it forwards its clients.
async fn switch_and_forward(member: &mut Member) -> Result<()> {
    relaunch(member, METASTORE).await?;
    wait_for_log(member, WAITING).await?;
    wait_for_log(member, FORWARDING).await
}

/// Switches a member that completes or joins the majority, and waits until it serves clients.
async fn switch_and_start(member: &mut Member) -> Result<()> {
    relaunch(member, METASTORE).await?;
    wait_for_log(member, STARTED).await?;
    member.ready().await
}

/// Stops the member, and checks that etcd refuses its directory.
pub(crate) async fn expect_fence(member: &mut Member) -> Result<()> {
    expect_etcd_error(member, "both member and proxy directories exist").await
}

/// Runs `metastore import`.
pub(crate) fn import(command: &str, member: &Member) -> Result<()> {
    let data_dir = member.data_dir().display().to_string();
    let output = crate::offline::run(&["import", command, "--data-dir", &data_dir])?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

async fn expect_etcd_error(member: &mut Member, error: &str) -> Result<()> {
    relaunch(member, Target::Etcd).await?;
    let process = member.process()?;
    let exit = process.wait(WAIT).await?;
    let log = process.tail(usize::MAX);
    ensure!(
        matches!(exit, Exit::Code(1..)) && log.contains(error),
        "{exit:?}\n{log}"
    );
    Ok(())
}

/// Lets the member serve probes and metrics at a separate port, from its next start on.
fn add_metrics_port(member: &mut Member) -> Result<Port> {
    let port = Port::reserve()?;
    member.add_flag(format!("--listen-metrics-urls={}", port.url()));
    Ok(port)
}

/// Waits until a probe has this status.
async fn wait_for_probe(url: &str, path: &str, status: u16) -> Result<()> {
    retry(WAIT, async || {
        let response = get(url, path).await?;
        ensure!(response.status == status, "{url}{path}: {response:?}");
        Ok(())
    })
    .await
}
