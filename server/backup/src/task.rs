//! Starts and stops the thread that writes the backups of a member or a cluster, and reports how
//! far the backups are behind.
//!
//! For a member, nothing in this file touches the directory of the backups, so a directory that
//! hangs cannot block the member's runtime.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use metastore_node::Node;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

use crate::archiver::new_runtime;
use crate::cluster::Cluster;
use crate::context::{ClusterOptions, Context, Options, Setup};
use crate::directory::BackupDirectory;
use crate::member::LocalMember;
use crate::source::{Source, Terms};
use crate::verifier::Verifier;
use crate::worker;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a process that stops waits for a last snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a process that stops waits without any progress of an archiver, as when the directory
/// hangs. An archiver that makes progress limits its own time.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The lag at which the first warning is logged. Each further warning needs twice the lag of the
/// one before.
const WARNING_LAG: Duration = Duration::from_secs(60);

/// The backups of a running member or cluster. They end when this value is dropped.
pub struct Backups {
    terms: &'static Terms,
    /// Tells the thread to save the last changes.
    finish: CancellationToken,
    /// Tells the thread, by being dropped, to give up a last snapshot.
    stop: DropGuard,
    /// The last moment at which an archiver reported progress.
    last_active: Arc<Mutex<Instant>>,
    /// Resolves when the thread has ended.
    ended: oneshot::Receiver<()>,
    _reporter: AbortOnDropHandle<()>,
}

impl Backups {
    /// Starts the backups of a member. `log` is the directory of its raft log. The caller must be
    /// within a runtime.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(node: Node, options: Options, log: &Path) -> io::Result<Self> {
        let log_id = metastore_wal::log_id(log).unwrap_or_default() as u32;
        Self::start_thread(Setup {
            source: Arc::new(LocalMember { node, log_id }),
            directory: options.directory,
            limits: options.limits,
            member: Some(options.member),
            verifier: None,
        })
    }

    /// Checks that the directory can be used, and starts the backups of a cluster. The caller must
    /// be within a runtime.
    ///
    /// # Errors
    /// The directory is not writable or is in use, or no thread can be started.
    pub fn start_for_cluster(
        mut cluster: Cluster,
        options: ClusterOptions,
    ) -> anyhow::Result<Self> {
        let path = &options.directory;
        let try_directory = || {
            BackupDirectory::create(path).context("create the directory")?;
            BackupDirectory::check_writable(path)?;
            BackupDirectory::open(path).map(drop)
        };
        try_directory().with_context(|| path.display().to_string())?;

        let mut verifier = None;
        if let Some(engine) = options.verification_engine {
            cluster.enable_final_hashes();
            verifier = Some(Verifier::start(engine, options.limits, cluster.metrics())?);
        }

        Ok(Self::start_thread(Setup {
            source: Arc::new(cluster),
            directory: options.directory,
            limits: options.limits,
            member: None,
            verifier,
        })?)
    }

    fn start_thread(setup: Setup) -> io::Result<Self> {
        let stop = CancellationToken::new();
        let finish = stop.child_token();
        let up_to_date = Arc::new(Mutex::new(Instant::now()));
        let last_active = Arc::new(Mutex::new(Instant::now()));

        let reporter = tokio::spawn(report_lag(setup.source.clone(), up_to_date.clone()));
        let (sender, ended) = oneshot::channel();
        let backups = Self {
            terms: setup.source.terms(),
            finish: finish.clone(),
            stop: stop.clone().drop_guard(),
            last_active: last_active.clone(),
            ended,
            _reporter: AbortOnDropHandle::new(reporter),
        };

        let thread = std::thread::Builder::new().name("backup".into());
        thread.spawn(move || {
            // Dropping the sender at the end of the thread resolves `ended`.
            let _sender = sender;
            match new_runtime() {
                Ok(runtime) => worker::run(&Context {
                    setup,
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

    /// Archives the last changes, and waits for the thread to end. The caller must keep raft
    /// running until this returns.
    pub async fn stop(mut self) {
        let since = Instant::now();
        self.finish.cancel();
        if timeout(SNAPSHOT_TIMEOUT, &mut self.ended).await.is_ok() {
            return;
        }

        // Give up a last snapshot, but wait as long as an archiver makes progress.
        drop(self.stop);
        while timeout(POLL_INTERVAL, &mut self.ended).await.is_err() {
            let last_progress = since.max(*self.last_active.lock());
            if last_progress.elapsed() >= STOP_TIMEOUT {
                let flag = self.terms.directory;
                tracing::warn!("{flag} does not respond; it may lack the last changes");
                return;
            }
        }
    }
}

/// Publishes the time since the newest backup last had all changes, and warns if it grows.
async fn report_lag(source: Arc<dyn Source>, up_to_date: Arc<Mutex<Instant>>) {
    let mut next_warning = WARNING_LAG;
    loop {
        sleep(POLL_INTERVAL).await;
        let lag = up_to_date.lock().elapsed();
        source.set_lag(lag);

        if lag < WARNING_LAG {
            next_warning = WARNING_LAG;
        } else if lag >= next_warning {
            next_warning *= 2;
            let seconds = lag.as_secs();
            let flag = source.terms().directory;
            tracing::warn!(seconds, "{flag} lacks the newest changes");
        }
    }
}
