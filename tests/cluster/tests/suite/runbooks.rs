//! What administrators and their tools do with data directories, including their mistakes. No member serves wrong data.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{self, lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::verify::{same_hashes, urls};
use metastore_harness::requests::get;
use metastore_harness::{
    Cluster, Engine, Exit, Member, Signal, Spec, TOKEN, Target, binary_of_release,
    metastore_binary, reference_binary, released_binary,
};
use metastore_proto::etcdserverpb::{MemberListRequest, MemberRemoveRequest};

const WAIT: Duration = Duration::from_secs(60);
const METASTORE: Target = Target::MetaStore(Engine::RocksDb);

/// Runs a binary, which must succeed. Returns its standard error.
fn run(binary: &Path, arguments: &[&str], paths: &[(&str, &Path)]) -> Result<String> {
    let mut command = Command::new(binary);
    command.args(arguments);
    for (flag, path) in paths {
        command.arg(format!("{flag}{}", path.display()));
    }
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8_lossy(&output.stderr).into_owned())
}

async fn write(member: &Member, value: &str) -> Result<()> {
    client::write(member.client_url(), "key", value).await
}

pub(crate) async fn expect_value(member: &Member, expected: Option<&str>) -> Result<()> {
    let read = async || {
        Ok(lazy_clients(member.client_url())?
            .kv
            .range(get("key"))
            .await?)
    };
    let keys = retry("a read", WAIT, read).await?.into_inner().kvs;
    let value = keys.first().map(|key| String::from_utf8_lossy(&key.value));
    ensure!(
        value.as_deref() == expected,
        "{} serves {value:?} instead of {expected:?}",
        member.name()
    );
    Ok(())
}

/// Writes a value, and saves a snapshot with it.
pub(crate) async fn back_up(cluster: &Cluster, value: &str) -> Result<PathBuf> {
    let (member, file) = (&cluster.members()[0], cluster.directory().join(value));
    write(member, value).await?;
    let arguments = ["--endpoints", member.client_url(), "snapshot", "save"];
    run(&reference_binary("etcdctl")?, &arguments, &[("", &file)])?;
    Ok(file)
}

/// Restores a member with the flags of its cluster beside its data directory, and replaces `member` by the result.
pub(crate) fn restore(
    cluster: &Cluster,
    index: usize,
    binary: &Path,
    file: &Path,
    wal_dir: Option<&Path>,
) -> Result<()> {
    let (member, incoming) = (
        &cluster.members()[index],
        cluster.directory().join("incoming"),
    );
    let peers = cluster
        .members()
        .iter()
        .map(|peer| format!("{}={}", peer.name(), peer.peer_url()));
    let peers = peers.collect::<Vec<_>>().join(",");
    let identity = [
        ["--name", member.name()],
        ["--initial-advertise-peer-urls", member.peer_url()],
        ["--initial-cluster", &peers],
        ["--initial-cluster-token", TOKEN],
    ];
    let mut paths = vec![("", file), ("--data-dir=", &incoming)];
    if let Some(wal_dir) = wal_dir {
        fs::remove_dir_all(wal_dir)?;
        paths.push(("--wal-dir=", wal_dir));
    }
    run(
        binary,
        &[&["snapshot", "restore"], identity.as_flattened()].concat(),
        &paths,
    )?;
    fs::remove_dir_all(member.data_dir().join("member"))?;
    fs::rename(incoming.join("member"), member.data_dir().join("member"))?;
    Ok(fs::remove_dir(incoming)?)
}

