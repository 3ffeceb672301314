//! Files that are deleted, replaced or corrupted while their member runs.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::{expect_failed_start, transfer_leadership};
use metastore_harness::requests::{IntoOp, compare, get, put};
use metastore_harness::{
    Cluster, Engine, Exit, Member, Metrics, Spec, Target, eventually, reference_binary,
};
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use metastore_proto::etcdserverpb::{
    MemberListRequest, RangeRequest, StatusRequest, StatusResponse, TxnRequest,
};

const WAIT: Duration = Duration::from_secs(60);
/// A value that compression leaves as it is.
const VALUE: &str = "q7Zr1xKp0Wm9Tb3Vy6Hn8Lc2Jd5Fg4Sa";
const DAMAGE: &str = "metastore_storage_damage";

async fn start(engine: Engine, members: usize) -> Result<Cluster> {
    let flags = [
        "--heartbeat-interval=30",
        "--election-timeout=500",
        "--bcrypt-cost=4",
    ];
    Cluster::start(&Spec::new(Target::MetaStore(engine), members).with_flags(flags)).await
}

pub(crate) fn files_in(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        match entry?.path() {
            path if path.is_dir() => files.extend(files_in(&path)?),
            path => files.push(path),
        }
    }
    files.sort();
    Ok(files)
}

fn find(content: &[u8], text: &str) -> Option<usize> {
    content
        .windows(text.len())
        .position(|bytes| bytes == text.as_bytes())
}

/// Returns the newest file with this extension that contains [`VALUE`], and the offset of its first byte, which may be changed.
fn locate(member: &Member, extension: &str) -> Result<(PathBuf, u64)> {
    let mut files = files_in(member.data_dir())?;
    files.retain(|file| file.extension().is_some_and(|found| found == extension));
    let place = files.into_iter().rev().find_map(|file| {
        let at = find(&fs::read(&file).ok()?, &VALUE[1..])?;
        Some((file, at as u64 - 1))
    });
    place.with_context(|| format!("no {extension} file has the value"))
}

/// Flips one bit of [`VALUE`]. A second call undoes that.
pub(crate) fn flip(member: &Member, extension: &str) -> Result<()> {
    let (path, offset) = locate(member, extension)?;
    let (file, mut byte) = (File::options().read(true).write(true).open(path)?, [0]);
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ 1], offset)?)
}

/// Writes [`VALUE`] into the second block of a table. A start caches nothing, but reads the first one.
pub(crate) async fn write_value(member: &Member) -> Result<()> {
    write(member.client_url(), "first", &"-".repeat(8192)).await?;
    write(member.client_url(), "key", VALUE).await
}

/// Restarts a member, and lets RocksDB finish its compactions, which would read the new table.
pub(crate) async fn settle_table(member: &mut Member) -> Result<()> {
    member.stop().await?;
    member.start().await?;
    etcdctl(member, &["defrag"])
}

fn marker(member: &Member) -> PathBuf {
    member.data_dir().join("member/state/DAMAGED")
}

pub(crate) async fn wait_for_metric(member: &Member, name: &str, value: f64) -> Result<()> {
    let message = format!("{name} of {} is not {value}", member.name());
    eventually(&message, async || {
        Ok(Metrics::scrape(member.client_url()).await?.value(name)? == value)
    })
    .await
}

async fn status(member: &Member) -> Result<StatusResponse> {
    let mut clients = lazy_clients(member.client_url())?;
    Ok(clients
        .maintenance
        .status(StatusRequest {})
        .await?
        .into_inner())
}

