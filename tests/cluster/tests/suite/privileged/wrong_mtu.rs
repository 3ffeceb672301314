//! The leader's port of the switch has a wrong MTU, so that its large packets vanish.
//!
//! Each member has a network namespace. Clients reach it over a second link, which stays intact.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::soak;
use metastore_cluster_tests::verify::{same_hashes, wait_settled};
use metastore_harness::requests::{create_watch, put};
use metastore_harness::{
    Cluster, Engine, Metrics, Spec, TOKEN, Target, get, in_network_namespace, member_id,
};
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use tonic::{Request, Streaming};

const WAIT: Duration = Duration::from_secs(60);
const TAKEOVER_LIMIT: Duration = Duration::from_secs(15);
const BLOCKED: &str = "metastore_raft_replication_blocked";

/// The process that keeps the network namespace of a member. It ends with its input.
struct Machine(Child);

impl Machine {
    async fn start(index: usize) -> Result<Self> {
        let mut command = Command::new("unshare");
        let machine = Self(
            command
                .args(["--net", "cat"])
                .stdin(Stdio::piped())
                .spawn()?,
        );
        let pid = machine.0.id();
        let own_namespace = std::fs::read_link("/proc/self/ns/net")?;
        retry("a network namespace", WAIT, async || {
            ensure!(std::fs::read_link(machine.namespace())? != own_namespace);
            Ok(())
        })
        .await?;

        // With segmentation offload, a large packet would pass the switch in one piece.
        let number = index + 1;
        shell(&format!(
            "ip link add port{index} type veth peer name peers netns {pid}
             ip link set port{index} master switch up
             ip link add client{index} type veth peer name clients netns {pid}
             ip address add 10.2.{index}.1/24 dev client{index}
             ip link set client{index} up
             nsenter --net={} sh -ec '
               ip link set lo up
               ip address add 10.1.0.{number}/24 dev peers
               ip link set peers gso_max_segs 1 up
               ip address add 10.2.{index}.2/24 dev clients
               ip link set clients up'",
            machine.namespace()
        ))?;
        Ok(machine)
    }

    fn namespace(&self) -> String {
        format!("/proc/{}/ns/net", self.0.id())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // This closes the input first.
        let _ = self.0.wait();
    }
}

fn shell(script: &str) -> Result<()> {
    let status = Command::new("sh").args(["-ec", script]).status()?;
    ensure!(status.success(), "{script}");
    Ok(())
}

fn client_url(index: usize) -> String {
    format!("http://10.2.{index}.2:2379")
}

async fn start_cluster() -> Result<(Cluster, Vec<Machine>)> {
    shell("ip link add switch type bridge; ip link set switch up")?;
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::Memory), 3))?;
    let peer_urls = [1, 2, 3].map(|number| format!("http://10.1.0.{number}:2380"));
    let [m1, m2, m3] = &peer_urls;

    let mut machines = Vec::new();
    for (index, peer_url) in peer_urls.iter().enumerate() {
        let machine = Machine::start(index).await?;
        let member = cluster.member(index);
        let namespace = format!("--net={}", machine.namespace());
        member.set_runner(vec!["nsenter".into(), namespace.into()]);
        member.add_flag(format!("--listen-client-urls={}", client_url(index)));
        member.add_flag(format!("--advertise-client-urls={}", client_url(index)));
        member.add_flag(format!("--listen-peer-urls={peer_url}"));
        member.add_flag(format!("--initial-advertise-peer-urls={peer_url}"));
        member.add_flag(format!("--initial-cluster=m1={m1},m2={m2},m3={m3}"));
        member.set_id(member_id(&[peer_url], TOKEN));
        machines.push(machine);
    }

    for index in 0..3 {
        cluster.member(index).launch()?;
    }
    for index in 0..3 {
        cluster.member(index).ready().await?;
    }
    Ok((cluster, machines))
}

