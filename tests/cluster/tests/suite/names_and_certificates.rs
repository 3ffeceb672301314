//! A cluster replaces its leader while names do not resolve, or after its peer certificates have expired.
//! Members find each other by the same names and addresses as those of etcd.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::soak;
use metastore_harness::requests::put;
use metastore_harness::{
    Cluster, Engine, NameServer, NameServerFault, Signal, Spec, TOKEN, Target, eventually,
    in_network_namespace, member_id,
};
use metastore_proto::etcdserverpb::MoveLeaderRequest;

const METASTORE: Target = Target::MetaStore(Engine::Memory);
const HOSTS: [&str; 3] = ["m1.test", "m2.test", "m3.test"];
const WAIT: Duration = Duration::from_secs(60);
/// After this time without a response, a client that measures sends its request again.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a resolver waits for a silent name server.
const LOOKUP_TIME: Duration = Duration::from_secs(5);
/// The difference between two measurements that counts as noise.
const TOLERANCE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    UnknownNames,
    SilentNameServers,
    SilentFirstNameServer,
    ExpiredCertificates,
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    Stopped,
    Killed,
    /// As when its node dies, its connections are not closed.
    Frozen,
}

/// Three members that know each other by name, and their two name servers.
struct NamedCluster {
    cluster: Cluster,
    name_servers: [NameServer; 2],
}

impl NamedCluster {
    /// Starts the members, waits until they are connected, and injects the fault.
    async fn start(spec: &Spec, fault: Fault) -> Result<Self> {
        let records = HOSTS.map(|host| ("unused", host, 0));
        let name_servers = [NameServer::start(&records)?, NameServer::start(&records)?];
        name_servers[0].set_fallback(&name_servers[1])?;
        let mut cluster = Cluster::prepare(spec)?;
        let url = |index: usize| {
            cluster.members()[index]
                .peer_url()
                .replace("127.0.0.1", HOSTS[index])
        };
        let urls = [0, 1, 2].map(url);
        let [m1, m2, m3] = &urls;
        for (index, url) in urls.iter().enumerate() {
            let member = cluster.member(index);
            member.use_name_server(&name_servers[0]);
            member.add_flag(format!("--initial-advertise-peer-urls={url}"));
            member.add_flag(format!("--initial-cluster=m1={m1},m2={m2},m3={m3}"));
            member.set_id(member_id(&[url], TOKEN));
        }
        let mut this = Self {
            cluster,
            name_servers,
        };
        if spec.peer_tls {
            this.renew_certificates()?;
        }
        this.cluster.start_members(0..3).await?;
        this.wait_connected().await?;
        this.inject(fault)?;
        Ok(this)
    }

    /// The certificates have no address, so a member that accepts a connection also looks up a name.
    fn renew_certificates(&self) -> Result<()> {
        for (member, host) in self.cluster.members().iter().zip(HOSTS) {
            self.cluster
                .ca()
                .context("a CA")?
                .issue(member.name(), &[host])?;
        }
        Ok(())
    }

    async fn wait_connected(&mut self) -> Result<()> {
        for (local, remote) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            let id = |index: usize| self.cluster.members()[index].id();
            let peer = format!(r#""peer-id":"{:x}""#, id(remote));
            let ids = format!(
                r#""local-member-id":"{:x}","remote-peer-id":"{:x}""#,
                id(local),
                id(remote)
            );
            self.wait_for_line(local, &["peer became active", &peer])
                .await?;
            for stream in [
                r#"er-type":"stream Message""#,
                r#"er-type":"stream MsgApp v2""#,
            ] {
                let message = "established TCP streaming connection with remote peer";
                self.wait_for_line(local, &[message, stream, &ids]).await?;
            }
        }
        Ok(())
    }

