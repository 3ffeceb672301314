//! Counts instructions, and compares them with the committed table or writes them there.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use metastore_cost::{Binaries, Difference, Load, Table};

/// How often a load is measured before growth counts as real.
const ATTEMPTS: usize = 5;
/// How often a load is measured for the table. Of a range, two clusters of the same binary can differ by 4 %.
const TABLE_COUNTS: usize = 5;

#[derive(Parser)]
#[command(about = "Counts the instructions that operations cost a member")]
struct Arguments {
    /// The member's binary.
    #[arg(long)]
    metastore: PathBuf,
    /// The compiled `frozen_clock.c`.
    #[arg(long)]
    clock: PathBuf,
    /// The compiler of the member's binary.
    #[arg(long)]
    compiler: String,
    /// The page with the table.
    #[arg(long)]
    table: PathBuf,
    /// That page in the previous release.
    #[arg(long)]
    released_table: PathBuf,
    /// Writes the table.
    #[arg(long)]
    update: bool,
    /// Only prints what was counted.
    #[arg(long, conflicts_with = "update")]
    print: bool,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let table = if arguments.update || arguments.print {
        None
    } else {
        let released = Table::read(&arguments.released_table)?;
        Some(Table::read(&arguments.table)?.lowered_to(&released))
    };
    let binaries = Binaries {
        metastore: arguments.metastore,
        clock: arguments.clock,
    };
    let counted = Table {
        compiler: arguments.compiler,
        rows: if arguments.update {
            runtime.block_on(medians(&binaries))?
        } else {
            runtime.block_on(count(&binaries, table.as_ref()))?
        },
    };
    if arguments.print {
        return Ok(ExitCode::SUCCESS);
    }
    let Some(table) = table else {
        counted.write(&arguments.table)?;
        print(&format!("written to {}", arguments.table.display()));
        return Ok(ExitCode::SUCCESS);
    };
    let Difference { errors, hints } = table.compare(&counted);
    for hint in &hints {
        print(&format!("cheaper than the table says: {hint}"));
    }
    for error in &errors {
        print(&format!("error: {error}"));
    }
    if !hints.is_empty() || !errors.is_empty() {
        if table.compiler != counted.compiler {
            print(&format!(
                "the table is for {}, and the binary was built with {}",
                table.compiler, counted.compiler
            ));
        }
        print(
            "`make cost-update` records a change in docs/performance/cost.md, but the figures of the previous release remain a limit",
        );
    }
    Ok(if errors.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Counts all operations. A load with an operation that has grown is measured again, and the smaller results count,
/// because a disturbance can be absent from the next measurement, but a change of the binary cannot.
async fn count(binaries: &Binaries, table: Option<&Table>) -> Result<Vec<(String, u64)>> {
    let mut all = Vec::new();
    for load in Load::ALL {
        let mut rows = load.count(binaries).await?;
        for _ in 1..ATTEMPTS {
            if !table.is_some_and(|table| table.has_grown(&rows)) {
                break;
            }
            print(&format!(
                "more than the table says: {rows:?}; counting again"
            ));
            for (row, repeated) in rows.iter_mut().zip(load.count(binaries).await?) {
                row.1 = row.1.min(repeated.1);
            }
        }
        for (operation, instructions) in &rows {
            print(&format!("{operation}: {instructions}"));
        }
        all.extend(rows);
    }
    Ok(all)
}

/// Returns the medians of several counts of all operations.
async fn medians(binaries: &Binaries) -> Result<Vec<(String, u64)>> {
    let mut counts = Vec::new();
    for _ in 0..TABLE_COUNTS {
        counts.push(count(binaries, None).await?);
    }
    let median = |row: usize| {
        let mut figures: Vec<_> = counts.iter().map(|rows| rows[row].1).collect();
        figures.sort_unstable();
        (counts[0][row].0.clone(), figures[TABLE_COUNTS / 2])
    };
    Ok((0..counts[0].len()).map(median).collect())
}

#[expect(clippy::print_stdout, reason = "the table is what this binary is for")]
fn print(text: &str) {
    println!("{}", text.trim_end());
}
