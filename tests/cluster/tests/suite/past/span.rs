//! `metastore history` reads only recent backups by default, and says so.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use metastore_harness::requests::delete;
use metastore_harness::{eventually, metastore_binary};
use serde_json::{Value, json};

use super::scene::{METASTORE, Scene};

/// Returns the report and the messages of `metastore history --deleted`.
fn search(scene: &Scene, flag: &str) -> Result<(Value, String)> {
    let line = format!("history --deleted -w json {flag}");
    let output = scene.command(&line, &scene.backups)?.output()?;
    ensure!(output.status.success(), "{output:?}");
    let report = serde_json::from_slice(&output.stdout)?;
    Ok((report, String::from_utf8(output.stderr)?))
}

fn revisions_to_go_back_to(report: &Value) -> Value {
    let bursts = report["items"].as_array().into_iter().flatten();
    bursts.map(|burst| burst["goBackTo"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_span_has_two_backups_and_names_the_way_to_the_others() -> Result<()> {
    let scene = Scene::start(METASTORE).await?;
    let mut kv = scene.clients().await?.kv;
    let before_old = scene.put("/old/key", "").await?;
    kv.delete_range(delete("/old/key")).await?;
    scene.begin_backup(2).await?;
    scene.begin_backup(3).await?;
    let before_recent = scene.put("/recent/key", "").await?;
    kv.delete_range(delete("/recent/key")).await?;
    scene.begin_backup(4).await?;
    // A backup gets its last changes just after the next one has its snapshot.
    eventually("the third backup lacks its last changes", async || {
        let (_, messages) = search(&scene, "--prefix=/")?;
        Ok(!messages.contains("no archive has"))
    })
    .await?;

    // Only the snapshot of the third backup shows the old deletion.
    let (report, messages) = search(&scene, "--prefix=/")?;
    ensure!(
        revisions_to_go_back_to(&report) == json!([null, before_recent]),
        "{report}"
    );
    ensure!(report["searched"]["olderBackups"] == 2, "{report}");
    ensure!(
        messages.matches("reading the backup").count() == 2,
        "{messages}"
    );

    let (_, messages) = search(&scene, "--prefix=/none/")?;
    let span = messages.lines().last().unwrap_or_default();
    ensure!(
        span.starts_with("searched the changes from 2"),
        "{messages}"
    );
    ensure!(
        span.contains("earlier ones were NOT searched"),
        "{messages}"
    );

    let (_, oldest_time) = span.rsplit_once("--since ").context("no advice")?;
    let (report, messages) = search(&scene, &format!("--since={oldest_time}"))?;
    ensure!(
        revisions_to_go_back_to(&report) == json!([before_old, before_recent]),
        "{report}"
    );
    ensure!(!messages.contains("NOT searched"), "{messages}");

    let (_, messages) = search(&scene, "--since=2999-01-01T00:00:00Z")?;
    ensure!(messages.contains("searched NOTHING"), "{messages}");
    Ok(())
}

#[test]
fn backups_that_the_user_may_not_read_are_not_called_missing() -> Result<()> {
    let backups = tempfile::tempdir()?;
    fs::set_permissions(&backups, Permissions::from_mode(0o000))?;
    let mut command = Command::new("env");
    if rustix::process::geteuid().is_root() {
        // Without a mapping of its user, root has no privileges for files.
        command.args(["unshare", "--user"]);
    }
    command
        .arg(metastore_binary()?)
        .args(["history", "--deleted"]);
    let output = command.arg(backups.path()).output();
    fs::set_permissions(&backups, Permissions::from_mode(0o700))?;

    let message = String::from_utf8(output?.stderr)?;
    ensure!(
        message.contains("denied (os error 13); run the command as the owner"),
        "{message}"
    );
    Ok(())
}
