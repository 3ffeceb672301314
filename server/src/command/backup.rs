//! `metastore backup` keeps backups of a cluster that runs in other processes. They are the same
//! files as a member writes with `--backup-dir`.
//!
//! This file has the flags, and starts and stops the process. The crate `backup` does the work.

mod metrics_port;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use metastore_backup::{Backups, Cluster, ClusterOptions};
use metastore_engine::Kind;
use metastore_transport::remote::ClusterAccess;

use super::cluster::ClusterArgs;
use super::print;
use crate::config::backup::{LimitFlags, check_local};
use crate::duration::GoDuration;
use crate::flag::limits::parse_size;
use crate::logging::{self, LogOptions};
use crate::signal::{Signal, Signals, exit_by_signal};
use crate::{init_daemon, process};
use metrics_port::MetricsArgs;

const EXAMPLE: &str = "Example:
  metastore backup --from https://127.0.0.1:2379 --into /var/lib/etcd-backups --verify \\
    --cacert ca.crt --cert client.crt --key client.key";

/// Keep snapshots and all changes of a running etcd 3.5 to 3.7 or MetaStore in a directory.
///
/// Runs until Ctrl-C (SIGINT) or SIGTERM, and changes nothing in the cluster. The files are those
/// of a member's --backup-dir: `metastore snapshot status DIRECTORY` prints the times that can be
/// restored.
#[derive(Parser)]
#[command(after_help = EXAMPLE)]
pub(super) struct Arguments {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Directory for the backups.
    #[arg(long, value_name = "DIRECTORY", value_parser = directory)]
    into: PathBuf,
    /// Restore each finished backup, compare the result with the hash of the cluster, and log one
    /// line.
    #[arg(long)]
    verify: bool,
    /// How far back the backups reach, such as 7d; 0 means as far as their size allows.
    #[arg(long, value_name = "DURATION", default_value = "72h", value_parser = GoDuration::parse_typed)]
    backup_retention: GoDuration,
    /// Size of the backups, such as 20Gi; 0 means four times the quota, and at least 8 GiB.
    #[arg(long, value_name = "SIZE", default_value = "0", value_parser = size)]
    backup_max_bytes: u64,
    /// Disk space that the backups leave free; 0 means 16 % of the disk, and at least 512 MiB.
    #[arg(long, value_name = "SIZE", default_value = "0", value_parser = size)]
    backup_reserve_bytes: u64,
    #[command(flatten, next_help_heading = "Metrics port")]
    metrics: MetricsArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("backup", arguments, |arguments| {
        print::exit_code(back_up(arguments))
    })
}

fn back_up(arguments: &Arguments) -> anyhow::Result<()> {
    let limit_flags = LimitFlags {
        retention: arguments.backup_retention,
        max_bytes: arguments.backup_max_bytes,
        reserve_bytes: arguments.backup_reserve_bytes,
    };
    // This call only reports an invalid flag before any connection is made, so it passes a quota of
    // 0 and drops the result. The real limits need the quota of the cluster, which is not known
    // yet.
    limit_flags.limits(0)?;
    let access = arguments.cluster.access()?;

    logging::start(&LogOptions::default())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let signal = runtime.block_on(keep_backups(arguments, &limit_flags, access))?;
    exit_by_signal(signal)
}

/// Connects to the cluster, and writes backups until a signal arrives. Returns that signal.
async fn keep_backups(
    arguments: &Arguments,
    limit_flags: &LimitFlags,
    access: ClusterAccess,
) -> anyhow::Result<Signal> {
    let file_limit = process::raise_file_limit()?;
    let metrics_port = arguments.metrics.bind()?;
    let cluster = Cluster::connect(access).await?;

    // `--verify` restores each backup into a temporary store. That store would log its compactions,
    // and a reader of the log could mistake them for those of the cluster.
    logging::mute_crate("metastore_mvcc");
    let engine = if cfg!(feature = "rocksdb") {
        Kind::RocksDb
    } else {
        Kind::Memory
    };
    let options = ClusterOptions {
        directory: arguments.into.clone(),
        limits: limit_flags.limits(cluster.quota_bytes())?,
        verification_engine: arguments.verify.then_some(engine),
    };

    let signals = Signals::catch()?;
    let metrics = cluster.metrics();
    let backups = Backups::start_for_cluster(cluster, options)?;
    metrics_port.serve(metrics, file_limit);
    tracing::info!(directory = %arguments.into.display(), "started the backups of the cluster");
    init_daemon::notify_ready();

    let signal = signals.received().await;
    backups.stop().await;
    Ok(signal)
}

/// Parses `--into`.
fn directory(text: &str) -> Result<PathBuf, &'static str> {
    if text.is_empty() {
        return Err("name a directory");
    }
    check_local(text.as_ref())?;
    Ok(text.into())
}

/// Parses a number of bytes, or a size with a unit.
fn size(text: &str) -> Result<u64, &'static str> {
    let bytes = text.parse().ok().or_else(|| parse_size(text));
    bytes.ok_or("expected a size such as 500Mi or 20Gi")
}
