//! Members with `--backup-dir`.

mod retention;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, write};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{same_hashes, urls, wait_settled};
use metastore_harness::requests::{physical_compaction, put};
use metastore_harness::{Cluster, Engine, Member, Metrics, Spec, Target, eventually};
use metastore_proto::etcdserverpb::{
    HashKvRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest,
};

use crate::damage_while_running::etcdctl;
use crate::offline::run;

const WAIT: Duration = Duration::from_secs(90);

fn directory(member: &Member) -> PathBuf {
    member.data_dir().join("backups")
}

/// Starts members that keep their backups beside `member`, and waits for the first ones.
async fn start(engine: Engine, members: usize, flags: &[&str]) -> Result<Cluster> {
    let spec = Spec::new(Target::MetaStore(engine), members).with_flags(flags);
    let mut cluster = Cluster::prepare(&spec)?;
    for index in 0..members {
        let member = cluster.member(index);
        member.add_flag(format!("--backup-dir={}", directory(member).display()));
        // The default would need a share of the test machine's disk.
        set_reserve(member, "512Mi");
    }
    cluster.start_members(0..members).await?;
    for member in cluster.members() {
        wait_for_snapshot(&directory(member), 1).await?;
    }
    Ok(cluster)
}

fn set_reserve(member: &mut Member, size: &str) {
    let variable = ("ETCD_BACKUP_RESERVE_BYTES".to_owned(), size.to_owned());
    member.environment_mut().push(variable);
}

/// Returns the path of a backup's snapshot.
pub(crate) fn snapshot_path(directory: &Path, number: u64) -> Result<PathBuf> {
    let prefix = format!("{number:08}-");
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.starts_with(&prefix) && name.ends_with(".db") {
            return Ok(directory.join(name));
        }
    }
    anyhow::bail!("no snapshot {number}")
}

/// Returns the numbers of the complete snapshots.
pub(crate) fn snapshots(directory: &Path) -> Vec<u64> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let number = |name: &str| name.strip_suffix(".db")?.split('-').next()?.parse().ok();
    let mut numbers = Vec::from_iter(entries.filter_map(|file| number(file.file_name().to_str()?)));
    numbers.sort_unstable();
    numbers
}

pub(crate) async fn wait_for_snapshot(directory: &Path, number: u64) -> Result<()> {
    eventually(&format!("no snapshot {number}"), async || {
        Ok(snapshots(directory).last() >= Some(&number))
    })
    .await
}

/// Runs `metastore snapshot` on backups, which take the place of `DIR`. Returns the output of `status`, and otherwise the messages.
pub(crate) fn snapshot(backups: &Path, arguments: &str) -> Result<String> {
    let backups = backups.to_str().context("a path")?;
    let replace = |argument| if argument == "DIR" { backups } else { argument };
    let arguments = Vec::from_iter(
        ["snapshot"]
            .into_iter()
            .chain(arguments.split(' '))
            .map(replace),
    );
    let output = run(&arguments)?;
    let messages = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{arguments:?}: {messages}");
    Ok(if arguments[1] == "status" {
        String::from_utf8(output.stdout)?
    } else {
        messages
    })
}

fn expect_error(result: Result<String>, text: &str) -> Result<()> {
    let error = result.err().context("the command has succeeded")?;
    ensure!(error.to_string().contains(text), "{error}");
    Ok(())
}

/// Replaces the data of a stopped member by a state from its backups.
fn restore(member: &Member, flags: &str) -> Result<String> {
    let (name, url, data) = (member.name(), member.peer_url(), member.data_dir());
    if data.join("member").exists() {
        fs::remove_dir_all(data.join("member"))?;
    }
    let identity =
        format!("--name={name} --initial-advertise-peer-urls={url} --initial-cluster={name}={url}");
    let data = data.display();
    snapshot(
        &directory(member),
        &format!("restore DIR --storage-engine=memory --data-dir={data} {identity}{flags}"),
    )
}

