//! `metastore import` concludes a member's import of etcd's data. `finish` deletes the files of
//! etcd, and `revert` gives up the import so that etcd can start on its old files again.
//!
//! This file has the flags and the output. The crate `data_dir` changes the files.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use metastore_data_dir::etcd::{finish_import, revert_import};
use serde_json::json;

use super::console::write_line;
use super::print::{self, OutputArgs};

/// Delete the files of etcd after a member has imported them, or return to them.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore import finish --data-dir /var/lib/etcd")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand)]
enum Command {
    /// Delete the outdated files of etcd. The member may be running. Afterwards only a snapshot
    /// leads back to etcd.
    #[command(after_help = "Example:\n  metastore import finish --data-dir /var/lib/etcd")]
    Finish(Directories),
    /// Set the data of MetaStore aside, so that etcd can continue without the writes since the
    /// import.
    ///
    /// Stop all members, and run this on all of them before you start etcd.
    #[command(after_help = "Example:\n  metastore import revert --data-dir /var/lib/etcd")]
    Revert(Directories),
}

#[derive(Args)]
struct Directories {
    /// The data directory.
    #[arg(long)]
    data_dir: PathBuf,
    /// The --wal-dir of the member. By default, the one that it has last used.
    #[arg(long)]
    wal_dir: Option<PathBuf>,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("import", arguments, |arguments| {
        print::exit_code(import(arguments))
    })
}

fn import(arguments: &Arguments) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    let report = match &arguments.command {
        Command::Finish(given) => {
            let deleted = finish_import(&given.data_dir, given.wal_dir.as_deref())?;
            for path in &deleted {
                lines.push(format!("deleted {}\n", path.display()));
            }
            json!({ "deleted": path_texts(&deleted) })
        }
        Command::Revert(given) => {
            let reverted = revert_import(&given.data_dir, given.wal_dir.as_deref())?;
            for path in &reverted.renamed {
                lines.push(format!("moved data of MetaStore to {}\n", path.display()));
            }
            if reverted.was_fenced {
                lines.push(
                    "etcd can start on the directory again; do not start it while a member is not reverted\n"
                        .to_owned(),
                );
            }
            json!({ "moved": path_texts(&reverted.renamed), "wasFenced": reverted.was_fenced })
        }
    };

    if lines.is_empty() {
        lines.push("nothing was left to do\n".to_owned());
    }
    let text = arguments.output.select(lines.concat(), &report);
    write_line(io::stdout(), &text);
    Ok(())
}

fn path_texts(paths: &[PathBuf]) -> Vec<String> {
    paths
        .iter()
        .map(|path| path.display().to_string())
        .collect()
}
