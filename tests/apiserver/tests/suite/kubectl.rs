//! kubectl commands of users.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, config_map, definition, items, pod, widget};
use metastore_apiserver_tests::{Kubectl, Setup, check, create_config_maps};
use metastore_harness::retry;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

#[test]
fn apply_get_change_and_delete() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let kubectl = fixture.apiserver.kubectl()?;
        let objects = [config_map("a", "1"), config_map("b", "1"), pod("p")];
        let manifest = objects.map(|object| object.to_string()).join("\n---\n");
        let output = kubectl.with_input(&["apply", "-f", "-"], &manifest).await?;
        ensure!(output.contains("configmap/a created"), "{output}");
        let output = kubectl.with_input(&["apply", "-f", "-"], &manifest).await?;
        ensure!(output.contains("configmap/a unchanged"), "{output}");
        let changed = config_map("a", "2").to_string();
        let diff = kubectl
            .try_with_input(&["diff", "-f", "-"], &changed)
            .await?;
        ensure!(diff.stdout.contains("+  datum: \"2\""), "{diff:?}");
        let output = kubectl.with_input(&["apply", "-f", "-"], &changed).await?;
        ensure!(output.contains("configmap/a configured"), "{output}");
        let output = kubectl
            .with_input(
                &["apply", "--server-side", "--force-conflicts", "-f", "-"],
                &config_map("a", "3").to_string(),
            )
            .await?;
        ensure!(output.contains("serverside-applied"), "{output}");
        ensure!(
            kubectl.json(&["get", "configmap", "a"]).await?["data"]["datum"] == "3",
            "applied"
        );
        kubectl
            .run(&["patch", "configmap", "a", "-p", r#"{"data":{"datum":"4"}}"#])
            .await?;
        kubectl
            .run(&["annotate", "configmap", "a", "note=x"])
            .await?;
        kubectl
            .run(&["label", "configmap", "a", "b", "tier=one"])
            .await?;
        let list = kubectl
            .json(&["get", "configmap", "-l", "tier=one"])
            .await?;
        ensure!(items(&list)?.len() == 2, "{list}");
        let updated = kubectl.json(&["get", "configmap", "a"]).await?;
        ensure!(updated["data"]["datum"] == "4", "{updated}");
        let output = kubectl.run(&["get", "pods"]).await?;
        ensure!(output.contains("Pending"), "{output}");
        let output = kubectl.run(&["describe", "configmap", "a"]).await?;
        ensure!(
            output.contains("note: x") || output.contains("note=x"),
            "{output}"
        );
        Ok(())
    })
}

#[test]
fn namespaces_and_deletes() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let kubectl = fixture.apiserver.kubectl()?;
        let mut labelled = config_map("a", "1");
        labelled["metadata"]["labels"]["tier"] = json!("one");
        let manifest = format!("{labelled}\n---\n{}", pod("p"));
        kubectl
            .with_input(&["create", "-f", "-"], &manifest)
            .await?;
        kubectl.run(&["create", "namespace", "other"]).await?;
        kubectl
            .with_input(
                &["create", "-n", "other", "-f", "-"],
                &config_map("a", "x").to_string(),
            )
            .await?;
        let list = kubectl
            .json(&["get", "configmap", "-A", "--field-selector=metadata.name=a"])
            .await?;
        ensure!(items(&list)?.len() == 2, "{list}");
        kubectl.run(&["delete", "pod", "p", "--now"]).await?;
        kubectl
            .run(&["delete", "configmap", "-l", "tier=one"])
            .await?;
        let result = kubectl
            .try_with_input(&["get", "configmap", "a"], "")
            .await?;
        ensure!(
            !result.succeeded && result.stderr.contains("NotFound"),
            "{result:?}"
        );
        Ok(())
    })
}

#[test]
fn custom_resources_and_pages() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let kubectl = fixture.apiserver.kubectl()?;
        kubectl
            .with_input(&["apply", "-f", "-"], &definition().to_string())
            .await?;
        kubectl
            .run(&[
                "wait",
                "--for=condition=Established",
                "--timeout=60s",
                "crd/widgets.lab.metastore.io",
            ])
            .await?;
        retry(Duration::from_secs(60), async || {
            let object = widget("w", "large").to_string();
            kubectl.with_input(&["apply", "-f", "-"], &object).await
        })
        .await?;
        let stored = kubectl.json(&["get", "widgets", "w"]).await?;
        ensure!(stored["spec"]["size"] == "large", "{stored}");
        let output = kubectl
            .run(&["api-resources", "--api-group=lab.metastore.io"])
            .await?;
        ensure!(output.contains("widgets"), "{output}");

        create_config_maps(&fixture.api, 1_200, "x").await?;
        let output = kubectl
            .run(&["get", "configmap", "--chunk-size=100", "-o", "name"])
            .await?;
        ensure!(
            output.lines().count() == 1_200,
            "{} lines",
            output.lines().count()
        );
        kubectl
            .run(&["delete", "configmap", "--all", "--wait=false"])
            .await?;
        let remaining = kubectl.run(&["get", "configmap", "-o", "name"]).await?;
        ensure!(remaining.is_empty(), "{remaining}");
        Ok(())
    })
}

async fn wait_for_datum(kubectl: &Kubectl) -> Result<String> {
    kubectl
        .run(&[
            "wait",
            "--for=jsonpath={.data.datum}=done",
            "--timeout=60s",
            "configmap/awaited",
        ])
        .await
}

#[test]
fn watches_and_waits() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let kubectl = fixture.apiserver.kubectl()?;
        fixture
            .api
            .create(CONFIG_MAPS, &config_map("before", "x"))
            .await?;
        let mut child = kubectl
            .command(&[
                "get",
                "configmap",
                "--watch",
                "--output-watch-events",
                "--no-headers",
            ])
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .context("starting kubectl")?;
        let mut lines = BufReader::new(child.stdout.take().context("its output")?).lines();
        let mut expect = async |kind: &str, name: &str| {
            let line = tokio::time::timeout(Duration::from_secs(60), lines.next_line())
                .await
                .with_context(|| format!("no {kind} of {name}"))??
                .context("kubectl has ended")?;
            let words: Vec<&str> = line.split_whitespace().collect();
            ensure!(
                words.starts_with(&[kind, name]),
                "{line:?} for {kind} {name}"
            );
            Ok(())
        };
        expect("ADDED", "before").await?;
        fixture
            .api
            .create(CONFIG_MAPS, &config_map("awaited", "x"))
            .await?;
        expect("ADDED", "awaited").await?;
        let patch = json!({"data": {"datum": "done"}});
        let path = format!("{CONFIG_MAPS}/awaited");
        let (wait_output, patch_result) = tokio::join!(
            wait_for_datum(&kubectl),
            fixture.api.patch(&path, "merge", &patch)
        );
        patch_result?;
        ensure!(wait_output?.contains("condition met"), "kubectl wait");
        expect("MODIFIED", "awaited").await?;
        fixture.api.delete(&path).await?;
        expect("DELETED", "awaited").await?;
        child.kill().await.context("ending kubectl")
    })
}
