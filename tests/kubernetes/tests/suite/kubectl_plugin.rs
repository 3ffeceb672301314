//! `kubectl metastore` shows a cluster, executes requests and reports their results.

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, claim, get, kubectl, plugin};
use serde_json::{Value, json};

use crate::TIMEOUT;

/// Checks that the output of the plugin contains a text.
fn expect_output(arguments: &[&str], expected: &str) -> Result<()> {
    let output = plugin(arguments)?;
    ensure!(output.contains(expected), "{arguments:?} says: {output}");
    Ok(())
}

fn expect_error(arguments: &[&str], expected: &str) -> Result<()> {
    let error = plugin(arguments).err();
    let error = error.with_context(|| format!("{arguments:?} was done"))?;
    ensure!(error.to_string().contains(expected), "{error}");
    Ok(())
}

/// Checks that a table has one line for a cluster, with the value of its condition `FaultTolerant`.
fn expect_one_line(table: &str, name: &str) -> Result<()> {
    let column = table.find("FAULT-TOLERANT   BACKUP-HEALTHY");
    let column = column.with_context(|| format!("columns are missing: {table}"))?;
    let lines: Vec<_> = table.lines().filter(|line| line.contains(name)).collect();
    ensure!(lines.len() == 1, "{table}");

    let value = lines[0].get(column..).unwrap_or_default();
    ensure!(
        value.starts_with("True") || value.starts_with("False"),
        "{table}"
    );
    Ok(())
}

#[test]
fn the_plugin_creates_tasks_and_reports_their_progress() -> Result<()> {
    claim("plugin")?;
    let cluster = Cluster::start("handled", json!({ "rollout": { "supervised": true } }))?;
    let name = cluster.name();
    for line in ["cluster        handled\n", "\nhandled-2 ", "\nAvailable "] {
        expect_output(&["status", name], line)?;
    }
    let node = get("pod/handled-0")?["spec"]["nodeName"].take();
    expect_output(&["status", name], node.as_str().context("no node")?)?;
    expect_output(&["status", name], "\ncertificates   8 are valid\n")?;
    expect_one_line(&plugin(&["status", "-A"])?, name)?;
    expect_one_line(&kubectl(&["get", "metastoreclusters"])?, name)?;
    let status: Value = serde_json::from_str(&plugin(&["status", name, "-o", "json"])?)?;
    ensure!(status["members"][0]["node"] == node, "{status}");
    let all: Vec<Value> = serde_json::from_str(&plugin(&["status", "-A", "-o", "json"])?)?;
    ensure!(all.iter().any(|status| status["name"] == name), "{all:?}");

    let writer = cluster.write()?;
    let next = cluster.member(cluster.follower()?);
    expect_output(
        &["move-leader", name, &next],
        &format!("{next} is the leader"),
    )?;
    expect_output(&["defrag", name, "--member", &next], "are defragmented")?;
    cluster.etcdctl(&["put", "greeting", "hello"])?;
    expect_output(&["compact", name, "--keep", "0"], "is compacted")?;
    let destination = "claim://plugin/handled";
    expect_output(
        &["backup", name, "--to", destination],
        &format!("{destination}/{name}-"),
    )?;

    cluster.change(&json!({ "extraArgs": { "max-txn-ops": "256" } }))?;
    cluster.wait_for_reason("Progressing", "WaitingForProceed", TIMEOUT)?;
    expect_output(&["proceed", name], "annotated")?;
    cluster.wait_until_settled(3, TIMEOUT)?;
    writer.finish()?;

    expect_error(&["proceed", name], "does not wait for approval")?;
    expect_error(&["replace", name, "7"], "is no member")?;
    expect_error(
        &["recover", name, "2"],
        "enough members have data for a quorum",
    )?;
    expect_error(&["restore", name, "monday"], "--yes")?;
    expect_error(&["status", "missing"], "not found")
}
