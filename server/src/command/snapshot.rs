//! `metastore snapshot`: prints the status of a snapshot file, creates a data directory from one, or one from a data directory
//! (`etcdutl/etcdutl/snapshot_command.go`).

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{ArgAction, Args, Parser, Subcommand};
use metastore_data_dir::snapshot::{RestoreStage, Restored, restore};
use metastore_data_dir::{SavedMember, build_data_dir, save_member};
use metastore_raft::AtGap;
use metastore_snapshot::{Integrity, RevisionBump, Status, read_auth};

use super::auth_override::AuthOverrideArgs;
use super::membership::MemberArgs;
use super::print::{self, EXIT_BAD_ARGS, GlobalArgs, size};
use super::progress::ProgressPrinter;
use super::recovery::{RecoveryArgs, describe_reached};
use super::{snapshot_file, stopped_member, values, write_line};
use crate::flag::number::parse_bool;

/// Print information about snapshot files, restore them, and save the data of a stopped member.
#[derive(Parser)]
pub(super) struct Arguments {
    #[command(subcommand)]
    act: SnapshotCommand,
    #[command(flatten)]
    global: GlobalArgs,
}

#[derive(Subcommand)]
enum SnapshotCommand {
    /// Print hash, revision, keys and size of a snapshot file.
    Status {
        /// The file.
        filename: PathBuf,
    },
    /// Create a data directory from a snapshot file of MetaStore or of etcd 3.5 to 3.7.
    Restore(Box<Restore>),
    /// Write the data of a stopped member to a snapshot file, including the writes that are only in its log.
    ///
    /// The member's files are not changed. For a running member, use `etcdctl snapshot save`.
    Save(Save),
}

#[derive(Args)]
struct Save {
    /// The file.
    filename: PathBuf,
    /// The data directory.
    #[arg(long)]
    data_dir: PathBuf,
    /// The --wal-dir of the member. By default, the one that it has last used.
    #[arg(long)]
    wal_dir: Option<PathBuf>,
    /// If files are corrupt, save all that can be read, and print what is lost.
    #[arg(long)]
    salvage: bool,
    /// Apply no log entry after a lost one. This saves less, but gives the state at one point in time if only the log is corrupt.
    #[arg(long, requires = "salvage")]
    stop_at_gap: bool,
}

#[derive(Args)]
struct Restore {
    /// The file.
    filename: PathBuf,
    #[command(flatten)]
    membership: MemberArgs,
    /// Accept a file without a checksum or with a wrong one. A file that was copied from a data directory has none.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    skip_hash_check: bool,
    /// Number by which the newest revision is raised, so that no client sees a revision twice with different content.
    #[arg(long, default_value_t = 0, value_parser = values::unsigned)]
    bump_revision: u64,
    /// The newest revision that clients have seen, if it can be newer than that of the snapshot: --bump-revision then starts from it.
    #[arg(
        long,
        value_name = "REVISION",
        default_value_t = 0,
        requires = "bump_revision"
    )]
    seen_revision: i64,
    #[command(flatten)]
    recovery: RecoveryArgs,
    /// Mark all revisions up to the raised one as compacted, so that watches restart. Required with --bump-revision.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    mark_compacted: bool,
    #[command(flatten)]
    auth_override: AuthOverrideArgs,
    /// Accepted without effect, because there is no bbolt file.
    #[arg(long, value_parser = values::unsigned)]
    initial_memory_map_size: Option<u64>,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    match print::parse::<Arguments>("snapshot", arguments, EXIT_BAD_ARGS) {
        Ok(arguments) => execute(&arguments),
        Err(code) => code,
    }
}

pub(super) fn execute(arguments: &Arguments) -> ExitCode {
    match &arguments.act {
        SnapshotCommand::Status { filename } => {
            print::print_result(arguments.global.write_out, || status(filename))
        }
        SnapshotCommand::Restore(options) => {
            if (options.bump_revision > 0) != options.mark_compacted {
                let error = anyhow::anyhow!("--mark-compacted required if --bump-revision > 0");
                return print::fail(EXIT_BAD_ARGS, &error);
            }
            print::exit_code(restore_snapshot(options))
        }
        SnapshotCommand::Save(options) => print::exit_code(save(options, &arguments.global)),
    }
}

