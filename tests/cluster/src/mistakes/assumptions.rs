//! Keeps the page of assumptions and the generator equal.

use std::collections::BTreeSet;

use super::plan::{Plan, Scope};
use super::step::Step;

const PAGE: &str = include_str!("../../../../docs/assumptions.md");

/// Returns the last cell of each row in the tables of the page.
fn last_cells() -> Vec<&'static str> {
    let rows = PAGE.lines().filter(|line| line.starts_with("| "));
    let cells = rows.filter_map(|row| row.trim_end_matches('|').rsplit('|').next());
    cells.filter(|cell| !cell.starts_with(" steps")).collect()
}

fn quoted_names(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2)
}

#[test]
fn each_assumption_has_a_step_or_a_limitation() {
    let cells = last_cells();
    assert!(cells.len() > 30, "the tables were not found");
    for cell in cells {
        let is_limitation = cell.contains("(en/limitations.md#");
        assert!(is_limitation || quoted_names(cell).count() > 0, "{cell}");
    }
}

#[test]
fn the_page_names_exactly_the_generated_steps() {
    let mut generated = BTreeSet::new();
    for scope in [Scope::Directories, Scope::Machines, Scope::Commands] {
        for seed in 0..300 {
            generated.extend(Plan::generate(seed, scope).steps.iter().map(Step::name));
        }
    }

    let names = last_cells().into_iter().flat_map(quoted_names);
    assert_eq!(names.map(str::to_owned).collect::<BTreeSet<_>>(), generated);
}