    async fn wait_for_line(&mut self, member: usize, parts: &[&str]) -> Result<()> {
        let process = self.cluster.member(member).process()?;
        let has_parts = |line: &String| parts.iter().all(|part| line.contains(part));
        let is_logged = async || Ok(process.lines().iter().any(has_parts));
        let logged = eventually(&format!("no line has {parts:?}"), is_logged).await;
        logged.with_context(|| process.tail(30))
    }

    fn inject(&self, fault: Fault) -> Result<()> {
        let (servers, fault) = match fault {
            Fault::None => return Ok(()),
            Fault::UnknownNames => (2, NameServerFault::NoNames),
            Fault::SilentNameServers => (2, NameServerFault::Silent),
            Fault::SilentFirstNameServer => (1, NameServerFault::Silent),
            Fault::ExpiredCertificates => {
                // Members use changed files for their next handshake.
                for (member, host) in self.cluster.members().iter().zip(HOSTS) {
                    self.cluster
                        .ca()
                        .context("a CA")?
                        .issue_expired(member.name(), &[host])?;
                }
                return Ok(());
            }
        };
        for server in &self.name_servers[..servers] {
            server.fail(fault);
        }
        Ok(())
    }

    /// Returns the member that has led, and when it was lost.
    async fn lose_leader(&mut self, loss: Loss) -> Result<(usize, Instant)> {
        let old = leader(&self.cluster).await?;
        let (member, lost_at) = (self.cluster.member(old), Instant::now());
        match loss {
            Loss::Stopped => member.process()?.signal(Signal::TERM)?,
            Loss::Killed => drop(member.kill()?),
            Loss::Frozen => member.pause()?,
        }
        if matches!(loss, Loss::Stopped) {
            let url = self.url(old + 1).to_owned();
            let id = self.cluster.members()[old].id();
            retry("another leader", WAIT, async || {
                ensure!(lazy_clients(&url)?.status().await?.leader != id);
                Ok(())
            })
            .await?;
        }
        Ok((old, lost_at))
    }

    /// Loses the leader, and writes through both other members. Returns the former leader.
    async fn fail_over(&mut self, loss: Loss) -> Result<usize> {
        let (old, _) = self.lose_leader(loss).await?;
        for other in [old + 1, old + 2] {
            let written = write(self.url(other), "key", "value").await;
            written.with_context(|| self.cluster.log_tails(20))?;
        }
        Ok(old)
    }

    fn url(&self, member: usize) -> &str {
        self.cluster.members()[member % 3].client_url()
    }
}

fn run(case: impl Future<Output = Result<()>>) -> Result<()> {
    in_network_namespace(|| tokio::runtime::Runtime::new()?.block_on(case))
}

fn with_tls() -> Spec {
    Spec::new(METASTORE, 3).with_peer_tls()
}

/// Starts two members with these hosts in their peer URLs, and writes a key.
async fn form_cluster(mut cluster: Cluster, hosts: [&str; 2]) -> Result<()> {
    let url = |index: usize| {
        let url = cluster.members()[index].peer_url();
        url.replace("127.0.0.1", hosts[index])
    };
    let urls = [0, 1].map(url);
    let [m1, m2] = &urls;
    for (index, url) in urls.iter().enumerate() {
        let member = cluster.member(index);
        let listen_url = member.peer_url().replace("127.0.0.1", "[::]");
        member.add_flag(format!("--listen-peer-urls={listen_url}"));
        member.add_flag(format!("--initial-advertise-peer-urls={url}"));
        member.add_flag(format!("--initial-cluster=m1={m1},m2={m2}"));
        member.set_id(member_id(&[url], TOKEN));
    }
    cluster.start_members(0..2).await?;
    write(cluster.members()[0].client_url(), "key", "value").await
}

