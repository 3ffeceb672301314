//! Lets a member continue with the data of a stopped etcd, which it imports at its first start. The
//! module `member` calls [`use_etcd_data`] before it opens the data directory, and [`start`]
//! directly before it starts raft.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use metastore_data_dir::etcd::{EtcdDirectory, ImportProgress};
use metastore_node::min_lease_ttl;
use metastore_throttle::Throttle;

use super::wrong_directory;
use crate::config::Config;
use crate::init_daemon;
use crate::signal::{Signal, Signals};

/// Interval between log messages about the progress.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Imports the data directory if it is one of etcd and has not been imported yet, and changes the
/// configuration to the location of the imported data.
///
/// Returns etcd's directory, which must stay open while the member runs, or none if the data
/// directory is not etcd's. If a signal cancels the import, the result is `Break` with that signal.
pub(super) async fn use_etcd_data(
    config: &mut Config,
    signals: &Signals,
) -> anyhow::Result<ControlFlow<Signal, Option<EtcdDirectory>>> {
    // This rejects a `--data-dir` that names the folder `member` inside a data directory.
    wrong_directory::check_level(&config.data.location.directory)?;
    let Some(mut directory) = EtcdDirectory::open(&config.data.location)? else {
        return Ok(ControlFlow::Continue(None));
    };

    if !directory.is_imported() {
        let data_dir = config.data.location.directory.display().to_string();
        tracing::info!(
            data_dir,
            "importing the data of etcd; etcd's files are not changed"
        );

        let ttl = min_lease_ttl(config.raft.heartbeat, config.raft.election);
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let mut observe = log_progress(is_cancelled.clone());
        let mut import = tokio::task::spawn_blocking(move || {
            let started = Instant::now();
            let imported = directory.import(ttl, &mut observe)?;
            anyhow::Ok((directory, imported, started.elapsed()))
        });

        let (imported_directory, imported, duration) = tokio::select! {
            imported = &mut import => imported??,
            signal = signals.received() => {
                is_cancelled.store(true, Ordering::Relaxed);
                // The member waits until the cancelled import has deleted its files.
                let _ = import.await;
                return Ok(ControlFlow::Break(signal));
            }
        };

        tracing::info!(
            data_dir,
            revision = imported.revision,
            applied_index = imported.applied_index,
            later_entries = imported.entries,
            took = ?duration,
            "imported the data of etcd"
        );
        directory = imported_directory;
    }

    config.data.location = directory.location().clone();
    Ok(ControlFlow::Continue(Some(directory)))
}

/// Ends the wait for the switch, and creates the fences that make etcd refuse the directory. This
/// is the last step before raft starts, so that a member that fails earlier can return to etcd.
pub(super) fn start(directory: &mut EtcdDirectory) -> anyhow::Result<()> {
    directory.start()?;
    if let Some(database) = directory.database() {
        tracing::warn!(
            path = %database.display(),
            "the files of etcd are outdated, and a copy of them is no backup; etcd refuses them until `metastore import revert`, \
             and `metastore import finish` deletes them"
        );
    }
    Ok(())
}

/// Returns a callback for the import. It logs the progress, keeps systemd waiting, and cancels the
/// import once `is_cancelled` is set.
fn log_progress(
    is_cancelled: Arc<AtomicBool>,
) -> impl FnMut(ImportProgress) -> ControlFlow<()> + Send + 'static {
    let mut throttle = Throttle::delayed(LOG_INTERVAL, Instant::now());
    move |progress| {
        if is_cancelled.load(Ordering::Relaxed) {
            return ControlFlow::Break(());
        }
        if throttle.try_pass(Instant::now()) {
            init_daemon::notify_still_starting();
            tracing::info!(
                records = progress.records,
                bytes = progress.bytes,
                database_bytes = progress.database_bytes,
                "importing the data of etcd"
            );
        }
        ControlFlow::Continue(())
    }
}
