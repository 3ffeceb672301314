//! Tests of the operator on a real Kubernetes. `run.sh` starts one, installs the operator with its chart and runs the
//! cases of `tests/suite`. Each file has the cases for one function of the operator. Several cases run concurrently,
//! except those in `serial`, which disturb all clusters.
//!
//! All requests use `kubectl` and `etcdctl`, like those of a user of the operator.

mod backup;
mod cert_manager;
mod cluster;
mod elections;
mod etcd;
mod etcdctl;
mod faults;
mod fill;
mod flux;
mod helm;
mod kubeadm;
mod kubectl;
mod loopback;
mod node;
mod operator_control;
mod prometheus;
mod release;
mod rollout;
mod s3;
mod service_account;
mod task;
mod watch;
mod workers;
mod writer;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

pub use backup::claim;
pub use cert_manager::CertManager;
pub use cluster::Cluster;
pub use elections::with_stable_leader;
pub use etcd::Etcd;
pub use flux::Flux;
pub use helm::{
    OPERATOR, helm, install_operator, render, run_in_node, run_pages, upgrade_operator,
};
pub use kubeadm::ControlPlane;
pub use kubectl::{
    NAMESPACE, apply, apply_server_side, copy_secret, find, get, kubectl, node_address, plugin,
    plugin_warnings, wait,
};
pub use loopback::{ApiServer, Key, LoopbackCluster, SecondServer, Store};
pub use node::{NetworkPartition, PausedKubelet, copy_volume, interrupt_api_server, run_in_volume};
pub use operator_control::{
    Failpoints, NodeWatch, StoppedOperator, TwoOperators, UninstalledChart,
};
pub use prometheus::Prometheus;
pub use release::Release;
pub use rollout::next_version;
pub use s3::S3;
pub use task::TaskResult;
pub use workers::{Pool, Worker};
pub use writer::Writer;

/// Pause between two polls. Each starts a process, and the clusters need the processor, too.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for operations that take seconds on an idle machine.
const SHORT_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns whether the limits on real time apply that only an idle machine can keep.
pub fn has_time_limits() -> bool {
    std::env::var("E2E_TIME_LIMITS").is_ok_and(|value| value == "1")
}

/// Polls until there is a value. Returns an error if `poll` does, or after the timeout; that error contains `what`.
pub fn wait_until<T>(
    what: &str,
    timeout: Duration,
    mut poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let started = Instant::now();
    loop {
        if let Some(value) = poll()? {
            return Ok(value);
        }
        ensure!(
            started.elapsed() < timeout,
            "{what}: not within {timeout:?}"
        );
        sleep(POLL_INTERVAL);
    }
}

/// Returns the seed of a case: that of `E2E_SEED` or `METASTORE_SEED`, or a fixed one.
pub fn seed() -> Result<u64> {
    let seed = match std::env::var("E2E_SEED").or_else(|_| std::env::var("METASTORE_SEED")) {
        Ok(seed) => seed.parse().context("the seed is no number")?,
        Err(_) => 1,
    };
    eprintln!("E2E_SEED={seed}");
    Ok(seed)
}
