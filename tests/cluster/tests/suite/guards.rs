//! Runs every cell of the table in `docs/*/guards.md` (`docs/decisions/0092-one-table-of-guards.md`).
//!
//! The page is the only place that says what is expected. `table` has its rows and columns,
//! `setups` starts the listeners of each column, and `probes` observes each row at a listener.
//! `completeness` finds flags and listeners of the server that the table lacks.

mod completeness;
mod configuration;
mod incomplete_requests;
mod probes;
mod setups;
mod table;

use anyhow::{Result, ensure};

use configuration::{Configuration, Variant};
use probes::Observation;
use table::{Cell, Column, Guard, Table};

/// Returns what the listeners of a column have in common. One that lacks the service has no say.
fn find_cell(observations: &[&Observation]) -> Option<Cell> {
    let mut cells = Vec::from_iter(observations.iter().map(|observed| observed.cell));
    cells.sort();
    cells.dedup();
    match cells[..] {
        [cell] | [cell, Cell::Absent] => Some(cell),
        _ => None,
    }
}

async fn compare_with_the_manual(variant: Variant) -> Result<()> {
    let table = Table::read()?;
    let observations = setups::observe_all(&Configuration::new(variant)?).await?;

    let mut differences = Vec::new();
    for guard in Guard::ALL.into_iter().filter(|guard| variant.has(*guard)) {
        for column in Column::ALL {
            let is_of_cell =
                |observed: &&Observation| observed.guard == guard && observed.column == column;
            let actual = Vec::from_iter(observations.iter().filter(is_of_cell));
            let expected = table.cell(guard, column);
            if find_cell(&actual) != Some(expected) {
                let actual = Vec::from_iter(actual.iter().map(|one| (one.listener, one.cell)));
                differences.push(format!(
                    "{guard:?} at {column:?}: the manual says {expected:?}, but found {actual:?}"
                ));
            }
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_port_has_the_guards_that_the_manual_lists() -> Result<()> {
    compare_with_the_manual(Variant::First).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "repeats parts of another case, and waits for timeouts; part of `make soak`"]
async fn soak_each_port_has_them_with_the_other_flags_and_its_timeouts() -> Result<()> {
    compare_with_the_manual(Variant::Second).await
}
