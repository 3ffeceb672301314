//! `metastore check --data-dir` beside a running etcd.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, write};
use metastore_harness::{Cluster, Port, Spec, Target, retry};

use super::authentication::{enable_authentication, start_with_users};
use super::{WAIT, start_etcd_cluster, switch_and_forward, wait_for_log, wait_for_probe};
use crate::etcd_directory::restore_with_etcdutl;
use crate::offline::{run, save};

/// Returns a directory and all that is below it, with the lengths and the times of the last changes.
fn list(path: &Path) -> Result<Vec<(PathBuf, u64, SystemTime)>> {
    let metadata = fs::metadata(path)?;
    let mut entries = vec![(path.to_owned(), metadata.len(), metadata.modified()?)];
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            entries.extend(list(&entry?.path())?);
        }
    }
    entries.sort();
    Ok(entries)
}

/// Runs the command, which must exit with `code` and print each of these texts.
fn check(data_dir: &Path, flags: &[&str], code: i32, expected: &[&str]) -> Result<()> {
    let data_dir = data_dir.display().to_string();
    let output = run(&[&["check", "--data-dir", &data_dir], flags].concat())?;
    let text = String::from_utf8_lossy(&output.stdout);
    let is_printed = |part: &&str| text.contains(part);
    ensure!(
        output.status.code() == Some(code) && expected.iter().all(is_printed),
        "{output:?}"
    );
    Ok(())
}

#[tokio::test]
async fn it_reports_version_flags_and_disk_space_and_changes_nothing() -> Result<()> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::Etcd, 1))?;
    // Only the flags of the running etcd say where its log is.
    let wal_dir = cluster.directory().join("segments");
    let wal_flag = format!("--wal-dir={}", wal_dir.display());
    cluster.member(0).add_flag(&wal_flag);
    cluster.member(0).start().await?;
    cluster.wait_for_versions().await?;
    let member = cluster.member(0);
    let data_dir = member.data_dir().to_owned();
    // A paused etcd holds its locks, but does not change its files.
    member.pause()?;
    let before = [list(&data_dir)?, list(&wal_dir)?];
    let passed = ["version: ok", "flags: ok", "disk space: ok"];
    check(&data_dir, &[], 0, &passed)?;
    check(&data_dir, &["--", &wal_flag], 0, &passed)?;
    let unknown = ["--", &wal_flag, "--experimental-memory-mlock"];
    check(&data_dir, &unknown, 1, &["flags: FAILED"])?;
    check(&wal_dir, &["--", "--name=m1"], 1, &["version: FAILED"])?;
    let file = data_dir.join("member/snap/db");
    check(&file, &[], 1, &["cannot read", "Not a directory"])?;
    let after = [list(&data_dir)?, list(&wal_dir)?];
    ensure!(after == before, "{after:#?} instead of {before:#?}");
    member.resume()?;
    write(member.client_url(), "key", "value").await
}

/// Waits until the check of a member, with its flags and then `further` ones, has this result.
pub(super) async fn expect_result(
    cluster: &mut Cluster,
    index: usize,
    further: &[&str],
    code: i32,
    text: &str,
) -> Result<()> {
    let member = cluster.member(index);
    let own = member.flags_mut().clone();
    let mut flags = vec!["--"];
    flags.extend(own.iter().filter_map(|flag| flag.to_str()));
    flags.extend(further);
    retry(WAIT, async || {
        check(member.data_dir(), &flags, code, &[text])
    })
    .await
}

#[tokio::test]
async fn it_follows_the_state_of_the_other_members() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    for index in [0, 1] {
        expect_result(&mut cluster, index, &[], 0, "can forward them").await?;
    }
    let peer_url = format!(
        "--initial-advertise-peer-urls={}",
        cluster.member(1).peer_url()
    );
    expect_result(
        &mut cluster,
        0,
        &["--name=m2", &peer_url],
        1,
        "belongs to another member",
    )
    .await?;
    let forced = ["--force-new-cluster"];
    expect_result(&mut cluster, 0, &forced, 1, "would leave the others").await?;
    let port = Port::reserve()?;
    let http = format!("--listen-client-http-urls={}", port.url());
    expect_result(&mut cluster, 0, &[&http], 0, "only probes").await?;
    cluster.member(2).kill()?;
    expect_result(&mut cluster, 0, &[], 1, "would have no quorum").await?;
    switch_and_forward(cluster.member(0)).await?;
    expect_result(&mut cluster, 1, &[], 0, "will serve them itself").await?;
    let memory = ["--storage-engine=memory"];
    expect_result(&mut cluster, 1, &memory, 1, "need the same engine").await?;
    for index in [0, 1] {
        cluster.member(index).kill()?;
    }
    expect_result(&mut cluster, 1, &[], 0, "all members are stopped").await
}

#[tokio::test]
async fn it_fails_for_a_restored_member_beside_etcd() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    let file = cluster.directory().join("snapshot.db");
    let member = cluster.member(0);
    save(&lazy_clients(member.client_url())?, &file).await?;
    member.kill()?;
    restore_with_etcdutl(member, &file, &[])?;
    expect_result(&mut cluster, 0, &[], 1, "a restored member").await
}

#[tokio::test]
async fn it_fails_if_members_advertise_no_address_of_their_own() -> Result<()> {
    let port = Port::reserve()?;
    let flag = format!("--advertise-client-urls=http://0.0.0.0:{}", port.number());
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 3).with_flags([flag])).await?;
    expect_result(&mut cluster, 0, &[], 1, "an address of its own").await
}

#[tokio::test]
async fn it_fails_if_tls_or_authentication_would_exclude_clients() -> Result<()> {
    let mut cluster = start_with_users().await?;
    let ca = cluster.ca().context("no CA")?;
    let own = ca
        .issue("own", &["127.0.0.1", "own.test"])?
        .server_flags(ca);
    let mut own_name: Vec<_> = own.iter().filter_map(|flag| flag.to_str()).collect();
    own_name.push("--advertise-client-urls=https://own.test:2379");
    let port = Port::reserve()?;
    let url = cluster.members()[0].client_url();
    let local_port = format!("--listen-client-urls={url},{}", port.url());
    for flags in [&own_name[..], &[&local_port]] {
        expect_result(&mut cluster, 0, flags, 0, "forward them to etcd\n").await?;
    }
    let without_ca = [
        &own_name[..],
        &["--trusted-ca-file=", "--client-cert-auth=false"],
    ]
    .concat();
    expect_result(&mut cluster, 0, &without_ca, 1, "--trusted-ca-file").await?;

    enable_authentication(&cluster).await?;
    expect_result(&mut cluster, 0, &[], 0, "certificate of another member").await?;
    let unenforced = "instead of --client-cert-auth, --trusted-ca-file, --cors,";
    expect_result(&mut cluster, 0, &["--cors=http://a.test:80"], 0, unenforced).await?;
    expect_result(&mut cluster, 0, &own_name, 1, "own.test").await?;
    let reason = "only URLs with TLS, and authentication is enabled";
    expect_result(&mut cluster, 0, &[&local_port], 1, reason).await?;
    let member = cluster.member(0);
    member.add_flag(local_port);
    switch_and_forward(member).await?;
    wait_for_log(member, reason).await?;
    wait_for_probe(&port.url(), "/readyz", 503).await
}
