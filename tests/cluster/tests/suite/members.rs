//! Members are added and removed under load: no acknowledged write is lost, and raft's voters follow the members.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::{leader, transfer_leadership};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{finish_and_verify, verify_writes};
use metastore_cluster_tests::{STABLE_LEADER, seeded_random, soak};
use metastore_harness::requests::{get, put};
use metastore_harness::{Cluster, Engine, Exit, Metrics, Port, Spec, Target};
use metastore_proto::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MoveLeaderRequest,
};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

const WAIT: Duration = Duration::from_secs(90);

pub(crate) struct ChangingCluster {
    pub(crate) cluster: Cluster,
    pub(crate) members: Vec<usize>,
    random: StdRng,
}

impl ChangingCluster {
    /// Takes a cluster whose first `size` members are running.
    pub(crate) fn new(cluster: Cluster, size: usize) -> Self {
        Self {
            cluster,
            members: (0..size).collect(),
            random: seeded_random(),
        }
    }

    /// Starts `size` members, and reserves ports for `more` that may be added later.
    async fn start(engine: Engine, size: usize, more: usize) -> Result<Self> {
        Self::start_with(engine, size, more, &[]).await
    }

    /// Like [`start`](Self::start), with additional flags for each member.
    pub(crate) async fn start_with(
        engine: Engine,
        size: usize,
        more: usize,
        flags: &[&str],
    ) -> Result<Self> {
        let spec = Spec::new(Target::MetaStore(engine), size).with_flags(flags);
        let mut cluster = Cluster::start(&spec).await?;
        for _ in 0..more {
            cluster.prepare_member()?;
        }
        Ok(Self::new(cluster, size))
    }

    /// Returns the client URL of a member.
    pub(crate) fn url(&self, index: usize) -> String {
        self.cluster.members()[index].client_url().to_owned()
    }

