//! `metastore migrate` copies the data of a running etcd into a new data directory, and follows its
//! changes until the clients are switched over.
//!
//! This file has the flags, the output and the handling of signals. The crate `migration` copies
//! the data.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use metastore_data_dir::{build_data_dir, snapshot};
use metastore_migration::{MigrationControl, SourceCluster, Stage};
use serde_json::json;

use super::auth_override::AuthOverrideArgs;
use super::cluster::ClusterArgs;
use super::membership::MemberArgs;
use super::print::{self, size};
use super::progress::ProgressPrinter;

/// Copy the data of a running cluster of etcd or MetaStore, which remains in use.
///
/// Downloads a snapshot, and then replicates every change. After the clients of the source are
/// stopped, send Ctrl-C (SIGINT) or SIGTERM: the command downloads the remaining changes, compares
/// the hashes of both and creates the data directory. A second signal cancels the migration.
/// Instead of sending a signal, a program can write to the file of --until.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore migrate --from https://10.0.0.1:2379 --cacert ca.crt --data-dir new.etcd"
)]
pub(super) struct Arguments {
    #[command(flatten)]
    source: ClusterArgs,
    /// Copy only the current data, and do not wait for changes. For a source whose clients are
    /// already stopped.
    #[arg(long)]
    once: bool,
    /// Finish as with Ctrl-C as soon as this file is not empty. It does not have to exist before.
    #[arg(long, value_name = "FILE")]
    until: Option<PathBuf>,
    /// Print the progress as JSON, one object per line.
    #[arg(long)]
    json: bool,
    /// Also write the data to a snapshot file, for the other members of the new cluster or for
    /// etcd.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    #[command(flatten)]
    auth_override: AuthOverrideArgs,
    #[command(flatten)]
    membership: MemberArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("migrate", arguments, |arguments| {
        print::exit_code(migrate(arguments))
    })
}

fn migrate(arguments: &Arguments) -> anyhow::Result<()> {
    let config = arguments.membership.config()?;
    if let Some(path) = &arguments.save {
        snapshot::check_writable(path).with_context(|| format!("save {}", path.display()))?;
    }

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let _runtime_context = runtime.enter();
    let mut source = SourceCluster::new(arguments.source.access()?)?;

    let progress = ProgressPrinter::install()?;
    let mut observe = |stage| {
        let _ = progress.report(|| {
            if arguments.json {
                as_json(stage)
            } else {
                describe(stage)
            }
        });
        // The first signal finishes the migration, and the second one cancels it.
        match progress.signal_count() {
            0 if arguments.once || is_written(arguments.until.as_deref()) => {
                MigrationControl::Finish
            }
            0 => MigrationControl::Continue,
            1 => MigrationControl::Finish,
            _ => MigrationControl::Abort,
        }
    };

    let identity = config.identity_in_new_cluster()?;
    // The closure fills the empty engine, and can keep temporary files in `scratch`. With a size of
    // 0, `build_data_dir` leaves the check of the disk space to the closure.
    let (revision, hash) =
        build_data_dir(&config.data.location, &identity, 0, |engine, scratch| {
            let migrated =
                metastore_migration::migrate(&runtime, &mut source, scratch, engine, &mut observe)?;
            arguments.auth_override.apply(migrated.users, &**engine)?;
            if let Some(path) = &arguments.save {
                snapshot::save(engine, path).with_context(|| format!("save {}", path.display()))?;
            }
            Ok((migrated.revision, migrated.hash))
        })?;

    progress.print(&format!(
        "{} has everything up to revision {revision}, with the hash {hash} of the source: start the member and switch the clients over",
        config.data.location.directory.display()
    ));
    Ok(())
}

/// Returns whether a file exists and is not empty.
fn is_written(file: Option<&Path>) -> bool {
    let metadata = file.and_then(|file| fs::metadata(file).ok());
    metadata.is_some_and(|metadata| metadata.len() > 0)
}

/// Returns the progress as a line of JSON, for `--json`.
fn as_json(stage: Stage) -> String {
    let report = match stage {
        Stage::Downloading(bytes) => json!({ "stage": "Fetching", "bytes": bytes }),
        Stage::Importing(read) => json!({ "stage": "Reading", "records": read.records }),
        Stage::Replicating(revision) => json!({ "stage": "Following", "revision": revision }),
        Stage::SourceUnreachable(error) => json!({ "stage": "Unanswered", "why": error }),
        Stage::SourceStillWritten(revision) => {
            json!({ "stage": "StillWritten", "revision": revision })
        }
    };
    report.to_string()
}

/// Returns the progress as a line for the user.
fn describe(stage: Stage) -> String {
    match stage {
        Stage::Downloading(bytes) => format!("fetched {} of the source's snapshot", size(bytes)),
        Stage::Importing(read) => format!("read {} revisions", read.records),
        Stage::Replicating(revision) => {
            format!(
                "following the source, at revision {revision}; Ctrl-C when its clients are stopped"
            )
        }
        Stage::SourceUnreachable(error) => {
            format!("the source does not respond; retrying: {error}")
        }
        Stage::SourceStillWritten(revision) => {
            format!(
                "the source is still being written to, now at revision {revision}: stop its clients"
            )
        }
    }
}
