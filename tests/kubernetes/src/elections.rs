//! On a busy machine a cluster can elect another leader at any time.

use std::thread::sleep;
use std::time::Instant;

use anyhow::{Result, bail};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::{POLL_INTERVAL, SHORT_TIMEOUT, has_time_limits, wait_until};

const MAX_ATTEMPTS: usize = 4;
/// The errors of a request that an election has interrupted.
const ELECTION_ERRORS: [&str; 3] = [
    "etcdserver: leader changed",
    "etcdserver: no leader",
    "etcdserver: request timed out",
];

/// Repeats an operation until it reports an outcome that needs the same leader throughout, and fails with `failure` if it
/// never does. An error is not retried.
pub fn with_stable_leader(
    failure: &str,
    mut operation: impl FnMut() -> Result<bool>,
) -> Result<()> {
    for _ in 0..MAX_ATTEMPTS {
        if operation()? {
            return Ok(());
        }
    }
    bail!("in each of {MAX_ATTEMPTS} attempts, {failure}")
}

/// Sends a request again if an election has interrupted it, except on an idle machine, which has no spontaneous ones.
pub(crate) fn retry_after_elections<T>(mut request: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        let result = request();
        let is_interrupted = result.as_ref().is_err_and(|error| {
            // The earlier lines of etcdctl are about its own retries.
            let message = error.to_string();
            let last_line = message.lines().last().unwrap_or_default();
            ELECTION_ERRORS.iter().any(|text| last_line.contains(text))
        });
        if !is_interrupted || has_time_limits() || started.elapsed() > SHORT_TIMEOUT {
            return result;
        }
        sleep(POLL_INTERVAL);
    }
}

impl Cluster {
    /// Waits until a member knows the leader, and returns the leader's name. That in the status can be outdated.
    pub fn wait_for_leader(&self) -> Result<String> {
        wait_until("a leader", SHORT_TIMEOUT, || {
            let output = self.etcdctl(&["endpoint", "status", "--write-out=json"])?;
            let statuses: Value = serde_json::from_str(&output)?;
            let leader = statuses[0]["Status"]["leader"].as_u64();
            let leader = format!("{:016x}", leader.unwrap_or_default());
            let mut members = self.members()?.into_iter();
            Ok(members.find_map(|(name, id)| (id == leader).then_some(name)))
        })
    }
}