    /// Returns the client URLs of the current members.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.members.iter().map(|index| self.url(*index)).collect()
    }

    /// Adds a member through any current one. The response to an earlier attempt may have been lost.
    pub(crate) async fn add(&mut self, index: usize, is_learner: bool) -> Result<()> {
        let peer_url = self.cluster.members()[index].peer_url();
        let urls = self.urls();
        let id = retry("a member is added", WAIT, || {
            let url = urls.choose(&mut self.random);
            async move {
                let mut clients = lazy_clients(url.context("a member")?)?;
                let list = MemberListRequest { linearizable: true };
                let current = clients.cluster.member_list(list).await?.into_inner();
                if let Some(id) = id_by_peer_url(&current.members, peer_url) {
                    return Ok(id);
                }
                let request = MemberAddRequest {
                    peer_urls: vec![peer_url.to_owned()],
                    is_learner,
                };
                let response = clients.cluster.member_add(request).await?.into_inner();
                id_by_peer_url(&response.members, peer_url).context("the new member")
            }
        })
        .await?;
        let member = self.cluster.member(index);
        member.set_id(id);
        self.cluster.set_initial_cluster(index, &self.members);
        self.members.push(index);
        Ok(())
    }

    /// Starts a new member. If it was not added to the cluster before, the others reject it.
    async fn start_new(&mut self, index: usize) -> Result<()> {
        // A member can have been removed since the new one was added.
        let peers = self
            .members
            .iter()
            .copied()
            .filter(|member_index| *member_index != index);
        self.cluster
            .set_initial_cluster(index, &peers.collect::<Vec<_>>());
        let member = self.cluster.member(index);
        if self.members.contains(&index) {
            return member.start().await;
        }
        member.launch()?;
        let exit = member.process()?.wait(WAIT).await?;
        ensure!(exit == Exit::Code(1), "let in: {exit:?}");
        Ok(())
    }

    /// Removes a member, through any other.
    async fn remove(&mut self, index: usize) -> Result<()> {
        let id = self.cluster.members()[index].id();
        self.members.retain(|member| *member != index);
        let urls = self.urls();
        retry("a member is removed", WAIT, || {
            let url = urls.choose(&mut self.random);
            async move {
                let mut clients = lazy_clients(url.context("a member")?)?;
                let list = MemberListRequest { linearizable: true };
                let current = clients.cluster.member_list(list).await?.into_inner();
                if current.members.iter().any(|member| member.id == id) {
                    clients
                        .cluster
                        .member_remove(MemberRemoveRequest { id })
                        .await?;
                }
                Ok(())
            }
        })
        .await
    }

    /// A removed member exits automatically.
    pub(crate) async fn wait_for_exit(&mut self, index: usize) -> Result<()> {
        let process = self.cluster.member(index).process()?;
        let exit = process.wait(WAIT).await?;
        ensure!(exit == Exit::Code(0), "member {index}: {exit:?}");
        Ok(())
    }

    /// Waits until each member reports exactly the current members as voters.
    pub(crate) async fn wait_for_voters(&self) -> Result<()> {
        for url in self.urls() {
            retry("votes follow the members", WAIT, async || {
                let voters = Metrics::scrape(&url)
                    .await?
                    .value("metastore_raft_voters")? as usize;
                let expected = self.members.len();
                ensure!(
                    voters == expected,
                    "{url}: {voters} votes, {expected} members"
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }
}

/// Returns the id of the member at a peer URL.
fn id_by_peer_url(members: &[Member], peer_url: &str) -> Option<u64> {
    let member = members
        .iter()
        .find(|candidate| candidate.peer_urls == [peer_url]);
    member.map(|member| member.id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_grows_to_five_and_shrinks_again_under_load() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::RocksDb, 1, 4).await?;
    let endpoints: Vec<String> = (0..5).map(|index| membership.url(index)).collect();
    let load = Load::start("grow", &endpoints, &LoadOptions::light())?;
    for index in 1..5 {
        membership.add(index, false).await?;
        // A member that has not started yet does not block the others.
        load.progress(50, WAIT).await?;
        membership.cluster.member(index).start().await?;
        load.progress(50, WAIT).await?;
    }
    membership.wait_for_voters().await?;
    // The current leader is eventually among the removed members.
    for index in 0..4 {
        membership.remove(index).await?;
        load.progress(50, WAIT).await?;
        membership.wait_for_exit(index).await?;
    }
    membership.wait_for_voters().await?;
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}

/// `kubeadm reset` stops a member as soon as it is removed. The other one of two needs its vote until raft has removed it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_of_two_can_be_killed_when_it_has_removed_itself() -> Result<()> {
    let flags = ["--strict-reconfig-check=false", STABLE_LEADER];
    let mut membership = ChangingCluster::start_with(Engine::Memory, 2, 0, &flags).await?;
    let removed = leader(&membership.cluster).await?;
    let id = membership.cluster.members()[removed].id();
    let mut clients = lazy_clients(&membership.url(removed))?;
    let removal = clients.cluster.member_remove(MemberRemoveRequest { id });
    removal.await?;
    membership.cluster.member(removed).kill()?;
    membership.members.retain(|member| *member != removed);
    let load = Load::start("remaining", &membership.urls(), &LoadOptions::light())?;
    load.progress(50, WAIT).await?;
    load.finish().await?;
    membership.wait_for_voters().await
}

/// A step during the replacement of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Add,
    Start,
    KillLeader,
    Remove,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_replaced_with_each_step_at_each_position() -> Result<()> {
    use Step::{Add, KillLeader, Remove, Start};
    replace_in_orders(vec![
        [Add, Start, KillLeader, Remove],
        [Start, Remove, Add, KillLeader],
        [KillLeader, Add, Remove, Start],
        [Remove, KillLeader, Start, Add],
    ])
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_replaces_a_member_in_every_order() -> Result<()> {
    replace_in_orders(orders()).await
}

async fn replace_in_orders(orders: Vec<[Step; 4]>) -> Result<()> {
    for order in orders {
        let context = format!("{order:?}");
        replace(&order).await.context(context)?;
    }
    Ok(())
}

fn orders() -> Vec<[Step; 4]> {
    let steps = [Step::Add, Step::Start, Step::KillLeader, Step::Remove];
    let mut orders = Vec::new();
    for a in 0..4 {
        for b in (0..4).filter(|b| *b != a) {
            for c in (0..4).filter(|c| *c != a && *c != b) {
                orders.push([a, b, c, 6 - a - b - c].map(|step| steps[step]));
            }
        }
    }
    orders
}

/// Replaces one of three members, while the leader is killed and restarted.
async fn replace(order: &[Step; 4]) -> Result<()> {
    // A restarted member counts as reachable immediately.
    let flags = ["--strict-reconfig-check=false"];
    let mut membership = ChangingCluster::start_with(Engine::Memory, 3, 1, &flags).await?;
    let load = Load::start("replace", &membership.urls(), &LoadOptions::light())?;
    load.progress(50, WAIT).await?;
    let initial_leader = leader(&membership.cluster).await?;
    let removed = (initial_leader + 1) % 3;
    let mut started_too_early = false;
    for step in order {
        match step {
            Step::Add => {
                membership.add(3, false).await?;
                if started_too_early {
                    membership.start_new(3).await?;
                }
            }
            Step::Start => {
                started_too_early = !membership.members.contains(&3);
                membership.start_new(3).await?;
            }
            Step::Remove => membership.remove(removed).await?,
            Step::KillLeader => {
                // A removed leader transfers leadership first.
                let leader = retry("a member leads", WAIT, async || {
                    let leader = leader(&membership.cluster).await?;
                    ensure!(membership.members.contains(&leader), "{leader} leads");
                    Ok(leader)
                })
                .await?;
                membership.cluster.member(leader).kill()?;
                membership.cluster.member(leader).launch()?;
            }
        }
    }
    load.progress(50, WAIT).await?;
    membership.wait_for_voters().await?;
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}

/// The usual way to replace a machine: the old member is removed, and then a new one is added at the same address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_member_is_replaced_at_the_same_address_under_load() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::RocksDb, 3, 0).await?;
    let load = Load::start("lost", &membership.urls(), &LoadOptions::light())?;
    for lost in [leader(&membership.cluster).await?, 0, 1] {
        load.progress(50, WAIT).await?;
        let member = membership.cluster.member(lost);
        member.kill()?;
        std::fs::remove_dir_all(member.data_dir())?;
        membership.remove(lost).await?;
        membership.add(lost, false).await?;
        let member = membership.cluster.member(lost);
        let flags = member.flags_mut();
        flags.push("--initial-cluster-state=existing".into());
        member.start().await?;
        membership.wait_for_voters().await?;
    }
    load.progress(50, WAIT).await?;
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_killed_and_removed() -> Result<()> {
    add_kill_remove(Engine::RocksDb, 3).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_adds_kills_and_removes_members() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let started = Instant::now();
        let acknowledged = add_kill_remove(engine, 50).await?;
        soak::report(&format!(
            "{engine:?}: 50 members added, killed and removed in {} s; {acknowledged} writes acknowledged and found",
            started.elapsed().as_secs()
        ));
    }
    Ok(())
}

/// Replaces members repeatedly under load: one is added, and any other is killed and removed.
async fn add_kill_remove(engine: Engine, rounds: usize) -> Result<usize> {
    let mut membership = ChangingCluster::start(engine, 3, rounds).await?;
    let endpoints: Vec<String> = (0..3 + rounds).map(|index| membership.url(index)).collect();
    let options = LoadOptions::light();
    let load = Load::start("rounds", &endpoints, &options)?;
    for new in 3..3 + rounds {
        membership.add(new, false).await?;
        let delay = membership.random.random_range(0..500);
        tokio::time::sleep(Duration::from_millis(delay)).await;
        membership.cluster.member(new).start().await?;
        membership.wait_for_voters().await?;
        let victim = if membership.random.random_bool(0.5) {
            leader(&membership.cluster).await?
        } else {
            *membership
                .members
                .choose(&mut membership.random)
                .context("one")?
        };
        membership.cluster.member(victim).kill()?;
        membership.remove(victim).await?;
        load.progress(20, WAIT).await?;
    }
    membership.wait_for_voters().await?;
    let writes = finish_and_verify(load, &membership.urls()).await?;
    Ok(writes.acknowledged.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn force_new_cluster_creates_a_cluster_of_one() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::RocksDb, 3, 1).await?;
    let load = Load::start("force", &membership.urls(), &LoadOptions::light())?;
    load.progress(200, WAIT).await?;
    let writes = load.finish().await?;
    let mut order = [0, 1, 2];
    order.shuffle(&mut membership.random);
    let [remaining, others @ ..] = order;
    verify_writes(&membership.urls(), &writes).await?;
    for index in order {
        membership.cluster.member(index).kill()?;
    }
    let survivor = membership.cluster.member(remaining);
    survivor.add_flag("--force-new-cluster");
    survivor.start().await?;
    membership.members = vec![remaining];
    membership.wait_for_voters().await?;
    verify_writes(&membership.urls(), &writes).await?;
    // The other members cannot return with their data, and the cluster can grow again.
    let lost = membership.cluster.member(others[0]);
    lost.launch()?;
    let exit = lost.process()?.wait(WAIT).await?;
    ensure!(matches!(exit, Exit::Code(_)), "{exit:?}");
    let survivor = membership.cluster.member(remaining);
    survivor.flags_mut().pop();
    survivor.stop().await?;
    survivor.start().await?;
    membership.add(3, false).await?;
    membership.cluster.member(3).start().await?;
    membership.wait_for_voters().await?;
    verify_writes(&membership.urls(), &writes).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_can_start_a_new_cluster_with_its_data() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::Memory, 3, 0).await?;
    membership.remove(2).await?;
    membership.wait_for_exit(2).await?;
    let removed = membership.cluster.member(2);
    removed.add_flag("--force-new-cluster");
    removed.start().await?;
    membership.members = vec![2];
    let load = Load::start("alone", &membership.urls(), &LoadOptions::light())?;
    // A removed member exits if no other member has responded for ten seconds.
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(13) {
        load.progress(50, WAIT).await?;
    }
    membership.wait_for_voters().await?;
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}

/// The other members were not lost: they elect a leader whose term and log are ahead of those of the recovered member,
/// and then connect to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_majority_cannot_join_a_cluster_that_was_forced_without_it() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::RocksDb, 3, 0).await?;
    let endpoints = membership.urls();
    let load = Load::start("before", &endpoints, &LoadOptions::light())?;
    load.progress(200, WAIT).await?;
    let mut writes = finish_and_verify(load, &endpoints).await?;
    let mut order = [0, 1, 2];
    order.shuffle(&mut membership.random);
    let [remaining, old @ ..] = order;
    for index in order {
        membership.cluster.member(index).kill()?;
    }
    let survivor = membership.cluster.member(remaining);
    survivor.add_flag("--force-new-cluster");
    survivor.start().await?;
    membership.members = vec![remaining];
    let load = Load::start("after", &membership.urls(), &LoadOptions::light())?;
    load.progress(200, WAIT).await?;
    let after = load.finish().await?;
    writes.acknowledged.extend(after.acknowledged);
    writes.unknown.extend(after.unknown);
    let recovered = lazy_clients(&membership.url(remaining))?.status().await?;

    membership.cluster.member(remaining).pause()?;
    membership.cluster.start_members(old).await?;
    for _ in 0..4 {
        let current = leader(&membership.cluster).await?;
        let next = if current == old[0] { old[1] } else { old[0] };
        let url = membership.url(next);
        retry("a write of the old majority", WAIT, async || {
            Ok(lazy_clients(&url)?.kv.put(put("old", "majority")).await?)
        })
        .await?;
        transfer_leadership(&membership.cluster, next).await?;
    }
    let old_status = lazy_clients(&membership.url(old[0]))?.status().await?;
    ensure!(
        old_status.raft_term > recovered.raft_term,
        "{old_status:?} {recovered:?}"
    );

    membership.cluster.member(remaining).resume()?;
    for index in old {
        membership.wait_for_exit(index).await?;
    }
    let current = lazy_clients(&membership.url(remaining))?.status().await?;
    let is_unchanged =
        (current.leader, current.raft_term) == (recovered.leader, recovered.raft_term);
    ensure!(is_unchanged, "{current:?} instead of {recovered:?}");
    let mut clients = lazy_clients(&membership.url(remaining))?;
    let response = clients.kv.range(get("old")).await?.into_inner();
    ensure!(response.count == 0, "the old majority has written");
    verify_writes(&membership.urls(), &writes).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_to_any_member_under_load() -> Result<()> {
    let mut membership =
        ChangingCluster::start_with(Engine::Memory, 3, 1, &[STABLE_LEADER]).await?;
    let options = LoadOptions::light();
    let load = Load::start("move", &membership.urls(), &options)?;
    membership.add(3, true).await?;
    membership.cluster.member(3).start().await?;
    let id = membership.cluster.members()[3].id();
    let first_url = membership.url(0);
    retry("a promotion", WAIT, async || {
        let request = MemberPromoteRequest { id };
        lazy_clients(&first_url)?
            .cluster
            .member_promote(request)
            .await?;
        Ok(())
    })
    .await?;
    for round in 0..8 {
        load.progress(50, WAIT).await?;
        let target_id = membership.cluster.members()[round % 4].id();
        let url = membership.url(leader(&membership.cluster).await?);
        let request = MoveLeaderRequest { target_id };
        lazy_clients(&url)?.maintenance.move_leader(request).await?;
        // A member whose vote was not needed may learn of the new leader later.
        retry("a new leader", WAIT, async || {
            let current = leader(&membership.cluster).await?;
            ensure!(
                current == round % 4,
                "{current} leads instead of {}",
                round % 4
            );
            Ok(())
        })
        .await?;
    }
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}

/// Bitnami's entry point keeps the data if it finds that line.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_removed_while_down_logs_no_established_connection() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::Memory, 3, 0).await?;
    membership.cluster.member(2).stop().await?;
    membership.remove(2).await?;

    membership.cluster.member(2).launch()?;
    membership.wait_for_exit(2).await?;
    let lines = membership.cluster.member(2).process()?.lines();
    let connected = lines.iter().find(|line| line.contains("established TCP"));
    ensure!(connected.is_none(), "{connected:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_removed_before_it_has_a_log_exits() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::Memory, 1, 1).await?;
    membership.add(1, true).await?;
    // The leader does not know this port.
    let port = Port::reserve()?;
    let learner = membership.cluster.member(1);
    learner.add_flag(format!("--listen-peer-urls={}", port.url()));
    learner.launch()?;
    retry("the learner has started", WAIT, async || {
        metastore_harness::get(&port.url(), "/version").await
    })
    .await?;
    membership.remove(1).await?;
    membership.wait_for_exit(1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_founds_a_cluster_instead_of_joining_logs_the_mismatch() -> Result<()> {
    let mut membership = ChangingCluster::start(Engine::Memory, 1, 1).await?;
    membership.add(1, true).await?;
    membership.cluster.set_initial_cluster(1, &[]);
    let stray = membership.cluster.member(1);
    stray.add_flag("--initial-cluster-state=new");
    stray.launch()?;
    let process = stray.process()?;
    process
        .wait_for_text("request cluster ID mismatch", WAIT)
        .await?;
    Ok(())
}
