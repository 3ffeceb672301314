//! Repairs after every kind of damage, of a large store, with certificates, and beside the previous release.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use metastore_cluster_tests::verify::verify_writes;
use metastore_harness::released_binary;
use metastore_linearizability::Writes;

use super::*;
use crate::corrupt_files::damage::{Damage, used_bytes};
use crate::damage_while_running::files_in;

/// Returns the directories and the newest used file of each kind, by their paths without numbers.
fn kinds_of_files(member: &Path) -> Result<BTreeMap<String, PathBuf>> {
    let mut kinds =
        BTreeMap::from(["", "log", "state"].map(|name| (name.to_owned(), PathBuf::from(name))));
    for file in files_in(member)? {
        let path = file.strip_prefix(member)?;
        let kind = path.to_string_lossy().replace(char::is_numeric, "");
        if !kinds.contains_key(&kind) || used_bytes(&fs::read(&file).unwrap_or_default()) > 0 {
            kinds.insert(kind, path.to_owned());
        }
    }
    Ok(kinds)
}

#[derive(Debug, Clone, Copy)]
struct Case<'a> {
    kind: &'a str,
    damage: Damage,
    is_running: bool,
}

/// Returns whether the member has needed a repair; none if the damage does not apply to this kind of file.
/// `writes` are those of all cases in this cluster.
async fn heal(
    cluster: &mut Cluster,
    index: usize,
    case: Case<'_>,
    writes: &mut Writes,
) -> Result<Option<bool>> {
    let (older, all) = (cluster.directory().join("older"), urls(cluster));
    let member = cluster.member(index);
    let directory = member.data_dir().join("member");
    // This and the restart reset the limits of repairs.
    let _ = fs::remove_dir_all(member.data_dir().join("damaged"));
    member.stop().await?;
    replace_directory(&directory, &older)?;
    member.start().await?;
    let load = Load::start(
        &format!("{case:?}"),
        &all[index..=index],
        &LoadOptions::light(),
    )?;
    load.progress(10, WAIT).await?;
    let earlier = std::mem::replace(writes, load.finish().await?);
    writes.acknowledged.extend(earlier.acknowledged);
    writes.unknown.extend(earlier.unknown);
    if case.is_running {
        member.pause()?;
    } else {
        member.stop().await?;
    }
    let file = kinds_of_files(&directory)?.remove(case.kind);
    let applied = file.map(|file| {
        case.damage
            .apply(&directory.join(&file), &older.join(&file))
    });
    let is_damaged = applied.transpose()?.unwrap_or(false);
    let old_id = member.id();
    if case.is_running {
        member.resume()?;
        wait_healthy(cluster, index).await?;
        // Only a start reads most kinds of files.
        cluster.member(index).kill()?;
    }
    cluster.member(index).launch()?;
    wait_healthy(cluster, index).await?;
    verify_writes(&all, writes).await?;
    Ok(is_damaged.then_some(cluster.member(index).id() != old_id))
}

async fn wait_healthy(cluster: &mut Cluster, index: usize) -> Result<()> {
    let all = urls(cluster);
    let healthy = retry("the member heals", WAIT, async || {
        write(&all[index], "probe", "").await?;
        same_hashes(&all).await?;
        healthy_id(&all[index], all.len()).await
    });
    let id = healthy.await.with_context(|| cluster.log_tails(6))?;
    cluster.member(index).set_id(id);
    Ok(())
}

