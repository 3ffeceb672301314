//! Compares the metrics that the crates declare with the documentation.

use metastore_api::ClientApi;
use metastore_metrics::Collect;

use crate::fixture::{TestServer, api_options};

/// Includes the metrics that appear only after their first use.
#[tokio::test]
async fn the_documentation_lists_each_metric_once_with_type_and_labels() {
    let server = TestServer::start().await;
    let api = ClientApi::new(server.node.clone(), api_options());
    let mut declared = Vec::new();
    for mut family in api.scrape().families {
        family.labels.sort_unstable();
        let kind = format!("{:?}", family.kind).to_lowercase();
        declared.push([family.name.to_owned(), kind, family.labels.join(", ")]);
    }
    let document = include_str!("../../../../docs/en/metrics.md");
    for row in document.lines().filter(|line| line.starts_with("| `")) {
        let row = row.replace(['`', '†', '‡'], "");
        let cells: Vec<_> = row.trim_matches('|').split('|').map(str::trim).collect();
        // The table of etcd's metrics that MetaStore lacks has only two columns.
        if let [name, kind, labels, _meaning] = cells[..] {
            let index = declared.iter().position(|row| *row == [name, kind, labels]);
            declared.remove(index.unwrap_or_else(|| panic!("not declared: {row}")));
        }
    }
    assert!(declared.is_empty(), "not documented: {declared:?}");
}