#[test]
fn a_wildcard_certificate_matches_an_alias_in_the_hosts_file() -> Result<()> {
    run(async {
        let name_server = NameServer::start(&[])?;
        name_server.set_hosts_file("127.0.0.1 m1 m1.peers.test m2.peers.test\n")?;
        let mut cluster = Cluster::prepare(&Spec::new(METASTORE, 2).with_peer_tls())?;
        for index in 0..2 {
            let ca = cluster.ca().context("a CA")?;
            ca.issue(cluster.members()[index].name(), &["*.peers.test"])?;
            cluster.member(index).use_name_server(&name_server);
        }
        form_cluster(cluster, ["m1.peers.test", "m2.peers.test"]).await
    })
}

#[test]
fn peer_urls_can_have_an_ipv6_zone() -> Result<()> {
    run(async {
        let script = r#"PATH="$PATH:/usr/sbin:/sbin" ip address add fe80::1/64 dev lo nodad"#;
        ensure!(Command::new("sh").args(["-c", script]).status()?.success());
        let cluster = Cluster::prepare(&Spec::new(METASTORE, 2))?;
        form_cluster(cluster, ["[fe80::1%25lo]"; 2]).await
    })
}

#[test]
fn a_stopped_leader_is_replaced_and_returns_while_names_are_unknown() -> Result<()> {
    run(async {
        let mut named = NamedCluster::start(&Spec::new(METASTORE, 3), Fault::UnknownNames).await?;
        let old = named.fail_over(Loss::Stopped).await?;
        let cause = "failed to resolve the name of a peer; using its last addresses";
        named
            .wait_for_line((old + 1) % 3, &[cause, HOSTS[old]])
            .await?;
        named.cluster.member(old).process()?.wait(WAIT).await?;
        // It knows no address, but the others know its.
        named.cluster.member(old).start().await?;
        write(named.url(old), "key", "value").await
    })
}

#[test]
fn a_transfer_to_a_member_that_knows_no_address_is_not_repeated() -> Result<()> {
    run(async {
        let mut named = NamedCluster::start(&Spec::new(METASTORE, 3), Fault::UnknownNames).await?;
        let old = named.fail_over(Loss::Killed).await?;
        named.cluster.member(old).start().await?;
        let target_id = named.cluster.member(old).id();
        let timed_out = retry("a transfer times out", WAIT, async || {
            let leader = leader(&named.cluster).await?;
            let mut client = named.cluster.clients(leader).await?.maintenance;
            let result = client.move_leader(MoveLeaderRequest { target_id }).await;
            let status = result.err().context("the transfer has succeeded")?;
            ensure!(status.message().contains("transfer took too long"), status);
            Ok(leader)
        });
        let leader = timed_out.await?;
        let mut attempts = named.cluster.member(leader).process()?.lines();
        attempts.retain(|line| line.contains("leadership transfer starting"));
        ensure!(attempts.len() == 1, "{attempts:#?}");
        write(named.url(old), "key", "value").await
    })
}

#[test]
fn a_frozen_leader_is_replaced_while_all_name_servers_are_silent() -> Result<()> {
    run(async {
        let mut named = NamedCluster::start(&with_tls(), Fault::SilentNameServers).await?;
        named.fail_over(Loss::Frozen).await.map(drop)
    })
}

#[test]
fn a_restarted_member_reaches_the_others_while_the_first_name_server_is_silent() -> Result<()> {
    run(async {
        let mut named = NamedCluster::start(&with_tls(), Fault::SilentFirstNameServer).await?;
        let old = named.fail_over(Loss::Killed).await?;
        named.cluster.member(old).start().await?;
        named.wait_connected().await?;
        named
            .wait_for_line(old, &["a name server may not respond"])
            .await?;
        write(named.url(old), "key", "value").await
    })
}

