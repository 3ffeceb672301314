//! `kubectl metastore status`: prints what the operator has written into the status of clusters.
//!
//! The output is a `page` for each cluster, an `overview` of all namespaces with one line for each
//! cluster, or JSON.

mod format;
mod overview;
mod page;
mod repetition;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use metastore_crd::MetaStoreCluster;
use serde_json::{Value, json};

use crate::kubernetes::{KubeClient, api_error_message};
use crate::operator::warn_if_unobserved;
use crate::output::print_line;
use overview::format_overview;
use page::format_cluster;

#[derive(clap::Args)]
pub(crate) struct StatusArgs {
    /// Name of the cluster; all clusters of the namespace if absent.
    cluster: Option<String>,
    /// Show the clusters of all namespaces, one line for each.
    #[arg(short = 'A', long, conflicts_with = "cluster")]
    all_namespaces: bool,
    /// Output format. JSON has the name, the namespace and the fields of the status; without a name
    /// it is an array.
    #[arg(short, long, value_name = "FORMAT", value_parser = ["table", "json"], default_value = "table")]
    output: String,
}

pub(crate) async fn print_status(kubernetes: &KubeClient, args: &StatusArgs) -> anyhow::Result<()> {
    let mut clusters = match &args.cluster {
        Some(name) => vec![kubernetes.cluster(name).await?],
        None => list_clusters(kubernetes, args.all_namespaces).await?,
    };
    sort(&mut clusters);
    clusters.iter().for_each(warn_if_unobserved);

    if args.output == "json" {
        let all: Value = clusters.iter().map(to_json).collect();
        let value = if args.cluster.is_some() {
            &all[0]
        } else {
            &all
        };
        return Ok(print_line(&format!("{value:#}"))?);
    }

    if args.all_namespaces && !clusters.is_empty() {
        return Ok(print_line(format_overview(&clusters).trim_end())?);
    }
    for cluster in &clusters {
        print_line(&format_cluster(cluster, Timestamp::now()))?;
    }
    Ok(())
}

async fn list_clusters(
    kubernetes: &KubeClient,
    all_namespaces: bool,
) -> anyhow::Result<Vec<MetaStoreCluster>> {
    let (api, scope) = if all_namespaces {
        (kubernetes.all_namespaces(), "any namespace".to_owned())
    } else {
        (
            kubernetes.api(),
            format!("the namespace {}", kubernetes.namespace),
        )
    };
    let list = api.list(&ListParams::default()).await;
    let clusters = list.map_err(api_error_message)?.items;
    if clusters.is_empty() {
        eprintln!("no cluster in {scope}");
    }
    Ok(clusters)
}

/// Sorts clusters and their members by name. That puts the members in the order of their ordinals,
/// because an ordinal has only one digit.
fn sort(clusters: &mut [MetaStoreCluster]) {
    clusters.sort_by_key(|cluster| (cluster.namespace(), cluster.name_any()));
    for status in clusters.iter_mut().flat_map(|cluster| &mut cluster.status) {
        status.members.sort_by_key(|member| member.name.clone());
    }
}

/// Returns the fields of a cluster's status, together with its name and namespace.
fn to_json(cluster: &MetaStoreCluster) -> Value {
    let mut value = json!(cluster.status);
    value["name"] = json!(cluster.name_any());
    value["namespace"] = json!(cluster.namespace());
    value
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[test]
    fn the_json_of_a_cluster_that_was_never_reconciled_has_its_name() {
        assert_eq!(to_json(&cluster(Value::Null))["name"], "orders");
    }

    #[test]
    fn members_are_sorted_by_name() {
        let members = json!([{ "name": "orders-1" }, { "name": "orders-0" }]);
        let mut clusters = [cluster(json!({ "members": members }))];
        sort(&mut clusters);
        assert_eq!(to_json(&clusters[0])["members"][0]["name"], "orders-0");
    }
}
