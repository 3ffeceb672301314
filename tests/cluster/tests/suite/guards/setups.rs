//! Starts processes with the listeners of each column, and has them observed.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_harness::{
    Cluster, Engine, Member, Port, Process, Spec, Target, eventually, get, metastore_binary, retry,
};
use metastore_proto::peerpb::OfferRequest;

use super::configuration::{Configuration, Variant};
use super::probes::{Listener, Observation, PASSWORD, ROOT, observe};
use super::table::{Cell, Column, Guard, Table};
use crate::backup_command::start_backup;
use crate::damage_while_running::etcdctl;

const WAIT: Duration = Duration::from_secs(90);
const METASTORE: Target = Target::MetaStore(Engine::Memory);

pub(super) async fn observe_all(configuration: &Configuration) -> Result<Vec<Observation>> {
    let (running, waiting, damaged) = tokio::try_join!(
        observe_member_and_proxy(configuration),
        observe_waiting_member(configuration),
        observe_member_under_repair(configuration),
    )?;
    Ok([running, waiting, damaged].into_iter().flatten().collect())
}

/// Keeps the ports of a setup reserved.
#[derive(Default)]
struct Ports(Vec<Port>);

impl Ports {
    fn reserve_url(&mut self, scheme: &str) -> Result<String> {
        let port = Port::reserve()?;
        let url = format!("{scheme}://127.0.0.1:{}", port.number());
        self.0.push(port);
        Ok(url)
    }

    fn reserve(&mut self, column: Column, name: &'static str) -> Result<Listener> {
        Ok(Listener {
            column,
            name,
            secure_url: self.reserve_url("https")?,
            plain_url: Some(self.reserve_url("http")?),
            offer: OfferRequest::default(),
        })
    }

    /// Lets a member listen with and without TLS at the URLs of `flag`.
    fn listen(
        &mut self,
        member: &mut Member,
        flag: &'static str,
        column: Column,
    ) -> Result<Listener> {
        let plain_url = match flag {
            "--listen-client-urls" => member.client_url().to_owned(),
            "--listen-peer-urls" => member.peer_url().to_owned(),
            _ => self.reserve_url("http")?,
        };
        let secure_url = self.reserve_url("https")?;
        member.add_flag(format!("{flag}={plain_url},{secure_url}"));
        Ok(Listener {
            column,
            name: flag,
            secure_url,
            plain_url: Some(plain_url),
            offer: OfferRequest::default(),
        })
    }

    /// Gives a member all guards and all listeners. The first is the client port, of `column`.
    fn guard(
        &mut self,
        member: &mut Member,
        configuration: &Configuration,
        column: Column,
    ) -> Result<Vec<Listener>> {
        add_flags(member, configuration.member_flags());
        let mut listeners = vec![
            self.listen(member, "--listen-client-urls", column)?,
            self.listen(member, "--listen-metrics-urls", Column::Metrics)?,
            self.listen(member, "--listen-peer-urls", Column::Peer)?,
        ];
        if configuration.variant == Variant::Second {
            listeners.push(self.listen(member, "--listen-client-http-urls", column)?);
        }
        Ok(listeners)
    }
}

fn add_flags(member: &mut Member, flags: Vec<String>) {
    member.flags_mut().extend(flags.into_iter().map(Into::into));
}

fn prepare(target: Target, members: usize) -> Result<Cluster> {
    Cluster::prepare(&Spec::new(target, members).with_flags(["--bcrypt-cost=4"]))
}

fn enable_authentication(member: &mut Member) -> Result<()> {
    let user = format!("{ROOT}:{PASSWORD}");
    etcdctl(member, &["user", "add", &user])?;
    etcdctl(member, &["auth", "enable"])?;
    Ok(())
}

async fn observe_member_and_proxy(configuration: &Configuration) -> Result<Vec<Observation>> {
    let mut ports = Ports::default();
    let mut cluster = prepare(METASTORE, 1)?;
    let member = cluster.member(0);
    let mut listeners = ports.guard(member, configuration, Column::Client)?;
    member.start().await?;
    enable_authentication(member)?;

    // A proxy has either TLS or none.
    let clients = ports.reserve(Column::Proxy, "--listen-addr")?;
    let metrics = ports.reserve(Column::Proxy, "--metrics-addr")?;
    let flags = configuration.proxy_flags();
    let _secure = start_proxy(&cluster, &clients.secure_url, &metrics.secure_url, &flags).await?;
    let plain_url = |listener: &Listener| listener.plain_url.clone().unwrap_or_default();
    let _plain = start_proxy(&cluster, &plain_url(&clients), &plain_url(&metrics), &[]).await?;
    listeners.extend([clients, metrics]);

    let metrics = ports.reserve(Column::Metrics, "backup --listen-metrics-urls")?;
    let urls = format!("{},{}", plain_url(&metrics), metrics.secure_url);
    let mut flags = configuration.backup_flags();
    flags.push(format!("--listen-metrics-urls={urls}"));
    flags.push(format!("--user={ROOT}:{PASSWORD}"));
    let _backup = start_backup(&cluster, &flags).await?;
    listeners.push(metrics);

    observe(configuration, &listeners, |_| true).await
}

