//! `metastore archive-changes` archives every change of a cluster after a snapshot.
//!
//! This file has the flags and the output of the command. The archiver itself is in the crate
//! `change_archive`.

use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use metastore_change_archive::{ArchiveDirectory, ArchiveProgress, HistoryLost};
use metastore_migration::SourceCluster;
use serde_json::json;

use super::cluster::ClusterArgs;
use super::console::write_line;
use super::print::{self, OutputArgs};
use super::progress::ProgressPrinter;
use crate::duration::{self, GoDuration};

/// The exit code if the archive cannot be continued, so that a new snapshot is needed.
const EXIT_HISTORY_LOST: u8 = 3;

/// Archive every change of a cluster in files, for a point-in-time recovery together with a
/// snapshot.
///
/// Stops with Ctrl-C (SIGINT) or SIGTERM, and resumes when it is started again with the same
/// directory. Prints the revision up to which all changes are archived, followed by `behind` while
/// the cluster may have newer ones. The exit code is 3 if the archive cannot be continued, because
/// the next changes are compacted or the cluster was restored. Then create a new snapshot, and use
/// a new directory.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore archive-changes --from 127.0.0.1:2379 --after 81234 --into changes"
)]
pub(super) struct Arguments {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The revision of the snapshot, or an earlier one.
    #[arg(long, value_name = "REVISION")]
    after: i64,
    /// Directory for the files.
    #[arg(long, value_name = "DIRECTORY")]
    into: PathBuf,
    /// Maximum time after which a change is archived, such as 30s or 5m. A number means seconds.
    #[arg(long, value_name = "DURATION", default_value = "10", value_parser = interval)]
    every: Duration,
    #[command(flatten)]
    output: OutputArgs,
}

/// Parses `--every`. A number without a unit means seconds.
fn interval(text: &str) -> Result<Duration, duration::Error> {
    match text.parse() {
        Ok(seconds) => Ok(Duration::from_secs(seconds)),
        Err(_) => GoDuration::parse_typed(text)?
            .to_std()
            .ok_or(duration::Error::Typed),
    }
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run(
        "archive-changes",
        arguments,
        |arguments| match archive_changes(arguments) {
            Err(error) if error.is::<HistoryLost>() => print::fail(EXIT_HISTORY_LOST, &error),
            result => print::exit_code(result),
        },
    )
}

fn archive_changes(arguments: &Arguments) -> anyhow::Result<()> {
    let access = arguments.cluster.access()?;
    let archive = ArchiveDirectory::create(&arguments.into)?;

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let _runtime_context = runtime.enter();
    let mut source = SourceCluster::new(access)?;

    let progress = ProgressPrinter::install()?;
    // The archiver calls this several times per second, also when it has nothing to report.
    let mut observe = |update| {
        match update {
            ArchiveProgress::UpToDate(revision) => {
                let report = json!({ "revision": revision, "behind": false });
                let line = arguments.output.select(format!("{revision}\n"), &report);
                write_line(io::stdout(), &line);
            }
            ArchiveProgress::CatchingUp(revision) => {
                let report = json!({ "revision": revision, "behind": true });
                let line = arguments
                    .output
                    .select(format!("{revision} behind\n"), &report);
                write_line(io::stdout(), &line);
            }
            ArchiveProgress::Retrying(error) => progress.print(&format!("retrying: {error}")),
            ArchiveProgress::Idle => {}
        }

        // The first SIGINT or SIGTERM stops the archiver.
        if progress.signal_count() == 0 {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    };

    runtime.block_on(metastore_change_archive::archive_changes(
        &mut source,
        &archive,
        arguments.after,
        arguments.every,
        &mut observe,
    ))
}