/// Waits until a member that was launched exits with advice, and has served no client.
async fn expect_refusal(member: &mut Member, reason: &str) -> Result<()> {
    let process = member.process()?;
    let exit = process.wait(WAIT).await?;
    let log = process.tail(usize::MAX);
    ensure!(
        matches!(exit, Exit::Code(1..)) && log.contains(reason),
        "{exit:?}\n{log}"
    );
    ensure!(!log.contains("ready to serve client requests"), "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_is_the_whole_member_as_in_etcd() -> Result<()> {
    let etcdutl = reference_binary("etcdutl")?;
    for (target, has_wal_dir) in [
        (Target::Etcd, false),
        (Target::Etcd, true),
        (METASTORE, false),
        (METASTORE, true),
    ] {
        let flags = ["--heartbeat-interval=20", "--election-timeout=200"];
        let mut cluster = Cluster::prepare(&Spec::new(target, 1).with_flags(flags))?;
        let wal_dir = has_wal_dir.then(|| cluster.directory().join("wal"));
        let flag = wal_dir
            .iter()
            .map(|path| OsString::from(format!("--wal-dir={}", path.display())));
        cluster.member(0).flags_mut().extend(flag);
        cluster.member(0).start().await?;
        let backups = [
            ("monday", back_up(&cluster, "monday").await?),
            ("tuesday", back_up(&cluster, "tuesday").await?),
        ];
        for (day, file) in [&backups[1], &backups[0], &backups[0]] {
            write(cluster.member(0), "damaged").await?;
            cluster.member(0).stop().await?;
            restore(&cluster, 0, &etcdutl, file, wal_dir.as_deref())?;
            cluster.member(0).start().await?;
            expect_value(cluster.member(0), Some(day))
                .await
                .with_context(|| format!("{target}, {wal_dir:?}"))?;
        }
        let member = cluster.member(0);
        write(member, "newest").await?;
        member.stop().await?;
        let directories: Vec<PathBuf> = wal_dir
            .into_iter()
            .chain([member.data_dir().join("member")])
            .collect();
        for directory in &directories {
            fs::rename(directory, directory.with_extension("old"))?;
        }
        member.start().await?;
        expect_value(member, None).await?;
        member.stop().await?;
        for directory in &directories {
            fs::remove_dir_all(directory)?;
            fs::rename(directory.with_extension("old"), directory)?;
        }
        member.start().await?;
        expect_value(member, Some("newest")).await?;
    }
    Ok(())
}

/// etcd has this fault.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_restored_alone_ends() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(METASTORE, 3)).await?;
    let file = back_up(&cluster, "backup").await?;
    cluster.member(2).kill()?;
    for binary in [metastore_binary()?, reference_binary("etcdutl")?] {
        restore(&cluster, 2, &binary, &file, None)?;
        // A service manager starts it again.
        for _ in 0..2 {
            cluster.member(2).launch()?;
            expect_refusal(cluster.member(2), "stop all members, and restore each").await?;
        }
    }
    write(cluster.member(0), "newest").await?;
    same_hashes(&urls(&cluster)[..2]).await.map(drop)
}

