//! What a load runs on.

use anyhow::Result;

use crate::client;
use crate::cluster::{Binaries, Cluster};

/// The share of each load: 1.0 is the full size.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scale(pub(crate) f64);

impl Scale {
    pub(crate) fn of(self, total: u64) -> u64 {
        ((total as f64 * self.0) as u64).max(100)
    }
}

/// The environment of a load.
pub(crate) struct Bench<'a> {
    pub(crate) binaries: &'a Binaries,
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) scale: Scale,
    pub(crate) runtime: &'a tokio::runtime::Runtime,
}

impl Bench<'_> {
    /// Writes `count` keys, one put a request. Returns the last revision.
    pub(crate) fn fill(&self, count: u64, value_bytes: usize) -> Result<i64> {
        let url = self.cluster.url();
        self.runtime
            .block_on(client::fill(&url, count, value_bytes, 1, 0))
    }

    /// Writes them in transactions of a hundred, for a state whose creation is not measured.
    pub(crate) fn fill_at_once(&self, count: u64, value_bytes: usize) -> Result<i64> {
        self.fill_with_lease(count, value_bytes, 0)
    }

    /// Like [`Self::fill_at_once`], with a lease for all keys.
    pub(crate) fn fill_with_lease(
        &self,
        count: u64,
        value_bytes: usize,
        lease: i64,
    ) -> Result<i64> {
        let url = self.cluster.url();
        self.runtime
            .block_on(client::fill(&url, count, value_bytes, 100, lease))
    }
}