async fn damage_every_file(engine: Engine, size: usize) -> Result<()> {
    let mut cluster = Cluster::start(&spec(engine, size)).await?;
    write_value(cluster.member(0)).await?;
    settle_table(cluster.member(0)).await?;
    let kinds = kinds_of_files(&cluster.member(0).data_dir().join("member"))?;
    let (mut healed, mut repaired, mut failed, mut index) = (0, 0, 0, 0);
    let mut writes = Writes::default();
    for kind in kinds.keys() {
        for (damage, is_running) in Damage::ALL
            .into_iter()
            .flat_map(|damage| [(damage, false), (damage, true)])
        {
            let case = Case {
                kind,
                damage,
                is_running,
            };
            index = (index + 1) % size;
            match heal(&mut cluster, index, case, &mut writes).await {
                Ok(None) => {}
                Ok(Some(is_repaired)) => {
                    eprintln!("{engine:?} {size} {case:?}: repaired {is_repaired}");
                    healed += 1;
                    repaired += usize::from(is_repaired);
                }
                Err(error) => {
                    eprintln!("{engine:?} {size} {case:?} failed: {error:#}");
                    failed += 1;
                    cluster = Cluster::start(&spec(engine, size)).await?;
                    writes = Writes::default();
                }
            }
        }
    }
    eprintln!(
        "soak: {engine:?}, {size} members: {healed} of {} faults heal, {repaired} by a repair",
        healed + failed
    );
    ensure!(failed == 0 && repaired > 0, "{failed} cases failed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make soak"]
async fn every_fault_in_one_members_files_heals() -> Result<()> {
    let runs = [Engine::RocksDb, Engine::Memory]
        .map(|engine| [3, 5].map(|size| damage_every_file(engine, size)));
    futures::future::join_all(runs.into_iter().flatten())
        .await
        .into_iter()
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn a_repair_of_a_gigabyte_takes_little_longer_than_a_new_member() -> Result<()> {
    let spec = spec(Engine::RocksDb, 3).with_flags(["--raft-log-retention-bytes=64Mi"]);
    let mut cluster = Cluster::start(&spec).await?;
    let options = LoadOptions {
        value_bytes: 100_000,
        ..LoadOptions::default()
    };
    let load = Load::start("large", &urls(&cluster), &options)?;
    load.progress(10_000, WAIT).await?;
    load.finish().await?;
    cluster.member(2).stop().await?;
    corrupt(cluster.member(2))?;
    let since = Instant::now();
    cluster.member(2).launch()?;
    wait_repaired(&mut cluster, 2).await?;
    let repair = since.elapsed();
    wait_for_log(cluster.member(2), REPAIRED).await?;

    let new = cluster.prepare_member()?;
    cluster.set_initial_cluster(new, &[0, 1, 2]);
    let url = format!("--peer-urls={}", cluster.member(new).peer_url());
    retry("an addition", WAIT, async || {
        etcdctl(&cluster.members()[0], &["member", "add", "new", &url])
    })
    .await?;
    let since = Instant::now();
    cluster.member(new).launch()?;
    wait_repaired(&mut cluster, new).await?;
    let addition = since.elapsed();
    eprintln!("soak: with 1 GB a repair takes {repair:.1?}, and a new member {addition:.1?}");
    ensure!(repair < addition + Duration::from_secs(10));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make soak"]
async fn with_authentication_peers_need_certificates() -> Result<()> {
    let plain = || spec(Engine::Memory, 3).with_flags(["--bcrypt-cost=4"]);
    for (spec, outcome) in [
        (plain(), "--peer-trusted-ca-file"),
        (plain().with_peer_tls(), REPAIRED),
    ] {
        let mut cluster = Cluster::start(&spec).await?;
        let member = cluster.member(2);
        etcdctl(member, &["user", "add", "root:password"])?;
        etcdctl(member, &["auth", "enable"])?;
        member.stop().await?;
        corrupt(member)?;
        member.launch()?;
        wait_for_log(member, outcome).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "builds the previous release: make soak"]
async fn members_of_the_previous_release_apply_a_repair_and_open_its_files() -> Result<()> {
    let mut cluster = Cluster::prepare(&spec(Engine::RocksDb, 3).with_flags([STABLE_LEADER]))?;
    let roll_back = |member: &mut Member| {
        member.flags_mut().retain(|flag| flag != FLAG);
        released_binary().map(|binary| member.set_binary(Some(binary)))
    };
    roll_back(cluster.member(0))?;
    cluster.start_members(0..3).await?;
    transfer_leadership(&cluster, 0).await?;
    let load = Load::start("mixed", &urls(&cluster)[..2], &LoadOptions::light())?;
    cluster.member(2).stop().await?;
    corrupt(cluster.member(2))?;
    cluster.member(2).launch()?;
    wait_for_log(
        cluster.member(2),
        "waiting for a leader that has --auto-repair",
    )
    .await?;
    transfer_leadership(&cluster, 1).await?;
    wait_repaired(&mut cluster, 2).await?;
    for index in 1..3 {
        cluster.member(index).stop().await?;
        roll_back(cluster.member(index))?;
        cluster.member(index).start().await?;
    }
    transfer_leadership(&cluster, 2).await?;
    load.progress(20, WAIT).await?;
    finish_and_verify(load, &urls(&cluster)).await.map(drop)
}
