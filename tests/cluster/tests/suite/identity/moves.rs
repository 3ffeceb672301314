//! A member is copied to another machine and registered there, and then both machines boot. The
//! copy is from before the update, so its data still has the former peer URL.

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::{expect_failed_start, transfer_leadership};
use metastore_cluster_tests::verify::{same_hashes, urls};
use metastore_harness::{Cluster, get};
use metastore_proto::etcdserverpb::MemberUpdateRequest;

use super::{COPY, WAIT, clone_machine, spec, wait_for_log};

const FORMER: usize = 1;

/// Stops a member, copies it, and registers the peer URL of the copy. Returns the copy.
async fn move_member(cluster: &mut Cluster) -> Result<usize> {
    transfer_leadership(cluster, 0).await?;
    cluster.member(FORMER).stop().await?;
    let moved = clone_machine(cluster, FORMER)?;

    let request = MemberUpdateRequest {
        id: cluster.member(FORMER).id(),
        peer_urls: vec![cluster.member(moved).peer_url().to_owned()],
    };
    let mut clients = lazy_clients(cluster.member(0).client_url())?;
    clients.cluster.member_update(request).await?;

    // Both other members have applied the update after this.
    write(cluster.member(2).client_url(), "key", "updated").await?;
    Ok(moved)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_registered_copy_serves_although_the_former_one_answers() -> Result<()> {
    let mut cluster = Cluster::start(&spec(3)).await?;
    let moved = move_member(&mut cluster).await?;

    // The former machine cannot dial, so it is always the later one to reach the other members.
    let strace = [
        "strace",
        "-D",
        "-f",
        "--output=/dev/null",
        "--trace=connect",
        "--inject=connect:error=ENETUNREACH",
    ];
    let former = cluster.member(FORMER);
    former.set_runner(strace.map(Into::into).to_vec());
    former.launch()?;
    let former_url = former.peer_url().to_owned();
    retry("the peer port", WAIT, || get(&former_url, "/version")).await?;

    cluster.member(moved).start().await?;
    write(cluster.member(moved).client_url(), "key", "moved").await?;

    let former = cluster.member(FORMER);
    former.kill()?;
    former.set_runner(Vec::new());
    expect_failed_start(former, 1, COPY).await?;

    write(cluster.member(moved).client_url(), "key", "newest").await?;
    let mut running = urls(&cluster);
    running.remove(FORMER);
    same_hashes(&running).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_former_copy_serves_if_it_has_acknowledged_a_write_first() -> Result<()> {
    let mut cluster = Cluster::start(&spec(3)).await?;
    let moved = move_member(&mut cluster).await?;
    let former_url = cluster.member(FORMER).peer_url().to_owned();
    cluster.member(FORMER).start().await?;
    let warning = wait_for_log(cluster.member(0), "a member calls, but").await?;
    ensure!(warning.contains(&former_url), "{warning}");

    // The write needs the former machine, so the leader has its acknowledgement.
    transfer_leadership(&cluster, 0).await?;
    cluster.member(2).kill()?;
    write(cluster.member(0).client_url(), "key", "acknowledged").await?;

    let log = expect_failed_start(cluster.member(moved), 65, "has lost entries").await?;
    ensure!(log.contains(&former_url), "{log}");
    write(cluster.member(FORMER).client_url(), "key", "newest").await?;
    same_hashes(&urls(&cluster)[..2]).await.map(drop)
}
