//! Runs a case against etcd and MetaStore, and compares the transcripts.
//!
//! `METASTORE_TARGETS` (default `rocksdb,memory`; `etcd` compares etcd with itself) and `METASTORE_SIZES` (default
//! `1,3`) select the targets of a run. Each run also executes the cases on etcd. No selection skips a case: one that
//! supports none of the sizes runs with its own. If a target cannot be started, the case fails.

use std::env;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use metastore_harness::{Cluster, Engine, Spec, Target};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Mutex;

use crate::reference::{Run, last_success, reason_to_repeat, report_repetition};
use crate::session::{Session, TIMEOUT};
use crate::transcript::summary;

const CASE: Duration = Duration::from_secs(180);
const LOG_LINES: usize = 15;

/// The TTL in seconds of a lease that must outlive a few requests and then expire. It is longer than a member's timeout
/// of a request.
pub const SHORT_TTL: i64 = 10;

/// The member of a cluster of three to which a case connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    Follower,
    Leader,
}

/// The requirements of a case.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Flags for both binaries.
    pub flags: Vec<String>,
    /// The cluster sizes that the case supports.
    pub sizes: Vec<usize>,
    /// The member to which the case connects.
    pub endpoint: Endpoint,
    /// Whether the client port uses TLS with client certificates.
    pub client_tls: bool,
    /// Whether peer connections use TLS.
    pub peer_tls: bool,
    pub timeout: Duration,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            flags: Vec::new(),
            sizes: vec![1, 3],
            endpoint: Endpoint::Follower,
            client_tls: false,
            peer_tls: false,
            timeout: CASE,
        }
    }
}

impl Setup {
    /// One member only, for rules that do not depend on the cluster size.
    pub fn single() -> Self {
        Self {
            sizes: vec![1],
            ..Self::default()
        }
    }

    /// Three members only.
    pub fn three() -> Self {
        Self {
            sizes: vec![3],
            ..Self::default()
        }
    }

    #[must_use]
    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags
            .extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    /// Sets the timeout of the case.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    #[must_use]
    pub fn leader(mut self) -> Self {
        self.endpoint = Endpoint::Leader;
        self
    }
}

/// Runs a case on every target and size of this run.
pub fn check(case: impl AsyncFn(&Session) -> Result<()> + Sync) -> Result<()> {
    check_with(&Setup::default(), case)
}

/// Like [`check`], with the requirements of the case.
pub fn check_with(setup: &Setup, case: impl AsyncFn(&Session) -> Result<()> + Sync) -> Result<()> {
    let case = &case;
    check_boxed(setup, &|session| {
        Box::pin(async move { case(&session).await })
    })
}

/// A case as a trait object, so that the runner is not compiled for each case.
type Case<'a> = &'a (dyn Fn(Session) -> LocalBoxFuture<'a, Result<()>> + Sync);

fn check_boxed(setup: &Setup, case: Case<'_>) -> Result<()> {
    if let Err(error) = check_targets(setup, case) {
        // Only the report is printed, without the position in the runner.
        eprintln!("{error:#}");
        resume_unwind(Box::new("the targets differ"));
    }
    Ok(())
}

fn check_targets(setup: &Setup, case: Case<'_>) -> Result<()> {
    let mut failures = Vec::new();
    for size in select_sizes(&setup.sizes, &sizes()?) {
        compare_targets(setup, size, case, &mut failures)?;
    }
    if failures.is_empty() {
        Ok(())
    } else {
        bail!("{}", failures.join("\n\n"))
    }
}

/// Creates the runtime of one test.
pub fn runtime() -> Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("a runtime")
}

/// Returns the supported sizes that are selected, or all of them if none is.
fn select_sizes(supported: &[usize], selected: &[usize]) -> Vec<usize> {
    let mut sizes = supported.to_vec();
    if sizes.iter().any(|size| selected.contains(size)) {
        sizes.retain(|size| selected.contains(size));
    }
    sizes
}