#[test]
fn expired_certificates_prevent_new_connections_but_no_failover() -> Result<()> {
    run(async {
        let spec = with_tls().with_flags(["--corrupt-check-time=1s"]);
        let mut named = NamedCluster::start(&spec, Fault::ExpiredCertificates).await?;
        let old = named.fail_over(Loss::Killed).await?;
        eventually("the corruption check does not name the cause", async || {
            let has_cause =
                |line: &str| line.contains("cannot fetch hash") && line.contains("has expired");
            Ok(named.cluster.log_tails(100).lines().any(has_cause))
        })
        .await?;
        named.cluster.member(old).launch()?;
        named
            .wait_for_line(
                old,
                &["rejected connection on peer endpoint", "bad certificate"],
            )
            .await?;
        named
            .wait_for_line(old, &["a certificate has expired"])
            .await?;
        let lines = named.cluster.member(old).process()?.lines();
        let connected = lines.iter().find(|line| line.contains("established TCP"));
        ensure!(connected.is_none(), "{connected:?}");
        named.renew_certificates()?;
        write(named.url(old), "key", "value").await
    })
}

async fn write_promptly(url: &str) -> Result<()> {
    retry("a write", WAIT, async || {
        tokio::time::timeout(
            ATTEMPT_TIMEOUT,
            lazy_clients(url)?.kv.put(put("key", "value")),
        )
        .await??;
        Ok(())
    })
    .await
}

/// Returns the median time from the loss of the leader until both other members have executed a write.
async fn failover_time(target: Target, fault: Fault, loss: Loss) -> Result<Duration> {
    let mut spec = Spec::new(target, 3);
    spec.peer_tls = fault == Fault::ExpiredCertificates;
    let mut times = [Duration::ZERO; 3];
    for time in &mut times {
        let mut named = NamedCluster::start(&spec, fault).await?;
        let (old, lost_at) = named.lose_leader(loss).await?;
        tokio::try_join!(
            write_promptly(named.url(old + 1)),
            write_promptly(named.url(old + 2))
        )
        .with_context(|| format!("{target}, {fault:?}, leader {loss:?}"))?;
        *time = lost_at.elapsed();
    }
    times.sort_unstable();
    Ok(times[1])
}

#[test]
#[ignore = "limits real time: make soak"]
fn soak_timing_writes_resume_as_fast_as_without_the_fault() -> Result<()> {
    run(async {
        for loss in [Loss::Stopped, Loss::Killed, Loss::Frozen] {
            let usual = failover_time(METASTORE, Fault::None, loss).await?;
            for fault in [
                Fault::UnknownNames,
                Fault::SilentNameServers,
                Fault::ExpiredCertificates,
            ] {
                let etcd = failover_time(Target::Etcd, fault, loss).await?;
                let time = failover_time(METASTORE, fault, loss).await?;
                let result = format!(
                    "{fault:?}, leader {loss:?}: writes wait {time:.2?}, without the fault {usual:.2?}, with etcd {etcd:.2?}"
                );
                soak::report(&result);
                ensure!(time <= usual.min(etcd) + TOLERANCE, result);
            }
        }
        Ok(())
    })
}

/// Returns the time from the restart of a killed leader until it has executed a write.
async fn restart_time(target: Target, fault: Fault) -> Result<Duration> {
    let mut named = NamedCluster::start(&Spec::new(target, 3), fault).await?;
    let old = named.fail_over(Loss::Killed).await?;
    let started = Instant::now();
    named.cluster.member(old).launch()?;
    write_promptly(named.url(old)).await?;
    Ok(started.elapsed())
}

#[test]
#[ignore = "limits real time: make soak"]
fn soak_timing_a_silent_name_server_delays_a_restart_by_at_most_one_lookup() -> Result<()> {
    run(async {
        let usual = restart_time(METASTORE, Fault::None).await?;
        let etcd = restart_time(Target::Etcd, Fault::SilentFirstNameServer).await?;
        let time = restart_time(METASTORE, Fault::SilentFirstNameServer).await?;
        let result = format!(
            "first name server silent: a member is back after {time:.2?}, without the fault {usual:.2?}, with etcd {etcd:.2?}"
        );
        soak::report(&result);
        ensure!(time <= usual + LOOKUP_TIME + TOLERANCE, result);
        Ok(())
    })
}