/// Checks that the member is alive and not ready, and says why.
async fn expect_report(member: &Member, text: &str) -> Result<()> {
    for (path, code) in [
        ("/readyz", 503),
        ("/health", 503),
        ("/livez", 200),
        ("/health?serializable=true", 200),
    ] {
        let response = metastore_harness::get(member.client_url(), path).await?;
        ensure!(
            response.status == code && response.body.contains(text) == (code == 503),
            "{path}: {}",
            response.body
        );
    }
    let status = status(member).await?;
    let is_reported = if text.ends_with("gone") {
        status.has_lost_files()
    } else {
        status.has_damaged_files()
    };
    ensure!(is_reported, "{status:?}");
    Ok(())
}

async fn expect_value(member: &Member) -> Result<()> {
    let read = async || {
        Ok(lazy_clients(member.client_url())?
            .kv
            .range(get("key"))
            .await?)
    };
    let kvs = retry("a read", WAIT, read).await?.into_inner().kvs;
    ensure!(kvs.len() == 1 && kvs[0].value == VALUE, "{kvs:?}");
    Ok(())
}

/// Sends a transaction for which each member must read the value.
async fn compare_value(member: &Member) -> Result<()> {
    let request = TxnRequest {
        compare: vec![compare(
            "key",
            CompareResult::Equal,
            TargetUnion::Value(VALUE.into()),
        )],
        success: vec![put("equal", "").op()],
        failure: Vec::new(),
    };
    ensure!(
        lazy_clients(member.client_url())?
            .kv
            .txn(request)
            .await?
            .into_inner()
            .succeeded
    );
    Ok(())
}

