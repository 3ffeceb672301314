//! Compares the tables in the documentation with the metrics of a member.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, ensure};
use metastore_conformance::{Session, runtime, targets};
use metastore_harness::{Cluster, Spec, Target, eventually};
use tokio::sync::Mutex;

use super::ABSENT;
use super::load;
use super::page::{Family, Page};

const DOCUMENTS: [(&str, &str); 2] = [
    (
        "docs/en/metrics.md",
        include_str!("../../../../../docs/en/metrics.md"),
    ),
    (
        "docs/zh/metrics.md",
        include_str!("../../../../../docs/zh/metrics.md"),
    ),
];

/// Marks a metric that appears after its first use.
const LATER: &str = "\u{2020}";
/// Marks a metric that only members of a cluster have.
const OF_PEERS: &str = "\u{2021}";

#[derive(Debug, PartialEq, Eq)]
struct Row {
    mark: String,
    metric_type: String,
    labels: String,
}

/// Returns the rows of a document's tables whose first cell contains a metric, with its mark, type and labels.
fn rows(document: &str) -> Result<BTreeMap<&str, Row>> {
    let mut rows = BTreeMap::new();
    for line in document.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        let [first, metric_type, labels, _description] = cells[..] else {
            continue;
        };
        let (name, mark) = first
            .trim_start_matches('`')
            .split_once('`')
            .unwrap_or((first, ""));
        let row = Row {
            mark: mark.trim().to_owned(),
            metric_type: metric_type.to_owned(),
            labels: labels.replace(['`', ','], ""),
        };
        ensure!(rows.insert(name, row).is_none(), "{name} is listed twice");
    }
    Ok(rows)
}

fn type_and_labels(family: &Family) -> (String, String) {
    let labels = family.labels.iter().filter(|label| *label != "le");
    let labels: Vec<&str> = labels.map(String::as_str).collect();
    (family.kind.clone(), labels.join(" "))
}

fn compare(
    document: &str,
    text: &str,
    page: &Page,
    size: usize,
    differences: &mut Vec<String>,
) -> Result<()> {
    let rows = rows(text)?;
    let families = page.families();
    for (name, family) in &families {
        let actual = type_and_labels(family);
        match rows.get(name.as_str()) {
            None => differences.push(format!("{document} lacks {name}: {actual:?}")),
            Some(row) if (&row.metric_type, &row.labels) != (&actual.0, &actual.1) => {
                differences.push(format!(
                    "{document} has {name} as {row:?}, it is {actual:?}"
                ));
            }
            Some(_) => {}
        }
    }
    for (name, row) in rows {
        let expected = match row.mark.as_str() {
            "" => true,
            OF_PEERS => size > 1,
            LATER => false,
            mark => {
                differences.push(format!("{document} marks {name} with {mark:?}"));
                false
            }
        };
        if expected && !families.contains_key(name) {
            differences.push(format!("{document} has {name}, which is not shown"));
        }
    }
    Ok(())
}

#[test]
fn the_documents_list_all_metrics_of_a_member() -> Result<()> {
    for target in targets()?
        .into_iter()
        .filter(|target| *target != Target::Etcd)
    {
        // Some metrics exist only with peers.
        for size in [1, 3] {
            runtime()?.block_on(compare_cluster(target, size))?;
        }
    }
    Ok(())
}

async fn compare_cluster(target: Target, size: usize) -> Result<()> {
    let spec = Spec::new(target, size).with_flags(["--metrics=extensive"]);
    let cluster = Arc::new(Mutex::new(Cluster::start(&spec).await?));
    let t = Session::open(cluster, 0).await?;
    let _watching = load::run(&t).await?;
    let round_trip_metric = "etcd_network_peer_round_trip_time_seconds";
    eventually("members should be timed", async || {
        Ok(size == 1 || Page::get(&t).await?.value(round_trip_metric, "") > 0.0)
    })
    .await?;
    let page = Page::get(&t).await?;
    let mut differences = Vec::new();
    for (document, text) in DOCUMENTS {
        compare(document, text, &page, size, &mut differences)?;
    }
    ensure!(
        differences.is_empty(),
        "{target} with {size} member(s):\n{}",
        differences.join("\n")
    );
    Ok(())
}

#[test]
fn the_documents_name_the_missing_metrics() {
    for (document, text) in DOCUMENTS {
        for (name, reason) in ABSENT {
            assert!(
                text.contains(name),
                "{document} should name {name}: {reason}"
            );
        }
    }
}

#[test]
fn both_documents_have_the_same_tables() -> Result<()> {
    let [(_, english), (_, chinese)] = DOCUMENTS;
    assert_eq!(rows(english)?, rows(chinese)?);
    Ok(())
}