async fn start_proxy(
    cluster: &Cluster,
    client_url: &str,
    metrics_url: &str,
    flags: &[String],
) -> Result<Process> {
    let (scheme, address) = client_url.split_once("://").unwrap_or_default();
    let mut command = Command::new(metastore_binary()?);
    command
        .args(["grpc-proxy", "start"])
        .arg(format!("--endpoints={}", cluster.members()[0].client_url()))
        .arg(format!("--listen-addr={address}"))
        .arg(format!("--advertise-client-url={address}"))
        .arg(format!("--metrics-addr={metrics_url}"))
        .args(flags);

    let log = cluster.directory().join(format!("proxy-{scheme}.log"));
    let mut process = Process::spawn("gRPC proxy", &mut command, &log)?;
    process.wait_for_text("started gRPC proxy", WAIT).await?;
    Ok(process)
}

/// The members that run etcd have no guards, so each one that is observed is the waiting member's.
async fn observe_waiting_member(configuration: &Configuration) -> Result<Vec<Observation>> {
    let mut ports = Ports::default();
    let mut cluster = prepare(Target::Etcd, 3)?;
    for index in 0..3 {
        let member = cluster.member(index);
        let port = ports.listen(member, "--listen-client-urls", Column::Client)?;
        let urls = format!("{},{}", member.client_url(), port.secure_url);
        member.add_flag(format!("--advertise-client-urls={urls}"));
        member.add_flag(STABLE_LEADER);
        add_flags(member, configuration.lax_flags());
    }
    cluster.start_members(0..3).await?;
    cluster.wait_for_versions().await?;

    let member = cluster.member(0);
    member.stop().await?;
    member.set_target(METASTORE);
    let listeners = ports.guard(member, configuration, Column::Waiting)?;
    member.launch()?;
    let terminates_tls = r#""tls-passthrough":false"#;
    let is_ready = |line: &str| line.contains("forwarding") && line.contains(terminates_tls);
    member.process()?.wait_for_line(is_ready, WAIT).await?;
    let before = observe(configuration, &listeners, |guard| {
        !guard.needs_authentication()
    });
    let mut observations = before.await?;

    enable_authentication(cluster.member(1))?;
    let process = cluster.member(0).process()?;
    // The first round of the wait may have logged the same.
    let passes_tls = async || {
        let lines = process.lines();
        let last = lines.iter().rfind(|line| line.contains("tls-passthrough"));
        Ok(last.is_some_and(|line| !line.contains(terminates_tls)))
    };
    eventually("the member still terminates TLS", passes_tls).await?;
    let warning = process.wait_for_text("TLS pass unchanged", WAIT).await?;
    observations.extend(observe(configuration, &listeners, Guard::needs_authentication).await?);

    let passthrough = Listener {
        column: Column::Passthrough,
        plain_url: None,
        ..listeners[0].clone()
    };
    let passed = observe(configuration, &[passthrough], |_| true).await?;
    check_warning(&warning, &passed)?;
    observations.extend(passed);
    Ok(observations)
}

/// Checks that the warning names the flag of each guard that is left to the others, and no other.
fn check_warning(warning: &str, observations: &[Observation]) -> Result<()> {
    let table = Table::read()?;
    for Observation { guard, cell, .. } in observations {
        let mut flags = table.flags(*guard).to_vec();
        flags.retain(|flag| !flag.starts_with("--peer-"));
        let is_named = flags.iter().any(|flag| warning.contains(flag));
        ensure!(
            flags.is_empty() || is_named == (*cell == Cell::LeftToOthers),
            "{guard:?} is {cell:?}, but the member warns: {warning}"
        );
    }
    Ok(())
}

/// The member has lost its state and its log, so that no history keeps it from accepting an offer.
async fn observe_member_under_repair(configuration: &Configuration) -> Result<Vec<Observation>> {
    let mut ports = Ports::default();
    let mut cluster = prepare(METASTORE, 1)?;
    let cluster_id = cluster.id();
    let member = cluster.member(0);
    add_flags(member, configuration.member_flags());
    let mut listener = ports.listen(member, "--listen-peer-urls", Column::Repair)?;
    listener.offer = OfferRequest {
        cluster_id,
        receiver: member.id(),
        is_settled: true,
        engine: "memory".to_owned(),
        ..OfferRequest::default()
    };
    // With the flag, a founder would first wait for a former cluster.
    member.start().await?;
    enable_authentication(member)?;
    member.stop().await?;

    member.add_flag("--auto-repair");
    member.start().await?;
    let files = member.data_dir().join("member");
    let is_recorded = async || Ok(files.join("AUTH_ENABLED").exists());
    eventually("authentication is not recorded", is_recorded).await?;
    member.kill()?;
    fs::remove_dir_all(files.join("state"))?;
    fs::remove_dir_all(files.join("log"))?;

    member.launch()?;
    retry(WAIT, async || get(member.peer_url(), "/version").await).await?;
    let observations = observe(configuration, &[listener], |_| true).await?;
    // Any other refusal would hide a missing guard.
    let reason = "authentication is enabled, so a repair needs";
    member.process()?.wait_for_text(reason, WAIT).await?;
    Ok(observations)
}