/// etcd has these faults.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_not_restored_with_the_others_ends() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(METASTORE, 3)).await?;
    let (older, newer) = (
        back_up(&cluster, "older").await?,
        back_up(&cluster, "newer").await?,
    );
    let binary = metastore_binary()?;
    for index in 0..3 {
        cluster.member(index).kill()?;
    }
    for index in 0..2 {
        restore(&cluster, index, &binary, &older, None)?;
        cluster.member(index).launch()?;
    }
    expect_value(cluster.member(0), Some("older")).await?;
    // The third member is first forgotten, and then gets another file.
    for file in [Some(&newer), None] {
        cluster.member(2).launch()?;
        expect_refusal(cluster.member(2), "they were not restored together").await?;
        restore(&cluster, 2, &binary, file.unwrap_or(&older), None)?;
    }
    cluster.member(2).start().await?;
    expect_value(cluster.member(2), Some("older")).await?;
    same_hashes(&urls(&cluster)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_that_returns_to_restored_members_ends_alone() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(METASTORE, 3)).await?;
    let file = back_up(&cluster, "backup").await?;
    let former = leader(&cluster).await?;
    cluster.member(former).process()?.pause()?;
    let others = [(former + 1) % 3, (former + 2) % 3];
    for index in others {
        cluster.member(index).kill()?;
    }
    for index in others {
        restore(&cluster, index, &metastore_binary()?, &file, None)?;
        cluster.member(index).launch()?;
    }
    write(cluster.member(others[0]), "restored").await?;
    let process = cluster.member(former).process()?;
    process.signal(Signal::CONT)?;
    ensure!(process.wait(WAIT).await? == Exit::Code(1));
    for index in others {
        expect_value(cluster.member(index), Some("restored")).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_replaced_by_an_older_copy_ends_as_in_etcd() -> Result<()> {
    for (target, reason) in [
        (Target::Etcd, "Was the raft log corrupted"),
        (METASTORE, "has lost entries that it has acknowledged"),
    ] {
        // Only this leader knows what the follower has acknowledged, so it must stay.
        let spec = Spec::new(target, 3).with_flags(["--election-timeout=5000"]);
        let mut cluster = Cluster::start(&spec).await?;
        let leader = leader(&cluster).await?;
        let (index, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let follower = cluster.member(index);
        let current = follower.data_dir().join("member");
        let copy = current.with_extension("copy");
        follower.stop().await?;
        run(Path::new("cp"), &["-a"], &[("", &current), ("", &copy)])?;
        follower.start().await?;
        // The write needs the follower's acknowledgement.
        cluster.member(other).kill()?;
        write(cluster.member(index), "acknowledged").await?;
        cluster.member(other).start().await?;
        let follower = cluster.member(index);
        follower.kill()?;
        fs::remove_dir_all(&current)?;
        fs::rename(&copy, &current)?;
        follower.launch()?;
        expect_refusal(follower, reason).await?;
        expect_value(cluster.member(leader), Some("acknowledged")).await?;
        if target == METASTORE {
            // The member remembers the loss without that leader.
            cluster.member(leader).kill()?;
            let follower = cluster.member(index);
            follower.launch()?;
            expect_refusal(follower, reason).await?;
            ensure!(follower.process()?.wait(WAIT).await? == Exit::Code(65));
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_state_was_deleted_ends() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(METASTORE, 1)).await?;
    let file = back_up(&cluster, "backup").await?;
    cluster.member(0).kill()?;
    // After a restore, the log does not begin with the first entry.
    restore(&cluster, 0, &metastore_binary()?, &file, None)?;
    let member = cluster.member(0);
    member.start().await?;
    member.stop().await?;
    fs::remove_dir_all(member.data_dir().join("member/state"))?;
    member.launch()?;
    expect_refusal(member, "the state of this member is missing").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_of_one_copy_does_not_continue_with_the_log_of_another() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(METASTORE, 1)).await?;
    let (copy, file) = (
        cluster.directory().join("copy"),
        cluster.directory().join("saved.db"),
    );
    let member = cluster.member(0);
    let data_dir = member.data_dir().to_owned();
    write(member, "first").await?;
    member.stop().await?;
    fs::rename(&data_dir, &copy)?;
    member.start().await?;
    for value in ["second", "third", "fourth"] {
        write(member, value).await?;
    }
    member.stop().await?;
    fs::remove_dir_all(data_dir.join("member/state"))?;
    fs::rename(copy.join("member/state"), data_dir.join("member/state"))?;
    member.launch()?;
    expect_refusal(member, "belong to different histories").await?;
    let paths = [("--data-dir=", data_dir.as_path()), ("", &file)];
    let saved = run(&metastore_binary()?, &["snapshot", "save"], &paths);
    let error = saved.err().context("a mixed state was saved")?;
    ensure!(
        error.to_string().contains("belongs to another copy"),
        "{error}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_the_directory_of_another_one_ends() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(METASTORE, 2)).await?;
    cluster.member(0).stop().await?;
    cluster.member(1).kill()?;
    let other = cluster.member(0).data_dir().to_owned();
    let member = cluster.member(1);
    fs::remove_dir_all(member.data_dir())?;
    fs::rename(other, member.data_dir())?;
    member.launch()?;
    expect_refusal(member, "holds the data of member").await
}

/// Returns the names, times and contents of all files in a directory.
fn files_in(directory: &Path) -> Result<Vec<u8>> {
    let script = r#"find "$0" -printf '%p %T@\n' -type f -exec cksum {} \;"#;
    let output = Command::new("sh")
        .args(["-c", script])
        .arg(directory)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(output.stdout)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_member_is_saved_with_its_last_write_and_not_changed() -> Result<()> {
    let binary = metastore_binary()?;
    for (engine, has_wal_dir) in [(Engine::RocksDb, true), (Engine::Memory, false)] {
        let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 1))?;
        let (file, wal_dir) = (
            cluster.directory().join("saved.db"),
            cluster.directory().join("wal"),
        );
        let member = cluster.member(0);
        if has_wal_dir {
            member.add_flag(format!("--wal-dir={}", wal_dir.display()));
        }
        member.start().await?;
        write(member, "in the engine").await?;
        member.stop().await?;
        member.start().await?;
        write(member, "in the log").await?;
        let data_dir = member.data_dir().to_owned();
        let save = || {
            run(
                &binary,
                &["snapshot", "save"],
                &[("--data-dir=", &data_dir), ("", &file)],
            )
        };
        let error = save().err().context("a running member was saved")?;
        ensure!(
            error.to_string().contains("in use by another process"),
            "{error}"
        );
        member.kill()?;
        let log = if has_wal_dir { &wal_dir } else { &data_dir };
        let before = (files_in(&data_dir)?, files_in(log)?);
        save()?;
        ensure!(
            (files_in(&data_dir)?, files_in(log)?) == before,
            "the member's files were changed"
        );
        restore(
            &cluster,
            0,
            &reference_binary("etcdutl")?,
            &file,
            has_wal_dir.then_some(&wal_dir),
        )?;
        cluster.member(0).start().await?;
        expect_value(cluster.member(0), Some("in the log")).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_that_is_forced_to_be_a_cluster_has_its_peer_url() -> Result<()> {
    let spec = Spec::new(METASTORE, 2).with_flags(["--strict-reconfig-check=false"]);
    let mut cluster = Cluster::start(&spec).await?;
    let index = leader(&cluster).await?;
    let member = cluster.member(index);
    // The leader applies its own removal before it exits. Its response may be lost.
    let mut clients = lazy_clients(member.client_url())?;
    let _ = clients
        .cluster
        .member_remove(MemberRemoveRequest { id: member.id() })
        .await;
    ensure!(member.process()?.wait(WAIT).await? == Exit::Code(0));
    cluster.member(1 - index).kill()?;
    let member = cluster.member(index);
    member.add_flag("--force-new-cluster");
    member.start().await?;
    let mut clients = lazy_clients(member.client_url())?;
    let members = clients
        .cluster
        .member_list(MemberListRequest { linearizable: true })
        .await?;
    let peer_urls: Vec<_> = members
        .into_inner()
        .members
        .into_iter()
        .map(|listed| listed.peer_urls)
        .collect();
    ensure!(peer_urls == [[member.peer_url()]], "{peer_urls:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_keeps_certificates_and_is_reverted_or_finished() -> Result<()> {
    let spec = Spec {
        peer_auto_tls: true,
        ..Spec::new(Target::Etcd, 1)
    };
    let mut cluster = Cluster::start(&spec).await?;
    let (binary, member) = (metastore_binary()?, cluster.member(0));
    let data_dir = member.data_dir().to_owned();
    let command = |name| run(&binary, &["import", name], &[("--data-dir=", &data_dir)]);
    write(member, "etcd").await?;
    member.stop().await?;
    let certificates = files_in(&data_dir.join("fixtures"))?;
    member.set_binary(Some(binary.clone()));
    for ending in ["revert", "finish"] {
        member.start().await?;
        let log = member.process()?.tail(usize::MAX);
        ensure!(log.contains("the files of etcd are outdated"), "{log}");
        expect_value(member, Some("etcd")).await?;
        write(member, "MetaStore").await?;
        member.stop().await?;
        let warning = run(
            &binary,
            &["snapshot", "status"],
            &[("", &data_dir.join("member/snap/db"))],
        )?;
        ensure!(warning.contains("is outdated"), "{warning}");
        command(ending)?;
    }
    member.start().await?;
    expect_value(member, Some("MetaStore")).await?;
    ensure!(!member.process()?.tail(usize::MAX).contains("outdated"));
    ensure!(
        !data_dir.join("member/snap").exists() && !data_dir.join("metastore/fixtures").exists()
    );
    ensure!(
        files_in(&data_dir.join("fixtures"))? == certificates,
        "the certificates were replaced"
    );
    Ok(())
}

/// Cases with earlier releases.
mod upgrade {
    use super::*;
    use crate::switch::{WAITING, expect_fence};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs the previous release: make soak"]
    async fn both_versions_continue_an_import_of_either() -> Result<()> {
        let released = released_binary()?;
        continue_imports(
            &released,
            &[(&released, false), (&metastore_binary()?, false)],
        )
        .await
    }

    /// That release imports to a directory beside `member`, so its users may have deleted `member`.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs an earlier release: make soak"]
    async fn this_version_and_1f7b0e9_continue_an_import_of_either() -> Result<()> {
        let released = binary_of_release("1f7b0e9")?;
        let current = metastore_binary()?;
        continue_imports(
            &released,
            &[(&released, false), (&released, true), (&current, false)],
        )
        .await
    }

    /// Each case has the binary that imports, and whether `member` is deleted afterwards.
    async fn continue_imports(released: &Path, cases: &[(&Path, bool)]) -> Result<()> {
        let current = metastore_binary()?;
        for &(importer, deletes_member) in cases {
            let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 1)).await?;
            let member = cluster.member(0);
            let mut value = "etcd".to_owned();
            write(member, &value).await?;
            member.stop().await?;
            for (step, binary) in [importer, &current, released, &current]
                .into_iter()
                .enumerate()
            {
                member.set_binary(Some(binary.to_owned()));
                member.start().await?;
                expect_value(member, Some(&value)).await?;
                value = format!("step {step}");
                write(member, &value).await?;
                member.stop().await?;
                if step > 0 {
                    member.set_binary(None);
                    expect_fence(member).await?;
                }
                if step == 0 && deletes_member {
                    fs::remove_dir_all(member.data_dir().join("member"))?;
                }
            }
            fs::remove_dir_all(member.data_dir().join("member"))?;
            member.set_binary(Some(current.clone()));
            member.start().await?;
            expect_value(member, None).await?;
        }
        Ok(())
    }

    /// That release does not wait. Its use of the import must end the wait, or the import would be discarded.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs an earlier release: make soak"]
    async fn release_1f7b0e9_ends_the_wait_for_a_majority() -> Result<()> {
        let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 3)).await?;
        write(cluster.member(0), "etcd").await?;
        for index in 0..3 {
            cluster.member(index).kill()?;
            cluster.member(index).set_target(METASTORE);
        }
        let member = cluster.member(0);
        member.launch()?;
        member.process()?.wait_for_text(WAITING, WAIT).await?;
        member.kill()?;
        for index in 0..3 {
            cluster
                .member(index)
                .set_binary(Some(binary_of_release("1f7b0e9")?));
        }
        cluster.start_members(0..3).await?;
        expect_value(cluster.member(0), Some("etcd")).await?;
        write(cluster.member(0), "released").await?;
        let member = cluster.member(0);
        member.stop().await?;
        member.set_binary(None);
        member.start().await?;
        ensure!(!member.process()?.tail(usize::MAX).contains(WAITING));
        expect_value(member, Some("released")).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs the previous release: make soak"]
    async fn restored_members_run_with_the_previous_release_but_not_alone() -> Result<()> {
        let (released, current) = (released_binary()?, metastore_binary()?);
        let mut cluster = Cluster::start(&Spec::new(METASTORE, 3)).await?;
        let file = back_up(&cluster, "backup").await?;
        for index in 0..3 {
            cluster.member(index).kill()?;
            restore(&cluster, index, &current, &file, None)?;
        }
        for index in 0..3 {
            cluster
                .member(index)
                .set_binary((index < 2).then(|| released.clone()));
        }
        cluster.start_members(0..3).await?;
        write(cluster.member(2), "newest").await?;
        same_hashes(&urls(&cluster)).await?;
        cluster.member(2).kill()?;
        restore(&cluster, 2, &current, &file, None)?;
        cluster.member(2).launch()?;
        expect_refusal(
            cluster.member(2),
            "runs with the data from before that restore",
        )
        .await
    }
}