fn compare_targets(
    setup: &Setup,
    size: usize,
    case: Case<'_>,
    failures: &mut Vec<String>,
) -> Result<()> {
    let (runtime, targets) = (runtime()?, targets()?);
    let run_half = |target: Target| runtime.block_on(run(setup, target, size, case));
    // Each half has its own thread. Otherwise the timeouts of one would expire while another computes or deletes files.
    let (reference, runs) = thread::scope(|scope| {
        let spawn = |&target| scope.spawn(move || run_half(target));
        let threads: Vec<_> = targets.iter().map(spawn).collect();
        let reference = run_half(Target::Etcd);
        let runs = threads.into_iter().map(thread::ScopedJoinHandle::join);
        (reference, runs.collect::<thread::Result<Vec<_>>>())
    });
    let runs = runs.unwrap_or_else(|panic| resume_unwind(panic));
    let mut references = vec![reference];
    while let Some(reason) = reason_to_repeat(&references, &runs) {
        report_repetition(&reason);
        references.push(run_half(Target::Etcd));
    }
    let reference = last_success(&references);
    if reference.is_none() {
        let failure = references.last().and_then(|run| run.failure.as_deref());
        failures.push(format!(
            "== etcd itself, {size} member(s), breaks what the case says: {}",
            failure.unwrap_or_default()
        ));
    }
    for (target, run) in targets.iter().zip(&runs) {
        if run.conforms_to(&references) {
            continue;
        }
        let mut text = String::new();
        // A target that did not start has only its error.
        let has_started = run.failure.is_none() || !run.transcript.entries.is_empty();
        if let Some(reference) = reference.filter(|_| has_started) {
            let differences = reference.transcript.differences(&run.transcript);
            if !differences.is_empty() {
                text.push_str(&format!("\ndiffers from etcd:\n{}", summary(&differences)));
            }
        }
        if let Some(failure) = &run.failure {
            text.push_str(&format!("\nfails: {failure}"));
        }
        if !text.is_empty() {
            failures.push(format!("== {target} with {size} member(s){text}"));
        }
    }
    Ok(())
}

async fn run(setup: &Setup, target: Target, size: usize, case: Case<'_>) -> Run {
    let session = match open(setup, target, size).await {
        Ok(session) => session,
        Err(error) => {
            return Run {
                failure: Some(format!("cannot run: {error:#}")),
                ..Run::default()
            };
        }
    };
    // A panic, for example at an index of a response, must end only this half.
    let half = AssertUnwindSafe(case(session.clone())).catch_unwind();
    let mut failure = match tokio::time::timeout(setup.timeout, half).await {
        Ok(Ok(outcome)) => outcome.err().map(|error| format!("{error:#}")),
        Ok(Err(_)) => Some("the case panicked".to_owned()),
        Err(_) => Some(format!("the case was not done after {:?}", setup.timeout)),
    };
    if let Some(failure) = &mut failure {
        failure.push('\n');
        failure.push_str(&session.cluster().await.log_tails(LOG_LINES));
    }
    Run {
        transcript: session.transcript(),
        failure,
    }
}

pub(crate) async fn open(setup: &Setup, target: Target, size: usize) -> Result<Session> {
    let mut spec = Spec::new(target, size).with_flags(setup.flags.iter().cloned());
    spec.client_tls = setup.client_tls;
    spec.peer_tls = setup.peer_tls;
    let mut cluster = Cluster::start(&spec).await?;
    cluster.wait_for_versions().await?;
    let index = if size == 1 {
        0
    } else {
        let leader = cluster.leader().await?;
        match setup.endpoint {
            Endpoint::Leader => leader,
            Endpoint::Follower => (leader + 1) % size,
        }
    };
    Session::open(Arc::new(Mutex::new(cluster)), index).await
}

/// Returns the targets that this run compares with etcd.
pub fn targets() -> Result<Vec<Target>> {
    let names = env::var("METASTORE_TARGETS").unwrap_or_else(|_| "rocksdb,memory".into());
    let target = |name: &str| match name.trim() {
        "etcd" => Ok(Target::Etcd),
        "rocksdb" => Ok(Target::MetaStore(Engine::RocksDb)),
        "memory" => Ok(Target::MetaStore(Engine::Memory)),
        name => bail!("METASTORE_TARGETS: {name:?} is neither etcd, rocksdb nor memory"),
    };
    names.split(',').map(target).collect()
}

/// Returns the cluster sizes of this run.
pub fn sizes() -> Result<Vec<usize>> {
    let list = env::var("METASTORE_SIZES").unwrap_or_else(|_| "1,3".into());
    let size = |size: &str| match size.trim() {
        "1" => Ok(1),
        "3" => Ok(3),
        size => bail!("METASTORE_SIZES: {size:?} is neither 1 nor 3"),
    };
    list.split(',').map(size).collect()
}

/// Returns `limit` if `METASTORE_TIME_LIMITS` is set, which needs an idle machine. Otherwise returns the timeout that
/// only detects a hang.
pub fn time_limit(limit: Duration) -> Duration {
    match env::var_os("METASTORE_TIME_LIMITS") {
        Some(_) => limit,
        None => TIMEOUT,
    }
}

#[cfg(test)]
mod tests {
    use super::select_sizes;

    #[test]
    fn no_selection_of_sizes_skips_a_case() {
        assert_eq!(select_sizes(&[1, 3], &[1, 3]), [1, 3]);
        assert_eq!(select_sizes(&[1, 3], &[3]), [3]);
        assert_eq!(select_sizes(&[1], &[3]), [1]);
        assert_eq!(select_sizes(&[3], &[1]), [3]);
    }
}
