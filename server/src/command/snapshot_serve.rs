//! `metastore snapshot serve` lets a user read a past state with any etcd client. It restores the
//! state into a private copy, and runs a read-only member on that copy, which listens on a Unix
//! socket.

use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use metastore_data_dir::build_data_dir;
use metastore_engine::Batch;
use metastore_snapshot::read_auth;
use metastore_transport::url::Url;
use rustix::fs::Mode;
use serde::Serialize;

use super::past_state::{ENGINE, PastArgs, open_files, reach_target};
use super::print::{self, Format, Printable, RequestedFormat};
use super::private_copy::PrivateCopy;
use super::progress::ProgressPrinter;
use crate::config::{self, Config};
use crate::flag::command_line;
use crate::process;
use crate::serve::serve_read_only;

/// The interval between two checks of whether the user has interrupted the command.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A member must have a peer URL. Nothing listens at this one.
const PEER_URL: &str = "unix://none:0";

/// Serve a state of the past from backups or a snapshot file, read-only and on a Unix socket.
///
/// The command prints the endpoint when it is ready, and serves until it is interrupted. Then it
/// removes its private copy of the data. Only your user can connect, and needs no password.
#[derive(Args)]
#[command(after_help = "Example:
  metastore snapshot serve /var/lib/metastore/backups --until-time 20m --socket /run/past.sock &
  etcdctl --endpoints unix:///run/past.sock get --prefix /app/")]
pub(super) struct Arguments {
    #[command(flatten)]
    past: PastArgs,
    /// The Unix socket to create. By default it is in the directory of the copy.
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
}

/// The result that the command prints when it is ready.
#[derive(Serialize)]
struct Served {
    endpoint: String,
    revision: i64,
}

impl Printable for Served {
    fn row(&self) -> Vec<(&'static str, String)> {
        vec![("endpoint", self.endpoint.clone())]
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("Endpoint", self.endpoint.clone()),
            ("Revision", self.revision.to_string()),
        ]
    }
}

pub(super) fn execute(arguments: &Arguments, format: RequestedFormat) -> ExitCode {
    let code = print::with_format(format, |format| serve(arguments, format));
    // The process exits directly, because threads of the engine may still run.
    process::exit(if code == ExitCode::SUCCESS { 0 } else { 1 })
}

fn serve(arguments: &Arguments, format: Format) -> anyhow::Result<()> {
    // A socket gets its permissions when it is created. With this mask, only the user can connect.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let progress = ProgressPrinter::install()?;
    let copy = PrivateCopy::create(&arguments.past.copy)?;

    let socket = match &arguments.socket {
        Some(path) => std::path::absolute(path)?,
        None => copy.path().join("socket"),
    };
    let endpoint = endpoint_of(&socket)?;
    check_socket(&socket)?;

    let config = member_config(&copy, &endpoint)?;
    let revision = restore(&arguments.past, &config, &copy, &progress)?;
    // Another command may have taken the path during the restore.
    check_socket(&socket)?;

    let announce = || {
        progress.print(&format!(
            "serving revision {revision} read-only until interrupted, at this endpoint:"
        ));
        let endpoint = endpoint.to_string();
        print::print_result(Some(format), || Ok(Served { endpoint, revision }));
    };
    let interrupted = async {
        while progress.signal_count() == 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    serve_read_only(&config, announce, interrupted)
}

/// Returns the URL of the socket. Fails if a client would read another path from that URL, for
/// example because a comma separates endpoints.
fn endpoint_of(socket: &Path) -> anyhow::Result<Url> {
    let url = Url::parse(&format!("unix://{}", socket.display())).ok();
    let url = url.filter(|url| url.socket_path().as_deref() == Some(socket));
    url.filter(|url| !url.as_str().contains([',', '%']))
        .with_context(|| {
            let socket = socket.display();
            format!("{socket} cannot be part of a URL: name a plainer path with --socket")
        })
}

/// Fails unless a socket can be created at the path. An existing socket is removed if nothing
/// listens at it.
fn check_socket(path: &Path) -> anyhow::Result<()> {
    let name = path.display();
    if let Ok(found) = fs::symlink_metadata(path) {
        ensure!(
            found.file_type().is_socket(),
            "{name} exists, and is no socket: name another path with --socket"
        );
        match UnixStream::connect(path) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                fs::remove_file(path).with_context(|| format!("remove the old socket {name}"))?;
            }
            _ => bail!("{name} is in use: stop its server, or name another path with --socket"),
        }
    }

    let created = UnixListener::bind(path).and_then(|_| fs::remove_file(path));
    created.with_context(|| format!("cannot create {name}: name another path with --socket"))
}

/// Returns the configuration of the member that serves the copy. Variables of the environment do
/// not change it.
fn member_config(copy: &PrivateCopy, endpoint: &Url) -> anyhow::Result<Config> {
    let line = command_line::parse(&[
        "--name=past".to_owned(),
        "--initial-cluster-token=past".to_owned(),
        "--quota-backend-bytes=-1".to_owned(),
        format!("--initial-cluster=past={PEER_URL}"),
        format!("--initial-advertise-peer-urls={PEER_URL}"),
        format!("--storage-engine={}", ENGINE.name()),
        format!("--data-dir={}", copy.path().join("data").display()),
    ])?;

    let (mut config, _) =
        config::load(line, &[], &mut Vec::new()).map_err(|error| error.invalid)?;
    config.listen.client = vec![endpoint.clone()];
    config.advertise.client = vec![endpoint.clone()];
    Ok(config)
}

/// Builds the member's data directory, and returns its revision.
fn restore(
    past: &PastArgs,
    config: &Config,
    copy: &PrivateCopy,
    progress: &ProgressPrinter,
) -> anyhow::Result<i64> {
    let recovery = past.select(progress)?;
    let (snapshot, archive) = open_files(&recovery, copy, progress)?;

    let identity = config.identity_in_new_cluster()?;
    // The size of 0 skips the check of the disk space, which `open_files` has already made.
    let revision = build_data_dir(&config.data.location, &identity, 0, |engine, _| {
        let restored = recovery.restore(engine, &snapshot, archive, progress)?;
        // Authentication is disabled in the copy. The user can read the backups anyway, and could
        // not present a certificate on the socket.
        let mut users = read_auth(&snapshot)?;
        if users.enabled {
            users.enabled = false;
            let mut batch = Batch::new();
            users.put_into(&mut batch);
            engine.write(&batch)?;
        }

        reach_target(&recovery, engine, restored, progress)
    })?;
    copy.check_reserve()?;
    Ok(revision)
}
