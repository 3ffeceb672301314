//! `metastore hashkv` prints etcd's hash of the keys in a snapshot file. It follows etcd's
//! `etcdutl/etcdutl/hashkv_command.go`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use metastore_snapshot::{HashKv, Integrity, hash_kv};

use super::print::{self, GlobalArgs};
use super::progress::ProgressPrinter;
use super::snapshot_file;
use crate::flag::number::parse_signed;

/// Print the hash of the keys in a snapshot file. Members with the same keys have the same hash.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore hashkv backup.db -w table")]
pub(super) struct Arguments {
    /// The file.
    filename: PathBuf,
    /// The newest revision to hash; 0 for all.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true, value_parser = parse_signed)]
    rev: i64,
    #[command(flatten)]
    global: GlobalArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("hashkv", arguments, execute)
}

/// Runs the command with parsed arguments. `etcdutl hashkv` calls this too.
pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    print::print_result(arguments.global.write_out, || {
        hash(&arguments.filename, arguments.rev)
    })
}

fn hash(file: &Path, revision: i64) -> anyhow::Result<HashKv> {
    let progress = ProgressPrinter::install()?;
    let reading = progress.file_read_callback(file);
    let source = snapshot_file::open(file, Integrity::IfPresent, &reading)?;
    hash_kv(&source, revision, &reading).map_err(|error| snapshot_file::add_name(error, file))
}
