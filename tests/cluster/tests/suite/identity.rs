//! Several processes, or several quorums, with the same ids. Only one of them keeps serving.

mod moves;
mod sole_voter;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::{expect_failed_start, transfer_leadership};
use metastore_cluster_tests::verify::{same_hashes, urls};
use metastore_harness::{
    Cluster, Engine, Exit, Member, Metrics, Spec, Target, binary_of_release, metastore_binary,
};
use metastore_proto::etcdserverpb::{self, MemberAddRequest, MemberListRequest};

use crate::runbooks::back_up;

const WAIT: Duration = Duration::from_secs(60);
/// Longer than the pause between two dials, and than the confirmation of another quorum.
const LONGER_THAN_RETRIES: Duration = Duration::from_secs(5);
const COPY: &str = "this data directory is a copy";
const MEMBER_UPDATE: &str = "etcdctl member update";
const RESTORED_ALONE: &str = "was restored as a cluster of its own";

fn spec(size: usize) -> Spec {
    Spec::new(Target::MetaStore(Engine::Memory), size)
}

/// Prepares a member with other ports, and with the name and a copy of the data of a stopped one.
fn clone_machine(cluster: &mut Cluster, original: usize) -> Result<usize> {
    let clone = cluster.prepare_member()?;
    let name = cluster.member(original).name().to_owned();
    cluster.member(clone).add_flag(format!("--name={name}"));

    let mut copy = Command::new("cp");
    copy.arg("-a").arg(cluster.member(original).data_dir());
    copy.arg(cluster.member(clone).data_dir());
    ensure!(copy.status()?.success(), "{copy:?}");
    Ok(clone)
}

/// Lets a clone keep the peer URL of its original in its flags, although it listens elsewhere.
fn keep_advertised_url(cluster: &mut Cluster, clone: usize, original: usize) {
    let url = cluster.member(original).peer_url().to_owned();
    let flag = format!("--initial-advertise-peer-urls={url}");
    cluster.member(clone).add_flag(flag);
}

async fn list_members(member: &Member) -> Result<Vec<etcdserverpb::Member>> {
    retry("the members", WAIT, async || {
        let request = MemberListRequest { linearizable: true };
        let mut clients = lazy_clients(member.client_url())?;
        let response = clients.cluster.member_list(request).await?;
        Ok(response.into_inner().members)
    })
    .await
}

