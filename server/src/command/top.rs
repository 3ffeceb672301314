//! `metastore top` shows what fills the store and which clients load it. The figures come from
//! running members, or from a snapshot file.
//!
//! `members` asks the members, `report` combines their responses, and `tables` formats the result.
//! It is printed once, or `live` keeps redrawing it in a terminal.

mod keyboard;
mod live;
mod members;
mod report;
mod tables;

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Parser, ValueEnum, value_parser};
use metastore_mvcc::Grouping;
use metastore_proto::metastorepb::UsageRequest;
use metastore_snapshot::Integrity;

use super::cluster::{ClusterArgs, DEFAULT_ENDPOINT};
use super::console::write_output;
use super::print::{self, exit_code};
use super::progress::ProgressPrinter;
use super::{layout, snapshot_file};
use crate::duration::GoDuration;
use members::Members;
use report::Report;

const LIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The time between the two samples from which the rates are computed if the report is printed only
/// once.
const ONCE_INTERVAL: Duration = Duration::from_secs(1);

/// Show what fills the store, and which clients load it.
///
/// In a terminal the view is updated until q or Ctrl-C. Sizes and keys are those of the first
/// endpoint that responds. Watchers and clients are summed over all endpoints, so name every
/// member; the default is 127.0.0.1:2379. Only root can see them.
///
/// Tables shorten long keys; JSON has complete keys and exact numbers. Both escape backslashes and
/// what is not printable.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore top --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379"
)]
pub(super) struct Arguments {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Read a snapshot file of etcd or MetaStore, or a copy of etcd's member/snap/db, instead of
    /// asking members.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["from", "interval"])]
    snapshot: Option<PathBuf>,
    /// Group the keys by this number of path segments, instead of by Kubernetes resource or the
    /// member's --group-depth. For each update a member then reads its whole index.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    depth: Option<u32>,
    /// Number of largest keys, and of most rewritten keys; at most 100.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(..=100))]
    keys: u32,
    /// Time between two samples: 2s by default, and 1s for a single answer.
    #[arg(long, value_name = "DURATION", value_parser = parse_interval)]
    interval: Option<Duration>,
    /// Print a single answer, even in a terminal.
    #[arg(long)]
    once: bool,
    /// The output's format. JSON is a single answer.
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    write_out: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
}

fn parse_interval(text: &str) -> anyhow::Result<Duration> {
    let interval = super::values::timeout(text).map(GoDuration::positive)?;
    interval.context("the interval must be positive")
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("top", arguments, |arguments| exit_code(top(arguments)))
}

fn top(arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(file) = &arguments.snapshot {
        return print_report(&read_snapshot(file, arguments)?, arguments.write_out);
    }

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(ask_members(arguments));
    // Dropping the runtime would wait for a name server that does not respond.
    runtime.shutdown_background();
    result
}

async fn ask_members(arguments: &Arguments) -> anyhow::Result<()> {
    let request = UsageRequest {
        depth: arguments.depth.unwrap_or(0),
        keys: arguments.keys,
    };
    let mut members = Members::new(&arguments.cluster.access_or(DEFAULT_ENDPOINT)?, request)?;
    let first = members.sample().await?;

    if io::stdout().is_terminal() && !arguments.once && arguments.write_out == Format::Table {
        return live::show(members, first, arguments.interval.unwrap_or(LIVE_INTERVAL)).await;
    }

    tokio::time::sleep(arguments.interval.unwrap_or(ONCE_INTERVAL)).await;
    print_report(&members.sample().await?, arguments.write_out)
}

fn read_snapshot(file: &Path, arguments: &Arguments) -> anyhow::Result<Report> {
    let progress = ProgressPrinter::install()?;
    let reading = progress.file_read_callback(file);
    let source = snapshot_file::open(file, Integrity::IfPresent, &reading)?;

    let segments = |depth| Grouping::Segments(depth as usize);
    let grouping = arguments.depth.map(segments).unwrap_or_default();
    let usage = metastore_snapshot::usage(&source, grouping, arguments.keys as usize, &reading)
        .map_err(|error| snapshot_file::add_name(error, file))?;
    Ok(Report::of_file(file, source.bytes(), &usage))
}

fn print_report(report: &Report, format: Format) -> anyhow::Result<()> {
    let text = match format {
        Format::Json => serde_json::to_string(report)? + "\n",
        Format::Table => {
            let lines = tables::lines(report, layout::output_columns(), usize::MAX);
            lines.into_iter().map(|line| line.text + "\n").collect()
        }
    };

    match write_output(&text) {
        // The reader of the pipe, such as `head`, has closed it because it has all that it needs.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result.context("failed to write the output"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split(' '))
    }

    #[test]
    fn invalid_flags_are_rejected() {
        assert!(parse("top --snapshot a.db --once --keys 0 --depth 1").is_ok());
        for flags in [
            "--snapshot a.db --endpoints a:1",
            "--interval 0",
            "--depth 0",
            "--keys 101",
        ] {
            assert!(parse(&format!("top {flags}")).is_err(), "{flags}");
        }
    }
}
