//! Runs the binary `metastore` as a child process. The commands of this crate leave it to that
//! binary to read and restore snapshots, and to write change archives.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Context as _, bail};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::process::Command;

use crate::member::ClusterArgs;

/// The name of the binary. It is in the same image as this one.
pub(crate) const BINARY: &str = "metastore";
/// The binary's flags for a client's certificates, each with the name that its file has in a
/// directory of certificates.
pub(crate) const TLS_FLAGS: [(&str, &str); 3] = [
    ("--cacert", "ca.crt"),
    ("--cert", "tls.crt"),
    ("--key", "tls.key"),
];

/// Returns the command `metastore follow`, which archives the changes after a revision into files
/// in `directory`, each within `every` seconds.
pub(crate) fn follow(cluster: &ClusterArgs, after: i64, every: u32, directory: &Path) -> Command {
    let mut command = Command::new(BINARY);
    command
        .arg("follow")
        .arg(format!("--from={}", cluster.members.join(",")))
        .arg(format!("--after={after}"))
        .arg(format!("--every={every}"))
        .arg("--into")
        .arg(directory);
    if let Some(tls) = &cluster.tls {
        for (flag, file) in TLS_FLAGS {
            command.arg(flag).arg(tls.join(file));
        }
    }
    command
}

/// Copies the stderr of a child process to that of this one. Returns the last line.
pub(crate) async fn forward_stderr(from: impl AsyncRead + Unpin) -> String {
    let mut lines = BufReader::new(from).lines();
    let mut last = String::new();
    while let Ok(Some(line)) = lines.next_line().await {
        eprintln!("{line}");
        last = line;
    }
    last
}

/// Output of `metastore snapshot status`.
#[derive(Debug, Deserialize)]
pub(crate) struct SnapshotStatus {
    pub(crate) revision: i64,
    /// etcd's storage version.
    pub(crate) version: String,
}

/// Reads a snapshot, verifies its checksum, and returns its status.
pub(crate) async fn snapshot_status(file: &Path) -> anyhow::Result<SnapshotStatus> {
    let flags = [OsStr::new("--write-out=json"), file.as_os_str()];
    let output = run("status", &flags).await?;
    serde_json::from_slice(&output).context("the output of `metastore snapshot status`")
}

/// Creates a data directory from a snapshot; `flags` determine the member and its cluster.
pub(crate) async fn restore(file: &Path, data: &Path, flags: &[String]) -> anyhow::Result<()> {
    let mut arguments = vec![file.as_os_str(), OsStr::new("--data-dir"), data.as_os_str()];
    arguments.extend(flags.iter().map(OsStr::new));
    run("restore", &arguments).await.map(drop)
}

/// Writes the data of a stopped member to a snapshot file.
pub(crate) async fn save(data: &Path, file: &Path) -> anyhow::Result<()> {
    let arguments = [file.as_os_str(), OsStr::new("--data-dir"), data.as_os_str()];
    run("save", &arguments).await.map(drop)
}

/// Runs `metastore snapshot <verb>`, and returns its output.
async fn run(verb: &str, arguments: &[&OsStr]) -> anyhow::Result<Vec<u8>> {
    let mut command = Command::new(BINARY);
    command.args(["snapshot", verb]).args(arguments);
    let output = command.output().await.context("starting metastore")?;

    let stderr = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        // The error is the last line. Progress messages may precede it.
        let message = stderr.lines().rev().find(|line| !line.trim().is_empty());
        bail!(
            "metastore snapshot {verb}: {}",
            message.unwrap_or("no error message")
        );
    }

    // A restore reports the revision and the time that it has reached.
    eprint!("{stderr}");
    Ok(output.stdout)
}
