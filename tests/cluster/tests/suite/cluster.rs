//! Clusters are bootstrapped, change their leader and restart; members of other clusters are rejected.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::{expect_failed_start, leader};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{finish_and_verify, same_hashes, urls};
use metastore_cluster_tests::{seeded_random, soak};
use metastore_harness::requests::get;
use metastore_harness::{Cluster, Engine, Exit, Metrics, Spec, Target};
use metastore_proto::etcdserverpb::MemberListRequest;
use rand::RngExt;
use rand::seq::SliceRandom;

const ROCKSDB: Target = Target::MetaStore(Engine::RocksDb);
const WAIT: Duration = Duration::from_secs(60);

async fn read(url: &str, key: &str) -> Result<String> {
    let response = lazy_clients(url)?
        .kv
        .range(get(key.to_owned()))
        .await?
        .into_inner();
    let kv = response.kvs.first().context("no such key")?;
    Ok(String::from_utf8(kv.value.to_vec())?)
}

/// Restarts each member under load. Returns the longest time without a successful write.
async fn restart_under_load() -> Result<Duration> {
    let mut cluster = Cluster::start(&Spec::new(ROCKSDB, 3)).await?;
    let endpoints = urls(&cluster);
    let load = Load::start("rolling", &endpoints, &LoadOptions::default())?;
    load.progress(100, WAIT).await?;
    let started = Instant::now();
    for index in 0..3 {
        let exit = cluster.member(index).stop().await?;
        ensure!(exit == Exit::Signal(15), "{exit:?}");
        load.progress(50, WAIT).await?;
        cluster.member(index).start().await?;
        load.progress(50, WAIT).await?;
    }
    let ended = Instant::now();
    let writes = finish_and_verify(load, &endpoints).await?;
    Ok(writes.longest_pause(started, ended))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_restarted_one_after_another_under_load() -> Result<()> {
    restart_under_load().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_of_writes_while_members_are_restarted() -> Result<()> {
    let pause = restart_under_load().await?;
    soak::report(&format!("restarts paused writes for {pause:?}"));
    ensure!(
        pause < Duration::from_secs(5),
        "no write succeeded for {pause:?}"
    );
    Ok(())
}

/// A member that stops just after a write has applied it, but its log does not record the commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_restarts_after_the_last_write_keeps_serving() -> Result<()> {
    // A follower that lacks committed entries reports no leader after ten seconds.
    const IDLE_TIME: Duration = Duration::from_secs(13);

    let mut cluster = Cluster::start(&Spec::new(ROCKSDB, 3)).await?;
    let follower = (cluster.leader().await? + 1) % 3;
    let member = cluster.member(follower);
    let url = member.client_url().to_owned();
    write(&url, "key", "value").await?;
    member.stop().await?;
    member.start().await?;

    let warning = "heartbeats of the leader arrive, but its entries do not";
    let logged = member.process()?.wait_for_text(warning, IDLE_TIME).await;
    ensure!(logged.is_err(), "the member has logged {logged:?}");
    let value = retry("a read", WAIT, async || read(&url, "key").await).await?;
    ensure!(value == "value", "{value}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_start_in_any_order_and_keep_their_data() -> Result<()> {
    let mut random = seeded_random();
    for (size, engine) in [
        (1, Engine::Memory),
        (3, Engine::RocksDb),
        (5, Engine::Memory),
    ] {
        let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), size))?;
        let mut order: Vec<usize> = (0..size).collect();
        order.shuffle(&mut random);
        for index in &order {
            cluster.member(*index).launch()?;
            let pause = random.random_range(0..1500);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        for index in 0..size {
            cluster.member(index).ready().await?;
        }
        let endpoints = urls(&cluster);
        for (index, url) in endpoints.iter().enumerate() {
            write(url, &format!("key{index}"), "first").await?;
        }
        let hashes_before = same_hashes(&endpoints).await?;
        for index in 0..size {
            let exit = cluster.member(index).stop().await?;
            ensure!(exit == Exit::Signal(15), "{order:?}: {exit:?}");
        }
        order.shuffle(&mut random);
        cluster.start_members(order).await?;
        let hashes_after = same_hashes(&endpoints).await?;
        ensure!(
            hashes_before == hashes_after,
            "{size} members: {hashes_before:?} became {hashes_after:?}"
        );
        write(&endpoints[0], "key", "after").await?;
    }
    Ok(())
}

