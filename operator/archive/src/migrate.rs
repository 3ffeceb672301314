//! The command `migrate`, which the Job of a cluster with `bootstrap.migrate` runs. It copies the
//! data of another cluster, which remains in use, into the volume from which the new cluster is
//! bootstrapped. The child process `metastore migrate` does the work, and continues until the
//! clients of the source are stopped. Its output is added to this process's log.
//!
//! This can be interrupted and repeated at any point. Like [`crate::restore`], it first writes a
//! small file, the marker, which says for which cluster and from which source the volume is being
//! filled. So a later run recognizes complete data as its own.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, bail};
use tokio::process::Command;

use crate::metastore::{BINARY, TLS_FLAGS, forward_stderr};
use crate::restore::{DATA_DIR, is_restored, volume_id, write_marker};

/// Migrate the data of another cluster, which remains in use, into the volume of a new cluster's
/// first member.
#[derive(clap::Args)]
pub(crate) struct MigrateArgs {
    /// The volume.
    #[arg(long)]
    volume: PathBuf,
    /// UID of the new cluster, optionally followed by a slash and an ID of the source.
    #[arg(long)]
    cluster: String,
    /// Directory with `ca.crt`, and with `tls.crt` and `tls.key` if the source requires a client
    /// certificate.
    #[arg(long)]
    tls: Option<PathBuf>,
    /// Flags of `metastore migrate`.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Migrates the data, unless the volume has it already. Returns the volume's ID when the data is
/// complete.
pub(crate) async fn migrate(args: &MigrateArgs) -> anyhow::Result<String> {
    let volume = &args.volume;
    let id = volume_id(volume)?;
    if !is_restored(volume, &args.cluster)? {
        write_marker(volume, &args.cluster).context("writing the volume's marker")?;
        let mut command = Command::new(BINARY);
        command.arg("migrate").args(&args.flags);
        command.arg("--data-dir").arg(volume.join(DATA_DIR));
        command.args(args.tls.as_deref().map(certificates).unwrap_or_default());
        run_to_completion(command).await?;
    }
    Ok(id)
}

/// Returns the TLS flags for those files that exist in the directory.
fn certificates(directory: &Path) -> Vec<String> {
    let files = TLS_FLAGS.map(|(flag, file)| (flag, directory.join(file)));
    let existing = files.iter().filter(|(_, file)| file.exists());
    existing
        .map(|(flag, file)| format!("{flag}={}", file.display()))
        .collect()
}

/// Runs the command until it exits, and copies its output.
async fn run_to_completion(mut command: Command) -> anyhow::Result<()> {
    let mut process = command
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("starting metastore")?;
    let stderr = process.stderr.take().context("the output of metastore")?;
    let last = forward_stderr(stderr).await;
    if !process.wait().await?.success() {
        bail!("metastore migrate: {last}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_presented_only_if_the_source_requires_it() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        std::fs::write(directory.join("ca.crt"), "").unwrap();
        let ca = format!("--cacert={}/ca.crt", directory.display());
        assert_eq!(certificates(directory), [ca]);
        for file in ["tls.crt", "tls.key"] {
            std::fs::write(directory.join(file), "").unwrap();
        }
        assert_eq!(certificates(directory).len(), 3);
    }

    #[tokio::test]
    async fn the_last_output_line_of_a_failed_process_is_its_error() {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            "echo first >&2; echo the password is wrong >&2; exit 1",
        ]);
        let error = run_to_completion(command).await.unwrap_err().to_string();
        assert_eq!(error, "metastore migrate: the password is wrong");
        let mut command = Command::new("sh");
        command.args(["-c", "echo done >&2"]);
        run_to_completion(command).await.unwrap();
    }
}
