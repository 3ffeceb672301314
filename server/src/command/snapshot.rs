//! `metastore snapshot` and `etcdutl snapshot`, which follow etcd's
//! `etcdutl/etcdutl/snapshot_command.go`.
//!
//! - `status` prints information about a snapshot file.
//! - `restore` creates a data directory from a snapshot file.
//! - `save` creates a snapshot file from the data directory of a stopped member.
//!
//! Each of them also accepts a directory of backups, which `backups` reads. The subcommand `serve`
//! is in `snapshot_serve`.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{ArgAction, Args, Parser, Subcommand};
use metastore_backup::Hold;
use metastore_backup::catalog::is_backup_directory;
use metastore_change_archive::{Restored, Target};
use metastore_data_dir::{SavedMember, build_data_dir, save_member};
use metastore_files::shell_word;
use metastore_raft::AtGap;
use metastore_snapshot::{Integrity, RevisionBump, Status, read_auth};
use serde_json::{Value, json};

use super::auth_override::AuthOverrideArgs;
use super::console::write_line;
use super::membership::MemberArgs;
use super::print::{self, EXIT_BAD_ARGS, GlobalArgs};
use super::progress::ProgressPrinter;
use super::recovery::{Recovery, TargetArgs, describe_reached, report_reached};
use super::{backups, snapshot_file, snapshot_serve, stopped_member, values};
use crate::flag::number::parse_bool;

/// Print information about snapshot files, restore them, and save the data of a stopped member.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore snapshot status backup.db -w table")]
pub(super) struct Arguments<C: Subcommand = SnapshotCommand> {
    #[command(subcommand)]
    act: C,
    #[command(flatten)]
    global: GlobalArgs,
}

// The commands of `metastore snapshot`. Under the name `etcdutl` there are only the shared ones.
#[derive(Subcommand)]
pub(super) enum OwnCommand {
    #[command(flatten)]
    Shared(SnapshotCommand),
    Serve(snapshot_serve::Arguments),
}

#[derive(Subcommand)]
pub(super) enum SnapshotCommand {
    /// Print hash, revision, keys and size of a snapshot file, or verify backups and print the
    /// times that can be restored.
    #[command(
        after_help = "Example:\n  metastore snapshot status backup.db -w table\n  metastore snapshot status /var/lib/etcd/backups"
    )]
    Status {
        /// The file, or the --backup-dir of a member.
        filename: PathBuf,
    },
    /// Create a data directory from a snapshot file of MetaStore or of etcd 3.5 to 3.7, or from the
    /// backups of a member.
    #[command(
        after_help = "Example:\n  metastore snapshot restore backup.db --data-dir new.etcd\n  metastore snapshot restore /var/lib/etcd/backups --until-time 13:45 --data-dir new.etcd"
    )]
    Restore(Box<Restore>),
    /// Write the data of a stopped member to a snapshot file, including the writes that are only in
    /// its log, or a state from its backups.
    ///
    /// The member's files are not changed. For a running member, use `etcdctl snapshot save`.
    #[command(
        after_help = "Example:\n  metastore snapshot save --data-dir /var/lib/etcd backup.db\n  metastore snapshot save --backup-dir /var/lib/etcd/backups --until-time 20m state.db"
    )]
    Save(Save),
}

#[derive(Args)]
pub(super) struct Save {
    /// The file.
    filename: PathBuf,
    /// The data directory.
    #[arg(long, required_unless_present = "backup_dir", conflicts_with_all = ["until_time", "until_revision", "history", "bump_revision"])]
    data_dir: Option<PathBuf>,
    /// The --wal-dir of the member. By default, the one that it has last used, unless the data
    /// directory is a copy.
    #[arg(long)]
    wal_dir: Option<PathBuf>,
    /// If files are corrupt, save all that can be read, and print what is lost.
    #[arg(long)]
    salvage: bool,
    /// Apply no log entry after a lost one. This saves less, but gives the state at one point in
    /// time if only the log is corrupt.
    #[arg(long, requires = "salvage")]
    stop_at_gap: bool,
    /// Save a state from these backups of a member instead, by default the newest. All members of a
    /// cluster then restore the file.
    #[arg(long, conflicts_with_all = ["data_dir", "wal_dir", "salvage"])]
    backup_dir: Option<PathBuf>,
    #[command(flatten)]
    target: TargetArgs,
    /// Number by which the revision of the backups is raised and compacted, so that watches
    /// restart: by default 1000000000.
    #[arg(long, value_parser = values::unsigned)]
    bump_revision: Option<u64>,
}