pub(crate) fn etcdctl(member: &Member, arguments: &[&str]) -> Result<()> {
    let mut command = Command::new(reference_binary("etcdctl")?);
    command.args([
        "--dial-timeout=60s",
        "--command-timeout=60s",
        "--endpoints",
        member.client_url(),
    ]);
    let output = command.args(arguments).output()?;
    ensure!(output.status.success(), "{arguments:?}: {output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_member_gives_a_snapshot_after_its_directory_is_deleted() -> Result<()> {
    let cluster = start(Engine::RocksDb, 1).await?;
    let (member, root) = (&cluster.members()[0], "--user=root:secret");
    etcdctl(member, &["user", "add", "root:secret"])?;
    etcdctl(member, &["auth", "enable"])?;
    etcdctl(member, &[root, "put", "key", VALUE])?;
    // The member may still be creating its next segment.
    eventually("the directory remains", async || {
        Ok(fs::remove_dir_all(member.data_dir()).is_ok())
    })
    .await?;
    wait_for_metric(member, DAMAGE, 4.0).await?;
    let file = cluster.directory().join("last.db");
    etcdctl(member, &[root, "snapshot", "save", &file.to_string_lossy()])?;
    ensure!(find(&fs::read(file)?, VALUE).is_some());
    etcdctl(member, &[root, "member", "list"])?;
    ensure!(etcdctl(member, &["--user=root:wrong", "endpoint", "status"]).is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_acknowledges_nothing_in_a_replaced_directory_and_leaves_it_alone() -> Result<()> {
    for engine in [Engine::RocksDb, Engine::Memory] {
        let mut cluster = start(engine, 1).await?;
        let moved = cluster.directory().join("moved");
        let member = cluster.member(0);
        let directory = member.data_dir().to_owned();
        write(member.client_url(), "key", VALUE).await?;
        let prepared = directory.join("member/log/0000000000000002.wal");
        eventually("no segment is prepared", async || Ok(prepared.exists())).await?;
        fs::rename(&directory, &moved)?;
        ensure!(
            Command::new("cp")
                .arg("-a")
                .args([&moved, &directory])
                .status()?
                .success()
        );
        let files = files_in(&directory)?;
        let mut clients = lazy_clients(member.client_url())?;
        let late = tokio::time::timeout(WAIT, clients.kv.put(put("late", "")));
        ensure!(late.await?.is_err());
        wait_for_metric(member, DAMAGE, 4.0).await?;
        expect_report(member, "metastore: data files are gone").await?;
        member.stop().await?;
        let now = files_in(&directory)?;
        ensure!(now == files, "{now:?}");
        member.start().await?;
        expect_value(member).await?;
    }
    Ok(())
}

async fn expect_rejected_member_list(member: &Member, reason: &str) -> Result<()> {
    let mut cluster = lazy_clients(member.client_url())?.cluster;
    let list = cluster.member_list(MemberListRequest { linearizable: true });
    let status = tokio::time::timeout(WAIT, list).await?.err();
    let status = status.context("a damaged member has listed the members")?;
    ensure!(status.message().contains(reason), "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_its_segment_leaves_the_quorum() -> Result<()> {
    let mut cluster = start(Engine::Memory, 3).await?;
    transfer_leadership(&cluster, 0).await?;
    fs::remove_file(
        cluster
            .member(0)
            .data_dir()
            .join("member/log/0000000000000001.wal"),
    )?;
    wait_for_metric(cluster.member(0), DAMAGE, 4.0).await?;
    write(cluster.member(1).client_url(), "key", VALUE).await?;
    expect_rejected_member_list(cluster.member(0), "data files are gone").await?;
    cluster.member(2).kill()?;
    wait_for_metric(cluster.member(1), "etcd_server_has_leader", 0.0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_with_a_bad_block_keep_the_quorum() -> Result<()> {
    const REPORT: &str = "metastore: data files are damaged";
    let mut cluster = start(Engine::RocksDb, 3).await?;
    write_value(cluster.member(2)).await?;
    for index in [0, 1] {
        expect_value(cluster.member(index)).await?;
        settle_table(cluster.member(index)).await?;
    }
    transfer_leadership(&cluster, 0).await?;
    for member in &cluster.members()[..2] {
        flip(member, "sst")?;
        let read = RangeRequest {
            serializable: true,
            ..get("key")
        };
        ensure!(
            lazy_clients(member.client_url())?
                .kv
                .range(read)
                .await
                .is_err()
        );
    }
    for member in &cluster.members()[..2] {
        wait_for_metric(member, DAMAGE, 2.0).await?;
        expect_report(member, REPORT).await?;
    }
    wait_for_metric(cluster.member(2), "etcd_server_is_leader", 1.0).await?;

    retry("a comparison", WAIT, || {
        compare_value(&cluster.members()[2])
    })
    .await?;
    for member in &cluster.members()[..2] {
        wait_for_metric(member, DAMAGE, 3.0).await?;
    }
    // The member rejects calls once it has published that it has no leader.
    wait_for_metric(cluster.member(0), "etcd_server_has_leader", 0.0).await?;
    expect_rejected_member_list(cluster.member(0), REPORT).await?;
    let file = cluster.directory().join("damaged.db");
    let saved = etcdctl(
        cluster.member(0),
        &["snapshot", "save", &file.to_string_lossy()],
    );
    let error = saved
        .err()
        .context("a snapshot of damaged data")?
        .to_string();
    // etcdctl repeats the call after `Unavailable`.
    let expected = format!("code = Unknown desc = {REPORT}");
    ensure!(error.contains(&expected), "{error:.2000}");

    // The quorum now depends on a member that has started with its damage.
    cluster.member(0).stop().await?;
    cluster
        .member(0)
        .add_flag("--feature-gates=InitialCorruptCheck=true");
    cluster.member(0).start().await?;
    expect_report(cluster.member(0), REPORT).await?;
    cluster.member(1).kill()?;
    write(cluster.member(2).client_url(), "later", "").await?;

    // No joining member gets its outdated list of members.
    wait_for_metric(cluster.member(0), DAMAGE, 3.0).await?;
    let joining = cluster.prepare_member()?;
    cluster.set_initial_cluster(joining, &[0]);
    expect_failed_start(cluster.member(joining), 1, "list of members is outdated").await?;

    // With an intact file, the finding ends, and the member applies the entries that it has skipped.
    let member = cluster.member(1);
    flip(member, "sst")?;
    member.start().await?;
    ensure!(Metrics::scrape(member.client_url()).await?.value(DAMAGE)? == 0.0);
    wait_for_metric(member, "etcd_debugging_mvcc_keys_total", 4.0).await?;
    eventually("the marker remains", async || Ok(!marker(member).exists())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_compaction_fails_votes_and_is_cured_by_a_snapshot() -> Result<()> {
    let mut cluster = start(Engine::RocksDb, 3).await?;
    let member = cluster.member(0);
    write(member.client_url(), "first", "superseded").await?;
    write_value(member).await?;
    settle_table(member).await?;
    etcdctl(member, &["compact", "--physical", "4"])?;
    flip(member, "sst")?;
    ensure!(etcdctl(member, &["defrag"]).is_err());
    let url = cluster.member(1).client_url().to_owned();
    eventually("the member still applies entries", async || {
        write(&url, "other", "").await?;
        Ok(Metrics::scrape(cluster.member(0).client_url())
            .await?
            .value(DAMAGE)?
            == 3.0)
    })
    .await?;
    for (restarted, other) in [(1, 2), (2, 1)] {
        cluster.member(restarted).stop().await?;
        write(cluster.member(other).client_url(), "other", "").await?;
        cluster
            .member(restarted)
            .add_flag("--raft-log-retention-bytes=1");
        cluster.member(restarted).start().await?;
    }
    cluster.member(0).kill()?;
    // The second value begins a new segment, so the first one is purged.
    for _ in 0..2 {
        write(&url, "large", &"-".repeat(600_000)).await?;
    }
    for member in &cluster.members()[1..] {
        let segment = member.data_dir().join("member/log/0000000000000001.wal");
        eventually("the log is not purged", async || Ok(!segment.exists())).await?;
    }
    cluster.member(0).start().await?;
    expect_value(cluster.member(0)).await?;
    wait_for_metric(cluster.member(0), DAMAGE, 0.0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_finds_a_bad_block_and_the_only_member_exits_if_an_entry_needs_it() -> Result<()>
{
    let mut cluster = start(Engine::RocksDb, 1).await?;
    let member = cluster.member(0);
    write_value(member).await?;
    settle_table(member).await?;
    member.stop().await?;
    flip(member, "sst")?;
    fs::write(marker(member), "")?;
    member.start().await?;
    wait_for_metric(member, DAMAGE, 2.0).await?;
    member.kill()?;
    member.start().await?;
    expect_report(member, "metastore: data files are damaged").await?;
    ensure!(compare_value(member).await.is_err());
    ensure!(member.process()?.wait(WAIT).await? == Exit::Code(65));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_although_the_log_of_the_leader_is_corrupt() -> Result<()> {
    let mut cluster = start(Engine::Memory, 3).await?;
    cluster.member(2).stop().await?;
    write(cluster.member(0).client_url(), "key", VALUE).await?;
    // After a restart the entry is in no cache.
    for index in [0, 1] {
        expect_value(cluster.member(index)).await?;
        cluster.member(index).stop().await?;
        cluster.member(index).start().await?;
    }
    for member in &cluster.members()[..2] {
        flip(member, "wal")?;
        flip(member, "dump")?;
    }
    cluster.member(2).start().await?;
    expect_value(cluster.member(2)).await?;
    // A member that has found the damage replaces both files, so it can start again.
    let mut repaired = None;
    eventually("no member has repaired its files", async || {
        for index in [0, 1] {
            let metrics = Metrics::scrape(cluster.member(index).client_url()).await?;
            if metrics.value("metastore_storage_scrubs_total")? > 0.0
                && metrics.value(DAMAGE)? == 0.0
            {
                repaired = Some(index);
            }
        }
        Ok(repaired.is_some())
    })
    .await?;
    let member = cluster.member(repaired.unwrap_or_default());
    member.stop().await?;
    member.start().await?;
    expect_value(member).await
}