async fn metric(member: &Member, name: &str) -> Result<f64> {
    Metrics::scrape(member.client_url()).await?.value(name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_member_is_restored_from_the_backups_beside_it() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let (urls, backups) = (urls(&cluster), directory(cluster.member(0)));
    let mut clients = cluster.clients(0).await?;
    let grant = LeaseGrantRequest { id: 7, ttl: 3600 };
    clients.lease.lease_grant(grant).await?;
    for (key, lease) in [("a", 0), ("a", 0), ("leased", 7)] {
        let request = put(key, "value");
        clients.kv.put(PutRequest { lease, ..request }).await?;
    }
    clients.kv.compact(physical_compaction(3)).await?;
    clients.kv.put(put("last", "value")).await?;
    let before = same_hashes(&urls).await?;
    cluster.member(0).stop().await?;
    for entry in fs::read_dir(&backups)? {
        ensure!(entry?.metadata()?.permissions().mode() & 0o077 == 0);
    }

    let data = cluster.member(0).data_dir().to_owned();
    expect_error(snapshot(&data, "status DIR"), "without backups")?;
    let over_the_member = format!("restore DIR --data-dir={}", data.display());
    expect_error(snapshot(&backups, &over_the_member), "only its folder")?;
    let mut files = fs::read_dir(&backups)?.flatten().map(|entry| entry.path());
    let file = files.find(|path| path.extension() == Some("db".as_ref()));
    let only_the_file = format!("{over_the_member}-copy --storage-engine=memory");
    let messages = snapshot(&file.context("a snapshot")?, &only_the_file)?;
    ensure!(messages.contains("add --changes"), "{messages}");
    restore(cluster.member(0), " --bump-revision=0")?;
    cluster.member(0).start().await?;
    ensure!(same_hashes(&urls).await?.hash == before.hash);
    let lease = LeaseTimeToLiveRequest { id: 7, keys: false };
    let lease = cluster
        .clients(0)
        .await?
        .lease
        .lease_time_to_live(lease)
        .await?;
    ensure!(lease.get_ref().granted_ttl == 3600, "{lease:?}");
    wait_for_snapshot(&backups, 2).await?;
    cluster.member(0).stop().await?;

    let two = " --initial-cluster=m=http://127.0.0.1:1,n=http://127.0.0.1:2 --name=m --initial-advertise-peer-urls=http://127.0.0.1:1";
    expect_error(restore(cluster.member(0), two), "--backup-dir")?;
    restore(cluster.member(0), " --until-revision=4")?;
    cluster.member(0).start().await?;
    ensure!(wait_settled(&urls).await? == before.hash_revision + 1_000_000_000);
    wait_for_snapshot(&backups, 3).await?;
    cluster.member(0).stop().await?;

    // The backup of a member that has started without its data is the newest one.
    fs::remove_dir_all(cluster.member(0).data_dir().join("member"))?;
    let away = cluster.directory().join("away");
    fs::rename(&backups, &away)?;
    cluster.member(0).start().await?;
    wait_for_snapshot(&backups, 1).await?;
    cluster.member(0).stop().await?;
    fs::remove_dir_all(&backups)?;
    fs::rename(&away, &backups)?;
    cluster.member(0).start().await?;
    wait_for_snapshot(&backups, 4).await?;
    cluster.member(0).stop().await?;
    expect_error(restore(cluster.member(0), ""), "choose one with --history")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_offered_time_has_a_state_of_the_cluster() -> Result<()> {
    let mut cluster = start(Engine::RocksDb, 3, &[]).await?;
    let (urls, backups) = (urls(&cluster), directory(cluster.member(0)));
    let load = Load::start("backups", &urls, &LoadOptions::light())?;
    load.progress(100, WAIT).await?;
    cluster.member(0).kill()?;
    load.progress(100, WAIT).await?;
    cluster.member(0).start().await?;
    eventually("no time after the restart", async || {
        Ok(snapshot(&backups, "status DIR")?.lines().count() > 1)
    })
    .await?;
    load.finish().await?;
    let newest = wait_settled(&urls).await?;
    // The last members stop without a quorum.
    for index in [2, 1, 0] {
        cluster.member(index).stop().await?;
    }
    let file = cluster.directory().join("saved.db");
    let file = file.to_str().context("a path")?;
    let save = |flags: &str| {
        snapshot(
            &backups,
            &format!("save --backup-dir DIR {file} --bump-revision=0{flags}"),
        )?;
        let output = String::from_utf8(run(&["hashkv", file])?.stdout)?;
        let mut values = output.split(", ").map(str::parse::<i64>);
        let (hash, revision) = values.next().zip(values.next()).context("a hash")?;
        anyhow::Ok((hash?, revision?))
    };
    let mut saved = vec![save("")?];
    ensure!(saved[0].1 == newest, "{saved:?} lacks revision {newest}");
    for window in snapshot(&backups, "status DIR")?.lines() {
        for time in window.split(", ").skip(1).take(2) {
            saved.push(save(&format!(" --until-time={time}"))?);
        }
    }
    expect_error(
        save(" --until-time=1h").map(|_| String::new()),
        "can be restored: from",
    )?;

    cluster.start_members(0..3).await?;
    wait_settled(&urls).await?;
    for (hash, revision) in saved {
        let mut maintenance = lazy_clients(&urls[1])?.maintenance;
        let expected = maintenance.hash_kv(HashKvRequest { revision }).await?;
        ensure!(i64::from(expected.get_ref().hash) == hash, "{revision}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_backups_are_deleted() -> Result<()> {
    for (limit, bytes) in [
        ("--backup-retention=2s", 1),
        ("--backup-max-bytes=2Mi", 50_000),
    ] {
        let cluster = start(Engine::Memory, 1, &[limit]).await?;
        let (backups, mut kv) = (
            directory(&cluster.members()[0]),
            cluster.clients(0).await?.kv,
        );
        fs::write(backups.join("own.db"), "")?;
        fs::create_dir(backups.join("own.changes"))?;
        eventually("the first backup is kept", async || {
            let written = kv.put(put("key", vec![1; bytes])).await?.into_inner();
            let revision = written.header.context("a header")?.revision;
            kv.compact(physical_compaction(revision - 1)).await?;
            Ok(snapshots(&backups).first() > Some(&1))
        })
        .await?;
        ensure!(backups.join("own.db").exists(), "a user's file is deleted");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_follows_what_changes_cannot_record() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let backups = directory(cluster.member(0));
    let member = cluster.member(0);
    etcdctl(member, &["user", "add", "root", "--no-password"])?;
    etcdctl(member, &["user", "grant-role", "root", "root"])?;
    etcdctl(member, &["auth", "enable"])?;
    wait_for_snapshot(&backups, 2).await?;
    member.stop().await?;
    restore(member, "")?;
    member.start().await?;
    let written = cluster.clients(0).await?.kv.put(put("key", "value")).await;
    let error = written.err().context("authentication is off")?;
    ensure!(error.message().contains("user name is empty"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_vanishes_or_hangs_only_shows_in_the_metrics() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let (away, member) = (cluster.directory().join("away"), cluster.member(0));
    let backups = directory(member);
    fs::rename(&backups, &away)?;
    eventually("no error is counted", async || {
        write(member.client_url(), "key", "vanished").await?;
        Ok(metric(member, "metastore_backup_errors_total").await? > 1.0)
    })
    .await?;
    ensure!(!backups.exists(), "the directory was created again");
    fs::rename(&away, &backups)?;
    wait_for_snapshot(&backups, 2).await?;
    member.stop().await?;

    // Opening a pipe without a reader never returns.
    let marker = backups.join("METASTORE-BACKUPS");
    fs::remove_file(&marker)?;
    ensure!(Command::new("mkfifo").arg(marker).status()?.success());
    member.start().await?;
    eventually("the lag does not grow", async || {
        write(member.client_url(), "key", "hanging").await?;
        Ok(metric(member, "metastore_backup_lag_seconds").await? > 1.0)
    })
    .await?;
    member.stop().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_backup_is_neither_continued_nor_passed_over() -> Result<()> {
    let mut cluster = start(Engine::Memory, 1, &[]).await?;
    let member = cluster.member(0);
    let backups = directory(member);
    let newest_snapshot = || {
        let files = fs::read_dir(&backups)?.flatten().map(|file| file.path());
        let files = files.filter(|file| file.extension().is_some_and(|end| end == "db"));
        files.max().context("a snapshot")
    };
    member.stop().await?;
    let mut content = fs::read(newest_snapshot()?)?;
    *content.last_mut().context("a checksum")? ^= 1;
    fs::write(newest_snapshot()?, content)?;
    expect_error(snapshot(&backups, "status DIR"), "is damaged")?;
    member.start().await?;
    wait_for_snapshot(&backups, 2).await?;
    member.stop().await?;
    restore(member, "")?;
    member.start().await?;
    wait_for_snapshot(&backups, 3).await?;
    member.stop().await?;
    fs::remove_file(newest_snapshot()?)?;
    expect_error(restore(member, ""), "is missing")
}