async fn find_leader(cluster: &Cluster) -> Result<usize> {
    retry("a leader", WAIT, async || {
        let leader = lazy_clients(&client_url(0))?.status().await?.leader;
        let mut members = cluster.members().iter();
        members
            .position(|member| member.id() == leader)
            .context("no leader")
    })
    .await
}

async fn watch_with_leader(url: &str) -> Result<Streaming<WatchResponse>> {
    let create = create_watch(WatchCreateRequest {
        key: "key".into(),
        ..WatchCreateRequest::default()
    });
    let mut request = Request::new(stream::iter([create]).chain(stream::pending()));
    request.metadata_mut().insert("hasleader", "true".parse()?);
    let mut watch = lazy_clients(url)?.watch.watch(request).await?.into_inner();
    ensure!(
        watch
            .message()
            .await?
            .is_some_and(|response| response.created)
    );
    Ok(watch)
}

/// Checks that the former leader says what is wrong, and that it does not hide it from watches.
async fn check_reports(cluster: &mut Cluster, index: usize) -> Result<()> {
    let url = client_url(index);
    let ready = get(&url, "/readyz").await?;
    ensure!(
        ready.body.contains("[-]replication failed"),
        "{}",
        ready.body
    );

    let metrics = Metrics::scrape(&url).await?;
    let lines = cluster.member(index).process()?.lines();
    for other in [1, 2].map(|offset| (index + offset) % 3) {
        let id = format!("{:x}", cluster.members()[other].id());
        ensure!(
            metrics.sum(BLOCKED, &[("To", &id)]) == 1.0,
            "{}",
            metrics.lines(BLOCKED)
        );
        let names_cause = |line: &String| line.contains("check the MTU") && line.contains(&id);
        ensure!(lines.iter().any(names_cause), "no line names {id}");
    }

    let mut watch = watch_with_leader(&url).await?;
    let other = client_url((index + 1) % 3);
    write(&other, "key", &"v".repeat(5_000)).await?;
    let ended = tokio::time::timeout(WAIT, watch.message()).await?;
    let status = ended.err().context("the watch has a response")?;
    ensure!(status.message() == "etcdserver: no leader", "{status}");
    Ok(())
}

async fn check_handover(cluster: &mut Cluster) -> Result<()> {
    let urls = [0, 1, 2].map(client_url);
    for url in &urls {
        write(url, "other", &"v".repeat(5_000)).await?;
    }
    let leader = find_leader(cluster).await?;

    shell(&format!("ip link set port{leader} mtu 1300"))?;
    let since = Instant::now();
    let mut kv = lazy_clients(&urls[leader])?.kv;
    let large_put = kv.put(put("other", "v".repeat(5_000)));
    let large_put = tokio::time::timeout(Duration::from_secs(1), large_put).await;
    ensure!(large_put.is_err(), "large packets get through");
    write(&urls[(leader + 1) % 3], "other", "small").await?;
    let took = since.elapsed();
    soak::report(&format!(
        "with a wrong MTU at the leader, writes resume after {took:.1?}"
    ));
    ensure!(took <= TAKEOVER_LIMIT, "{took:?}");

    check_reports(cluster, leader).await?;

    shell(&format!("ip link set port{leader} mtu 1500"))?;
    for url in &urls {
        retry(
            "the member is ready, and reports no blockage",
            WAIT,
            async || {
                ensure!(get(url, "/readyz").await?.status == 200);
                ensure!(!Metrics::scrape(url).await?.has(BLOCKED));
                Ok(())
            },
        )
        .await?;
    }
    wait_settled(&urls).await?;
    same_hashes(&urls).await.map(drop)
}

#[test]
#[ignore = "takes half a minute, and limits real time: make soak"]
fn soak_timing_a_leader_with_a_wrong_mtu_hands_over() -> Result<()> {
    in_network_namespace(|| {
        tokio::runtime::Runtime::new()?.block_on(async {
            let (mut cluster, _machines) = start_cluster().await?;
            let result = check_handover(&mut cluster).await;
            result.with_context(|| cluster.log_tails(30))
        })
    })
}