fn save(options: &Save, global: &GlobalArgs) -> anyhow::Result<()> {
    let (mut member, engine) = stopped_member::open(&options.data_dir, global.timeout)?;
    if let Some(wal_dir) = &options.wal_dir {
        member.set_log(wal_dir)?;
    }
    // A salvage can read all tables at once. If the limit stays too low, the loss is reported.
    let _ = crate::process::raise_file_limit();
    let at_gap = if options.stop_at_gap {
        AtGap::Stop
    } else {
        AtGap::Continue
    };
    let salvage = options.salvage.then_some(at_gap);
    let SavedMember {
        revision,
        unconfirmed_entries,
        findings,
        losses,
    } = save_member(&member, engine, &options.filename, salvage)?;
    let mut message = String::new();
    message.extend(findings.iter().map(|finding| format!("found: {finding}\n")));
    message.extend(losses.iter().map(|loss| format!("lost: {loss}\n")));
    message += &format!(
        "saved revision {revision} to {}\n",
        options.filename.display()
    );
    if unconfirmed_entries > 0 {
        message += &format!(
            "the member did not know yet whether its last {unconfirmed_entries} log entries are committed; they are included\n"
        );
    }
    if !losses.is_empty() {
        message += "writes after a loss can have other revisions and outcomes than their clients have seen: \
                    restore this file with --bump-revision 1000000000 --mark-compacted\n";
    }
    write_line(io::stderr(), &message);
    Ok(())
}

fn status(path: &Path) -> anyhow::Result<Status> {
    let progress = ProgressPrinter::install()?;
    let reading = progress.file_read_callback(path);
    let source = snapshot_file::open(path, Integrity::IfPresent, &reading)?;
    if !source.has_checksum() {
        progress.print(&format!(
            "{} has no checksum, so damage may go unnoticed: it was copied from a data directory, or its last bytes are missing",
            path.display()
        ));
    }
    Status::of(&source, &reading).map_err(|error| snapshot_file::add_name(error, path))
}

fn restore_snapshot(options: &Restore) -> anyhow::Result<()> {
    let config = options.membership.config()?;
    let integrity = if options.skip_hash_check {
        Integrity::Ignored
    } else {
        Integrity::Required
    };
    let progress = ProgressPrinter::install()?;
    let reading = progress.file_read_callback(&options.filename);
    let source = snapshot_file::open(&options.filename, integrity, &reading)?;
    let changes = options.recovery.open(&progress)?;
    let bytes = source.bytes() + changes.as_ref().map_or(0, |(archive, _)| archive.bytes);
    let bump = (options.bump_revision > 0).then_some(RevisionBump {
        by: options.bump_revision,
        seen: options.seen_revision,
    });
    let mut observe = |stage| progress.report(|| describe(stage, source.bytes()));
    let identity = config.identity_in_new_cluster()?;
    let Restored {
        records,
        revision,
        replayed,
    } = build_data_dir(&config.data.location, &identity, bytes, |engine, _| {
        let restored = restore(engine, &source, changes, bump, &mut observe);
        let restored = restored.map_err(|error| name_file(error, options))?;
        let auth = read_auth(&source);
        let auth = auth.map_err(|error| snapshot_file::add_name(error, &options.filename))?;
        options.auth_override.apply(auth, &**engine)?;
        Ok(restored)
    })?;
    progress.print(&describe_reached(replayed, revision, &options.filename));
    let directory = config.data.location.directory.display();
    progress.print(&format!(
        "restored {records} revisions up to {revision} into {directory}"
    ));
    Ok(())
}

/// Adds the name of the file that caused the error: the snapshot, or that of the changes.
fn name_file(error: anyhow::Error, options: &Restore) -> anyhow::Error {
    match (
        error.downcast::<metastore_snapshot::Error>(),
        &options.recovery.changes,
    ) {
        (Ok(error), _) => snapshot_file::add_name(error, &options.filename),
        (Err(error), Some(changes)) => error.context(changes.display().to_string()),
        (Err(error), None) => error,
    }
}

/// Describes the progress for the user; `bytes` is the size of the snapshot.
fn describe(stage: RestoreStage, bytes: u64) -> String {
    match stage {
        RestoreStage::Importing(imported) => {
            let (done, total) = (size(imported.bytes), size(bytes));
            format!("restored {} revisions, {done} of {total}", imported.records)
        }
        RestoreStage::Replaying(revision) => format!("restored changes up to {revision}"),
        RestoreStage::Compacting => "removing compacted revisions".to_owned(),
    }
}
