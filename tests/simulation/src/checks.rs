//! Checks of what clients and members have recorded. They are pure, so each of them has tests with
//! recordings that it must reject.

pub(crate) mod change_recorder;
pub(crate) mod groups;
pub(crate) mod leases;
pub(crate) mod lists;
pub(crate) mod metrics;
pub(crate) mod owners;
pub(crate) mod recorded_changes;
pub(crate) mod revisions;
pub(crate) mod watches;
pub(crate) mod writes;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use metastore_linearizability::Recording;

use leases::Lease;
use lists::List;
use owners::Ownership;
use recorded_changes::RecordedChanges;
use revisions::Response;
use watches::Watch;
use writes::{Rejection, Write};

/// What the faults of a simulation allow.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Conditions {
    /// When the cluster had recovered from the last fault; zero without faults.
    pub(crate) faults_ended: Duration,
    /// By how many percent the monotonic clocks of members were too fast or too slow at most.
    pub(crate) clock_error_percent: u32,
}

impl Conditions {
    /// Returns the minimum time until a lease expires after its last renewal.
    fn min_time(&self, ttl: Duration) -> Duration {
        ttl * 100 / (100 + self.clock_error_percent)
    }
}

/// What the clients of a simulation have seen.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) registers: Recording,
    pub(crate) leases: Vec<Lease>,
    pub(crate) lists: Vec<List>,
    /// The owners of one lock.
    pub(crate) locks: Vec<Ownership>,
    /// The winners of one election.
    pub(crate) leaders: Vec<Ownership>,
    /// The leaders that the observer has seen in each of its sessions; see [`owners::check_observed`].
    pub(crate) observed: Vec<Vec<(i64, i64)>>,
    pub(crate) rejections: Vec<Rejection>,
    pub(crate) responses: Vec<Response>,
    pub(crate) watches: Vec<Watch>,
    pub(crate) writes: Vec<Write>,
}

impl Records {
    /// Fails if the members have violated a guarantee. Returns the number of responses that are linearizable.
    pub(crate) fn check(
        &self,
        recorded: &RecordedChanges,
        conditions: Conditions,
    ) -> Result<usize> {
        tracing::info!(
            leases = self.leases.len(),
            lists = self.lists.len(),
            locks = self.locks.len(),
            leaders = self.leaders.len(),
            observed = self.observed.iter().flatten().count(),
            rejections = self.rejections.len(),
            responses = self.responses.len(),
            watches = self.watches.len(),
            writes = self.writes.len(),
            "checking what the clients have seen"
        );
        let responses = metastore_linearizability::check(&self.registers)?;
        for lease in &self.leases {
            leases::check(lease, conditions)?;
        }
        for list in &self.lists {
            lists::check(list, recorded)?;
        }
        owners::check(&self.locks, conditions).context("lock")?;
        owners::check(&self.leaders, conditions).context("election")?;
        owners::check_observed(&self.observed)?;
        revisions::check(&self.responses)?;
        for watch in &self.watches {
            let checked = watches::check(watch, recorded);
            checked.map_err(|error| anyhow!("{error:#}, for {:?}", watch.request))?;
        }
        for write in &self.writes {
            writes::check(write, recorded)?;
        }
        for rejection in &self.rejections {
            writes::check_rejected(rejection, recorded)?;
        }
        Ok(responses)
    }
}