#[derive(Args)]
pub(super) struct Restore {
    /// The file, or the --backup-dir of a member.
    filename: PathBuf,
    #[command(flatten)]
    membership: MemberArgs,
    /// Accept a file without a checksum or with a wrong one. A file that was copied from a data
    /// directory has none.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    skip_hash_check: bool,
    /// Number by which the newest revision is raised, so that no client sees a revision twice with
    /// different content: by default 0 for a file, and 1000000000 for a directory of backups.
    #[arg(long, value_parser = values::unsigned)]
    bump_revision: Option<u64>,
    /// The newest revision that clients have seen, if it can be newer than that of the snapshot:
    /// --bump-revision then starts from it.
    #[arg(
        long,
        value_name = "REVISION",
        default_value_t = 0,
        requires = "bump_revision"
    )]
    seen_revision: i64,
    /// Changes after the snapshot: the directory of `metastore archive-changes`, or its files
    /// concatenated in the order of their names. Files may be compressed with gzip.
    #[arg(long, value_name = "PATH")]
    changes: Option<PathBuf>,
    #[command(flatten)]
    target: TargetArgs,
    /// Mark all revisions up to the raised one as compacted, so that watches restart. Required with
    /// --bump-revision for a file.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    mark_compacted: bool,
    #[command(flatten)]
    auth_override: AuthOverrideArgs,
    /// Accepted without effect, because there is no bbolt file.
    #[arg(long, value_parser = values::unsigned)]
    initial_memory_map_size: Option<u64>,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    let Arguments { act, global } = match print::parse("snapshot", arguments, EXIT_BAD_ARGS) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    match act {
        OwnCommand::Shared(act) => execute(&Arguments { act, global }),
        OwnCommand::Serve(arguments) => snapshot_serve::execute(&arguments, global.write_out),
    }
}

/// Runs the command as etcdutl does, where only `status` prints a result in the format of
/// `--write-out`.
pub(super) fn execute_as_etcdutl(mut arguments: Arguments) -> ExitCode {
    if !matches!(arguments.act, SnapshotCommand::Status { .. }) {
        // Without a format, `restore` and `save` print no report, even for `--write-out json`.
        arguments.global.write_out = None;
    }
    execute(&arguments)
}

fn execute(arguments: &Arguments) -> ExitCode {
    let format = arguments.global.write_out;
    match &arguments.act {
        SnapshotCommand::Status { filename } if is_backup_directory(filename) => {
            print::with_format(format, |format| backups::status(filename, format))
        }
        SnapshotCommand::Status { filename } => print::print_result(format, || status(filename)),
        SnapshotCommand::Restore(options) => match options.check() {
            Ok(()) => print::report(format, restore_snapshot(options)),
            Err(error) => print::fail(EXIT_BAD_ARGS, &error),
        },
        SnapshotCommand::Save(options) => {
            let saved = match &options.backup_dir {
                Some(directory) => {
                    let target = options.target.target();
                    let bump = options.bump_revision;
                    backups::save(directory, target, bump, &options.filename)
                }
                None => save(options, &arguments.global),
            };
            print::report(format, saved)
        }
    }
}

impl Restore {
    /// Rejects flags that do not fit the file or directory.
    fn check(&self) -> anyhow::Result<()> {
        if is_backup_directory(&self.filename) {
            anyhow::ensure!(
                self.changes.is_none() && !self.skip_hash_check,
                "--changes and --skip-hash-check need the name of a snapshot file, not of its directory"
            );
            return Ok(());
        }

        anyhow::ensure!(
            self.bump_revision.is_some_and(|by| by > 0) == self.mark_compacted,
            "--mark-compacted required if --bump-revision > 0"
        );
        anyhow::ensure!(
            self.changes.is_some() || self.target.target() == Target::default(),
            "{} is not a directory of backups, so --history, --until-time and --until-revision need --changes",
            self.filename.display()
        );
        Ok(())
    }

