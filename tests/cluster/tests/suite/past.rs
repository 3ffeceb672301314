//! `metastore history`, `snapshot serve` and `undelete`, with backups of MetaStore and of etcd.

mod cost;
mod scene;
mod serve;
mod snapshot;
mod span;
mod undelete;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use metastore_harness::requests::{
    IntoOp, delete, delete_range, physical_compaction, put, txn, watch_prefix,
};
use metastore_harness::{Clients, Cluster, Exit, Signal, Spec, Target, seed};
use metastore_proto::etcdserverpb::{HashKvRequest, WatchCreateRequest};
use metastore_proto::mvccpb::KeyValue;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::backups::snapshot_path;
use crate::damage_while_running::etcdctl;
use crate::runbooks::back_up;
use scene::{METASTORE, Scene, WAIT, revision_of};

const KEYS: [&str; 3] = ["/a/0", "/a/1", "/b/0"];

/// What the live store has reported.
#[derive(Default)]
struct Observed {
    /// The hash and the compact revision at some revisions.
    hashes: BTreeMap<i64, (u32, i64)>,
    changes: Vec<KeyValue>,
}

impl Observed {
    /// Makes random changes, watches them, and takes the hashes of the last and of random ones.
    async fn add_changes(
        &mut self,
        scene: &Scene,
        hashes: usize,
        random: &mut StdRng,
    ) -> Result<()> {
        let mut clients = scene.clients().await?;
        let first = scene.put(KEYS[0], "first").await?;
        for _ in 0..20 * hashes {
            let key = KEYS[random.random_range(0..KEYS.len())];
            let value = random.random::<[u8; 8]>().to_vec();
            let operations = match random.random_range(0..6) {
                0 => vec![delete(key).op()],
                1 => vec![delete_range("/a/", "/a0").op(), put(KEYS[2], value).op()],
                _ => vec![put(key, value).op()],
            };
            clients.kv.txn(txn([], operations, [])).await?;
        }
        let last = scene.put(KEYS[0], "last").await?;

        let watch = WatchCreateRequest {
            start_revision: first,
            ..watch_prefix("/")
        };
        let mut responses = clients.open_watches([watch]).await?;
        while self.changes.last().is_none_or(|it| it.mod_revision < last) {
            let events = responses.message().await?.context("a response")?.events;
            self.changes
                .extend(events.into_iter().filter_map(|it| it.kv));
        }

        let wanted = self.hashes.len() + hashes;
        let mut revision = last;
        while self.hashes.len() < wanted {
            self.hashes
                .insert(revision, hash(&mut clients, revision).await?);
            revision = random.random_range(first..last);
        }
        Ok(())
    }

    fn versions(&self, key: &str) -> Vec<Value> {
        let changes = self.changes.iter().filter(|change| change.key == key);
        let version = |change: &KeyValue| match change.version {
            0 => json!([change.mod_revision, "deleted", null]),
            1 => json!([
                change.mod_revision,
                "created",
                BASE64_STANDARD.encode(&change.value)
            ]),
            _ => json!([
                change.mod_revision,
                "changed",
                BASE64_STANDARD.encode(&change.value)
            ]),
        };
        changes.map(version).collect()
    }
}

async fn hash(clients: &mut Clients, revision: i64) -> Result<(u32, i64)> {
    let response = clients
        .maintenance
        .hash_kv(HashKvRequest { revision })
        .await?;
    Ok((response.get_ref().hash, response.get_ref().compact_revision))
}

/// Enables authentication for a moment, which begins a backup. Only the live store asks for a user.
async fn begin_next_backup(scene: &Scene) -> Result<()> {
    scene.begin_backup(2).await?;

    let file = snapshot_path(&scene.backups, 2)?;
    let (mut process, mut past) = scene.serve(&file, "-w=simple").await?;
    revision_of(&mut past).await?;
    process.kill()?;
    let plan = "undelete --prefix=/a/ --user=root:root";
    ensure!(scene.command(plan, &file)?.output()?.status.success());
    scene.expect_error("undelete --prefix=/a/", &file, "--user")?;

    let member = &scene.cluster.members()[0];
    etcdctl(member, &["--user=root:root", "auth", "disable"])
}

