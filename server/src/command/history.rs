//! `metastore history` lists the versions of a key, or the bursts of deletions, from backups. A
//! burst is a series of related deletions without a long pause. Each line also has the revision
//! before that version or burst, whose state a user can restore to undo it.
//!
//! `changes` reads the changes from the backups, the crate `past` collects the versions or bursts
//! from them, and `report` formats the result.

mod changes;
mod report;
mod searched;

use std::io;
use std::process::ExitCode;

use clap::{ArgGroup, Parser};
use metastore_files::shell_word;
use metastore_past::{Deletions, Filter, Versions};

use super::console::write_line;
use super::past_state::PastArgs;
use super::print::{self, OutputArgs};
use super::progress::ProgressPrinter;
use super::values::{self, Key};
use changes::{Range, read_changes};
use report::{BurstRow, Report, Row, VersionRow};

/// List the versions of a key, or the bursts of deletions, with the revisions to go back to.
///
/// The command verifies and restores the backups in a private temporary copy, and prints nothing
/// from damaged ones. It ends with the span that it has searched, and does not connect to the
/// cluster.
#[derive(Parser)]
#[command(group = ArgGroup::new("question").required(true), after_help = "Example:
  metastore history /var/lib/metastore/backups --deleted --since 2d
  metastore history /var/lib/metastore/backups --key /app/config --value")]
pub(super) struct Arguments {
    /// List the versions of this key. \xff stands for a byte.
    #[arg(long, group = "question", value_parser = Key::parse)]
    key: Option<Key>,
    /// Also print the values of the versions.
    #[arg(long, conflicts_with = "deleted")]
    value: bool,
    /// List the bursts of deletions.
    #[arg(long, group = "question")]
    deleted: bool,
    /// Count only the deletions of keys with this prefix.
    #[arg(long, conflicts_with = "key", value_parser = Key::parse)]
    prefix: Option<Key>,
    /// Count only the deletions in this namespace of Kubernetes.
    #[arg(short, long, conflicts_with = "key")]
    namespace: Option<String>,
    /// Search from this time, such as 13:45, or 2d for two days ago. By default the newest backup
    /// is searched, and during its first hour also the one before it.
    #[arg(long, value_name = "TIME", value_parser = values::time)]
    since: Option<i64>,
    /// List only this many of the newest versions or bursts.
    #[arg(long, value_name = "NUMBER", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    #[command(flatten)]
    past: PastArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("history", arguments, |arguments: &Arguments| {
        print::exit_code(match &arguments.key {
            Some(key) => list_versions(arguments, key),
            None => list_deletions(arguments),
        })
    })
}

fn list_versions(arguments: &Arguments, key: &Key) -> anyhow::Result<()> {
    let progress = ProgressPrinter::install()?;
    let mut versions = Versions::new(&key.0, arguments.since, arguments.limit as usize);
    if arguments.value {
        versions.keep_values();
    }
    let range = read_changes(&arguments.past, arguments.since, &mut versions, &progress)?;

    let listed = versions.finish();
    let rows = listed.items.into_iter();
    let rows = rows.map(|version| VersionRow::new(version, &range));
    let report = Report::new(&range, arguments.since, rows.collect(), listed.omitted);
    print_report(&report, &range, arguments, &progress);
    Ok(())
}

fn list_deletions(arguments: &Arguments) -> anyhow::Result<()> {
    let progress = ProgressPrinter::install()?;
    let mut deletions = Deletions::new(Filter {
        prefix: arguments.prefix.clone().unwrap_or_default().0,
        namespace: arguments.namespace.clone(),
        since_ms: arguments.since,
        limit: arguments.limit as usize,
    });
    let range = read_changes(&arguments.past, arguments.since, &mut deletions, &progress)?;

    let listed = deletions.finish();
    let rows = listed.items.into_iter();
    let rows = rows.map(|burst| BurstRow::new(burst, &range));
    let report = Report::new(&range, arguments.since, rows.collect(), listed.omitted);
    print_report(&report, &range, arguments, &progress);
    Ok(())
}

/// Prints the list on standard output, and the notes about it on standard error.
fn print_report<R: Row>(
    report: &Report<R>,
    range: &Range,
    arguments: &Arguments,
    progress: &ProgressPrinter,
) {
    let list = arguments.output.select(report.text(), report);
    write_line(io::stdout(), &list);

    if report.items.is_empty() {
        progress.print(R::NOTHING_FOUND);
    }
    for note in report.notes() {
        progress.print(&note);
    }

    // The command that is suggested below must name the same files as this one, and the same number
    // in `--history`.
    let mut source = shell_word(&arguments.past.path);
    if let Some(changes) = &arguments.past.changes {
        source += &format!(" --changes {}", shell_word(changes));
    }
    if let Some(history) = range.history {
        source += &format!(" --history {history}");
    }
    if report.items.iter().any(|row| row.go_back_to().is_some()) {
        progress.print(&format!(
            "to see a state: metastore snapshot serve {source} --until-revision REVISION"
        ));
    }

    progress.print(&report.searched.text);
}