    /// Selects the files to restore. `members` is the number of members of the new cluster.
    fn recovery(&self, members: usize, progress: &ProgressPrinter) -> anyhow::Result<Recovery> {
        let path = &self.filename;
        let target = self.target.target();
        let seen = self.seen_revision;
        if is_backup_directory(path) {
            anyhow::ensure!(
                members == 1,
                "each member has other backups, and all must restore the same state: write it once with `metastore snapshot save \
                 --backup-dir {} [--until-time TIME] FILE`, and restore that file on each member",
                shell_word(path)
            );
            return backups::select(path, target, self.bump_revision, seen, progress);
        }

        reject_directory(path)?;
        // In a directory of backups, the change archive of a snapshot is beside it under this name.
        let archive = path.with_extension("changes");
        if self.changes.is_none() && archive.is_dir() {
            progress.print(&format!(
                "warning: the changes after this snapshot are not restored: for them, add --changes {}",
                shell_word(&archive)
            ));
        }

        let by = self.bump_revision.filter(|by| *by > 0);
        Ok(Recovery {
            snapshot: path.clone(),
            integrity: if self.skip_hash_check {
                Integrity::Ignored
            } else {
                Integrity::Required
            },
            changes: self.changes.clone(),
            target,
            bump: by.map(|by| RevisionBump { by, seen }),
            // The hold is optional. If the file cannot be opened, the restore reports that.
            _hold: Hold::acquire(path).ok(),
        })
    }
}

/// Saves the data of a stopped member as a snapshot file. Returns the report for
/// `--write-out json`.
fn save(options: &Save, global: &GlobalArgs) -> anyhow::Result<Value> {
    let data_dir = options.data_dir.clone().unwrap_or_default();
    let (mut member, engine) = stopped_member::open(&data_dir, global.timeout)?;
    if let Some(wal_dir) = &options.wal_dir {
        member.set_log(wal_dir)?;
    }

    // A salvage can open all table files of the engine at once. If the limit of open files stays
    // too low, the salvage reports what it could not read as lost.
    let _ = crate::process::raise_file_limit();
    // A gap here is a range of log entries that are lost.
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
    if let Some(log) = member.separate_log() {
        message += &format!("read the log in {}\n", log.display());
    }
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

    Ok(json!({
        "file": options.filename.to_string_lossy(),
        "revision": revision,
        "unconfirmedEntries": unconfirmed_entries,
        "findings": Vec::from_iter(findings.iter().map(ToString::to_string)),
        "losses": Vec::from_iter(losses.iter().map(ToString::to_string)),
    }))
}

/// Rejects a path that is a directory. The caller has found no backups in it, so the user has
/// probably named the data directory that contains the backups.
fn reject_directory(path: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        !path.is_dir(),
        "{} is a directory without backups: name a snapshot file, or the --backup-dir of a member",
        path.display()
    );
    Ok(())
}

fn status(path: &Path) -> anyhow::Result<Status> {
    reject_directory(path)?;
    let _hold = Hold::acquire(path);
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

/// Creates a data directory from the snapshot or the backups. Returns the report for
/// `--write-out json`.
fn restore_snapshot(options: &Restore) -> anyhow::Result<Value> {
    let config = options.membership.config()?;
    let identity = config.identity_in_new_cluster()?;
    let progress = ProgressPrinter::install()?;
    let recovery = options.recovery(identity.members.len(), &progress)?;
    let (source, archive) = recovery.open(&progress)?;
    let bytes = source.bytes() + archive.as_ref().map_or(0, |archive| archive.bytes);

    let Restored {
        records,
        revision,
        replayed,
    } = build_data_dir(&config.data.location, &identity, bytes, |engine, _| {
        let restored = recovery.restore(engine, &source, archive, &progress)?;
        let auth = read_auth(&source);
        let auth = auth.map_err(|error| snapshot_file::add_name(error, &recovery.snapshot))?;
        options.auth_override.apply(auth, &**engine)?;
        Ok(restored)
    })?;

    progress.print(&describe_reached(replayed, revision, &recovery.snapshot));
    let directory = config.data.location.directory.display();
    progress.print(&format!(
        "restored {records} revisions up to {revision} into {directory}"
    ));
    Ok(json!({
        "dataDir": directory.to_string(),
        "revision": revision,
        "reached": replayed.map(report_reached),
    }))
}