/// Compares the served past and the listed versions with the live store, around a compaction.
async fn compare_with_live_store(target: Target, hashes: usize) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed());
    let mut scene = Scene::start(target).await?;
    let mut observed = Observed::default();
    observed
        .add_changes(&scene, hashes / 2, &mut random)
        .await?;
    // The revision at which a store compacts has two hashes, so that one is not compared.
    let compacted = scene.put("unwatched", "").await?;
    scene.archive().await?;
    let mut clients = scene.clients().await?;
    clients.kv.compact(physical_compaction(compacted)).await?;
    scene.archive().await?;
    observed
        .add_changes(&scene, hashes / 2, &mut random)
        .await?;

    if target != Target::Etcd {
        begin_next_backup(&scene).await?;
        observed.add_changes(&scene, 1, &mut random).await?;
    }
    let newest = scene.archive().await?;

    for (revision, expected) in &observed.hashes {
        let flag = format!("--until-revision={revision}");
        let (mut process, mut past) = scene.serve(&scene.backups, &flag).await?;
        ensure!(revision_of(&mut past).await? == *revision);
        let served = hash(&mut past, 0).await?;
        ensure!(
            served == *expected,
            "{revision}: {served:?}, not {expected:?}"
        );
        drop(past);
        process.signal(Signal::TERM)?;
        ensure!(process.wait(WAIT).await? == Exit::Code(0));
    }
    for key in KEYS {
        let listed = scene.history(&format!("--key={key} --value --limit=9999 --since=1d"))?;
        let summary = |it: &Value| json!([it["revision"], it["event"], it["value"]]);
        let listed = Vec::from_iter(listed.iter().map(summary));
        ensure!(listed == observed.versions(key), "{key}: {listed:?}");
    }

    let without_values = scene.output("history --key=/a/0")?;
    ensure!(!without_values.contains("last"), "{without_values}");
    ensure!(scene.revision().await? == newest && scene.copies()?.is_empty());

    if target != Target::Etcd {
        // The newest backup alone would hide that earlier changes are missing.
        flip_byte(&snapshot_path(&scene.backups, 1)?, 9000)?;
        let line = "history --deleted --since=1d";
        scene.expect_error(line, &scene.backups, "a later --since")?;
        ensure!(
            scene
                .history("--deleted --since=2999-01-01T00:00:00Z")?
                .is_empty()
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_past_has_the_hashes_and_the_changes_of_the_live_store() -> Result<()> {
    compare_with_live_store(METASTORE, 2).await?;
    compare_with_live_store(Target::Etcd, 2).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "serves 200 states: make soak"]
async fn soak_a_hundred_random_revisions_have_the_hashes_of_the_live_store() -> Result<()> {
    compare_with_live_store(METASTORE, 100).await?;
    compare_with_live_store(Target::Etcd, 100).await
}

/// Returns the first file of changes that has a text, and its position there.
fn find_text(backups: &Path, text: &str) -> Result<(PathBuf, usize)> {
    let changes = snapshot_path(backups, 1)?.with_extension("changes");
    let files = fs::read_dir(changes)?.flatten().map(|entry| entry.path());
    let found = files.filter_map(|path| {
        let position = memchr::memmem::find(&fs::read(&path).ok()?, text.as_bytes())?;
        Some((path, position))
    });
    found.min().context("no file has the text")
}

fn flip_byte(path: &Path, position: usize) -> Result<()> {
    let mut bytes = fs::read(path)?;
    bytes[position] ^= 1;
    Ok(fs::write(path, bytes)?)
}

async fn damage_backups(target: Target) -> Result<()> {
    let mut scene = Scene::start(target).await?;
    for value in ["first secret", "second secret", "third secret"] {
        scene.put("/key", value).await?;
        scene.archive().await?;
    }
    scene.stop_backups().await?;
    let time_in_gap = OffsetDateTime::now_utc().format(&Rfc3339)?;
    scene.start_backups().await?;
    let newest = scene.archive().await?;

    let expect_errors = |source: &Path, flags: &str, text: &str| {
        for command in [
            "history --key=/key --value",
            "snapshot serve",
            "undelete --prefix=/ --yes",
        ] {
            scene.expect_error(&format!("{command}{flags}"), source, text)?;
        }
        anyhow::Ok(())
    };
    let copy = |name: &str| {
        let copy = scene.cluster.directory().join(name);
        // A file that is being written can vanish.
        Command::new("cp")
            .arg("-r")
            .args([&scene.backups, &copy])
            .status()?;
        anyhow::Ok(copy)
    };

    let flipped = copy("flipped")?;
    let (file, position) = find_text(&flipped, "second secret")?;
    flip_byte(&file, position)?;
    expect_errors(&flipped, "", "is corrupt")?;

    let bad_snapshot = copy("bad-snapshot")?;
    flip_byte(&snapshot_path(&bad_snapshot, 1)?, 9000)?;
    expect_errors(&bad_snapshot, "", "is damaged")?;

    let missing = copy("missing")?;
    fs::remove_file(find_text(&missing, "second secret")?.0)?;
    expect_errors(&missing, "", "are missing")?;

    let flags = format!(" --until-time={time_in_gap}");
    expect_errors(&scene.backups, &flags, "no archiver has confirmed")?;

    let other = Cluster::start(&Spec::new(METASTORE, 1)).await?;
    let changes = snapshot_path(&scene.backups, 1)?.with_extension("changes");
    let flags = format!(" --changes={}", changes.display());
    expect_errors(&back_up(&other, "other").await?, &flags, "another history")?;

    ensure!(scene.history("--key=/key")?.len() == 3 && scene.revision().await? == newest);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_backups_give_an_error_and_no_value() -> Result<()> {
    damage_backups(METASTORE).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "repeats a case with etcd: make soak"]
async fn soak_damaged_backups_of_etcd_give_an_error_and_no_value() -> Result<()> {
    damage_backups(Target::Etcd).await
}
