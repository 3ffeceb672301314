//! The commands of each page about the operator work, and print what the page shows.

use anyhow::Result;
use metastore_kubernetes_tests::{UninstalledChart, run_pages};

#[test]
#[ignore = "needs the lab's node: the pages use fixed namespaces and a fixed port"]
fn the_commands_of_the_pages_work() -> Result<()> {
    // The pages install an operator with its CRDs.
    let _uninstalled_chart = UninstalledChart::uninstall()?;
    run_pages()
}
