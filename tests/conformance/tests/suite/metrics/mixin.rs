//! Compares the alert rules and dashboards of the etcd project with the metrics of a member.

use std::fs;

use anyhow::{Context, Result, ensure};
use metastore_conformance::{Setup, check_with};
use metastore_harness::{eventually, reference_binary};

use super::load;
use super::page::Page;

/// A metric of Prometheus itself: whether the member was reachable.
const OF_PROMETHEUS: &str = "up";

#[test]
fn all_metrics_in_the_alert_rules_and_dashboards_of_etcd_exist() -> Result<()> {
    let selectors = fs::read_to_string(reference_binary("mixin.txt")?)?;
    let selectors: Vec<&str> = selectors
        .lines()
        .filter(|selector| *selector != OF_PROMETHEUS)
        .collect();
    ensure!(selectors.len() > 20, "a list of {}", selectors.len());
    let setup = Setup::three().leader().flags(&["--metrics=extensive"]);
    check_with(&setup, async |t| {
        let _watching = load::run(t).await?;
        // Metrics of failures between members appear after the first failure.
        let stopped = (t.index() + 1) % 3;
        t.cluster().await.member(stopped).stop().await?;
        let mut missing = selectors.clone();
        let result = eventually("a member should show them all", async || {
            let page = Page::get(t).await?;
            missing.retain(|selector| !page.has_series(selector));
            Ok(missing.is_empty())
        });
        let result = result.await;
        result.with_context(|| format!("not found: {missing:#?}"))
    })
}
