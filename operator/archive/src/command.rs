//! Parses the command line of `metastore-archive`, runs the command, and reports its result. The
//! report goes into the container's termination message, where the operator reads it.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser as _;
use rustix::fs::Mode;
use rustix::process::umask;

use crate::changes::{self, ChangeArchive};
use crate::error_message::error_message;
use crate::location::LocationArgs;
use crate::{archive_changes, copy, detach, find, migrate, prepare, restore, save, verify};

/// Creates, verifies, copies, restores and deletes backups of a cluster.
#[derive(clap::Parser)]
#[command(name = "metastore-archive", version)]
struct Arguments {
    #[command(subcommand)]
    command: ArchiveCommand,
    /// File for the result or the error.
    #[arg(long, global = true, default_value = "/dev/termination-log")]
    report: PathBuf,
    /// An empty working directory.
    #[arg(long, global = true, default_value = "/scratch")]
    scratch: PathBuf,
}

// An alias is the former name of a command. The operator's Jobs still use it, because their image
// can be of an earlier version.
#[derive(clap::Subcommand)]
enum ArchiveCommand {
    /// Create a backup from a member's snapshot.
    Save(save::SaveArgs),
    /// Restore the backup that `save` has created into a temporary member, and compare the hashes.
    Verify(LocationArgs),
    /// Archive the changes of a cluster since a backup continuously.
    Follow(archive_changes::ArchiveChangesArgs),
    /// Check whether `follow` has archived all changes that existed a moment ago.
    Check,
    /// Find the newest backup of a cluster in a directory, for `restore` and `prepare`.
    Find(find::FindArgs),
    /// Restore a backup into the volume of a new cluster's first member.
    #[command(alias = "fetch")]
    Restore(restore::RestoreArgs),
    /// Migrate the data of another cluster, which remains in use, into the volume of a new
    /// cluster's first member.
    #[command(alias = "take-over")]
    Migrate(migrate::MigrateArgs),
    /// Restore a backup next to the data of a cluster's first member; without a volume, only test
    /// it.
    Prepare(prepare::PrepareArgs),
    /// Give the data of a stopped member a new identity, next to its current data.
    Detach(detach::DetachArgs),
    /// Download a backup and its change archive.
    #[command(alias = "bring")]
    Download(copy::DownloadArgs),
    /// Upload what `download` has downloaded to another location.
    #[command(alias = "put")]
    Upload(LocationArgs),
    /// Delete a backup and its change archive.
    Remove(RemoveArgs),
}

/// Delete a backup and its change archive.
#[derive(clap::Args)]
struct RemoveArgs {
    /// The backup has no change archive, so the key needs no permission to list the bucket.
    #[arg(long, env = changes::WITHOUT_CHANGES_ENV)]
    without_changes: bool,
    #[command(flatten)]
    location: LocationArgs,
}

/// Runs the command in the arguments of the process.
pub async fn run() -> ExitCode {
    let arguments = Arguments::parse();

    // Other users get no access to new files, because backups contain all Secrets. The group keeps
    // its access, because pods of different users share a volume through `fsGroup`. The inner call
    // only returns the current mask.
    umask(umask(Mode::RWXO) | Mode::RWXO);

    let scratch = &arguments.scratch;
    let result = match &arguments.command {
        ArchiveCommand::Save(args) => save::save_backup(args, scratch).await,
        ArchiveCommand::Verify(location) => verify::verify_backup(location, scratch).await,
        ArchiveCommand::Follow(args) => archive_changes::archive_changes(args, scratch).await,
        ArchiveCommand::Check => archive_changes::check(scratch),
        ArchiveCommand::Find(args) => find::find(args, scratch).await,
        ArchiveCommand::Restore(args) => restore::restore_into_volume(args, scratch).await,
        ArchiveCommand::Migrate(args) => migrate::migrate(args).await,
        ArchiveCommand::Prepare(args) => prepare::prepare_restore(args, scratch).await,
        ArchiveCommand::Detach(args) => detach::detach(args, scratch).await,
        ArchiveCommand::Download(args) => copy::download(args, scratch).await,
        ArchiveCommand::Upload(location) => copy::upload(location, scratch).await,
        ArchiveCommand::Remove(args) => remove(args).await,
    };

    let (code, message) = match result {
        Ok(message) => (ExitCode::SUCCESS, message),
        Err(error) => (ExitCode::FAILURE, error_message(&error)),
    };
    eprintln!("metastore-archive: {message}");
    match std::fs::write(&arguments.report, message) {
        Ok(()) => code,
        Err(error) => {
            eprintln!("metastore-archive: {}: {error}", arguments.report.display());
            ExitCode::FAILURE
        }
    }
}

async fn remove(args: &RemoveArgs) -> anyhow::Result<String> {
    // The backup is deleted first, because the change archive is useless without it.
    args.location.open()?.remove().await?;
    if !args.without_changes {
        ChangeArchive::for_backup(&args.location)?.remove().await?;
    }
    Ok("removed".into())
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory as _};

    use super::*;
    use crate::bucket::BucketArgs;

    #[test]
    fn the_help_is_unchanged() {
        crate::help_snapshot::check(
            Arguments::command(),
            concat!(env!("CARGO_MANIFEST_DIR"), "/../help/metastore-archive.txt"),
        );
    }

    #[test]
    fn the_former_names_of_commands_work() {
        let arguments = Arguments::command();
        for (name, former_name) in [
            ("restore", "fetch"),
            ("migrate", "take-over"),
            ("download", "bring"),
            ("upload", "put"),
        ] {
            let command = arguments.find_subcommand(former_name).unwrap();
            assert_eq!(command.get_name(), name);
        }
    }

    #[test]
    fn download_and_remove_accept_without_changes_from_the_environment() {
        let arguments = Arguments::command();
        for command in ["download", "remove"] {
            let command = arguments.find_subcommand(command).unwrap();
            let mut variables = command.get_arguments().filter_map(Arg::get_env);
            assert!(variables.any(|name| name == "METASTORE_WITHOUT_CHANGES"));
        }
    }

    #[tokio::test]
    async fn remove_keeps_the_change_archive_only_without_changes() {
        let volume = tempfile::tempdir().unwrap();
        let place = volume.path().join("monday.db.gz");
        let changes = volume.path().join("monday.changes");
        std::fs::create_dir(&changes).unwrap();
        for (without_changes, remains) in [(true, true), (false, false)] {
            std::fs::write(&place, "backup").unwrap();
            let location = LocationArgs {
                place: place.display().to_string(),
                service: BucketArgs::default(),
            };
            let args = RemoveArgs {
                without_changes,
                location,
            };
            remove(&args).await.unwrap();
            assert_eq!((place.exists(), changes.exists()), (false, remains));
        }
    }
}
