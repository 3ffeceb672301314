//! Members that discover each other by DNS or in a registry, with the records and keys of etcd.

mod dns;
mod registry;

use std::time::Duration;

use anyhow::{Context, Result};
use metastore_conformance::{expect, targets};
use metastore_harness::{Cluster, Exit, Process, Spec, Target, cluster_id, member_id};
use metastore_proto::etcdserverpb::MemberListRequest;

/// Longer than the timeout of a member.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns etcd and the targets that are compared with it.
fn all_targets() -> Result<Vec<Target>> {
    Ok([vec![Target::Etcd], targets()?].concat())
}

/// Prepares members without `--initial-cluster`.
fn prepare_members(spec: &Spec) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(spec)?;
    for index in 0..spec.size {
        let flags = cluster.member(index).flags_mut();
        flags.retain(|flag| !flag.to_string_lossy().starts_with("--initial-cluster="));
    }
    Ok(cluster)
}

/// Checks that each member lists all members with their names and URLs, and that the cluster has the corresponding id.
async fn check_membership(cluster: &Cluster, urls: &[String], token: &str) -> Result<()> {
    let ids: Vec<u64> = urls.iter().map(|url| member_id(&[url], token)).collect();
    let mut expected: Vec<_> = urls
        .iter()
        .zip(&ids)
        .enumerate()
        .map(|(index, (url, id))| (*id, format!("m{}", index + 1), vec![url.clone()]))
        .collect();
    expected.sort();
    for index in 0..urls.len() {
        let mut client = cluster.clients(index).await?.cluster;
        let request = MemberListRequest { linearizable: true };
        let response = client.member_list(request).await?.into_inner();
        let mut actual: Vec<_> = response
            .members
            .into_iter()
            .map(|member| (member.id, member.name, member.peer_urls))
            .collect();
        actual.sort();
        expect("members", &actual, &expected)?;
        let header = response.header.context("a header")?;
        expect("cluster", header.cluster_id, cluster_id(&ids))?;
    }
    Ok(())
}

/// Waits until the process exits. Returns its exit and the logged errors.
async fn exit_and_errors(process: &mut Process) -> Result<(Exit, Vec<String>)> {
    let exit = process.wait(TIMEOUT).await?;
    let lines = process.lines();
    let fatal_messages = [
        "failed to verify flags",
        "\"discovery failed\"",
        "failed to bootstrap",
    ];
    let errors = lines
        .iter()
        .filter(|line| fatal_messages.iter().any(|text| line.contains(text)));
    let errors = errors.filter_map(|line| line.split("\"error\":\"").nth(1));
    // etcd adds a stack trace to a fatal line.
    let errors = errors.map(|error| error.split("\",\"stacktrace\"").next().unwrap_or(error));
    let errors = errors.map(|error| error.strip_suffix("\"}").unwrap_or(error).to_owned());
    Ok((exit, errors.collect()))
}
