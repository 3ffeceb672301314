//! The committed table: a page of the documents that the binary reads and writes.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// By how many per cent a figure may exceed that of the table.
const GROWTH: u64 = 3;

/// The counted instructions, or those in the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The compiler, as `rustc --version` names it without its commit.
    pub compiler: String,
    /// Instructions by operation.
    pub rows: Vec<(String, u64)>,
}

/// The differences between the table and the counted instructions.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Figures that have grown by more than they may, and operations that only one side has.
    pub errors: Vec<String>,
    /// Figures that have fallen by as much.
    pub hints: Vec<String>,
}

const HEAD: &str = "| operation | instructions |\n|---|---|\n";

impl Table {
    pub fn read(path: &Path) -> Result<Self> {
        let text =
            fs::read_to_string(path).with_context(|| format!("the table {}", path.display()))?;
        Self::parse(&text).with_context(|| format!("{} holds no such table", path.display()))
    }

    pub fn write(&self, path: &Path) -> Result<()> {
        let page = format!("{}\n{}", include_str!("introduction.md"), self.text());
        fs::write(path, page).with_context(|| format!("writing {}", path.display()))
    }

    /// Returns the table as it is in the page.
    fn text(&self) -> String {
        let mut text = format!("Compiler: {}\n\n{HEAD}", self.compiler);
        for (operation, instructions) in &self.rows {
            let _ = writeln!(text, "| {operation} | {instructions} |");
        }
        text
    }

    fn parse(text: &str) -> Option<Self> {
        let (before, rows) = text.split_once(HEAD)?;
        let compiler = before.trim_end().lines().next_back()?;
        let row = |line: &str| {
            let mut cells = line.trim_matches('|').split('|').map(str::trim);
            let operation = cells.next()?.to_owned();
            Some((operation, cells.next()?.parse().ok()?))
        };
        Some(Self {
            compiler: compiler.strip_prefix("Compiler: ")?.to_owned(),
            rows: rows.lines().map(row).collect::<Option<_>>()?,
        })
    }

    fn get(&self, operation: &str) -> Option<u64> {
        let row = self.rows.iter().find(|(name, _)| name == operation)?;
        Some(row.1)
    }

    /// Returns this table with the figures of another one where those are lower.
    #[must_use]
    pub fn lowered_to(mut self, other: &Self) -> Self {
        for (operation, instructions) in &mut self.rows {
            *instructions = other.get(operation).unwrap_or(u64::MAX).min(*instructions);
        }
        self
    }

    /// Returns whether an operation has grown by more than it may.
    pub fn has_grown(&self, rows: &[(String, u64)]) -> bool {
        let mut rows = rows.iter();
        rows.any(|(name, now)| self.get(name).is_some_and(|before| has_grown(before, *now)))
    }

    /// Compares the counted instructions with this table.
    pub fn compare(&self, counted: &Self) -> Difference {
        let mut difference = Difference::default();
        for (operation, now) in &counted.rows {
            let Some(before) = self.get(operation) else {
                let error = format!("{operation}: {now} instructions, and the table lacks it");
                difference.errors.push(error);
                continue;
            };
            let growth = *now as f64 / before as f64 - 1.0;
            let text = format!(
                "{operation}: {now} instructions instead of {before} ({:+.1} %)",
                growth * 100.0
            );
            if has_grown(before, *now) {
                difference.errors.push(text);
            } else if now * 100 < before * (100 - GROWTH) {
                difference.hints.push(text);
            }
        }
        for (operation, _) in &self.rows {
            if counted.get(operation).is_none() {
                let error = format!("{operation}: in the table, but not measured");
                difference.errors.push(error);
            }
        }
        difference
    }
}

fn has_grown(before: u64, now: u64) -> bool {
    now * 100 > before * (100 + GROWTH)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: &[(&str, u64)]) -> Table {
        Table {
            compiler: "rustc 1.95.0".to_owned(),
            rows: rows.iter().map(|(name, n)| ((*name).into(), *n)).collect(),
        }
    }

    #[test]
    fn a_written_page_is_read_back() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("cost.md");
        let written = table(&[("put", 1000), ("put, 3 members", 5000)]);
        written.write(&path).expect("written");
        assert_eq!(Table::read(&path).expect("read"), written);
        fs::write(&path, "# Nothing").expect("written");
        let error = Table::read(&path).expect_err("no table");
        assert!(error.to_string().contains("holds no such table"));
    }

    #[test]
    fn growth_above_three_per_cent_is_an_error() {
        let before = table(&[("put", 1000), ("range", 1000), ("txn", 1000)]);
        let now = table(&[("put", 1031), ("range", 1030), ("txn", 960)]);
        assert!(before.has_grown(&now.rows));
        assert!(!before.has_grown(&now.rows[1..]));
        let difference = before.compare(&now);
        assert_eq!(
            difference.errors,
            ["put: 1031 instructions instead of 1000 (+3.1 %)"]
        );
        assert_eq!(
            difference.hints,
            ["txn: 960 instructions instead of 1000 (-4.0 %)"]
        );
    }

    #[test]
    fn a_new_table_does_not_hide_growth_since_the_release() {
        let release = table(&[("put", 1000), ("range", 1000), ("dropped", 1)]);
        let updated = table(&[("put", 1029), ("range", 900), ("added", 50)]);
        let expected = table(&[("put", 1000), ("range", 900), ("added", 50)]);
        assert_eq!(updated.lowered_to(&release), expected);
    }

    #[test]
    fn an_operation_on_one_side_only_is_an_error() {
        let difference = table(&[("put", 1000)]).compare(&table(&[("range", 1000)]));
        assert_eq!(difference.errors.len(), 2);
    }
}