async fn wait_for_log(member: &mut Member, text: &str) -> Result<String> {
    member.process()?.wait_for_text(text, WAIT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_of_a_running_member_stops_for_good_and_changes_nothing() -> Result<()> {
    let mut cluster = Cluster::start(&spec(3).with_flags(["--auto-repair"])).await?;
    let members = list_members(cluster.member(0)).await?;
    cluster.member(1).stop().await?;
    let with_own_url = clone_machine(&mut cluster, 1)?;
    let with_same_url = clone_machine(&mut cluster, 1)?;
    keep_advertised_url(&mut cluster, with_same_url, 1);
    cluster.member(1).start().await?;

    // Only the other members can tell this clone that it is one.
    expect_failed_start(cluster.member(with_same_url), 1, COPY).await?;

    // This one finds the original by itself.
    for index in [0, 2] {
        cluster.member(index).kill()?;
    }
    expect_failed_start(cluster.member(with_own_url), 1, COPY).await?;
    cluster.start_members([0, 2]).await?;

    // A supervisor starts the clones again, also while the original is off.
    cluster.member(1).stop().await?;
    for clone in [with_own_url, with_same_url] {
        expect_failed_start(cluster.member(clone), 1, COPY).await?;
    }
    cluster.member(1).start().await?;

    write(cluster.member(1).client_url(), "key", "value").await?;
    ensure!(list_members(cluster.member(0)).await? == members);
    same_hashes(&urls(&cluster)[..3]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_moves_with_a_warning_and_its_former_machine_stops() -> Result<()> {
    let mut cluster = Cluster::start(&spec(3)).await?;
    cluster.member(1).stop().await?;
    let moved = clone_machine(&mut cluster, 1)?;
    let new_url = cluster.member(moved).peer_url().to_owned();

    cluster.member(moved).start().await?;
    write(cluster.member(moved).client_url(), "key", "moved").await?;
    wait_for_log(cluster.member(moved), MEMBER_UPDATE).await?;
    for index in [0, 2] {
        let warning = wait_for_log(cluster.member(index), MEMBER_UPDATE).await?;
        ensure!(warning.contains(&new_url), "{warning}");
    }

    // The write needs the moved member, so the leader has its acknowledgement.
    transfer_leadership(&cluster, 0).await?;
    cluster.member(2).kill()?;
    write(cluster.member(0).client_url(), "key", "acknowledged").await?;

    let log = expect_failed_start(cluster.member(1), 65, "has lost entries").await?;
    ensure!(log.contains(&new_url), "{log}");
    write(cluster.member(moved).client_url(), "key", "newest").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_members_that_were_each_restored_alone_only_the_first_serves() -> Result<()> {
    let source = Cluster::start(&spec(1)).await?;
    let file = back_up(&source, "backup").await?;
    let mut cluster = Cluster::prepare(&spec(3))?;
    for member in cluster.members() {
        let mut restore = Command::new(metastore_binary()?);
        restore.args(["snapshot", "restore", "--storage-engine=memory"]);
        restore.arg(&file).arg("--data-dir").arg(member.data_dir());
        let output = restore.output()?;
        ensure!(output.status.success(), "{output:?}");
    }

    cluster.member(0).start().await?;
    // A supervisor starts the second member again.
    for _ in 0..2 {
        let log = expect_failed_start(cluster.member(1), 1, RESTORED_ALONE).await?;
        ensure!(!log.contains("ready to serve client requests"), "{log}");
    }
    wait_for_log(cluster.member(0), RESTORED_ALONE).await?;

    // Members that have served may have the only copy of a write.
    cluster.member(0).kill()?;
    cluster.member(2).start().await?;
    cluster.member(0).start().await?;
    for index in [0, 2] {
        let member = cluster.member(index);
        let line = wait_for_log(member, RESTORED_ALONE).await?;
        ensure!(line.contains(r#""level":"error""#), "{line}");
        write(member.client_url(), "key", "value").await?;
    }
    Ok(())
}

/// Adds a member, and waits until it votes.
async fn grow(cluster: &mut Cluster) -> Result<()> {
    let added = cluster.prepare_member()?;
    let request = MemberAddRequest {
        peer_urls: vec![cluster.member(added).peer_url().to_owned()],
        is_learner: false,
    };
    let mut clients = lazy_clients(cluster.member(0).client_url())?;
    clients.cluster.member_add(request).await?;
    cluster.set_initial_cluster(added, &Vec::from_iter(0..added));
    cluster.member(added).start().await?;

    let url = cluster.member(added).client_url().to_owned();
    retry("a new voter", WAIT, async || {
        let voters = Metrics::scrape(&url)
            .await?
            .value("metastore_raft_voters")?;
        ensure!(voters == (added + 1) as f64, "{voters} voters");
        Ok(())
    })
    .await
}

/// Grows a cluster to five members and kills them. Two founders then serve an empty store.
async fn start_emptied_founders() -> Result<Cluster> {
    let flags = ["--strict-reconfig-check=false", "--auto-repair"];
    let mut cluster = Cluster::start(&spec(3).with_flags(flags)).await?;
    grow(&mut cluster).await?;
    grow(&mut cluster).await?;
    write(cluster.member(4).client_url(), "key", "real").await?;
    same_hashes(&urls(&cluster)).await?;

    for index in 0..5 {
        cluster.member(index).kill()?;
    }
    for index in 0..2 {
        fs::remove_dir_all(cluster.member(index).data_dir())?;
    }
    cluster.start_members(0..2).await?;
    write(cluster.member(0).client_url(), "key", "beside").await?;
    Ok(cluster)
}

async fn expect_only_real_quorum(cluster: &mut Cluster) -> Result<()> {
    for index in 0..2 {
        let member = cluster.member(index);
        wait_for_log(member, "this member differs from a quorum").await?;
        ensure!(member.process()?.wait(WAIT).await? == Exit::Code(1));
        ensure!(member.data_dir().join("member/IDENTITY").exists());
    }
    write(cluster.member(2).client_url(), "key", "newest").await?;
    same_hashes(&urls(cluster)[2..]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_real_member_of_five_waits_for_a_late_quorum() -> Result<()> {
    let mut cluster = start_emptied_founders().await?;

    let first = cluster.member(2);
    first.launch()?;
    wait_for_log(first, "have different data").await?;
    let process = first.process()?;
    let exit = process.wait(LONGER_THAN_RETRIES).await;
    ensure!(exit.is_err(), "{exit:?}\n{}", process.tail(20));

    cluster.start_members(3..5).await?;
    expect_only_real_quorum(&mut cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_emptied_founders_of_five_stop_when_the_quorum_returns() -> Result<()> {
    let mut cluster = start_emptied_founders().await?;
    cluster.start_members(2..5).await?;
    expect_only_real_quorum(&mut cluster).await?;

    // The two must not form their quorum again, even without a witness.
    let has_marker = |member: &Member| member.data_dir().join("member/state/OUTDATED").exists();
    let marked = cluster.members().iter().position(has_marker);
    let marked = marked.context("no member has recorded the finding")?;
    for index in 2..5 {
        cluster.member(index).kill()?;
    }
    expect_failed_start(cluster.member(marked), 1, "differs from a quorum").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release: make soak"]
async fn soak_a_clone_is_noticed_beside_members_of_4545dd4() -> Result<()> {
    let released = Some(binary_of_release("4545dd4")?);
    let mut cluster = Cluster::prepare(&spec(3))?;
    for index in 0..3 {
        cluster.member(index).set_binary(released.clone());
    }
    cluster.start_members(0..3).await?;
    let members = list_members(cluster.member(0)).await?;
    cluster.member(1).stop().await?;
    let upgraded_clone = clone_machine(&mut cluster, 1)?;
    let released_clone = clone_machine(&mut cluster, 1)?;
    cluster.member(1).start().await?;

    expect_failed_start(cluster.member(upgraded_clone), 1, COPY).await?;

    for index in 0..3 {
        cluster.member(index).stop().await?;
        cluster.member(index).set_binary(None);
        cluster.member(index).start().await?;
    }
    cluster.member(released_clone).set_binary(released);
    cluster.member(released_clone).launch()?;
    for index in [0, 2] {
        cluster.member(index).stop().await?;
        cluster.member(index).start().await?;
        wait_for_log(cluster.member(index), "rejected a second process").await?;
        write(cluster.member(1).client_url(), "key", "value").await?;
    }
    ensure!(list_members(cluster.member(0)).await? == members);
    same_hashes(&urls(&cluster)[..3]).await.map(drop)
}
