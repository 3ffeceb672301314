//! Deletions are found in the backups, and a second apiserver shows the state before them.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{DEFINITIONS, SECRETS, WIDGETS, config_map, secret};
use metastore_apiserver_tests::{ApiServer, Fixture, Setup, check, define_widgets};
use metastore_harness::{Process, metastore_binary, retry};
use serde_json::{Value, json};

const WAIT: Duration = Duration::from_secs(120);
const SHOP: &str = "/api/v1/namespaces/shop";
const MERGE: &str = "merge";

fn command(arguments: &[&str], directory: &Path) -> Result<Command> {
    let mut command = Command::new(metastore_binary()?);
    command
        .args(arguments)
        .current_dir(directory)
        .env("TMPDIR", directory);
    Ok(command)
}

/// Creates objects, of which two have a finalizer. Returns the paths of all.
async fn create_objects(fixture: &Fixture) -> Result<Vec<String>> {
    let api = &fixture.api;
    let namespace = json!({"metadata": {"name": "shop"}});
    api.create("/api/v1/namespaces", &namespace).await?;
    api.create(&format!("{SHOP}/configmaps"), &config_map("c", "x"))
        .await?;
    api.create(SECRETS, &secret("single", "x")).await?;
    define_widgets(api).await?;

    let held = [format!("{SHOP}/configmaps/c"), format!("{WIDGETS}/first")];
    let finalizer = json!({"metadata": {"finalizers": ["lab.metastore.io/hold"]}});
    for path in &held {
        api.patch(path, MERGE, &finalizer).await?;
    }
    let others = [
        format!("{SECRETS}/single"),
        format!("{DEFINITIONS}/widgets.lab.metastore.io"),
        SHOP.to_owned(),
    ];
    Ok([&others[..], &held[..]].concat())
}

/// Returns the bursts once the backups have all three.
async fn wait_for_bursts(directory: &Path) -> Result<Vec<Value>> {
    let arguments = [
        "history",
        "backups",
        "--deleted",
        "-w=json",
        "--reserve-bytes=0",
    ];
    let expected = json!([
        ["objects", "default", {"secrets": 1}],
        ["namespace", "shop", {"namespaces": 1, "configmaps": 1}],
        ["customresourcedefinition", "widgets.lab.metastore.io",
            {"customresourcedefinitions.apiextensions.k8s.io": 1, "widgets.lab.metastore.io": 1}],
    ]);
    retry(WAIT, async || {
        let output = command(&arguments, directory)?.output()?;
        ensure!(output.status.success(), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout)?;
        let bursts = report["items"].as_array().context("no items")?;
        let summary = |it: &Value| json!([it["kind"], it["name"], it["resources"]]);
        ensure!(
            Value::from_iter(bursts.iter().map(summary)) == expected,
            "{report}"
        );
        ensure!(
            bursts.iter().all(|it| it["unreadable"] == json!({})),
            "{report}"
        );
        Ok(bursts.clone())
    })
    .await
}

#[test]
fn the_revision_of_a_deletion_has_its_objects_without_marks() -> Result<()> {
    let setup = Setup::single().flags(&["--feature-gates=CBORServingAndStorage=true"]);
    check(&setup, async |fixture: &mut Fixture| {
        let directory = fixture.cluster.directory();
        let log = directory.join("commands.log");
        let url = fixture.cluster.members()[0].client_url();
        let flags = [
            "backup",
            "--into=backups",
            "--backup-reserve-bytes=512Mi",
            "--from",
            url,
        ];
        let _backups = Process::spawn("backup", &mut command(&flags, directory)?, &log)?;
        retry(WAIT, async || {
            let output = command(&["snapshot", "status", "backups"], directory)?.output()?;
            ensure!(output.status.success(), "{output:?}");
            Ok(())
        })
        .await?;

        let paths = create_objects(fixture).await?;
        let [secret, definition, namespace, config_map, widget] = &paths[..] else {
            anyhow::bail!("{paths:?}");
        };
        let mut originals = serde_json::Map::new();
        for path in &paths {
            originals.insert(path.clone(), fixture.api.get(path).await?);
        }
        // No controller runs that would empty the namespace.
        for path in [secret, namespace, config_map, definition] {
            fixture.api.delete(path).await?;
        }

        let deleted = [
            vec![secret],
            vec![namespace, config_map],
            vec![definition, widget],
        ];
        for (burst, paths) in wait_for_bursts(directory).await?.iter().zip(deleted) {
            let revision = format!("--until-revision={}", burst["goBackTo"]);
            let flags = [
                "snapshot",
                "serve",
                "backups",
                "--reserve-bytes=0",
                &revision,
            ];
            let mut served = Process::spawn("serve", &mut command(&flags, directory)?, &log)?;
            let mut options = fixture.options();
            options.stores = vec![
                served
                    .wait_for_line(|it| it.starts_with("unix://"), WAIT)
                    .await?,
            ];
            let second = ApiServer::start(options).await?;
            let past = second.client().await?;
            for path in paths {
                let object = retry(WAIT, async || past.get(path).await).await?;
                ensure!(
                    object == originals[path],
                    "{object} is not {}",
                    originals[path]
                );
            }
        }
        Ok(())
    })
}
