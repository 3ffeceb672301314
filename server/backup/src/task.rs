//! Starts and stops the backups of a member, and reports how far they are behind. Never touches their directory.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_node::Node;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

use crate::archiver::new_runtime;
use crate::context::{Context, Options};
use crate::worker;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member that stops waits for a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it waits for a directory that hangs. An archiver that works limits its own time.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The lag at which the first warning is logged. Each further one needs twice as much.
const WARNING_LAG: Duration = Duration::from_secs(60);

/// The backups of a running member. They end when this is dropped.
pub struct Backups {
    finish: CancellationToken,
    stop: DropGuard,
    last_active: Arc<Mutex<Instant>>,
    ended: oneshot::Receiver<()>,
    _reporter: AbortOnDropHandle<()>,
}

impl Backups {
    /// `log` is the directory of the member's raft log. To be called within a runtime.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(node: Node, options: Options, log: &Path) -> io::Result<Self> {
        let log_id = metastore_wal::log_id(log).unwrap_or_default() as u32;
        let stop = CancellationToken::new();
        let finish = stop.child_token();
        let up_to_date = Arc::new(Mutex::new(Instant::now()));
        let last_active = Arc::new(Mutex::new(Instant::now()));

        let reporter = tokio::spawn(report_lag(node.clone(), up_to_date.clone()));
        let (sender, ended) = oneshot::channel();
        let backups = Self {
            finish: finish.clone(),
            stop: stop.clone().drop_guard(),
            last_active: last_active.clone(),
            ended,
            _reporter: AbortOnDropHandle::new(reporter),
        };
        let thread = std::thread::Builder::new().name("backup".into());
        thread.spawn(move || {
            let _sender = sender;
            match new_runtime() {
                Ok(runtime) => worker::run(&Context {
                    node,
                    options,
                    log_id,
                    runtime,
                    finish,
                    stop,
                    last_active,
                    up_to_date,
                }),
                Err(error) => tracing::error!(%error, "failed to start the backups"),
            }
        })?;
        Ok(backups)
    }

    /// Archives the last changes. To be called while raft still runs.
    pub async fn stop(mut self) {
        let since = Instant::now();
        self.finish.cancel();
        if timeout(SNAPSHOT_TIMEOUT, &mut self.ended).await.is_ok() {
            return;
        }

        drop(self.stop);
        while timeout(POLL_INTERVAL, &mut self.ended).await.is_err() {
            let last_progress = since.max(*self.last_active.lock());
            if last_progress.elapsed() >= STOP_TIMEOUT {
                tracing::warn!("--backup-dir does not respond; it may lack the last changes");
                return;
            }
        }
    }
}

async fn report_lag(node: Node, up_to_date: Arc<Mutex<Instant>>) {
    let mut next_warning = WARNING_LAG;
    loop {
        sleep(POLL_INTERVAL).await;
        let lag = up_to_date.lock().elapsed();
        node.metrics().set_backup_lag(lag);
        if lag < WARNING_LAG {
            next_warning = WARNING_LAG;
        } else if lag >= next_warning {
            next_warning *= 2;
            let seconds = lag.as_secs();
            tracing::warn!(seconds, "--backup-dir lacks the newest changes");
        }
    }
}
