//! `metastore status` says whether a cluster of MetaStore or etcd is all right, and what to do if
//! it is not.
//!
//! `observe` asks the members, `diagnose` turns that observation into a report without any I/O, and
//! `text` formats the report.
//!
//! Guarantees that nothing is written to the cluster. The exit code is 0 only if a quorum has
//! confirmed a read and every member has responded.

mod certificates;
mod diagnose;
mod metrics;
mod observation;
mod observe;
mod report;
mod text;

use std::io;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};

use super::cluster::{ClusterArgs, DEFAULT_ENDPOINT};
use super::console::write_line;
use super::{layout, print};
use report::Report;

/// Show whether a cluster is all right, and what to do if it is not.
///
/// Shows members, leader, lag, versions, size, alarms, damage, backups and certificates of
/// MetaStore or etcd, also without a quorum. One endpoint is enough, by default 127.0.0.1:2379: the
/// other members are asked at the URLs that they advertise. The exit code is 1 if there is a
/// problem.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore status --endpoints https://10.0.0.1:2379 --cacert ca.crt --cert root.crt --key root.key"
)]
pub(super) struct Arguments {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The output's format.
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    write_out: Format,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    #[value(alias = "simple")]
    Table,
    Json,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("status", arguments, |arguments| match status(arguments) {
        Ok(report) if report.has_problems => ExitCode::from(print::EXIT_ERROR),
        result => print::exit_code(result.map(drop)),
    })
}

/// Prints the report, and returns it for the exit code.
fn status(arguments: &Arguments) -> anyhow::Result<Report> {
    let access = arguments.cluster.access_or(DEFAULT_ENDPOINT)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let observation = runtime.block_on(observe::observe(&access));
    // Dropping the runtime would wait for a name server that does not respond.
    runtime.shutdown_background();

    let report = diagnose::diagnose(&observation?);
    let output = match arguments.write_out {
        Format::Json => serde_json::to_string(&report)? + "\n",
        Format::Table => text::format(&report, layout::output_columns()),
    };
    write_line(io::stdout(), &output);
    Ok(report)
}