/// Waits until every other member reports a leader that is not `old`. Returns the elapsed time.
async fn new_leader(cluster: &Cluster, old: usize) -> Result<Duration> {
    let started = Instant::now();
    let old_id = cluster.members()[old].id();
    let others = cluster
        .members()
        .iter()
        .filter(|member| member.id() != old_id);
    for member in others {
        let clients = lazy_clients(member.client_url())?;
        loop {
            let status = clients.status().await?;
            if status.leader != 0 && status.leader != old_id {
                break;
            }
            ensure!(started.elapsed() < WAIT, "no other leader");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
    Ok(started.elapsed())
}

/// Stops the leader three times. Returns the times until there was a new one, and the longest time from then until the
/// exit.
async fn stop_leaders() -> Result<(Vec<Duration>, Duration)> {
    let mut cluster = Cluster::start(&Spec::new(ROCKSDB, 3)).await?;
    let endpoints = urls(&cluster);
    let (mut elapsed, mut longest_exit) = (Vec::new(), Duration::ZERO);
    for round in 0..3 {
        write(&endpoints[0], &format!("key{round}"), "v").await?;
        let old = leader(&cluster).await?;
        let process = cluster.member(old).process()?;
        process.signal(metastore_harness::Signal::TERM)?;
        elapsed.push(new_leader(&cluster, old).await?);
        let stopping = Instant::now();
        let exit = cluster.member(old).process()?.wait(WAIT).await?;
        ensure!(exit == Exit::Signal(15), "{exit:?}");
        longest_exit = longest_exit.max(stopping.elapsed());
        cluster.member(old).start().await?;
    }
    same_hashes(&endpoints).await?;
    Ok((elapsed, longest_exit))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_is_replaced() -> Result<()> {
    stop_leaders().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_a_leader_transfers_leadership_before_it_stops() -> Result<()> {
    let (mut elapsed, longest_exit) = stop_leaders().await?;
    soak::report(&format!("a stopped leader was replaced after {elapsed:?}"));
    ensure!(
        longest_exit < Duration::from_secs(3),
        "it took {longest_exit:?} to end"
    );
    // A busy machine may delay one of the three.
    elapsed.sort();
    ensure!(
        elapsed[1] < Duration::from_millis(500),
        "a new leader after {elapsed:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_leader_is_replaced_and_resumes_as_a_follower() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(ROCKSDB, 3)).await?;
    let endpoints = urls(&cluster);
    let load = Load::start("still", &endpoints, &LoadOptions::light())?;
    load.progress(100, WAIT).await?;
    let old = leader(&cluster).await?;
    cluster.member(old).pause()?;
    let other_urls: Vec<String> = (0..3)
        .filter(|index| *index != old)
        .map(|index| endpoints[index].clone())
        .collect();
    write(&other_urls[0], "while", "still").await?;
    load.progress(200, WAIT).await?;
    cluster.member(old).resume()?;
    // The resumed member must not return its old state.
    ensure!(read(&endpoints[old], "while").await? == "still");
    load.progress(200, WAIT).await?;
    finish_and_verify(load, &endpoints).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lost_its_data_cannot_join() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(ROCKSDB, 3)).await?;
    let endpoints = urls(&cluster);
    write(&endpoints[0], "key", "v").await?;
    for index in [0, 2] {
        cluster.member(index).stop().await?;
        let data = cluster.members()[index].data_dir().to_owned();
        let backup = data.with_extension("kept");
        fs::rename(&data, &backup)?;
        expect_failed_start(cluster.member(index), 1, "has already been bootstrapped").await?;
        fs::remove_dir_all(&data)?;
        fs::rename(&backup, &data)?;
        cluster.member(index).start().await?;
    }
    same_hashes(&endpoints).await?;
    Ok(())
}

/// The log message about a peer that does not belong to the cluster.
const FOREIGN_MEMBER: &str = "a member does not belong to this cluster";
const READY: &str = "ready to serve client requests";

/// As with etcd, the first new member waits for the others, and the old cluster serves as long as it has a quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_replaced_in_place_by_one_with_another_token() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(ROCKSDB, 3)).await?;
    let endpoints = urls(&cluster);
    write(&endpoints[0], "key", "old").await?;
    for index in 0..3 {
        let member = cluster.member(index);
        member.stop().await?;
        fs::remove_dir_all(member.data_dir())?;
        let flag = "--initial-cluster-token=another";
        member.add_flag(flag);
        member.launch()?;
        match index {
            0 => {
                let is_rejection = |line: &str| line.contains(FOREIGN_MEMBER);
                member.process()?.wait_for_line(is_rejection, WAIT).await?;
                ensure!(read(&endpoints[1], "key").await? == "old");
                write(&endpoints[2], "key", "still old").await?;
            }
            1 => {
                for started in 0..2 {
                    cluster.member(started).ready().await?;
                }
                ensure!(
                    read(&endpoints[0], "key").await.is_err(),
                    "a key of the old cluster"
                );
                write(&endpoints[0], "key", "new").await?;
            }
            _ => member.ready().await?,
        }
    }
    ensure!(read(&endpoints[2], "key").await? == "new");
    same_hashes(&endpoints).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_another_engine_cannot_join() -> Result<()> {
    for (engine, other) in [(Engine::RocksDb, "memory"), (Engine::Memory, "rocksdb")] {
        let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 3))?;
        let endpoints = urls(&cluster);
        cluster.start_members(0..2).await?;
        write(&endpoints[0], "key", "before").await?;
        let flag = format!("--storage-engine={other}");
        cluster.member(2).add_flag(flag);
        let reason = "all members of a cluster need the same";
        let log = expect_failed_start(cluster.member(2), 1, reason).await?;
        ensure!(
            log.contains(&format!("this one --storage-engine={other}")),
            "{log}"
        );
        write(&endpoints[1], "key", "after").await?;
        // With the correct engine and without the data of its first start, the member can join.
        cluster.member(2).flags_mut().pop();
        fs::remove_dir_all(cluster.members()[2].data_dir())?;
        cluster.member(2).start().await?;
        same_hashes(&endpoints).await?;
    }
    Ok(())
}

/// A member that is paused while the others query it is not detected as another engine when they bootstrap the
/// cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_log_a_different_storage_engine_once() -> Result<()> {
    let mut cluster = Cluster::prepare(&Spec::new(ROCKSDB, 3))?;
    let endpoints = urls(&cluster);
    let flag = "--storage-engine=memory";
    cluster.member(2).add_flag(flag);
    cluster.member(2).launch()?;
    // The peer port responds with 503 or not at all until the member has queried the others, of which none is reachable.
    let peer = cluster.members()[2].peer_url().to_owned();
    retry("the peer port is served", WAIT, async || {
        let status = metastore_harness::get(&peer, "/version").await?.status;
        ensure!(status == 200, "the status is {status}");
        Ok(())
    })
    .await?;
    cluster.member(2).pause()?;
    cluster.start_members(0..2).await?;
    cluster.member(2).resume()?;
    let is_mismatch = |line: &str| line.contains(FOREIGN_MEMBER);
    for index in 0..3 {
        let process = cluster.member(index).process()?;
        let line = process.wait_for_line(is_mismatch, WAIT).await?;
        ensure!(
            line.contains("\"level\":\"error\"") && line.contains(flag),
            "{line}"
        );
    }
    let count_round_trips = async || {
        let name = "etcd_network_peer_round_trip_time_seconds_count";
        anyhow::Ok(Metrics::scrape(&endpoints[0]).await?.sum(name, &[]))
    };
    let before = count_round_trips().await?;
    retry("the members probe each other again", WAIT, async || {
        let now = count_round_trips().await?;
        ensure!(now >= before + 6.0, "{now} answers after {before}");
        Ok(())
    })
    .await?;
    let lines = cluster.member(0).process()?.lines();
    let count = lines.iter().filter(|line| is_mismatch(line)).count();
    ensure!(count == 1, "logged {count} times");
    write(&endpoints[0], "key", "value").await?;
    Ok(())
}

/// Returns the term, the leader and the number of members. A foreign member must not change them.
async fn membership_state(url: &str) -> Result<(u64, u64, usize)> {
    let mut clients = lazy_clients(url)?;
    let status = clients.status().await?;
    let members = clients
        .cluster
        .member_list(MemberListRequest::default())
        .await?;
    Ok((
        status.raft_term,
        status.leader,
        members.into_inner().members.len(),
    ))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_etcd_and_metastore_reject_each_other() -> Result<()> {
    for (host, guest, message) in [
        (Target::Etcd, ROCKSDB, FOREIGN_MEMBER),
        (ROCKSDB, Target::Etcd, "prober detected unhealthy status"),
    ] {
        let mut existing = Cluster::start(&Spec::new(host, 1)).await?;
        let url = existing.members()[0].client_url().to_owned();
        write(&url, "key", "before").await?;
        let before = membership_state(&url).await?;
        let mut foreign = Cluster::prepare(&Spec::new(guest, 1))?;
        let initial_cluster = format!(
            "--initial-cluster=m1={},other={}",
            foreign.members()[0].peer_url(),
            existing.members()[0].peer_url()
        );
        foreign.member(0).add_flag(initial_cluster);
        foreign.member(0).launch()?;
        let process = foreign.member(0).process()?;
        process.wait_for_text(message, WAIT).await?;
        let lines = process.lines();
        ensure!(!lines.iter().any(|line| line.contains(READY)), "{lines:#?}");
        ensure!(
            membership_state(&url).await? == before,
            "{host}: it was {before:?}"
        );
        write(&url, "key", "after").await?;
        ensure!(read(&url, "key").await? == "after");
        let exit = existing.member(0).stop().await?;
        ensure!(exit == Exit::Signal(15), "{host}: {exit:?}");
    }
    Ok(())
}

/// Returns every file below a directory with its content and its modification time.
pub(crate) fn files(
    directory: &Path,
) -> Result<BTreeMap<PathBuf, (Vec<u8>, std::time::SystemTime)>> {
    let mut contents = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            contents.extend(files(&path)?);
        } else {
            let modified = fs::metadata(&path)?.modified()?;
            contents.insert(path.clone(), (fs::read(&path)?, modified));
        }
    }
    Ok(contents)
}

/// Checks that a member does not start with the data of another one, and does not change it.
async fn rejects_data(spec: &Spec, directory: &Path, reason: &str) -> Result<()> {
    let before = files(directory)?;
    let mut cluster = Cluster::prepare(spec)?;
    let data = format!("--data-dir={}", directory.display());
    cluster.member(0).add_flag(data);
    expect_failed_start(cluster.member(0), 1, reason).await?;
    ensure!(
        files(directory)? == before,
        "something was changed in {}",
        directory.display()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_another_engine_is_rejected_and_not_changed() -> Result<()> {
    let targets = [Engine::RocksDb, Engine::Memory].map(Target::MetaStore);
    for (creator, reason) in [
        (targets[0], "--storage-engine=rocksdb"),
        (targets[1], "--storage-engine=memory"),
    ] {
        let mut cluster = Cluster::start(&Spec::new(creator, 1)).await?;
        write(cluster.members()[0].client_url(), "key", "v").await?;
        cluster.member(0).stop().await?;
        let data = cluster.members()[0].data_dir().to_owned();
        for target in targets.into_iter().filter(|target| *target != creator) {
            rejects_data(&Spec::new(target, 1), &data, reason).await?;
        }
    }
    Ok(())
}
